//! A barrier that one program holds, and others wait for.

use super::waiting::wait_for_deletion;
use crate::client::Client;
use crate::error::Error;
use crate::kv::Put;
use crate::txn::{Compare, Txn};

/// Programs wait at a barrier until it is released.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::Barrier;
///
/// let barrier = Barrier::new(&client, "migration");
/// barrier.hold().await?;
/// // Other programs call `barrier.wait()`, which returns after this:
/// barrier.release().await?;
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Barrier {
    client: Client,
    key: String,
}

impl Barrier {
    /// The barrier with this name.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// # use metastore_client::concurrency::Barrier;
    /// let barrier = Barrier::new(&client, "schema-migration");
    /// # });
    /// ```
    pub fn new(client: &Client, name: impl Into<String>) -> Barrier {
        Barrier { client: client.clone(), key: name.into() }
    }

    /// Closes the barrier. Returns whether it was open. It stays closed if the program ends.
    ///
    /// ```
    /// # testkit::example!(run, barrier => {
    /// if !barrier.hold().await? {
    ///     println!("another program migrates, or has failed while it did");
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    ///
    /// # Cancel safety
    /// If it is cancelled, the barrier may still be closed.
    pub async fn hold(&self) -> Result<bool, Error> {
        let key = self.key.as_str();
        let create = Txn::new().when(Compare::version(key).equals(0)).then(Put::new(key, ""));
        Ok(self.client.txn(create).await?.succeeded)
    }

    /// Opens the barrier.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::concurrency::Barrier;
    ///
    /// // After a program has failed that held the barrier.
    /// Barrier::new(&client, "schema-migration").release().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    ///
    /// # Cancel safety
    /// If it is cancelled, the barrier may still be opened.
    pub async fn release(&self) -> Result<(), Error> {
        self.client.delete(self.key.as_str()).await.map(drop)
    }

    /// Waits until the barrier is open.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::concurrency::Barrier;
    ///
    /// Barrier::new(&client, "schema-migration").wait().await?;
    /// println!("the tables have their new columns");
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    ///
    /// # Cancel safety
    /// It changes nothing. The next call begins again, and misses a release if the barrier is
    /// closed again by then.
    pub async fn wait(&self) -> Result<(), Error> {
        let answer = self.client.get(self.key.as_str()).await?;
        match answer.first() {
            Some(held) => wait_for_deletion(&self.client, held, answer.revision).await,
            None => Ok(()),
        }
    }
}
