//! Decides whose password is hashed next. A hash takes tens of milliseconds of a processor, and anybody can ask for one.
//!
//! ```text
//! 10.0.0.7, connection 1: ▪▪▪▪▪ ─▶ one at a time ─┐
//!           connection 2: ▪     ─▶ one at a time ─┴▶ half of the threads ─┐
//! 10.0.0.8, connection 3: ▪     ─▶ one at a time ──▶ half of the threads ─┴▶ all threads
//! ```
//!
//! Connections take turns, and so do addresses. A flood of wrong passwords delays the login of somebody else by one hash for
//! each connection of the same address, and by one for each other address.
//!
//! Connections whose last password was wrong wait for each other as well, and for a pause once their address has sent many wrong
//! ones. So somebody who tries many names gets a small part of a processor.
//!
//! A login that gets no turn is refused after a while, and not at once: clients that repeat refused logins without a pause
//! would take more processor time than the hashes.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use admission::pace::Pace;
use quick_cache::sync::Cache;
use telemetry::metrics::METRICS;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::EtcdError;
use super::limits::{
    FAILURE_BURST, FAILURE_PAUSE_MAX, FAILURE_TIME_FACTOR, LOGINS_REMEMBERED, LOGINS_WAITING_MAX,
};

#[derive(Debug)]
pub(super) struct LoginQueue {
    threads: Arc<Semaphore>,
    by_address: Cache<[u8; 16], Arc<AddressLogins>>,
    address_threads: usize,
    new_passwords: Semaphore,
    wait_max: Duration,
}

/// The logins of one network.
#[derive(Debug)]
struct AddressLogins {
    /// What remains of its half of the threads.
    threads: Arc<Semaphore>,
    /// One permit, for the connections whose last password was wrong.
    next_retry: Arc<Semaphore>,
    failures: Pace,
}

/// The logins of one connection.
#[derive(Debug)]
pub struct ConnectionLogins {
    waiting: Semaphore,
    next: Semaphore,
    has_failed: AtomicBool,
}

/// The right to use a thread; released when dropped.
#[derive(Debug)]
pub(super) struct LoginPermit {
    _of_retries: Option<OwnedSemaphorePermit>,
    _of_address: Option<OwnedSemaphorePermit>,
    _of_all: OwnedSemaphorePermit,
}

impl Default for ConnectionLogins {
    fn default() -> ConnectionLogins {
        ConnectionLogins {
            waiting: Semaphore::new(LOGINS_WAITING_MAX),
            next: Semaphore::new(1),
            has_failed: false.into(),
        }
    }
}

impl LoginQueue {
    /// The queue for so many threads, in which a login waits for `wait_max` at most.
    pub(super) fn new(threads: usize, wait_max: Duration) -> LoginQueue {
        LoginQueue {
            threads: Arc::new(Semaphore::new(threads)),
            by_address: Cache::new(LOGINS_REMEMBERED),
            address_threads: threads.div_ceil(2),
            new_passwords: Semaphore::new(LOGINS_WAITING_MAX),
            wait_max,
        }
    }

    /// Waits for the turn of a login from this network.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if there are too many others.
    pub(super) async fn wait(
        &self,
        connection: &ConnectionLogins,
        network: [u8; 16],
    ) -> Result<LoginPermit, EtcdError> {
        let _waiting = connection.waiting.try_acquire().map_err(|_| refused())?;
        let turn = async {
            let _next = connection.next.acquire().await;
            let (address, mut of_retries) = (self.of_address(network), None);
            if connection.has_failed.load(Ordering::Relaxed) {
                of_retries = Some(take(&address.next_retry).await);
                tokio::time::sleep(address.failures.add(Duration::ZERO)).await;
            }
            let of_address = Some(take(&address.threads).await);
            LoginPermit {
                _of_retries: of_retries,
                _of_address: of_address,
                _of_all: take(&self.threads).await,
            }
        };
        timeout(self.wait_max, turn).await.map_err(|_| refused())
    }

    /// Takes note of a check that took `time`.
    pub(super) fn checked(
        &self,
        connection: &ConnectionLogins,
        network: [u8; 16],
        is_right: bool,
        time: Duration,
    ) {
        connection.has_failed.store(!is_right, Ordering::Relaxed);
        if !is_right {
            self.of_address(network).failures.add(FAILURE_TIME_FACTOR * time);
        }
    }

