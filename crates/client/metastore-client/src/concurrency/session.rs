//! Sessions: the owners of locks.

use std::sync::Arc;
use std::time::Duration;

use super::session_keys::SessionKeys;
use crate::client::Client;
use crate::error::{Error, Reason};
use crate::lease::{KeepAlive, LeaseId};

/// The time to live of the lease of a session, as in the Go client.
const SESSION_TTL: Duration = Duration::from_secs(60);

/// The owner of locks and candidates: a lease that is renewed as long as this value, its clones, or its locks exist. When the last
/// of them is dropped, a last request in the background ends the session.
///
/// Tasks that compete for the same lock need one session each.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::Put;
/// use metastore_client::concurrency::Session;
///
/// let session = Session::start(&client).await?;
/// client.put_with(Put::new("online/alice", "").lease(session.lease())).await?;
/// // The key and all locks of the session disappear.
/// session.close().await?;
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Session(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    client: Client,
    lease: LeaseId,
    alive: KeepAlive,
    keys: SessionKeys,
}

impl Session {
    /// Starts a session. If its program fails, its locks end after 60 seconds.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::concurrency::{Mutex, Session};
    ///
    /// // A session can have any number of locks.
    /// let session = Session::start(&client).await?;
    /// let (first, second) = (Mutex::new(&session, "accounts/1"), Mutex::new(&session, "accounts/2"));
    /// let transfer = (first.lock().await?, second.lock().await?);
    /// # });
    /// ```
    ///
    /// # Errors
    /// If the lease was refused, or no member answered.
    ///
    /// # Cancel safety
    /// If it is cancelled, a lease without keys may remain for its time to live.
    pub async fn start(client: &Client) -> Result<Session, Error> {
        Session::with_ttl(client, SESSION_TTL).await
    }

    /// Starts a session whose locks end after this time if its program fails.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use std::time::Duration;
    ///
    /// use metastore_client::concurrency::Session;
    ///
    /// // If this program fails, another one takes over after 5 seconds.
    /// let session = Session::with_ttl(&client, Duration::from_secs(5)).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Session::start`].
    ///
    /// # Cancel safety
    /// As [`Session::start`].
    pub async fn with_ttl(client: &Client, ttl: Duration) -> Result<Session, Error> {
        let lease = client.grant(ttl).await?;
        Session::with_lease(client, lease.id).await
    }

    /// Continues a session with its lease, for example that of [`Session::orphan`]. The lease ends with the session.
    ///
    /// ```
    /// # testkit::example!(run, client, lease = lease_id => {
    /// use metastore_client::concurrency::{Election, Session};
    ///
    /// // The new version of a program continues to lead with the lease of the old one.
    /// let session = Session::with_lease(&client, lease).await?;
    /// let leadership = Election::new(&session, "billing").campaign("version 2").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::LeaseNotFound`] if it has ended.
    ///
    /// # Cancel safety
    /// It is cancel safe. The lease may have been renewed once.
    pub async fn with_lease(client: &Client, lease: LeaseId) -> Result<Session, Error> {
        let alive = client.keep_alive(lease).await?;
        let (client, keys) = (client.clone(), SessionKeys::new(client.clone(), lease));
        Ok(Session(Arc::new(Shared { client, lease, alive, keys })))
    }

    /// The lease. Keys with it disappear with the session.
    ///
    /// ```
    /// # testkit::example!(run, client, session => {
    /// use metastore_client::Put;
    ///
    /// let address = Put::new("services/payment/1", "10.0.0.7:80").lease(session.lease());
    /// client.put_with(address).await?;
    /// # });
    /// ```
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.0.lease
    }

    /// The client of this session.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// // A function that gets the session needs no client as well.
    /// session.client().put("last-start", "today").await?;
    /// # });
    /// ```
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// Whether the locks of this session are held for certain.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// let health = if session.is_alive() { "200 OK" } else { "503 Service Unavailable" };
    /// # });
    /// ```
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.0.alive.is_alive()
    }

    /// Waits for the end of the session. Then other programs can get its locks.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, session => {
    /// session.ended().await;
    /// println!("all locks are lost, and the program stops");
    /// # });
    /// ```
    ///
    /// # Cancel safety
    /// It is cancel safe.
    pub async fn ended(&self) {
        self.0.alive.ended().await;
    }

    /// Ends the session, also for its clones, and releases all its locks.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// // At the end of the program, so that nobody waits for its locks.
    /// session.close().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered. Then the locks end after their time to live.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session has ended nevertheless. Its locks are released after its
    /// time to live at the latest.
    pub async fn close(self) -> Result<(), Error> {
        // Another session may have the locks before the response arrives.
        self.0.alive.end();

        match self.0.client.revoke(self.0.lease).await {
            Ok(()) | Err(Error::Refused { reason: Reason::LeaseNotFound, .. }) => {
                self.0.keys.end();
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Does not end the lease when the session is dropped, so that another program can continue with it and with the locks that
    /// are held. First waits until the locks that were dropped are released.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// let lease = session.orphan().await?;
    /// println!("start the new version with --lease={}", lease.0);
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session ends meanwhile.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session is dropped like any other, and its lease ends.
    pub async fn orphan(self) -> Result<LeaseId, Error> {
        let hand_over = async {
            self.0.keys.cleaned().await;
            self.0.keys.end();
            Ok(self.0.lease)
        };
        self.unless_ended(hand_over).await
    }

    /// The keys of its locks and candidates.
    pub(super) fn keys(&self) -> &SessionKeys {
        &self.0.keys
    }

    /// The result of `work`, or [`Error::SessionExpired`] if the session ends earlier.
    pub(super) async fn unless_ended<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let result = tokio::select! {
            biased;
            () = self.ended() => return Err(Error::SessionExpired),
            result = work => result,
        };

        // The cluster knows of the end before the next renewal does.
        if let Err(Error::Refused { reason: Reason::LeaseNotFound, .. }) = result {
            self.0.alive.end();
            return Err(Error::SessionExpired);
        }
        result
    }
}
