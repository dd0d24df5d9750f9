//! Elections: one of several programs leads, and all others know it.

use super::observer::Observer;
use super::session::Session;
use super::session_key::SessionKey;
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Get, KeyRange, KeyValue, Put, SortOrder, SortTarget};
use crate::txn::{Compare, Txn};

/// An election with a name.
///
/// ```
/// # async fn work() {}
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::{Election, Session};
///
/// let session = Session::start(&client).await?;
/// let leadership = Election::new(&session, "scheduler").campaign("10.0.0.1:80").await?;
/// tokio::select! {
///     () = work() => leadership.resign().await?,
///     () = leadership.lost() => println!("another program leads now"),
/// }
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    session: Session,
    name: String,
}

/// The proof of a won election. Dropping it resigns in the background.
///
/// ```
/// # testkit::example!(run, client, leadership => {
/// use metastore_client::{Put, Txn};
///
/// // It fails if another candidate leads in the meantime.
/// let write = Txn::new().when(leadership.is_held()).then(Put::new("last-run", "today"));
/// println!("written: {}", client.txn(write).await?.succeeded);
/// leadership.resign().await?;
/// # });
/// ```
#[derive(Debug)]
#[must_use = "a dropped leadership is given up"]
pub struct Leadership(SessionKey);

impl Election {
    /// The election with this name.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// # use metastore_client::concurrency::Election;
    /// let election = Election::new(&session, "billing");
    /// # });
    /// ```
    pub fn new(session: &Session, name: impl Into<String>) -> Election {
        Election { session: session.clone(), name: name.into() }
    }

    /// Waits until this session leads. Everybody can read `value`, which is usually an address.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// use metastore_client::concurrency::Election;
    ///
    /// let leadership = Election::new(&session, "billing").campaign("worker-3").await?;
    /// println!("worker-3 sends the bills since revision {}", leadership.revision());
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session has ended; [`Error::HeldBySession`] if it is a candidate already.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session loses its place in the queue, and its key is deleted in the
    /// background.
    pub async fn campaign(&self, value: impl Into<Vec<u8>>) -> Result<Leadership, Error> {
        let (value, own) = (value.into(), format!("{}/{}", self.name, self.session.lease()));
        let (key, answer) =
            SessionKey::create(&self.session, &self.name, &value, Get::key(own)).await?;
        let candidate = Leadership(key);
        // A former session with the same lease may have left another value.
        let current = answer.get(1).and_then(|own| own.first());
        if current.is_some_and(|current| current.value != value) {
            candidate.proclaim(value).await?;
        }
        candidate.0.wait_for_older(&format!("{}/", self.name)).await?;
        Ok(candidate)
    }

    /// The current leader. Everybody can ask, without a session.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::concurrency::Election;
    ///
    /// match Election::leader(&client, "billing").await? {
    ///     Some(leader) => println!("ask {}", leader.value_str()),
    ///     None => println!("nobody sends bills"),
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered, or without the permission.
    ///
    /// # Cancel safety
    /// It is cancel safe.
    pub async fn leader(client: &Client, name: &str) -> Result<Option<KeyValue>, Error> {
        Ok(client.get(oldest(name)).await?.kvs.into_iter().next())
    }

    /// Follows the leaders and their values.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use metastore_client::concurrency::Election;
    ///
    /// let mut observer = Election::observe(&client, "scheduler");
    /// loop {
    ///     println!("the leader is {}", observer.next().await?.value_str());
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn observe(client: &Client, name: &str) -> Observer {
        Observer::new(client, name)
    }
}

/// The candidate that leads, or the owner of a lock: the oldest key.
pub(super) fn oldest(name: &str) -> Get {
    Get::range(KeyRange::prefix(format!("{name}/")))
        .sort(SortTarget::CreateRevision, SortOrder::Ascending)
        .limit(1)
}

impl Leadership {
    /// A number that is greater than that of all former leaders.
    ///
    /// ```
    /// # testkit::example!(run, client, leadership => {
    /// // Readers ignore a plan with a lower number than one that they have seen.
    /// client.put("plan", format!("{}: 3 workers", leadership.revision())).await?;
    /// # });
    /// ```
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.0.revision()
    }

    /// The key that represents the leadership.
    ///
    /// ```
    /// # testkit::example!(run, leadership => {
    /// println!("to depose this leader: metastorectl del {}", leadership.key());
    /// # });
    /// ```
    #[must_use]
    pub fn key(&self) -> &str {
        self.0.name()
    }

    /// A condition for transactions that only the leader may execute.
    ///
    /// ```
    /// # testkit::example!(run, client, leadership => {
    /// use metastore_client::{Delete, Txn};
    ///
    /// let assign = Txn::new().when(leadership.is_held()).then(Delete::key("jobs/waiting/7"));
    /// if !client.txn(assign).await?.succeeded {
    ///     println!("another leader assigns the jobs now");
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn is_held(&self) -> Compare {
        self.0.exists()
    }

    /// Changes the value that the others read.
    ///
    /// ```
    /// # testkit::example!(run, leadership => {
    /// // The leader has moved to another port.
    /// leadership.proclaim("10.0.0.7:8081").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::NotLeader`] if the leadership is lost.
    ///
    /// # Cancel safety
    /// If it is cancelled, the value may still be written.
    pub async fn proclaim(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        let session = self.0.session();
        let put = Put::new(self.key(), value).lease(session.lease());
        let answer = session.client().txn(Txn::new().when(self.is_held()).then(put)).await?;
        answer.succeeded.then_some(()).ok_or(Error::NotLeader)
    }

    /// Waits until the leadership may be lost: its session has ended, or its key was deleted.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, leadership => {
    /// leadership.lost().await;
    /// println!("stop: another program may lead");
    /// # });
    /// ```
    ///
    /// # Cancel safety
    /// It is cancel safe. From the first call on, a background task watches the key.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Lets another candidate lead, and waits until this is done.
    ///
    /// ```
    /// # testkit::example!(run, leadership => {
    /// // Before an update, so that the others need not wait for the end of the session.
    /// leadership.resign().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered. Then it happens in the background.
    ///
    /// # Cancel safety
    /// If it is cancelled, it happens in the background.
    pub async fn resign(self) -> Result<(), Error> {
        self.0.delete().await
    }
}
