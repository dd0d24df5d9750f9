//! The budgets for connections: one for each endpoint, so that members and monitoring connect when clients have used up theirs.
//!
//! ```text
//! 1000 connections ─┬ monitoring    125: an eighth at most
//!                   └ clients       875, of which one address gets half
//!
//! connection ─▶ a slot is free ─▶ served
//!            └▶ none is free ───▶ the oldest connection that has sent no request is closed
//! ```
//!
//! So a client that opens connections and sends nothing does not keep others out. One that has begun its protocol keeps its slot,
//! even if it is idle, and counts for its address.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::{Budget, Client, Clients, Reservation};

/// An endpoint without clients gets at most one of so many parts of the connections.
pub const PARTS_MIN: usize = 8;

/// How long a client may take to begin its protocol. All known clients speak first and at once.
const OPENING_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a connection that waits for a slot looks for others whose clients have not begun.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The slots of all endpoints of a listener. Clones share them.
#[derive(Clone, Debug)]
pub struct ConnectionLimits(pub Arc<[Arc<EndpointSlots>]>);

#[derive(Debug)]
pub struct EndpointSlots {
    /// Unique in the process.
    id: usize,
    is_for_clients: bool,
    slots: Budget,
    address_max: AtomicU64,
    freed: Notify,
    /// Connections whose clients have not begun.
    unopened_count: AtomicUsize,
    /// Closes the one of them that has waited for the longest time.
    close_unopened: Notify,
}

/// The slot of one connection, free again when dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    endpoint: Arc<EndpointSlots>,
    reservation: Reservation,
}

impl ConnectionLimits {
    /// No slots until [`ConnectionLimits::resize`]. Each item tells whether its endpoint is for clients.
    pub fn new(endpoints: impl Iterator<Item = bool>) -> ConnectionLimits {
        static NEXT_ID: AtomicUsize = AtomicUsize::new(0);
        let new = |is_for_clients| EndpointSlots {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            is_for_clients,
            slots: Budget::new(0),
            address_max: 0.into(),
            freed: Notify::new(),
            unopened_count: 0.into(),
            close_unopened: Notify::new(),
        };
        ConnectionLimits(endpoints.map(new).map(Arc::new).collect())
    }

    /// Divides `total` between the endpoints. Connections above the new limits stay open, and new ones wait.
    pub fn resize(&self, total: usize, address_max: Option<usize>) {
        let others_count = self.0.iter().filter(|endpoint| !endpoint.is_for_clients).count();
        let other = total / (2 * others_count).max(PARTS_MIN);
        let client = (total - other * others_count) / (self.0.len() - others_count).max(1);
        for endpoint in self.0.iter() {
            let count = if endpoint.is_for_clients { client } else { other };
            endpoint.slots.set_max(count.max(1) as u64);
            endpoint
                .address_max
                .store(address_max.unwrap_or(count / 2).max(1) as u64, Ordering::Relaxed);
        }
    }
}

impl EndpointSlots {
    /// Waits until there is a slot for a connection that has arrived.
    pub async fn take(self: &Arc<Self>) -> ConnectionSlot {
        loop {
            // Forgets slots that were freed and taken again, which would close a second connection.
            self.freed.notify_one();
            self.freed.notified().await;
            if let Some(reservation) = self.slots.take(1) {
                return ConnectionSlot { endpoint: Arc::clone(self), reservation };
            }
            // A notification that nobody waits for would close the next connection at once.
            if self.unopened_count.load(Ordering::Relaxed) > 0 {
                self.close_unopened.notify_one();
            }
            // After the timeout, there may be more slots or another silent connection.
            let _ = tokio::time::timeout(RETRY_AFTER, self.freed.notified()).await;
        }
    }
}

impl ConnectionSlot {
    /// The client of this connection.
    pub fn client(&self, clients: &Clients, address: Option<IpAddr>) -> Arc<Client> {
        clients.at(self.endpoint.id, address)
    }

    /// Counts the connection for its address; `None` if that has as many as it may have.
    pub fn count_for(&self, client: &Client) -> Option<Reservation> {
        client.connections.set_max(self.endpoint.address_max.load(Ordering::Relaxed));
        client.connections.take(1)
    }

