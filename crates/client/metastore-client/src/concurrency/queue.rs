//! A queue between programs.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer::Consumer;
use super::session_key::unique_key;
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Get, KeyRange, Put, SortOrder, SortTarget};
use crate::txn::{Compare, Txn};

/// A queue: each value goes to one program, the oldest first.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::Queue;
///
/// let queue = Queue::new(&client, "emails");
/// queue.enqueue("welcome alice").await?;
/// let email = queue.dequeue().await?;
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: String,
    consumer: Arc<Consumer>,
}

impl Queue {
    /// The queue with this name.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// # use metastore_client::concurrency::Queue;
    /// let uploads = Queue::new(&client, "uploads");
    /// # });
    /// ```
    pub fn new(client: &Client, name: impl Into<String>) -> Queue {
        let name = name.into();
        let all = Get::range(KeyRange::prefix(format!("{name}/")));
        let sorted = all.sort(SortTarget::ModRevision, SortOrder::Ascending);
        let consumer = Consumer::new(client, sorted, |client, prefix, value| {
            Box::pin(add(client, prefix, value))
        });

        Queue { client: client.clone(), name, consumer }
    }

    /// Adds a value.
    ///
    /// ```
    /// # testkit::example!(run, uploads = queue => {
    /// for name in ["beach.jpg", "dog.jpg"] {
    ///     uploads.enqueue(name).await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    ///
    /// # Cancel safety
    /// If it is cancelled, the value may still be added, at most once.
    pub async fn enqueue(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        add(self.client.clone(), self.name.clone(), value.into()).await
    }

    /// Removes the oldest value, and waits for one if the queue is empty.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, uploads = queue => {
    /// // Several programs can do this: each file goes to one of them.
    /// loop {
    ///     let name = uploads.dequeue().await?;
    ///     println!("create a thumbnail of {}", String::from_utf8_lossy(&name));
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered. If then [`Error::may_have_been_executed`], a value may be removed that nobody got. For work that
    /// must not be lost, delete its key after it is done: see the example `job_queue`.
    ///
    /// # Cancel safety
    /// It is cancel safe while the program runs. A value that a cancelled call has removed goes to
    /// the next call on this queue or a clone. If none comes within a second, the value is enqueued
    /// again, behind the others.
    pub async fn dequeue(&self) -> Result<Bytes, Error> {
        self.consumer.dequeue().await
    }
}

async fn add(client: Client, prefix: String, value: Vec<u8>) -> Result<(), Error> {
    loop {
        let key = unique_key(&prefix);
        let create = Txn::new()
            .when(Compare::version(key.as_str()).equals(0))
            .then(Put::new(key, value.clone()));
        if client.txn(create).await?.succeeded {
            return Ok(());
        }
    }
}
