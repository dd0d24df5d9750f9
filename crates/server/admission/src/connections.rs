//! The budgets for connections: one that all endpoints for clients share, and one for each other endpoint, so that members and
//! monitoring connect when clients have used up theirs.
//!
//! ```text
//! 1000 connections ─┬ monitoring    125: an eighth at most
//!                   └ clients       875, and more while memory is free
//!
//! connection ─▶ a slot is free ─▶ served
//!            └▶ none is free ───▶ the oldest connection that has sent no request is closed
//! ```
//!
//! So a client that opens connections and sends nothing does not keep others out. One that has begun its protocol keeps its slot,
//! even if it is idle, and counts for its address.
//!
//! One address may be a proxy with all clients behind it. It only has to leave a few *spare* slots, for probes and operators.
//!
//! A connection also counts for each tenant that it reaches. A tenant may hold as many slots as remain free, unless it has a
//! limit of its own.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::shares::CONNECTION_BYTES;
use crate::{Admission, Budget, Client, Clients, Reservation, TenantAccount};

/// An endpoint without clients gets at most one of so many parts of the connections.
pub const PARTS_MIN: usize = 8;

/// One of so many slots is spare.
const SPARE_DIVISOR: u64 = 16;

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
    counts: Mutex<SlotCounts>,
    admission: Arc<Admission>,
    freed: Notify,
    /// Closes the oldest connection whose client has not begun.
    close_unopened: Notify,
}

#[derive(Clone, Copy, Debug, Default)]
struct SlotCounts {
    /// The slots that exist unless the member is nearly full. Never above `max`.
    min: u64,
    max: u64,
    /// `--max-connections-per-source`.
    address_max: Option<u64>,
}

impl SlotCounts {
    fn spare(self) -> u64 {
        self.min.div_ceil(SPARE_DIVISOR)
    }
}

/// The slot of one connection, free again when dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    endpoint: Arc<EndpointSlots>,
    reservation: Reservation,
    /// By the id of each keyspace that it has reached; `None` if that has too many connections.
    of_tenants: Mutex<BTreeMap<u32, Option<Reservation>>>,
    /// The first keyspace that it counts for. Most connections reach no other, so their requests take no lock.
    first_tenant: OnceLock<u32>,
    rejected: Notify,
}

impl ConnectionLimits {
    /// No slots until [`ConnectionLimits::resize`]. Each item tells whether its endpoint is for clients.
    pub fn new(
        endpoints: impl Iterator<Item = bool>,
        admission: &Arc<Admission>,
    ) -> ConnectionLimits {
        static NEXT_ID: AtomicUsize = AtomicUsize::new(0);
        let new = |is_for_clients| EndpointSlots {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            is_for_clients,
            slots: Budget::new(0),
            counts: Mutex::default(),
            admission: Arc::clone(admission),
            freed: Notify::new(),
            close_unopened: Notify::new(),
        };
        let clients = Arc::new(new(true));
        let slots = |is_for_clients| match is_for_clients {
            true => Arc::clone(&clients),
            false => Arc::new(new(false)),
        };
        ConnectionLimits(endpoints.map(slots).collect())
    }

    /// Divides the start of `total` between the endpoints. Clients get more while memory is free, up to its end.
    /// Connections above the new limits stay open, and new ones wait.
    pub fn resize(&self, total: &RangeInclusive<usize>, address_max: Option<usize>) {
        let others_count = self.0.iter().filter(|endpoint| !endpoint.is_for_clients).count();
        let other = total.start() / (2 * others_count).max(PARTS_MIN);
        let address_max = address_max.map(|count| count as u64);
        for endpoint in self.0.iter() {
            let [min, max] = [total.start(), total.end()].map(|total| {
                let count =
                    if endpoint.is_for_clients { total - other * others_count } else { other };
                count.max(1) as u64
            });
            *endpoint.counts.lock() = SlotCounts { min, max, address_max };
            endpoint.follow_memory();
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
            self.follow_memory();
            if let Some(reservation) = self.slots.take(1) {
                let (of_tenants, first_tenant, rejected) = Default::default();
                let endpoint = Arc::clone(self);
                return ConnectionSlot {
                    endpoint,
                    reservation,
                    of_tenants,
                    first_tenant,
                    rejected,
                };
            }
            self.close_unopened.notify_one();
            // After the timeout, there may be more slots or another silent connection.
            let _ = tokio::time::timeout(RETRY_AFTER, self.freed.notified()).await;
        }
    }

