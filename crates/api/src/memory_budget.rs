//! How many bytes requests and answers may take in memory.
//!
//! A request takes a reservation when it arrives, charges its bytes as they are read, and gives all back when the last byte of
//! its answer has left. So too many requests cause errors, and do not use up the memory.
//!
//! ```text
//! request ─▶ take ─▶ charge(bytes) … ─┬─ fits ──▶ handled, answered ─▶ dropped: the bytes are free again
//!                                     └─ full ──▶ "too many requests"
//! ```
//!
//! An address may use as much memory as remains free for all others: half of it if it is alone. In the same way, a connection
//! leaves as much as it uses to the others of its address. So no client can use up the memory that all share. Requests do not
//! wait for memory, because waiting requests need memory too.
//!
//! The messages of streams that clients do not read have an account of their own, with the same rule for addresses.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use admission::memory;
use config::{Limits, RECOMMENDED_REQUEST_BYTES};
use telemetry::metrics::METRICS;

use super::error::EtcdError;
use super::limits::{IN_FLIGHT_BYTES_MAX, LIVENESS_BYTES_MAX, REQUEST_OVERHEAD_BYTES};

/// Bytes of a request that is served although memory is scarce: what frees memory is smaller.
pub(crate) const SCARCE_REQUEST_BYTES_MAX: u64 = 64 << 10;

/// How many bytes there are for all connections together, and for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimits {
    /// Of requests and answers in progress.
    pub in_flight_bytes: u64,
    /// The part of them that one connection may take. It gets less if others take much.
    pub connection_bytes: u64,
    /// Of messages of streams that clients have not read.
    pub unread_bytes: u64,
}

/// The accounts of one connection. Clones share them.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Accounts>);

#[derive(Debug)]
struct Accounts {
    member: Arc<Account>,
    address_bytes: AddressBytes,
    /// The part of `member.taken_bytes` that this connection has taken.
    connection_bytes: AtomicU64,
    /// The part of `connection_bytes` that has the priority [`MemoryPriority::Liveness`].
    liveness_bytes: AtomicU64,
}

/// The bytes that all connections from one address have taken. Clones share the numbers.
#[derive(Clone, Debug, Default)]
pub struct AddressBytes(Arc<OfAddress>);

#[derive(Debug, Default)]
struct OfAddress {
    /// The part of `Account::taken_bytes`.
    requests: AtomicU64,
    /// The part of `Account::streams`.
    streams: AtomicU64,
}

#[derive(Debug)]
struct Account {
    taken_bytes: AtomicU64,
    bytes_max: u64,
    connection_bytes_max: u64,
    /// Requests so far.
    requests: AtomicU64,
    /// Messages of streams that have not been sent.
    streams: ResponseMemory,
}

/// Bytes that a request has taken from the accounts of the member, the address and the connection. They are released when it is dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    accounts: Arc<Accounts>,
    bytes: u64,
    priority: MemoryPriority,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryPriority {
    Normal,
    /// A health check or a stream of keep-alives. It gets a little memory even if other connections have used up theirs.
    Liveness,
}

impl MemoryPriority {
    /// The priority of a request with this path.
    pub fn of_path(path: &str) -> MemoryPriority {
        match path {
            "/grpc.health.v1.Health/Check" | "/etcdserverpb.Lease/LeaseKeepAlive" => {
                MemoryPriority::Liveness
            }
            _ => MemoryPriority::Normal,
        }
    }
}

/// A message of a stream that has not been sent. Its bytes are released when it is dropped.
#[derive(Debug)]
pub struct StreamReservation {
    accounts: Arc<Accounts>,
    held: ResponseReservation,
}

/// Counts the bytes of responses that clients have not read, apart from those of requests.
///
/// A response may be larger than the limit, but none is added above it.
#[derive(Clone, Debug)]
pub struct ResponseMemory {
    bytes: Arc<AtomicU64>,
    bytes_max: u64,
}

/// The bytes of one response, released when dropped.
#[derive(Debug)]
pub struct ResponseReservation {
    memory: ResponseMemory,
    bytes: u64,
}

