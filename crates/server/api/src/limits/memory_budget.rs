//! Charges requests and responses to the budgets of their connection.
//!
//! ```text
//! request ─▶ take ─▶ charge(bytes) … ─┬─ fits ──▶ handled, sent ─▶ dropped: the bytes are free again
//!                                     └─ full ──▶ "too many requests"
//! ```

use std::sync::Arc;
use std::time::Duration;

use admission::{
    Admission, Budget, Client, Reservation, ResponseLimit, Shares, TenantAccount, UnreadAccounts,
};
use metastore_proto::calls::{Method, Property};
use tokio::time::{Instant, sleep};

use crate::error::{EtcdError, Result, no_memory, too_large_for_memory};

/// Bytes of headers that honest clients need: the longest token, and some more.
pub const USUAL_HEADER_BYTES: u32 = 10 << 10;

/// Charged for each request on top of its own bytes: about what its stream, its task and its answer take.
const REQUEST_OVERHEAD_BYTES: u64 = 4 << 10;

/// The overhead includes so many bytes of a request and its response, which take about 2 KiB
/// besides. Each further charge writes to accounts that all threads share.
const INCLUDED_BYTES: u64 = 1792;

/// Each connection may use so much for health checks and keep-alives when its other requests are rejected, whatever others do: four
/// streams, and the headers with a long token.
const LIVENESS_BYTES_MAX: u64 = 4 * REQUEST_OVERHEAD_BYTES + USUAL_HEADER_BYTES as u64;

/// A response of up to so many bytes is sent even above the budget.
const SMALL_RESPONSE_BYTES_MAX: u64 = 16 << 10;

/// How long a large response waits for others to be sent.
const LARGE_WAIT_MAX: Duration = Duration::from_secs(30);
/// The bounds of the time between its attempts.
const LARGE_RETRY_MIN: Duration = Duration::from_millis(2);
const LARGE_RETRY_MAX: Duration = Duration::from_millis(250);

/// A response may take so many times the memory that it counts for; see [`ResponseLimit`].
const UNCHARGED_FACTOR: u64 = 4;

/// The accounts of one connection. Clones share them.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Accounts>);

#[derive(Debug)]
struct Accounts {
    admission: Arc<Admission>,
    client: Arc<Client>,
    requests: Budget,
    unread: Arc<UnreadAccounts>,
    liveness: Budget,
}

/// The memory of one request, released when dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    requests: Reservation,
    /// With [`MemoryPriority::Liveness`]: what has not fitted into `requests`.
    liveness: Option<Reservation>,
    /// What is left of [`INCLUDED_BYTES`].
    included_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryPriority {
    Normal,
    /// A health check or a stream of keep-alives. It gets a little memory even if the budget for requests is used up.
    Liveness,
}

impl MemoryPriority {
    /// The priority of a request, which has no method if it is plain HTTP.
    pub fn of(method: Option<Method>) -> MemoryPriority {
        match method.is_some_and(|it| it.has(Property::Liveness)) {
            true => MemoryPriority::Liveness,
            false => MemoryPriority::Normal,
        }
    }
}

/// The only connection of a member with default flags.
impl Default for MemoryBudget {
    fn default() -> MemoryBudget {
        let config = config::Config::from_flags(&[]).expect("the defaults are valid").config;
        let admission = Arc::new(Admission::new(Shares::new(&config.limits)));
        MemoryBudget::new(&admission, admission.clients.at(0, None))
    }
}

impl MemoryBudget {
    /// The accounts of a new connection of this client.
    pub fn new(admission: &Arc<Admission>, client: Arc<Client>) -> MemoryBudget {
        MemoryBudget(Arc::new(Accounts {
            admission: Arc::clone(admission),
            requests: client.requests.large_child(admission.shares().connection_requests),
            unread: UnreadAccounts::new(
                client.streams.large_child(u64::MAX),
                client.lists.large_child(u64::MAX),
            ),
            liveness: Budget::new(LIVENESS_BYTES_MAX),
            client,
        }))
    }

    /// The accounts that all connections of a tenant share.
    pub fn of_tenant(admission: &Arc<Admission>, tenant: &TenantAccount) -> MemoryBudget {
        MemoryBudget(Arc::new(Accounts {
            admission: Arc::clone(admission),
            requests: tenant.client.requests.clone(),
            unread: UnreadAccounts::new(tenant.client.streams.clone(), tenant.client.lists.clone()),
            liveness: admission.liveness.child(),
            client: Arc::clone(&tenant.client),
        }))
    }

    pub fn admission(&self) -> &Arc<Admission> {
        &self.0.admission
    }

    pub fn unread(&self) -> &Arc<UnreadAccounts> {
        &self.0.unread
    }

    pub fn client(&self) -> &Arc<Client> {
        &self.0.client
    }

    /// Takes what any request needs; its bytes are charged as they arrive.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if the budget is used up. This is the same for all methods.
    pub fn take(&self) -> Result<MemoryReservation> {
        self.take_with(MemoryPriority::Normal)
    }