    /// Keeps the number of slots ahead of the connections while more memory is free than they use. Otherwise the number only falls
    /// as connections end, so that growing data does not take the spare slots.
    fn follow_memory(&self) {
        let (counts, taken) = (self.counts(), self.slots.taken());
        let ahead = taken + 2 * counts.spare();
        let may_grow = self.admission.free_memory_bytes() > taken * CONNECTION_BYTES;
        let wanted = if may_grow { ahead } else { ahead.min(self.slots.max()) };
        self.slots.set_max(wanted.clamp(counts.min, counts.max));
    }

    /// The least number of slots would not fit into the reserve. So it is at most half of the
    /// memory that connections use or could still use.
    fn counts(&self) -> SlotCounts {
        let counts = *self.counts.lock();
        let shared_bytes = (self.slots.taken() * CONNECTION_BYTES)
            .saturating_add(self.admission.usable_memory_bytes())
            .max(self.admission.shares().traffic_min);

        let fitting = shared_bytes / 2 / CONNECTION_BYTES;
        SlotCounts { min: counts.min.min(fitting), ..counts }
    }

    /// The slots that are free, or that [`EndpointSlots::follow_memory`] would still add.
    fn free_count(&self) -> u64 {
        let (max, taken) = (self.counts.lock().max, self.slots.taken());
        // The slots stop growing when the connections use as much memory as is free.
        let by_memory = (self.admission.free_memory_bytes() / CONNECTION_BYTES).midpoint(taken);
        by_memory.min(max).max(self.slots.max()).saturating_sub(taken)
    }
}

impl ConnectionSlot {
    /// The client of this connection.
    pub fn client(&self, clients: &Clients, address: Option<IpAddr>) -> Arc<Client> {
        clients.at(self.endpoint.id, address)
    }

    /// Counts the connection for its address; `None` if that has as many as it may have.
    pub fn count_for(&self, client: &Client) -> Option<Reservation> {
        let (counts, slots) = (self.endpoint.counts(), &self.endpoint.slots);
        // The spare slots are for addresses that have fewer than that.
        let is_spare = slots.taken() + counts.spare() > slots.max();
        let default = if is_spare { counts.spare() } else { u64::MAX };
        client.connections.set_max(counts.address_max.unwrap_or(default));
        client.connections.take(1)
    }

    /// Whether the connection counts for the tenant, or need not.
    pub fn is_charged_to(&self, tenant: &TenantAccount) -> bool {
        !self.endpoint.is_for_clients
            || self.first_tenant.get() == Some(&tenant.keyspace)
            || self.of_tenants.lock().get(&tenant.keyspace).is_some_and(Option::is_some)
    }

    /// Counts the connection for a tenant, whose limit is `own_max` unless that is 0. Returns `false` if the connection must be
    /// closed instead.
    pub fn charge_to(&self, tenant: &TenantAccount, own_max: u64) -> bool {
        let charge = || {
            let counted = tenant.client.connections.take(1)?;
            let (own, free) = (tenant.connections(), self.endpoint.free_count());
            let is_fair = own <= free + 1;
            // Even with a high limit, a tenant leaves the spare slots to the others.
            let leaves_spare = is_fair || free >= self.endpoint.counts().spare();
            let fits = if own_max == 0 { is_fair } else { own <= own_max && leaves_spare };
            fits.then_some(counted)
        };
        let is_charged =
            self.of_tenants.lock().entry(tenant.keyspace).or_insert_with(charge).is_some();
        if is_charged {
            self.first_tenant.get_or_init(|| tenant.keyspace);
        } else {
            self.reject();
        }
        is_charged
    }

    pub(crate) fn reject(&self) {
        self.rejected.notify_one();
    }

    /// Returns when [`ConnectionSlot::charge_to`] has failed, or the client has stalled.
    pub async fn until_rejected(&self) {
        self.rejected.notified().await;
    }