    /// Waits until the client has begun, which `opening` tells. `None` if the connection is to be closed instead.
    pub async fn until_opened<T>(
        &self,
        opening: impl Future<Output = Option<T>>,
        draining: &CancellationToken,
    ) -> Option<T> {
        let EndpointSlots { unopened_count, close_unopened, .. } = &*self.endpoint;
        unopened_count.fetch_add(1, Ordering::Relaxed);
        let opened = tokio::select! {
            biased;
            opened = opening => opened,
            () = close_unopened.notified() => None,
            () = draining.cancelled() => None,
            () = tokio::time::sleep(OPENING_TIMEOUT) => None,
        };
        unopened_count.fetch_sub(1, Ordering::Relaxed);
        opened
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.reservation.release(1);
        self.endpoint.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::{Instant, timeout};

    use super::*;

    fn endpoint(count: usize) -> (ConnectionLimits, Arc<EndpointSlots>) {
        let limits = ConnectionLimits::new([true].into_iter());
        limits.resize(count, None);
        (limits.clone(), Arc::clone(&limits.0[0]))
    }

    #[test]
    fn clients_get_what_the_other_endpoints_leave() {
        let of = |kinds: &[bool], total| -> Vec<usize> {
            let limits = ConnectionLimits::new(kinds.iter().copied());
            limits.resize(total, None);
            let all =
                |slots: &Budget| std::iter::from_fn(|| slots.take(1)).collect::<Vec<_>>().len();
            limits.0.iter().map(|endpoint| all(&endpoint.slots)).collect()
        };
        assert_eq!(of(&[true], 1000), [1000]);
        assert_eq!(of(&[true, false], 1000), [875, 125]);
        assert_eq!(of(&[true, true, false], 1000), [437, 437, 125]);
        assert_eq!(of(&[true, false], 1), [1, 1]);
    }

    #[tokio::test]
    async fn an_address_has_its_share_and_gets_it_back() {
        let (limits, slots) = endpoint(4);
        let clients = Clients::new(Budget::new(0), Budget::new(0));
        let slot = slots.take().await;
        let count = |last| slot.count_for(&slot.client(&clients, Some([10, 0, 0, last].into())));
        let held = [7, 7, 8].map(count);
        assert!(held.iter().all(Option::is_some) && count(7).is_none());
        limits.resize(4, Some(3));
        let _third = count(7).expect("it may have three now");
        assert!(count(7).is_none());
        drop(held);
        assert!(count(7).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_closed_after_a_while() {
        let slot = endpoint(1).1.take().await;
        let draining = CancellationToken::new();
        assert_eq!(slot.until_opened(ready(Some(())), &draining).await, Some(()));
        let begun = Instant::now();
        assert_eq!(slot.until_opened(pending::<Option<()>>(), &draining).await, None);
        assert_eq!(begun.elapsed(), OPENING_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_slots_are_free_after_enough_connections_have_ended() {
        let (limits, slots) = endpoint(3);
        let is_full = async || timeout(Duration::from_secs(1), slots.take()).await.is_err();
        let mut taken = Vec::new();
        for _ in 0..3 {
            taken.push(slots.take().await);
        }
        limits.resize(1, None);
        taken.truncate(1);
        assert!(is_full().await, "one connection is open, and one may be");
        limits.resize(2, None);
        taken.push(slots.take().await);
        assert!(is_full().await);
        limits.resize(1, None);
        limits.resize(3, None);
        taken.push(slots.take().await);
        assert!(is_full().await, "three are open");
        taken.clear();
        assert!(!is_full().await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_silent_connection_makes_room_for_a_new_one() {
        let (_, slots) = endpoint(3);
        let busy = slots.take().await;
        let mut silent = Vec::new();
        for _ in 0..2 {
            let slot = slots.take().await;
            silent.push(tokio::spawn(async move {
                slot.until_opened(pending::<Option<()>>(), &CancellationToken::new()).await
            }));
            tokio::task::yield_now().await;
        }
        let begun = Instant::now();
        let third = slots.take().await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert!(silent[0].is_finished() && !silent[1].is_finished());
        let fourth = slots.take().await;
        // Nobody is silent any more: the next one waits.
        timeout(Duration::from_secs(1), slots.take()).await.expect_err("all slots are taken");
        drop(busy);
        let fifth = timeout(Duration::from_secs(1), slots.take()).await.expect("a slot is free");
        drop((third, fourth, fifth));
    }
}