    pub fn take_with(&self, priority: MemoryPriority) -> Result<MemoryReservation> {
        self.0.admission.busy.note();
        let overhead = self.reserve_with(priority, REQUEST_OVERHEAD_BYTES)?;
        Ok(MemoryReservation { included_bytes: INCLUDED_BYTES, ..overhead })
    }

    /// Takes `bytes` for a part of a request or a response.
    pub fn reserve(&self, bytes: u64) -> Result<MemoryReservation> {
        self.reserve_with(MemoryPriority::Normal, bytes)
    }

    pub fn reserve_with(&self, priority: MemoryPriority, bytes: u64) -> Result<MemoryReservation> {
        let liveness = (priority == MemoryPriority::Liveness).then(|| self.0.liveness.empty());
        let mut reservation =
            MemoryReservation { requests: self.0.requests.empty(), liveness, included_bytes: 0 };
        reservation.charge(bytes)?;
        Ok(reservation)
    }

    /// Reserves the bytes of a message of a stream until it has been sent.
    pub fn reserve_stream(&self, bytes: u64) -> Result<Reservation> {
        let streams = &self.0.unread.streams;
        let charged = self.0.admission.response_limit(streams).charge_for(bytes);
        charged.and_then(|charged| streams.take(charged)).ok_or_else(no_memory)
    }

    /// Reserves what a large response needs until it has been sent: `bytes`, and `keys_bytes` that
    /// it has already. These responses have their own budget, so that they delay no small ones.
    pub async fn reserve_large(&self, bytes: u64, keys_bytes: u64) -> Result<Reservation> {
        self.wait_for(&self.0.unread.lists, bytes, keys_bytes).await
    }

    /// Reserves the memory for a copy of a large response, or of a part of it, that becomes a
    /// message. In the budget of that response, the two could wait for each other.
    pub async fn reserve_copy(&self, bytes: u64) -> Result<Reservation> {
        self.wait_for(&self.0.unread.streams, bytes, 0).await
    }

    /// It waits for space, because one change may cause a thousand large responses.
    async fn wait_for(&self, budget: &Budget, bytes: u64, used_bytes: u64) -> Result<Reservation> {
        let begun = Instant::now();
        while begun.elapsed() < LARGE_WAIT_MAX {
            let limit = self.0.admission.response_limit(budget);
            if bytes <= limit.bytes_max
                && let Some(reservation) = budget.take((bytes + used_bytes).min(limit.charged_max))
            {
                return Ok(reservation);
            }
            if bytes > limit.bytes_max + budget.root().taken() * UNCHARGED_FACTOR {
                return Err(too_large_for_memory());
            }
            budget.note_wanted();
            sleep(begun.elapsed().clamp(LARGE_RETRY_MIN, LARGE_RETRY_MAX)).await;
        }
        Err(no_memory())
    }

    pub(crate) fn for_keys(&self) -> KeysMemory {
        let limit = self.0.admission.response_limit(&self.0.requests);
        KeysMemory { reservation: self.0.requests.empty(), limit, bytes: 0, wanted_bytes: 0 }
    }
}

/// The memory of the keys that a read finds.
pub(crate) struct KeysMemory {
    reservation: Reservation,
    /// As of the beginning of the read, whose own keys lower the free memory.
    limit: ResponseLimit,
    bytes: u64,
    /// What it has last asked for.
    wanted_bytes: u64,
}

impl KeysMemory {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    #[must_use]
    pub(crate) fn resize(&mut self, bytes: u64) -> bool {
        let fits = self.limit.charge_for(bytes).is_some_and(|it| self.reservation.resize(it));
        self.wanted_bytes = bytes;
        self.bytes = if fits { bytes } else { self.bytes };
        fits
    }

    pub(crate) fn grow(&mut self, bytes: u64) -> Result<()> {
        if self.resize(self.bytes + bytes) { Ok(()) } else { Err(self.refusal()) }
    }

    /// Why [`KeysMemory::resize`] has failed.
    pub(crate) fn refusal(&self) -> EtcdError {
        if self.wanted_bytes > self.limit.bytes_max { too_large_for_memory() } else { no_memory() }
    }
}

impl MemoryReservation {
    /// Takes `bytes` more.
    ///
    /// # Errors
    /// [`EtcdError::TooManyRequests`] if the budget is used up: the request should fail now.
    pub fn charge(&mut self, bytes: u64) -> Result<()> {
        if bytes > 0 && self.include(bytes) {
            return Ok(());
        }

        let fits = self.requests.grow(bytes)
            || self.liveness.as_mut().is_some_and(|liveness| liveness.grow(bytes));
        fits.then_some(()).ok_or_else(no_memory)
    }

    /// Charges the bytes of a response. Thousands of small requests may be admitted before their large responses exist.
    ///
    /// # Errors
    /// [`EtcdError::Timeout`], because the request may have changed data.
    pub fn charge_answer(&mut self, bytes: u64) -> Result<()> {
        if bytes > SMALL_RESPONSE_BYTES_MAX {
            return self.charge(bytes).map_err(|_| EtcdError::Timeout);
        }

        if !self.include(bytes) {
            self.requests.force(bytes);
        }
        Ok(())
    }

