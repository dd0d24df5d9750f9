//! Decides whose password is hashed next. A hash takes tens of milliseconds of a processor, and anybody can ask for one.
//!
//! ```text
//! 10.0.0.7, connection 1: ▪▪▪▪▪ ─▶ one at a time ─┐
//!           connection 2: ▪     ─▶ one at a time ─┴▶ one for each thread ─┐
//! 10.0.0.8, connection 3: ▪     ─▶ one at a time ──▶ one for each thread ─┴▶ the threads
//! ```
//!
//! Connections take turns, and so do addresses. A flood of wrong passwords delays the login of somebody else by one hash for
//! each connection of the same address, and by one for each other address.
//!
//! A login that gets no turn is rejected after a while, and not at once: clients that repeat rejected logins without a pause
//! would take more CPU time than the hashes.

use std::sync::Arc;
use std::time::Duration;

use admission::Client;
use telemetry::metrics::METRICS;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::{EtcdError, Result};

#[derive(Debug)]
pub(crate) struct LoginQueue {
    threads: Arc<Semaphore>,
    wait_max: Duration,
}

/// The logins of one connection. Those that wait are bounded by its budget for requests.
#[derive(Debug, Default)]
pub struct ConnectionLogins {
    next: Mutex<()>,
}

/// The right to use a thread; released when dropped.
#[derive(Debug)]
pub(crate) struct LoginPermit {
    _of_address: Option<OwnedSemaphorePermit>,
    _of_all: OwnedSemaphorePermit,
}

impl LoginQueue {
    /// The queue for so many threads, in which a login waits for `wait_max` at most.
    pub(crate) fn new(threads: usize, wait_max: Duration) -> LoginQueue {
        LoginQueue { threads: Arc::new(Semaphore::new(threads)), wait_max }
    }

    /// Waits for the turn of a login.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if there are too many others.
    pub(crate) async fn wait(
        &self,
        connection: &ConnectionLogins,
        address: &Client,
    ) -> Result<LoginPermit> {
        let turn = async {
            let _next = connection.next.lock().await;
            let of_address = Some(take(&address.logins).await);
            LoginPermit { _of_address: of_address, _of_all: take(&self.threads).await }
        };
        let turn = timeout(self.wait_max, turn).await;
        turn.inspect_err(|_| METRICS.refused("logins")).map_err(|_| EtcdError::TooManyRequests)
    }

    /// Waits for a thread that hashes a new password, for as long as it takes: only administrators set passwords, and some set
    /// many.
    pub(crate) async fn wait_for_new_password(&self) -> LoginPermit {
        LoginPermit { _of_address: None, _of_all: take(&self.threads).await }
    }
}

async fn take(threads: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(threads).acquire_owned().await.expect("the semaphore is never closed")
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const LOGIN_WAIT_MAX: Duration = Duration::from_secs(2);

    fn address() -> Arc<Client> {
        Arc::clone(crate::limits::memory_budget::MemoryBudget::default().client())
    }

    #[tokio::test(start_paused = true)]
    async fn others_get_their_turn_before_the_rest_of_a_flood() {
        let queue = Arc::new(LoginQueue::new(1, LOGIN_WAIT_MAX));
        let (order, mut served) = tokio::sync::mpsc::unbounded_channel();
        let login = |name, connection: &Arc<ConnectionLogins>, address: Arc<Client>| {
            let (queue, order, connection) =
                (Arc::clone(&queue), order.clone(), Arc::clone(connection));
            tokio::spawn(async move {
                let turn = queue.wait(&connection, &address).await.expect("in time");
                // The time of a hash.
                tokio::time::sleep(Duration::from_millis(50)).await;
                order.send(name).expect("the test waits");
                drop(turn);
            })
        };
        let connections: [Arc<ConnectionLogins>; 3] = Default::default();
        let here = address();
        for _ in 0..20 {
            login("flood", &connections[0], Arc::clone(&here));
        }
        tokio::task::yield_now().await;
        login("same address", &connections[1], here);
        login("other address", &connections[2], address());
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
        let taken = queue.wait(&connection, &address()).await.expect("the thread is free");
        let begun = Instant::now();
        let refused = queue.wait(&connection, &address()).await.map(drop);
        assert_eq!(refused, Err(EtcdError::TooManyRequests));
        assert_eq!(begun.elapsed(), LOGIN_WAIT_MAX);
        drop(taken);
        queue.wait(&connection, &address()).await.expect("the thread is free again");
    }
}