impl ResponseMemory {
    pub fn new(bytes_max: u64) -> ResponseMemory {
        ResponseMemory { bytes: Arc::default(), bytes_max }
    }

    /// Holds the bytes of a response until it has been sent.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if other clients read their responses too slowly.
    pub fn hold(&self, bytes: u64) -> Result<ResponseReservation, EtcdError> {
        let held = self.count(bytes);
        let others_bytes = self.bytes().saturating_sub(bytes);
        if others_bytes <= self.bytes_max {
            Ok(held)
        } else {
            METRICS.refused("memory");
            Err(EtcdError::TooManyRequests)
        }
    }

    /// The bytes of all responses.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    fn count(&self, bytes: u64) -> ResponseReservation {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        ResponseReservation { memory: self.clone(), bytes }
    }
}

impl Drop for ResponseReservation {
    fn drop(&mut self) {
        self.memory.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Default for MemoryBudget {
    fn default() -> MemoryBudget {
        MemoryBudget::new(MemoryLimits::of_requests(IN_FLIGHT_BYTES_MAX))
    }
}

impl MemoryLimits {
    /// The limits in a process that may use `memory_bytes`.
    pub fn new(limits: &Limits, memory_bytes: Option<u64>) -> MemoryLimits {
        let quarter = memory_bytes.map_or(u64::MAX, |bytes| bytes / 4);
        let in_flight_bytes = limits.in_flight_bytes.map(NonZeroU64::get);
        let connection_bytes = limits.connection_in_flight_bytes.map(NonZeroU64::get);
        // One connection gets a quarter, which must fit the largest request. A reload may allow larger ones.
        let request_bytes =
            (limits.request_bytes as u64).max(RECOMMENDED_REQUEST_BYTES) + (1 << 20);
        MemoryLimits {
            in_flight_bytes: in_flight_bytes
                .unwrap_or(quarter.min(IN_FLIGHT_BYTES_MAX))
                .max(4 * request_bytes),
            connection_bytes: connection_bytes.unwrap_or(u64::MAX).max(request_bytes),
            unread_bytes: limits.unread_bytes,
        }
    }

    /// As many bytes for unread messages as for requests, and no other limit for one connection.
    fn of_requests(in_flight_bytes: u64) -> MemoryLimits {
        let (connection_bytes, unread_bytes) = (u64::MAX, in_flight_bytes);
        MemoryLimits { in_flight_bytes, connection_bytes, unread_bytes }
    }
}

/// The most memory that requests and answers can take with these limits.
pub fn memory_needed(limits: &Limits) -> u64 {
    let in_flight_bytes = limits.in_flight_bytes.map_or(IN_FLIGHT_BYTES_MAX, NonZeroU64::get);
    in_flight_bytes.saturating_add(limits.unread_bytes)
}

impl MemoryBudget {
    /// The first connection of a member with these limits.
    pub fn new(limits: MemoryLimits) -> MemoryBudget {
        let member = Account {
            taken_bytes: AtomicU64::new(0),
            bytes_max: limits.in_flight_bytes,
            connection_bytes_max: limits.connection_bytes,
            requests: AtomicU64::new(0),
            streams: ResponseMemory::new(limits.unread_bytes),
        };
        MemoryBudget::of(Arc::new(member), AddressBytes::default())
    }

    /// The accounts of another connection of the same member.
    pub fn for_connection(&self, address_bytes: AddressBytes) -> MemoryBudget {
        MemoryBudget::of(Arc::clone(&self.0.member), address_bytes)
    }

    fn of(member: Arc<Account>, address_bytes: AddressBytes) -> MemoryBudget {
        let (connection_bytes, liveness_bytes) = Default::default();
        MemoryBudget(Arc::new(Accounts { member, address_bytes, connection_bytes, liveness_bytes }))
    }

    /// Takes what any request needs; its bytes are charged as they come.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if too much is in flight.
    pub fn take(&self) -> Result<MemoryReservation, EtcdError> {
        self.take_with(MemoryPriority::Normal)
    }

    /// Like [`MemoryBudget::take`], for a request that may have another priority.
    pub fn take_with(&self, priority: MemoryPriority) -> Result<MemoryReservation, EtcdError> {
        self.0.member.requests.fetch_add(1, Ordering::Relaxed);
        self.hold_with(priority, REQUEST_OVERHEAD_BYTES)
    }

    /// Takes `bytes` for a part of an answer, until it has been sent.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if too much is in flight.
    pub fn hold(&self, bytes: u64) -> Result<MemoryReservation, EtcdError> {
        self.hold_with(MemoryPriority::Normal, bytes)
    }

    /// Like [`MemoryBudget::hold`], with another priority.
    pub fn hold_with(
        &self,
        priority: MemoryPriority,
        bytes: u64,
    ) -> Result<MemoryReservation, EtcdError> {
        let mut reservation =
            MemoryReservation { accounts: Arc::clone(&self.0), bytes: 0, priority };
        reservation.charge(bytes)?;
        Ok(reservation)
    }

    /// Holds the bytes of a message of a stream until it has been sent. They are counted apart from requests: thousands of
    /// streams that are not read are normal, and must not refuse the requests of others.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if clients leave too much unread, first those of the address that leaves the most.
    pub fn hold_stream(&self, bytes: u64) -> Result<StreamReservation, EtcdError> {
        let Accounts { member, address_bytes, .. } = &*self.0;
        let bytes_max = member.streams.bytes_max;
        let of_address = address_bytes.0.streams.fetch_add(bytes, Ordering::Relaxed);
        let held = member.streams.count(bytes);
        let of_all = member.streams.bytes().saturating_sub(bytes);
        let held = StreamReservation { accounts: Arc::clone(&self.0), held };
        // As for requests: an address leaves as much free as it uses, and who needs little gets an eighth on top.
        let is_modest = of_address <= bytes_max / 64 && of_all <= bytes_max + bytes_max / 8;
        if is_modest || (of_all <= bytes_max && of_address <= bytes_max - of_all) {
            return Ok(held);
        }
        METRICS.refused("memory");
        Err(EtcdError::TooManyRequests)
    }

    /// The bytes in flight, over all connections.
    pub fn taken_bytes(&self) -> u64 {
        self.0.member.taken_bytes.load(Ordering::Relaxed)
    }

    /// Bytes of messages of streams that have not been sent, over all connections.
    pub fn unread_bytes(&self) -> u64 {
        self.0.member.streams.bytes()
    }

    /// How many requests have come in so far, over all connections, refused ones included.
    pub fn requests(&self) -> u64 {
        self.0.member.requests.load(Ordering::Relaxed)
    }
}

impl MemoryReservation {
    /// Takes `bytes` more.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if too much is in flight: the request should fail now.
    pub fn charge(&mut self, bytes: u64) -> Result<(), EtcdError> {
        let is_small = self.bytes + bytes <= SCARCE_REQUEST_BYTES_MAX;
        if self.add(bytes) && (is_small || !memory::is_scarce()) {
            return Ok(());
        }
        METRICS.refused("memory");
        Err(EtcdError::TooManyRequests)
    }

    /// Returns whether there was room.
    fn add(&mut self, bytes: u64) -> bool {
        self.bytes += bytes;
        let Accounts { member, address_bytes, connection_bytes, liveness_bytes } = &*self.accounts;
        let of_connection = connection_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let of_address = address_bytes.0.requests.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let of_all = member.taken_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        // Thousands of connections of one address must still leave a quarter to the other addresses.
        if self.priority == MemoryPriority::Liveness
            && liveness_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= LIVENESS_BYTES_MAX
            && of_address <= member.bytes_max / 4 * 3
        {
            return true;
        }
        let free_bytes = member.bytes_max.saturating_sub(of_all);
        // Twenty addresses that take all they can leave nothing. Who needs little gets an eighth on top.
        let is_modest = of_address <= member.bytes_max / 1024;
        if is_modest && of_all <= member.bytes_max + member.bytes_max / 8 {
            return true;
        }
        // What is free for this address is half of the difference, because it leaves as much to the others.
        2 * of_connection <= free_bytes.saturating_sub(of_address)
            && of_connection <= member.connection_bytes_max
    }

    /// Charges the bytes of a response. It cannot fail: above the limit, later requests are refused.
    pub fn charge_answer(&mut self, bytes: u64) {
        // The response is sent even above the limit.
        let _ = self.add(bytes);
    }

    /// Releases the bytes of the last message, and keeps the fixed overhead.
    pub fn message_handled(&mut self) {
        self.give_back(self.bytes - REQUEST_OVERHEAD_BYTES.min(self.bytes));
    }

    /// Releases some of the bytes that were charged, and keeps the fixed overhead.
    pub fn release(&mut self, bytes: u64) {
        self.give_back(bytes.min(self.bytes.saturating_sub(REQUEST_OVERHEAD_BYTES)));
    }

    fn give_back(&mut self, bytes: u64) {
        // Streams ask for their next message again and again, and mostly have nothing to give back.
        if bytes == 0 {
            return;
        }
        self.bytes -= bytes;
        if self.priority == MemoryPriority::Liveness {
            self.accounts.liveness_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        self.accounts.connection_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.accounts.address_bytes.0.requests.fetch_sub(bytes, Ordering::Relaxed);
        self.accounts.member.taken_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.give_back(self.bytes);
    }
}

impl Drop for StreamReservation {
    fn drop(&mut self) {
        self.accounts.address_bytes.0.streams.fetch_sub(self.held.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: u64 = REQUEST_OVERHEAD_BYTES + 100;

    fn budget(in_flight_bytes: u64) -> MemoryBudget {
        MemoryBudget::new(MemoryLimits::of_requests(in_flight_bytes))
    }

    fn request(memory: &MemoryBudget) -> Result<MemoryReservation, EtcdError> {
        let mut reservation = memory.take()?;
        reservation.charge(100)?;
        Ok(reservation)
    }

    #[test]
    fn a_full_account_refuses_and_an_answer_makes_room() {
        let memory = budget(8 * REQUEST);
        let first = request(&memory).expect("room for the first");
        let second = request(&memory).expect("room for the second");
        assert_eq!(memory.take().expect_err("full"), EtcdError::TooManyRequests);
        drop(first);
        let third = request(&memory).expect("room again");
        drop((second, third));
        assert_eq!((memory.taken_bytes(), memory.requests()), (0, 4));
    }

    #[test]
    fn a_connection_keeps_its_leases_alive_although_its_address_has_no_memory_left() {
        let (member, address) = (budget(1 << 20), AddressBytes::default());
        let connection = || member.for_connection(address.clone());
        let other = connection();
        let _watch_streams = [(); 20].map(|()| other.take().expect("room"));
        let flood: Vec<_> = std::iter::from_fn(|| connection().take().ok()).collect();
        assert!(flood.len() > 100);
        for _ in 0..2 {
            let streams: Vec<_> =
                std::iter::from_fn(|| other.take_with(MemoryPriority::Liveness).ok()).collect();
            assert_eq!(streams.len() as u64, LIVENESS_BYTES_MAX / REQUEST_OVERHEAD_BYTES);
        }
    }

    #[test]
    fn the_keep_alives_of_one_address_leave_room_for_others() {
        let (member, address) = (budget(100 << 20), AddressBytes::default());
        let mut streams = Vec::new();
        for _ in 0..3000 {
            let connection = member.for_connection(address.clone());
            streams
                .extend(std::iter::from_fn(|| connection.take_with(MemoryPriority::Liveness).ok()));
        }
        let other = member.for_connection(AddressBytes::default());
        other.hold(2 << 20).expect("there is room for a large request");
    }

    #[test]
    fn requests_get_a_quarter_of_the_memory_but_enough_for_the_largest() {
        const MIB: u64 = 1 << 20;
        let of = |memory_bytes, flags: &[&str]| {
            let limits = config::Config::from_flags(flags).expect("valid").config.limits;
            MemoryLimits::new(&limits, memory_bytes)
        };
        let all = |memory_bytes, flags: &[&str]| of(memory_bytes, flags).in_flight_bytes;
        assert_eq!(all(None, &[]), IN_FLIGHT_BYTES_MAX);
        assert_eq!(all(Some(64 << 30), &[]), IN_FLIGHT_BYTES_MAX);
        assert_eq!(all(Some(1 << 30), &[]), 256 * MIB);
        assert_eq!(all(Some(1 << 20), &[]), 44 * MIB);
        let large_requests = "--max-request-bytes=104857600";
        assert_eq!(all(Some(1 << 20), &[large_requests]), 404 * MIB);
        assert_eq!(all(Some(1 << 30), &["--max-in-flight-bytes=1073741824"]), 1024 * MIB);
        assert_eq!(all(None, &["--max-in-flight-bytes=1"]), 44 * MIB, "the largest request fits");
        let one = |flags: &[&str]| of(None, flags).connection_bytes;
        assert_eq!(one(&["--max-in-flight-bytes-per-connection=33554432"]), 32 * MIB);
        assert_eq!(one(&["--max-in-flight-bytes-per-connection=1"]), 11 * MIB);
    }

    #[test]
    fn a_connection_can_have_a_smaller_part_than_a_quarter() {
        let limits =
            MemoryLimits { connection_bytes: 2 << 20, ..MemoryLimits::of_requests(1 << 30) };
        let memory = MemoryBudget::new(limits);
        let held = memory.hold(2 << 20).expect("it may have so much");
        assert_eq!(memory.hold(1).expect_err("and no more"), EtcdError::TooManyRequests);
        drop(held);
        memory.hold(1).expect("there is room again");
    }

    #[test]
    fn a_connection_that_takes_all_it_can_leaves_room_for_others() {
        let greedy = budget(8 * REQUEST);
        let other = greedy.for_connection(AddressBytes::default());
        let _held = [request(&greedy).expect("room"), request(&greedy).expect("room")];
        request(&greedy).expect_err("it has taken its part");
        request(&other).expect("there is room for others");
    }

    #[test]
    fn an_address_with_many_connections_leaves_room_for_others() {
        let first = budget(100 * REQUEST);
        let address_bytes = AddressBytes::default();
        let many = (0..1000).map(|_| first.for_connection(address_bytes.clone()));
        let held: Vec<_> = many.filter_map(|connection| request(&connection).ok()).collect();
        assert_eq!(held.len(), 49);
        let other = first.for_connection(AddressBytes::default());
        let _also = [(); 10].map(|()| request(&other).expect("there is room for others"));
        drop(held);
        assert_eq!(address_bytes.0.requests.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn many_greedy_addresses_leave_room_for_small_requests() {
        let first = budget(100 << 20);
        let mut held = Vec::new();
        for _ in 0..40 {
            let address = AddressBytes::default();
            for size in (9..24).rev() {
                let take = || first.for_connection(address.clone()).hold(1 << size).ok();
                held.extend(std::iter::from_fn(take));
            }
        }
        let other = first.for_connection(AddressBytes::default());
        request(&other).expect("there is room for a small request");
    }

    #[test]
    fn an_address_that_does_not_read_its_streams_leaves_room_for_others() {
        let first = budget(512 << 20);
        let address = AddressBytes::default();
        let unread = |_| first.for_connection(address.clone()).hold_stream(512 << 10).ok();
        let held: Vec<_> = (0..5000).map_while(unread).collect();
        assert_eq!(held.len(), 513, "half of all, and the message that goes beyond");
        let other = first.for_connection(AddressBytes::default());
        let _also = [(); 10].map(|()| other.hold_stream(512 << 10).expect("there is room"));
        drop(held);
        assert_eq!(address.0.streams.load(Ordering::Relaxed), 0);
        assert_eq!(first.unread_bytes(), 5 << 20);
    }

    #[test]
    fn the_messages_of_a_stream_are_charged_one_by_one() {
        let memory = budget(4 * REQUEST);
        let mut stream = memory.take().expect("room");
        for _ in 0..10 {
            stream.charge(100).expect("room for one message");
            stream.message_handled();
        }
        assert_eq!(memory.taken_bytes(), REQUEST_OVERHEAD_BYTES);
    }

    #[test]
    fn a_large_list_is_served_and_a_second_one_waits_for_it() {
        let memory = ResponseMemory::new(1000);
        let large = memory.hold(2000).expect("nobody else has a list");
        memory.hold(1).expect_err("too much is held");
        drop(large);
        memory.hold(1).expect("it was released");
    }
}
