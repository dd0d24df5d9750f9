//! A queue whose values have priorities.

use bytes::Bytes;

use super::queue::take_first;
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
        PriorityQueue { client: client.clone(), name: name.into() }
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
    pub async fn enqueue(&self, value: impl Into<Vec<u8>>, priority: u16) -> Result<(), Error> {
        let (value, prefix) = (value.into(), format!("{}/{priority:05}", self.name));
        // Every new key changes this one, so that two programs cannot choose the same number.
        let last_change = format!("__{prefix}");
        loop {
            let newest = Get::range(KeyRange::prefix(format!("{prefix}/")))
                .sort(SortTarget::Key, SortOrder::Descending)
                .keys_only()
                .limit(1);
            let answer = self.client.get(newest).await?;
            let number = match answer.first() {
                Some(newest) => number_of(&newest.key_str())? + 1,
                None => 0,
            };
            let is_unchanged = Compare::mod_revision(last_change.as_str());
            let create = Txn::new()
                .when(is_unchanged.is_less_than(answer.revision.saturating_add(1)))
                .then(Put::new(last_change.as_str(), ""))
                .then(Put::new(format!("{prefix}/{number:016}"), value.clone()));
            if self.client.txn(create).await?.succeeded {
                return Ok(());
            }
        }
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
    pub async fn dequeue(&self) -> Result<Bytes, Error> {
        let range = KeyRange::prefix(format!("{}/", self.name));
        let first = Get::range(range).sort(SortTarget::Key, SortOrder::Ascending);
        take_first(&self.client, first).await
    }
}

fn number_of(key: &str) -> Result<u64, Error> {
    let number = key.rsplit('/').next().and_then(|number| number.parse().ok());
    number
        .filter(|number| *number < u64::MAX)
        .ok_or(Error::Protocol { what: "a key that does not belong to the queue" })
}
