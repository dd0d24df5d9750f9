//! Renews a lease in the background.

use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::LeaseId;
use crate::client::Client;
use crate::connection::{Pause, Task, later};
use crate::error::{Error, Reason};
use crate::limits::{DURATION_MAX, RENEWALS_PER_TTL};

/// Renews a lease until it is dropped. See [`Client::keep_alive`].
///
/// ```
/// # testkit::example!(run, client, lease => {
/// let alive = client.keep_alive(lease.id).await?;
/// // The program works here, and the keys of the lease exist.
/// drop(alive);
/// // Now they disappear after the time to live.
/// # });
/// ```
#[derive(Debug)]
pub struct KeepAlive {
    /// Until when the lease lives for certain; `None` after its end. The renewals continue over the loss of members.
    valid_until: watch::Receiver<Option<Deadline>>,
    _task: Task,
}

impl Client {
    /// Renews a lease in the background as long as the returned value exists.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use std::time::Duration;
    ///
    /// use metastore_client::Put;
    ///
    /// let lease = client.grant(Duration::from_secs(15)).await?;
    /// let alive = client.keep_alive(lease.id).await?;
    /// client.put_with(Put::new("services/payment/1", "10.0.0.7:80").lease(lease.id)).await?;
    /// alive.ended().await;
    /// println!("the service must be registered again");
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::LeaseNotFound`] if it has ended.
    pub async fn keep_alive(&self, lease: LeaseId) -> Result<KeepAlive, Error> {
        let sent = Deadline::now();
        let ttl = self.keep_alive_once(lease).await?;
        let (sender, valid_until) = watch::channel(Some(sent.plus(ttl)));
        let task = Task::start(renew(self.clone(), lease, ttl, sender));
        Ok(KeepAlive { valid_until, _task: task })
    }
}

impl KeepAlive {
    /// Whether the lease lives for certain. If the cluster cannot be reached for too long, this becomes `false` before the
    /// cluster deletes the keys.
    ///
    /// ```
    /// # testkit::example!(run, alive = keep_alive => {
    /// if alive.is_alive() {
    ///     println!("the other programs still see this one");
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.valid_until.borrow().is_some_and(|until| until.is_after(Deadline::now()))
    }

    /// Waits for the end of the lease: it was revoked, or could not be renewed in time.
    ///
    /// ```
    /// # async fn work() {}
    /// # testkit::example!(run, alive = keep_alive => {
    /// tokio::select! {
    ///     () = work() => println!("done"),
    ///     () = alive.ended() => println!("another program may do it now"),
    /// }
    /// # });
    /// ```
    pub async fn ended(&self) {
        let mut valid_until = self.valid_until.clone();
        // An error means that the task has ended, after it could not continue.
        let _ = valid_until.wait_for(Option::is_none).await;
    }
}

async fn renew(
    client: Client,
    lease: LeaseId,
    ttl: Duration,
    valid_until: watch::Sender<Option<Deadline>>,
) {
    let mut ttl = ttl;
    let mut deadline = valid_until.borrow().unwrap_or_else(Deadline::now);
    let mut pause = Pause::new();
    sleep(ttl / RENEWALS_PER_TTL).await;
    loop {
        // The time counts from here: the cluster cannot have received the request earlier.
        let sent = Deadline::now();
        match timeout_at(deadline.monotonic, client.keep_alive_once(lease)).await {
            Ok(Ok(renewed)) => {
                (ttl, deadline, pause) = (renewed, sent.plus(renewed), Pause::new());
                valid_until.send_replace(Some(deadline));
                sleep(ttl / RENEWALS_PER_TTL).await;
            }
            Ok(Err(Error::Refused { reason: Reason::LeaseNotFound, .. })) => {
                tracing::debug!(%lease, "a lease has ended");
                break;
            }
            Ok(Err(error)) => {
                tracing::info!(%lease, %error, "a lease was not renewed yet");
                pause.wait().await;
            }
            Err(_) => {
                tracing::warn!(%lease, "a lease could not be renewed in time");
                break;
            }
        }
    }
    valid_until.send_replace(None);
}

/// A time on two clocks: the monotonic one stands still while the machine sleeps, and the wall clock can be set back.
#[derive(Clone, Copy, Debug)]
struct Deadline {
    monotonic: Instant,
    wall: SystemTime,
}

impl Deadline {
    fn now() -> Deadline {
        Deadline { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    fn plus(self, ttl: Duration) -> Deadline {
        Deadline { monotonic: later(self.monotonic, ttl), wall: self.wall + ttl.min(DURATION_MAX) }
    }

    fn is_after(self, now: Deadline) -> bool {
        self.monotonic > now.monotonic && self.wall > now.wall
    }
}

#[test]
fn a_deadline_passes_while_the_machine_sleeps_or_its_clock_is_set_back() {
    let sent = Deadline::now();
    let (deadline, late) = (sent.plus(Duration::from_secs(5)), sent.plus(Duration::from_secs(6)));
    assert!(deadline.is_after(sent));
    assert!(!deadline.is_after(Deadline { wall: late.wall, ..sent }));
    assert!(!deadline.is_after(Deadline { monotonic: late.monotonic, ..sent }));
}
