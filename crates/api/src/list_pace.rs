//! Slows down the lists of a user while other users send requests.
//!
//! A list costs as much processor time as thousands of gets, so the limits on request rates do not protect against it. A user who is alone
//! lists at full speed, and so does everybody without authentication.
//!
//! A pause is noted in the [`RequestNotes`]. The gRPC adapter then sends the answer of a `Range` in small chunks, one in each millisecond.

use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use admission::coarse_clock;
use admission::pace::Pace;
use bytes::Bytes;
use quick_cache::sync::Cache;
use state::command::{Principal, Txn, TxnOperation};
use state::mvcc::range::needs_whole_range;
use state::outcome::{RangeOutcome, TxnOutcome, TxnResponse};

use super::caller::RequestNotes;
use super::limits::{
    LIST_BURST, LIST_KEY_BYTES, LIST_PAUSE_MAX, LISTING_USERS_MAX, UNPACED_LIST_BYTES,
    UNPACED_SCAN_KEYS, USER_ACTIVE_MS,
};
use super::memory_budget::MemoryBudget;
use super::{Api, Caller, EtcdError};

/// The paces of all users.
pub(super) struct ListPaces {
    by_user: Cache<String, Pace>,
    /// The last two different users, the later one first, as [`Activity`]. Races between threads change a pause at most.
    last_users: [AtomicU64; 2],
    hasher: foldhash::fast::FixedState,
    clock: fn() -> Duration,
}

/// The last request of a user.
#[derive(Clone, Copy)]
struct Activity {
    /// A hash of the name; 0 before the first request.
    user: u32,
    /// It wraps around after 49 days.
    time_ms: u32,
}

/// The pace of one user.
pub(super) struct ListPace {
    paces: Arc<ListPaces>,
    user: String,
    bytes_per_second: NonZeroU64,
    /// Counts what a list holds during a pause; `None` if the engine keeps all values in memory anyway.
    memory: Option<MemoryBudget>,
    notes: RequestNotes,
}

/// What was read for an answer.
#[derive(Clone, Copy, Default)]
pub(super) struct ListCost {
    /// Of the key-values in the answer.
    bytes: u64,
    /// Including those that a filter or a limit has dropped.
    keys: u64,
}

impl Api {
    /// `None` if the lists of this principal never pause.
    pub(super) fn list_pace(&self, caller: &Caller, principal: &Principal) -> Option<ListPace> {
        let Principal::Client(Some(user)) = principal else { return None };
        Some(ListPace {
            bytes_per_second: self.config().limits.user_list_rate?,
            paces: Arc::clone(&self.list_paces),
            user: user.name.clone(),
            memory: (!self.store.keeps_values_resident()).then(|| caller.connection.memory.clone()),
            notes: caller.notes.clone(),
        })
    }

    /// Pauses after an answer that was read at once. A list that is read in steps pauses between them.
    pub(super) async fn pause_after(
        &self,
        caller: &Caller,
        principal: &Principal,
        cost: ListCost,
    ) -> Result<(), EtcdError> {
        match cost.is_paced().then(|| self.list_pace(caller, principal)).flatten() {
            Some(pace) => Box::pin(async move { pace.pause_after(cost).await }).await,
            None => Ok(()),
        }
    }
}

impl Default for ListPaces {
    fn default() -> ListPaces {
        ListPaces {
            by_user: Cache::new(LISTING_USERS_MAX),
            last_users: Default::default(),
            hasher: foldhash::fast::FixedState::with_seed(RandomState::new().hash_one(())),
            clock: coarse_clock::now,
        }
    }
}

impl ListPaces {
    /// Takes note of a request of any kind.
    pub(super) fn note_request(&self, principal: &Principal) {
        let Principal::Client(Some(user)) = principal else { return };
        let (now, [latest, previous]) = (self.activity_now(&user.name), &self.last_users);
        let last = latest.load(Ordering::Relaxed);
        if Activity::decode(last).user != now.user {
            previous.store(last, Ordering::Relaxed);
        }
        // The threads share this memory, so most requests only read it.
        if last != now.encode() {
            latest.store(now.encode(), Ordering::Relaxed);
        }
    }

    fn is_another_user_active(&self, name: &str) -> bool {
        let now = self.activity_now(name);
        self.last_users.iter().any(|last| {
            let Activity { user, time_ms } = Activity::decode(last.load(Ordering::Relaxed));
            user != 0 && user != now.user && now.time_ms.abs_diff(time_ms) < USER_ACTIVE_MS
        })
    }

    #[expect(clippy::cast_possible_truncation, reason = "a hash, and a time that wraps around")]
    fn activity_now(&self, name: &str) -> Activity {
        let user = self.hasher.hash_one(name) as u32 | 1;
        Activity { user, time_ms: (self.clock)().as_millis() as u32 }
    }
}

impl Activity {
    fn encode(self) -> u64 {
        u64::from(self.user) << 32 | u64::from(self.time_ms)
    }

    #[expect(clippy::cast_possible_truncation, reason = "it takes the lower half")]
    fn decode(bits: u64) -> Activity {
        Activity { user: (bits >> 32) as u32, time_ms: bits as u32 }
    }
}

