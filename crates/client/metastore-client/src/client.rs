//! The client.

use std::sync::Arc;

use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::config::Config;
use crate::connection::{Connection, Rpc};
use crate::error::Error;
use crate::namespace::Namespace;

/// A client of a cluster. Clones share its connections, which close with the last one.
///
/// ```no_run
/// # async fn example() -> Result<(), metastore_client::Error> {
/// use metastore_client::Client;
///
/// let client = Client::connect("127.0.0.1:2379").await?;
/// client.put("greeting", "hello").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) connection: Arc<Connection>,
    pub(crate) namespace: Namespace,
}

impl Client {
    /// Connects to a cluster, and waits until a member answers. The endpoints are one address, several with commas in
    /// between, or a [`Config`] with a user, certificates or time limits.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), metastore_client::Error> {
    /// use metastore_client::{Client, Config};
    ///
    /// let config = Config::from("10.0.0.1:2379, 10.0.0.2:2379").user("alice", "secret");
    /// let client = Client::connect(config).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the configuration is invalid, no member answers in time, the keyspace is unknown, or the login fails.
    pub async fn connect(config: impl Into<Config>) -> Result<Client, Error> {
        let connection = Arc::new(Connection::open(config.into()).await?);
        Ok(Client { connection, namespace: Namespace::default() })
    }

    /// A client that does not wait for a member that is ready. It is for the calls that repair a cluster.
    ///
    /// # Errors
    /// The configuration is invalid.
    #[doc(hidden)]
    pub fn unchecked(config: Config) -> Result<Client, Error> {
        Ok(Client {
            connection: Arc::new(Connection::new(config)?),
            namespace: Namespace::default(),
        })
    }

    /// Sends a message of the protocol with a method of a generated client, and returns the whole answer. It is for tools that
    /// print what the server sends, and changes with the protocol crate.
    ///
    /// # Errors
    /// As of all other requests.
    #[doc(hidden)]
    pub async fn call<M, R, A>(
        &self,
        rpc: Rpc,
        message: M,
        send: impl Fn(Channel, Request<M>) -> A,
    ) -> Result<R, Error>
    where
        M: Clone,
        A: Future<Output = Result<Response<R>, Status>>,
    {
        self.connection.ask(rpc, message, send).await.map(|answer| answer.value)
    }
}
