//! A queue whose values have priorities.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer::Consumer;
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Get, KeyRange, Put, SortOrder, SortTarget};
use crate::txn::{Compare, Txn};

/// A queue that returns the value with the lowest number first, and of the same number the oldest.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::PriorityQueue;
///
/// let queue = PriorityQueue::new(&client, "emails");
/// queue.enqueue("newsletter", 9).await?;
/// queue.enqueue("password", 1).await?;
/// assert_eq!(queue.dequeue().await?, "password");
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct PriorityQueue {
    client: Client,
    name: String,
    consumer: Arc<Consumer>,
}

impl PriorityQueue {
    /// The queue with this name.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// # use metastore_client::concurrency::PriorityQueue;
    /// let tickets = PriorityQueue::new(&client, "support-tickets");
    /// # });
    /// ```
    pub fn new(client: &Client, name: impl Into<String>) -> PriorityQueue {
        let name = name.into();
        let all = Get::range(KeyRange::prefix(format!("{name}/")));
        let sorted = all.sort(SortTarget::Key, SortOrder::Ascending);
        let consumer = Consumer::new(client, sorted, |client, prefix, value| {
            Box::pin(add(client, prefix, value))
        });

        PriorityQueue { client: client.clone(), name, consumer }
    }

    /// Adds a value.
    ///
    /// ```
    /// # testkit::example!(run, tickets = priority_queue => {
    /// tickets.enqueue("the logo has the wrong color", 50).await?;
    /// tickets.enqueue("nobody can log in", 0).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    ///
    /// # Cancel safety
    /// If it is cancelled, the value may still be added, at most once.
    pub async fn enqueue(&self, value: impl Into<Vec<u8>>, priority: u16) -> Result<(), Error> {
        add(self.client.clone(), format!("{}/{priority:05}", self.name), value.into()).await
    }

    /// Removes the first value, and waits for one if the queue is empty.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, tickets = priority_queue => {
    /// loop {
    ///     let most_urgent = tickets.dequeue().await?;
    ///     println!("{}", String::from_utf8_lossy(&most_urgent));
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Queue::dequeue`](super::Queue::dequeue).
    ///
    /// # Cancel safety
    /// As [`Queue::dequeue`](super::Queue::dequeue). A value keeps its priority.
    pub async fn dequeue(&self) -> Result<Bytes, Error> {
        self.consumer.dequeue().await
    }
}

async fn add(client: Client, prefix: String, value: Vec<u8>) -> Result<(), Error> {
    // Every new key changes this one, so that two programs cannot choose the same number.
    let last_change = format!("__{prefix}");
    loop {
        let newest = Get::range(KeyRange::prefix(format!("{prefix}/")))
            .sort(SortTarget::Key, SortOrder::Descending)
            .keys_only()
            .limit(1);
        let answer = client.get(newest).await?;
        let number = match answer.first() {
            Some(newest) => number_of(&newest.key_str())? + 1,
            None => 0,
        };
        let is_unchanged = Compare::mod_revision(last_change.as_str());
        let create = Txn::new()
            .when(is_unchanged.is_less_than(answer.revision.saturating_add(1)))
            .then(Put::new(last_change.as_str(), ""))
            .then(Put::new(format!("{prefix}/{number:016}"), value.clone()));
        if client.txn(create).await?.succeeded {
            return Ok(());
        }
    }
}

fn number_of(key: &str) -> Result<u64, Error> {
    let number = key.rsplit('/').next().and_then(|number| number.parse().ok());
    number
        .filter(|number| *number < u64::MAX)
        .ok_or(Error::Protocol { what: "a key that does not belong to the queue" })
}