    /// Whether the overhead still covers `bytes`.
    fn include(&mut self, bytes: u64) -> bool {
        self.included_bytes.checked_sub(bytes).inspect(|left| self.included_bytes = *left).is_some()
    }

    /// Releases the bytes of the last message, and keeps the fixed overhead.
    pub fn message_handled(&mut self) {
        self.release(u64::MAX);
    }

    /// Releases some of the bytes that were charged, and keeps the fixed overhead.
    pub fn release(&mut self, bytes: u64) {
        let reserved =
            self.requests.amount() + self.liveness.as_ref().map_or(0, Reservation::amount);
        let bytes = bytes.min(reserved.saturating_sub(REQUEST_OVERHEAD_BYTES));
        let released = self.liveness.as_mut().map_or(0, |liveness| liveness.release(bytes));
        self.requests.release(bytes - released);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The only connection of a member whose budget for requests has this size.
    fn budget(bytes: u64) -> MemoryBudget {
        let memory = MemoryBudget::default();
        memory.admission().requests.set_max(bytes);
        memory
    }

    #[test]
    fn a_full_budget_rejects_and_a_response_makes_space() {
        let memory = budget(3 * REQUEST_OVERHEAD_BYTES);
        let (first, second) = (memory.take().expect("space"), memory.take().expect("space"));
        assert_eq!(memory.take().expect_err("full"), EtcdError::TooManyRequests);
        drop(first);
        drop((second, memory.take().expect("space again")));
        assert_eq!(memory.admission().requests.taken(), 0);
    }

    #[test]
    fn messages_that_the_overhead_does_not_include_are_charged_whole() {
        let memory = budget(1 << 20);
        for (request_bytes, response_bytes, charged) in
            [(256, 1536, 0), (1700, 93, 93), (1793, 1793, 3586)]
        {
            let mut request = memory.take().expect("space");
            request.charge(request_bytes).expect("space");
            request.charge_answer(response_bytes).expect("space");

            assert_eq!(memory.admission().requests.taken(), REQUEST_OVERHEAD_BYTES + charged);
        }
    }

    #[test]
    fn only_small_responses_are_sent_above_the_budget() {
        let memory = budget(3 * REQUEST_OVERHEAD_BYTES);
        let mut request = memory.take().expect("space");
        assert_eq!(request.charge_answer(400 << 10), Err(EtcdError::Timeout));
        assert_eq!(request.charge_answer(SMALL_RESPONSE_BYTES_MAX), Ok(()));
    }

    #[test]
    fn each_connection_keeps_its_leases_alive_although_its_address_has_no_memory_left() {
        let first = budget(1 << 20);
        let connection = || MemoryBudget::new(first.admission(), Arc::clone(first.client()));
        let flood: Vec<_> = std::iter::from_fn(|| connection().take().ok()).collect();
        assert!(flood.len() > 100);
        let all = |memory: MemoryBudget| -> Vec<_> {
            std::iter::from_fn(|| memory.take_with(MemoryPriority::Liveness).ok()).collect()
        };
        for mut streams in [all(connection()), all(connection())] {
            assert_eq!(streams.len() as u64, LIVENESS_BYTES_MAX / REQUEST_OVERHEAD_BYTES);
            for _ in 0..1000 {
                streams[0].charge(100).expect("space for a keep-alive");
                streams[0].message_handled();
            }
        }
    }

    #[test]
    fn an_address_that_does_not_read_its_streams_leaves_space_for_others_and_for_requests() {
        let memory = MemoryBudget::default();
        let admission = memory.admission();
        admission.streams.set_max(512 << 20);
        let reserved: Vec<_> =
            (0..5000).map_while(|_| memory.reserve_stream(512 << 10).ok()).collect();
        assert_eq!(reserved.len(), 784, "seven eighths of seven eighths");
        let other =
            MemoryBudget::new(admission, admission.clients.at(0, Some([10, 0, 0, 7].into())));
        let _also = [(); 10].map(|()| other.reserve_stream(512 << 10).expect("there is space"));
        memory.take().expect("requests have their own budget");
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_response_waits_for_others_but_not_for_ever() {
        let memory = MemoryBudget::default();
        let first = memory.reserve_large(1 << 30, 0).await.expect("nothing else is reserved");
        assert_eq!(memory.reserve_large(1 << 30, 0).await.err(), Some(EtcdError::TooManyRequests));

        let send_first = async {
            sleep(LARGE_WAIT_MAX / 2).await;
            drop(first);
        };
        assert!(tokio::join!(memory.reserve_large(1 << 30, 0), send_first).0.is_ok());
    }

    #[test]
    fn the_messages_of_a_stream_are_charged_one_by_one() {
        let memory = budget(4 * REQUEST_OVERHEAD_BYTES);
        let mut stream = memory.take().expect("space");
        for _ in 0..100 {
            stream.charge(100).expect("space for one message");
            stream.message_handled();
        }
        assert_eq!(memory.admission().requests.taken(), REQUEST_OVERHEAD_BYTES);
    }
}