    /// Waits for a thread that hashes a new password, for as long as it takes: only administrators set passwords, and some set
    /// many.
    ///
    /// # Errors
    /// As [`LoginQueue::wait`].
    pub(super) async fn wait_for_new_password(&self) -> Result<LoginPermit, EtcdError> {
        let _waiting = self.new_passwords.try_acquire().map_err(|_| refused())?;
        Ok(LoginPermit { _of_retries: None, _of_address: None, _of_all: take(&self.threads).await })
    }

    fn of_address(&self, network: [u8; 16]) -> Arc<AddressLogins> {
        let Ok(logins) = self.by_address.get_or_insert_with(&network, || {
            Ok::<_, Infallible>(Arc::new(AddressLogins {
                threads: Arc::new(Semaphore::new(self.address_threads)),
                next_retry: Arc::new(Semaphore::new(1)),
                failures: Pace::new(FAILURE_BURST, FAILURE_PAUSE_MAX),
            }))
        });
        logins
    }
}

async fn take(threads: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(threads).acquire_owned().await.expect("the semaphore is never closed")
}

fn refused() -> EtcdError {
    METRICS.refused("logins");
    EtcdError::TooManyRequests
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;

    const LOGIN_WAIT_MAX: Duration = Duration::from_secs(2);
    const HERE: [u8; 16] = [1; 16];
    const ELSEWHERE: [u8; 16] = [2; 16];

    #[tokio::test(start_paused = true)]
    async fn others_get_their_turn_before_the_rest_of_a_flood() {
        let queue = Arc::new(LoginQueue::new(1, LOGIN_WAIT_MAX));
        let (order, mut served) = tokio::sync::mpsc::unbounded_channel();
        let login = |name, connection: &Arc<ConnectionLogins>, network| {
            let (queue, order, connection) =
                (Arc::clone(&queue), order.clone(), Arc::clone(connection));
            tokio::spawn(async move {
                let turn = queue.wait(&connection, network).await.expect("in time");
                // The time of a hash.
                tokio::time::sleep(Duration::from_millis(50)).await;
                order.send(name).expect("the test waits");
                drop(turn);
            })
        };
        let connections: [Arc<ConnectionLogins>; 3] = Default::default();
        for _ in 0..20 {
            login("flood", &connections[0], HERE);
        }
        tokio::task::yield_now().await;
        login("same address", &connections[1], HERE);
        login("other address", &connections[2], ELSEWHERE);
        let mut first = Vec::new();
        for _ in 0..4 {
            first.push(served.recv().await.expect("it is served"));
        }
        first.sort_unstable();
        assert_eq!(first, ["flood", "flood", "other address", "same address"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_without_a_turn_is_refused_late() {
        let queue = LoginQueue::new(1, LOGIN_WAIT_MAX);
        let connection = ConnectionLogins::default();
        let taken = queue.wait(&connection, HERE).await.expect("the thread is free");
        let begun = Instant::now();
        let refused = queue.wait(&connection, ELSEWHERE).await.map(drop);
        assert_eq!(refused, Err(EtcdError::TooManyRequests));
        assert_eq!(begun.elapsed(), LOGIN_WAIT_MAX);
        drop(taken);
        queue.wait(&connection, HERE).await.expect("the thread is free again");
    }

    #[tokio::test(start_paused = true)]
    async fn after_many_wrong_passwords_only_their_connections_pause() {
        let (queue, guesser) = (LoginQueue::new(2, LOGIN_WAIT_MAX), ConnectionLogins::default());
        let waits = async |connection: &ConnectionLogins| {
            timeout(LOGIN_WAIT_MAX / 4, queue.wait(connection, [0; 16])).await.is_err()
        };
        queue.checked(&guesser, [0; 16], false, Duration::from_millis(60));
        assert!(!waits(&guesser).await, "people mistype");
        queue.checked(&guesser, [0; 16], false, FAILURE_BURST);
        assert!(waits(&guesser).await && !waits(&ConnectionLogins::default()).await);
    }
}
