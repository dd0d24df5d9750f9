//! Locks for many readers or one writer.

use super::mutex::Lock;
use super::session::Session;
use super::session_key::SessionKey;
use crate::error::Error;

/// A lock that many readers can have at a time, or one writer. Nobody overtakes a waiting writer.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::{RwMutex, Session};
///
/// let session = Session::start(&client).await?;
/// let catalog = RwMutex::new(&session, "locks/catalog");
/// let reading = catalog.read().await?;
/// reading.unlock().await?;
/// let writing = catalog.write().await?;
/// writing.unlock().await?;
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct RwMutex {
    session: Session,
    name: String,
}

impl RwMutex {
    /// The lock with this name.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// # use metastore_client::concurrency::RwMutex;
    /// let index = RwMutex::new(&session, "locks/search-index");
    /// # });
    /// ```
    pub fn new(session: &Session, name: impl Into<String>) -> RwMutex {
        RwMutex { session: session.clone(), name: name.into() }
    }

    /// Waits until there is no older writer.
    ///
    /// ```
    /// # testkit::example!(run, index = rw_mutex => {
    /// let reading = index.read().await?;
    /// println!("others search as well, but nobody changes the index");
    /// reading.unlock().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session has ended.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session loses its place in the queue, and its key is deleted in the
    /// background.
    pub async fn read(&self) -> Result<Lock, Error> {
        self.lock("read", &format!("{}/write", self.name)).await
    }

    /// Waits until there is no older reader or writer.
    ///
    /// ```
    /// # testkit::example!(run, index = rw_mutex => {
    /// let writing = index.write().await?;
    /// println!("the index is built again, and searches wait");
    /// writing.unlock().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`RwMutex::read`].
    ///
    /// # Cancel safety
    /// If it is cancelled, the session loses its place in the queue, and its key is deleted in the
    /// background.
    pub async fn write(&self) -> Result<Lock, Error> {
        self.lock("write", &format!("{}/", self.name)).await
    }

    async fn lock(&self, kind: &str, others: &str) -> Result<Lock, Error> {
        let prefix = format!("{}/{kind}", self.name);
        let key = SessionKey::create_unique(&self.session, &prefix).await?;
        key.wait_for_older(others).await?;
        Ok(Lock(key))
    }
}
