//! Locks between programs.

use std::time::Duration;

use super::election::oldest;
use super::session::Session;
use super::session_key::SessionKey;
use crate::error::Error;
use crate::txn::{Compare, TxnResponse};

/// A lock with a name, which one session can have at a time. Waiting sessions get it in the order of their calls.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::{Mutex, Session};
/// use metastore_client::{Put, Txn};
///
/// let session = Session::start(&client).await?;
/// let lock = Mutex::new(&session, "locks/report").lock().await?;
/// // Writes only if the lock is still held: this program may have paused for longer than its session lives.
/// let write = Txn::new().when(lock.is_held()).then(Put::new("report", "done"));
/// assert!(client.txn(write).await?.succeeded);
/// lock.unlock().await?;
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Mutex {
    session: Session,
    name: String,
}

/// A lock that is held. Dropping it releases it in the background.
///
/// ```
/// # testkit::example!(run, lock => {
/// tokio::select! {
///     () = tokio::time::sleep(std::time::Duration::from_secs(1)) => println!("done"),
///     () = lock.lost() => println!("another program may have the lock"),
/// }
/// lock.unlock().await?;
/// # });
/// ```
#[derive(Debug)]
#[must_use = "a dropped lock is released"]
pub struct Lock(pub(super) SessionKey);

impl Mutex {
    /// The lock with this name.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// # use metastore_client::concurrency::Mutex;
    /// let printer = Mutex::new(&session, "locks/printer");
    /// # });
    /// ```
    pub fn new(session: &Session, name: impl Into<String>) -> Mutex {
        Mutex { session: session.clone(), name: name.into() }
    }

    /// Waits for the lock.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// use metastore_client::concurrency::Mutex;
    ///
    /// let lock = Mutex::new(&session, "locks/printer").lock().await?;
    /// println!("page 1 of 2");
    /// println!("page 2 of 2");
    /// lock.unlock().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session has ended; [`Error::HeldBySession`] if it has the lock already.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session loses its place in the queue, and its key is deleted in the
    /// background.
    pub async fn lock(&self) -> Result<Lock, Error> {
        let (key, answer) = self.create_key().await?;
        if !is_first(&key, &answer) {
            key.wait_for_older(&format!("{}/", self.name)).await?;
        }
        Ok(Lock(key))
    }

    /// Gets the lock if it is free, and `None` otherwise.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// use metastore_client::concurrency::Mutex;
    ///
    /// // All instances start the job at midnight, and one of them does it.
    /// if let Some(lock) = Mutex::new(&session, "locks/cleanup").try_lock().await? {
    ///     println!("cleaning up");
    ///     lock.unlock().await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Mutex::lock`].
    ///
    /// # Cancel safety
    /// As [`Mutex::lock`].
    pub async fn try_lock(&self) -> Result<Option<Lock>, Error> {
        let (key, answer) = self.create_key().await?;
        if is_first(&key, &answer) {
            return Ok(Some(Lock(key)));
        }
        key.delete().await?;
        Ok(None)
    }

    /// Waits for the lock, and returns `None` after the time limit.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// use std::time::Duration;
    ///
    /// use metastore_client::concurrency::Mutex;
    ///
    /// let printer = Mutex::new(&session, "locks/printer");
    /// match printer.lock_within(Duration::from_secs(5)).await? {
    ///     Some(lock) => lock.unlock().await?,
    ///     None => println!("the printer is busy"),
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Mutex::lock`].
    ///
    /// # Cancel safety
    /// As [`Mutex::lock`].
    pub async fn lock_within(&self, limit: Duration) -> Result<Option<Lock>, Error> {
        match tokio::time::timeout(limit, self.lock()).await {
            Ok(lock) => lock.map(Some),
            Err(_) => Ok(None),
        }
    }

    /// Creates the key of this session, and reads the oldest one.
    async fn create_key(&self) -> Result<(SessionKey, TxnResponse), Error> {
        SessionKey::create(&self.session, &self.name, b"", oldest(&self.name)).await
    }
}

fn is_first(key: &SessionKey, answer: &TxnResponse) -> bool {
    let oldest = answer.get(1).and_then(|oldest| oldest.first());
    oldest.is_none_or(|oldest| oldest.create_revision == key.revision())
}

impl Lock {
    /// The fencing revision: it is greater than that of everybody who had the lock before. A service that remembers the
    /// greatest one can refuse requests of a former owner.
    ///
    /// ```
    /// # testkit::example!(run, lock => {
    /// // The file server refuses a number that is lower than the last one.
    /// let request = format!("PUT /report?fence={}", lock.revision());
    /// # });
    /// ```
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.0.revision()
    }

    /// The key that represents the lock.
    ///
    /// ```
    /// # testkit::example!(run, lock => {
    /// println!("this program has the lock with the key {}", lock.key());
    /// # });
    /// ```
    #[must_use]
    pub fn key(&self) -> &str {
        self.0.name()
    }

    /// A condition for transactions that must only be executed while the lock is held.
    ///
    /// ```
    /// # testkit::example!(run, client, lock => {
    /// use metastore_client::{Put, Txn};
    ///
    /// let save = Txn::new().when(lock.is_held()).then(Put::new("balance/alice", "70"));
    /// assert!(client.txn(save).await?.succeeded, "another program may change the balance now");
    /// # });
    /// ```
    #[must_use]
    pub fn is_held(&self) -> Compare {
        self.0.exists()
    }

    /// Waits until the lock may be lost: its session has ended, or its key was deleted.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, lock => {
    /// lock.lost().await;
    /// println!("close the file: another program may write to it");
    /// # });
    /// ```
    ///
    /// # Cancel safety
    /// It is cancel safe. From the first call on, a background task watches the key.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Releases the lock, and waits until this is done.
    ///
    /// ```
    /// # testkit::example!(run, lock => {
    /// // In contrast to `drop(lock)`, the next owner has it when this returns.
    /// lock.unlock().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered. Then it is released in the background.
    ///
    /// # Cancel safety
    /// If it is cancelled, the lock is released in the background.
    pub async fn unlock(self) -> Result<(), Error> {
        self.0.delete().await
    }
}