    /// Waits until the client has begun, which `opening` tells. `None` if the connection is to be closed instead.
    pub async fn until_opened<T>(
        &self,
        opening: impl Future<Output = Option<T>>,
        stopped: impl Future<Output = ()>,
    ) -> Option<T> {
        let close_unopened = &self.endpoint.close_unopened;
        // Uses up a notification from before this connection, which would close it at once.
        let mut closing = pin!(close_unopened.notified());
        if closing.as_mut().enable() {
            closing.set(close_unopened.notified());
        }
        tokio::select! {
            biased;
            opened = opening => opened,
            () = closing => None,
            () = stopped => None,
            () = tokio::time::sleep(OPENING_TIMEOUT) => None,
        }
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

    use state::memory_planner::MemoryStatus;

    use tokio_util::sync::CancellationToken;

    use super::*;

    fn limits(kinds: &[bool], total: &RangeInclusive<usize>) -> ConnectionLimits {
        let loaded = config::Config::from_flags(&["--max-memory-bytes=128MiB"]);
        let config = loaded.expect("valid").config;
        let admission = Arc::new(Admission::new(crate::Shares::new(&config.limits)));
        let limits = ConnectionLimits::new(kinds.iter().copied(), &admission);
        limits.resize(total, None);
        limits
    }

    fn endpoint(count: usize) -> (ConnectionLimits, Arc<EndpointSlots>) {
        let limits = limits(&[true], &(count..=count));
        (limits.clone(), Arc::clone(&limits.0[0]))
    }

    /// Connects from one address until a connection waits or is rejected.
    async fn fill(slots: &Arc<EndpointSlots>, last: u8) -> Vec<(ConnectionSlot, Reservation)> {
        let mut open = Vec::new();
        while let Ok(slot) = timeout(Duration::from_secs(1), slots.take()).await {
            let client = slot.client(&slots.admission.clients, Some([10, 0, 0, last].into()));
            let Some(counted) = slot.count_for(&client) else { break };
            open.push((slot, counted));
        }
        open
    }

    fn free_memory_for(slots: &EndpointSlots, connections: u64) {
        let unused_bytes = slots.admission.shares().reserve + connections * CONNECTION_BYTES;
        slots.admission.set_memory(unused_bytes, MemoryStatus::Enough);
    }

    #[test]
    fn the_endpoints_for_clients_share_what_the_others_leave() {
        let of = |kinds: &[bool], total| -> Vec<u64> {
            limits(kinds, &(total..=total)).0.iter().map(|at| at.slots.max()).collect()
        };
        assert_eq!(of(&[true], 1000), [1000]);
        assert_eq!(of(&[true, true, false], 1000), [875, 875, 125]);
        assert_eq!(of(&[true, false], 1), [1, 1]);
        let two = limits(&[true, true], &(1..=1));
        let _only = two.0[0].slots.take(1).expect("it is free");
        assert!(two.0[1].slots.take(1).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_gets_all_but_the_spare_slots_unless_a_flag_limits_it() {
        let (limits, slots) = endpoint(160);
        let proxy = fill(&slots, 7).await;
        assert_eq!((proxy.len(), fill(&slots, 8).await.len()), (150, 10));
        drop(proxy);
        limits.resize(&(160..=160), Some(3));
        assert_eq!(fill(&slots, 7).await.len(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn several_addresses_leave_the_spare_slots_too() {
        let (limits, slots) = endpoint(160);
        limits.resize(&(160..=160), Some(30));
        let mut crowd = Vec::new();
        for last in 1..=5 {
            crowd.extend(fill(&slots, last).await);
        }

        limits.resize(&(160..=160), None);
        assert_eq!((fill(&slots, 1).await.len(), fill(&slots, 9).await.len()), (0, 10));
    }

    #[tokio::test(start_paused = true)]
    async fn there_are_more_slots_while_memory_is_free() {
        let slots = Arc::clone(&limits(&[true], &(160..=1000)).0[0]);
        free_memory_for(&slots, 5000);
        assert_eq!(fill(&slots, 7).await.len(), 990, "the open files limit them");
        free_memory_for(&slots, 500);
        let proxy = fill(&slots, 7).await;
        assert_eq!(proxy.len(), 509);
        free_memory_for(&slots, 0);
        assert_eq!(fill(&slots, 8).await.len(), 10, "the spare slots stay");
        drop(proxy);
        assert_eq!(fill(&slots, 7).await.len(), 150);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_member_takes_only_the_connections_that_fit() {
        let (_limits, slots) = endpoint(1600);
        slots.admission.set_memory(0, MemoryStatus::Full);

        let crowd = fill(&slots, 7).await;
        assert_eq!((crowd.len(), fill(&slots, 8).await.len()), (60, 4));

        free_memory_for(&slots, 3200);
        assert_eq!(crowd.len() + fill(&slots, 7).await.len(), 1500);
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_leaves_as_many_slots_as_it_takes_unless_it_has_a_limit() {
        let fill = async |slots: &Arc<EndpointSlots>, own_max| {
            let (tenant, mut open) = (slots.admission.tenant(1), Vec::new());
            loop {
                let slot = slots.take().await;
                if !slot.charge_to(&tenant, own_max) {
                    slot.until_rejected().await;
                    assert_eq!(tenant.connections(), open.len() as u64);
                    return open;
                }
                open.push(slot);
            }
        };
        let (_, slots) = endpoint(160);
        let first = fill(&slots, 0).await;
        assert_eq!((first.len(), fill(&slots, 0).await.len()), (80, 40));
        drop(first);
        assert_eq!(fill(&slots, 3).await.len(), 3);
        assert_eq!(fill(&slots, 999).await.len(), 150);
        let growing = Arc::clone(&limits(&[true], &(160..=1000)).0[0]);
        free_memory_for(&growing, 5000);
        assert_eq!(fill(&growing, 0).await.len(), 500);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_counts_only_for_the_tenants_that_have_admitted_it() {
        let (_, slots) = endpoint(160);
        let tenants = [1, 2, 3].map(|keyspace| slots.admission.tenant(keyspace));
        let (other, slot) = (slots.take().await, slots.take().await);
        assert!(other.charge_to(&tenants[0], 1));
        let charged = || tenants.each_ref().map(|tenant| slot.is_charged_to(tenant));
        assert!(!slot.charge_to(&tenants[0], 1));
        assert_eq!(charged(), [false, false, false]);
        assert!(slot.charge_to(&tenants[1], 1));
        assert_eq!(charged(), [false, true, false]);
        assert!(slot.charge_to(&tenants[2], 1));
        assert_eq!(charged(), [false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_closed_after_a_while() {
        let slot = endpoint(1).1.take().await;
        let draining = CancellationToken::new();
        assert_eq!(slot.until_opened(ready(Some(())), draining.cancelled()).await, Some(()));
        let begun = Instant::now();
        assert_eq!(slot.until_opened(pending::<Option<()>>(), draining.cancelled()).await, None);
        assert_eq!(begun.elapsed(), OPENING_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_connection_is_not_closed_in_place_of_one_that_has_just_begun() {
        let (slots, draining) = (endpoint(1).1, CancellationToken::new());
        let (first, has_begun) = (slots.take().await, CancellationToken::new());
        let opening = async {
            has_begun.cancelled().await;
            Some(())
        };
        let served = async {
            assert_eq!(first.until_opened(opening, draining.cancelled()).await, Some(()));
            drop(first);
        };
        let ((), second) = tokio::join!(served, async {
            has_begun.cancel();
            slots.take().await
        });
        let opening = async {
            tokio::task::yield_now().await;
            Some(())
        };
        assert_eq!(second.until_opened(opening, draining.cancelled()).await, Some(()));
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_slots_are_free_after_enough_connections_have_ended() {
        let (limits, slots) = endpoint(3);
        let is_full = async || timeout(Duration::from_secs(1), slots.take()).await.is_err();
        let mut taken = Vec::new();
        for _ in 0..3 {
            taken.push(slots.take().await);
        }
        limits.resize(&(1..=1), None);
        taken.truncate(1);
        assert!(is_full().await, "one connection is open, and one may be");
        limits.resize(&(2..=2), None);
        taken.push(slots.take().await);
        assert!(is_full().await);
        limits.resize(&(1..=1), None);
        limits.resize(&(3..=3), None);
        taken.push(slots.take().await);
        assert!(is_full().await, "three are open");
        taken.clear();
        assert!(!is_full().await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_silent_connection_makes_space_for_a_new_one() {
        let (_, slots) = endpoint(3);
        let busy = slots.take().await;
        let mut silent = Vec::new();
        for _ in 0..2 {
            let slot = slots.take().await;
            silent.push(tokio::spawn(async move {
                slot.until_opened(pending::<Option<()>>(), pending()).await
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
