//! Renews a lease in the background.

use std::time::{Duration, SystemTime};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::LeaseId;
use crate::client::Client;
use crate::connection::{Pause, Task, later};
use crate::error::{Error, Reason};
use crate::limits::{DURATION_MAX, RENEWALS_PER_TTL};

/// A lease counts as ended this part of its time to live early, because timers are late and clocks
/// drift.
const MARGINS_PER_TTL: u32 = 50;

/// A renewal that gets no response is sent up to so many times, to one member after the other.
const PARALLEL_RENEWALS_MAX: u32 = 4;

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
    valid_until: watch::Sender<Option<Deadline>>,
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
        let first = renew_once(self, lease).await?;
        let valid_until = watch::Sender::new(Some(first.valid_until()));
        let task = Task::start(renew(self.clone(), lease, first, valid_until.clone()));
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
    ///
    /// # Cancel safety
    /// It is cancel safe.
    pub async fn ended(&self) {
        let mut changes = self.valid_until.subscribe();
        loop {
            let until = changes.borrow_and_update().filter(|until| !until.has_passed());
            let Some(until) = until else { return };
            let _ = timeout_at(until.monotonic, changes.changed()).await;
        }
    }

    /// Counts the lease as ended, and renews it no more.
    pub(crate) fn end(&self) {
        self.valid_until.send_replace(None);
    }
}

/// A renewal that the cluster has confirmed.
#[derive(Clone, Copy)]
struct Renewal {
    /// The time counts from here: the cluster cannot have received the request earlier.
    sent: Deadline,
    ttl: Duration,
}

impl Renewal {
    fn valid_until(self) -> Deadline {
        self.sent.plus(self.ttl.saturating_sub(self.ttl / MARGINS_PER_TTL))
    }
}

async fn renew(
    client: Client,
    lease: LeaseId,
    mut last: Renewal,
    valid_until: watch::Sender<Option<Deadline>>,
) {
    let mut changes = valid_until.subscribe();
    loop {
        // A silent member must not use up the time, and a slow one must not be given up.
        let interval = last.ttl / RENEWALS_PER_TTL;
        let spacing = last.ttl.saturating_sub(interval) / PARALLEL_RENEWALS_MAX;
        let starts =
            (0..PARALLEL_RENEWALS_MAX).map(|n| later(last.sent.monotonic, interval + spacing * n));
        let mut attempts: FuturesUnordered<_> =
            starts.map(|start| renew_from(start, &client, lease)).collect();

        let renewed = tokio::select! {
            biased;
            _ = changes.wait_for(Option::is_none) => return,
            renewed = timeout_at(last.valid_until().monotonic, attempts.next()) => renewed,
        };
        match renewed.map(Option::flatten) {
            Ok(Some(renewal)) => last = renewal,
            Ok(None) => break tracing::debug!(%lease, "a lease has ended"),
            Err(_) => break tracing::warn!(%lease, "a lease could not be renewed in time"),
        }

        // An end that may have been reported is final.
        valid_until.send_modify(|until| {
            *until = until.filter(|until| !until.has_passed()).map(|_| last.valid_until());
        });
    }
    valid_until.send_replace(None);
}

/// Tries until the cluster responds. `None` if the lease has ended.
async fn renew_from(start: Instant, client: &Client, lease: LeaseId) -> Option<Renewal> {
    sleep_until(start).await;

    let mut pause = Pause::new();
    loop {
        match renew_once(client, lease).await {
            Ok(renewal) => return Some(renewal),
            Err(Error::Refused { reason: Reason::LeaseNotFound, .. }) => return None,
            Err(error) => tracing::info!(%lease, %error, "a lease was not renewed yet"),
        }
        pause.wait().await;
    }
}

async fn renew_once(client: &Client, lease: LeaseId) -> Result<Renewal, Error> {
    let sent = Deadline::now();
    Ok(Renewal { sent, ttl: client.keep_alive_once(lease).await? })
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

    fn has_passed(self) -> bool {
        self.monotonic <= Instant::now()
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
