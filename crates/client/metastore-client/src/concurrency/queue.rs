//! A queue between programs.

use bytes::Bytes;

use super::session_key::unique_key;
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Delete, Get, KeyRange, Put, SortOrder, SortTarget};
use crate::txn::{Compare, Txn};
use crate::watch::{EventKind, Watch};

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
        Queue { client: client.clone(), name: name.into() }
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
    pub async fn enqueue(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        let value = value.into();
        loop {
            let key = unique_key(&self.name);
            let create = Txn::new()
                .when(Compare::version(key.as_str()).equals(0))
                .then(Put::new(key, value.clone()));
            if self.client.txn(create).await?.succeeded {
                return Ok(());
            }
        }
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
    pub async fn dequeue(&self) -> Result<Bytes, Error> {
        let range = KeyRange::prefix(format!("{}/", self.name));
        let oldest = Get::range(range).sort(SortTarget::ModRevision, SortOrder::Ascending);
        take_first(&self.client, oldest).await
    }
}

/// Removes the first key of an answer, and waits for one if there is none.
pub(super) async fn take_first(client: &Client, get: Get) -> Result<Bytes, Error> {
    let get = get.limit(1);
    loop {
        let answer = client.get(get.clone()).await?;
        if let Some(kv) = answer.kvs.into_iter().next() {
            let take = Txn::new()
                .when(Compare::mod_revision(kv.key.clone()).equals(kv.mod_revision))
                .then(Delete::key(kv.key));
            // Otherwise another program was faster.
            if client.txn(take).await?.succeeded {
                return Ok(kv.value);
            }
            continue;
        }
        let range = KeyRange { key: get.0.key.clone(), end: get.0.range_end.clone() };
        let watch = Watch::range(range).after(answer.revision);
        let mut watcher = client.watch(watch).await?;
        loop {
            match watcher.next().await {
                Ok(events) if events.iter().all(|event| event.kind == EventKind::Delete) => {}
                Ok(_) | Err(Error::Compacted { .. }) => break,
                Err(error) => return Err(error),
            }
        }
    }
}