impl ListPace {
    /// Pauses if the user has read too much while another one was active.
    ///
    /// # Errors
    /// There is no memory to keep the answer during the pause.
    pub(super) async fn pause_after(&self, cost: ListCost) -> Result<(), EtcdError> {
        if cost.charged_bytes() <= UNPACED_LIST_BYTES
            || !self.paces.is_another_user_active(&self.user)
        {
            return Ok(());
        }
        let new = || Ok::<_, Infallible>(Pace::new(LIST_BURST, LIST_PAUSE_MAX));
        let Ok(pace) = self.paces.by_user.get_or_insert_with(&self.user, new);
        let pause = pace.add(Duration::from_micros(
            cost.charged_bytes().saturating_mul(1_000_000) / self.bytes_per_second,
        ));
        if !pause.is_zero() {
            let _held =
                self.memory.as_ref().map(|memory| memory.hold_stream(cost.bytes)).transpose()?;
            self.notes.set_paused();
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }
}

impl ListCost {
    pub(super) fn of_kvs(kvs: &[Bytes]) -> ListCost {
        ListCost { bytes: kvs.iter().map(|kv| kv.len() as u64).sum(), keys: kvs.len() as u64 }
    }

    /// `is_scan`: the read has visited all keys of its range.
    pub(super) fn of_range(range: &RangeOutcome, is_scan: bool) -> ListCost {
        let cost = ListCost::of_kvs(&range.kvs);
        let scanned = if is_scan { range.count.unsigned_abs() } else { 0 };
        ListCost { keys: cost.keys.max(scanned.saturating_sub(UNPACED_SCAN_KEYS)), ..cost }
    }

    /// The sum of all reads, on all levels. If it [`has_scan`], all of them count as scans.
    pub(super) fn of_txn(txn: &TxnOutcome, has_scan: bool) -> ListCost {
        txn.responses.iter().fold(ListCost::default(), |sum, response| {
            let ListCost { bytes, keys } = match response {
                TxnResponse::Range(range) => ListCost::of_range(range, has_scan),
                TxnResponse::Txn(nested) => ListCost::of_txn(nested, has_scan),
                TxnResponse::Put(_) | TxnResponse::DeleteRange(_) => ListCost::default(),
            };
            ListCost { bytes: sum.bytes + bytes, keys: sum.keys + keys }
        })
    }

    /// Whether an answer of this cost can pause. A single key never pauses.
    pub(super) fn is_paced(self) -> bool {
        self.keys > 1 && self.charged_bytes() > UNPACED_LIST_BYTES
    }

    fn charged_bytes(self) -> u64 {
        self.bytes + self.keys * LIST_KEY_BYTES
    }
}

/// Whether a read on any level visits all keys of its range.
pub(super) fn has_scan(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.operation {
        Some(TxnOperation::Range(range)) => needs_whole_range(range),
        Some(TxnOperation::Txn(nested)) => has_scan(nested),
        Some(TxnOperation::Put(_) | TxnOperation::DeleteRange(_)) | None => false,
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::memory_budget::MemoryLimits;

    /// Paces with the paused clock of the runtime.
    fn paces() -> Arc<ListPaces> {
        thread_local!(static STARTED: Instant = Instant::now());
        Arc::new(ListPaces { clock: || STARTED.with(Instant::elapsed), ..ListPaces::default() })
    }

    /// Sends a request as this user, and returns the pace of its list: 100,000 bytes per second.
    fn begin(paces: &Arc<ListPaces>, name: &str) -> ListPace {
        let user = state::command::User { name: name.to_owned(), auth_revision: 1 };
        paces.note_request(&Principal::Client(Some(user)));
        let bytes_per_second = NonZeroU64::new(100_000).expect("not zero");
        let (paces, user, notes) = (Arc::clone(paces), name.to_owned(), RequestNotes::default());
        ListPace { paces, user, bytes_per_second, memory: None, notes }
    }

    const LIST: ListCost = ListCost { bytes: 350_000, keys: 1 };

    async fn pause_s(pace: &ListPace) -> u64 {
        let begun = Instant::now();
        pace.pause_after(LIST).await.expect("it needs no memory");
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_list_pauses_only_while_another_user_is_active() {
        let paces = paces();
        let list = begin(&paces, "ada");
        assert_eq!(pause_s(&list).await, 0);
        begin(&paces, "bob");
        assert_eq!(pause_s(&list).await, 3);
        assert_eq!(pause_s(&list).await, 0, "bob is gone");
        assert_eq!(pause_s(&begin(&paces, "ada")).await, 0, "his request was long ago");
        begin(&paces, "bob");
        assert_eq!(pause_s(&begin(&paces, "ada")).await, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_list_counts_as_memory() {
        let (paces, memory) = (
            paces(),
            MemoryBudget::new(MemoryLimits {
                in_flight_bytes: 0,
                connection_bytes: 0,
                unread_bytes: 400_000,
            }),
        );
        let list = ListPace { memory: Some(memory.clone()), ..begin(&paces, "ada") };
        begin(&paces, "bob");
        let paused = tokio::join!(biased; list.pause_after(LIST), list.pause_after(LIST));
        assert_eq!(paused, (Ok(()), Err(EtcdError::TooManyRequests)));
        assert_eq!(memory.unread_bytes(), 0);
    }

    #[test]
    fn dropped_keys_and_nested_reads_count() {
        let txn =
            |responses| TxnOutcome { revision: state::Revision(1), succeeded: true, responses };
        let read = |count| {
            TxnResponse::Range(RangeOutcome { count, kvs: vec!["a".into()], ..Default::default() })
        };
        let is_paced = |responses| ListCost::of_txn(&txn(responses), true).is_paced();
        assert!(!is_paced(vec![read(1), read(1000)]), "the queue of a lock");
        assert!(is_paced((0..1000).map(|_| read(1)).collect()), "a batch");
        assert!(is_paced(vec![TxnResponse::Txn(txn(vec![read(100_000)]))]));
    }
}
