//! Charges lists to their user or tenant, and pauses them while other users send requests.
//!
//! A list costs as much CPU time as thousands of gets, so the limits on request rates do not protect against it. Lists of
//! `default` pause only with authentication and `--max-user-list-bytes-per-second`.

use std::num::NonZeroU64;

use bytes::Bytes;
use state::command::{Principal, Txn, TxnOperation};
use state::gaps::wire_bytes;
use state::mvcc::range::needs_whole_range;
use state::outcome::{RangeOutcome, TxnOutcome, TxnResponse};

use crate::limits::memory_budget::MemoryBudget;
use crate::{Caller, KeyspaceApi, Result, WHOLE_LIST_BYTES};

/// Charged for each key of a list on top of its bytes: finding it takes as long as sending these.
const LIST_KEY_BYTES: u64 = 128;

/// Lists of up to so many bytes cost little more than a get, and never pause.
const UNTHROTTLED_LIST_BYTES: u64 = 16 << 10;

/// Keys that a sorted or filtered read may drop without a charge: each waiter of a lock reads the whole queue.
const UNTHROTTLED_SCAN_KEYS: u64 = 10_000;

/// Limits the rate at which one user reads lists.
pub(crate) struct ListThrottle {
    /// `None` for a tenant, which is the client of `memory`.
    user: Option<String>,
    bytes_per_second: NonZeroU64,
    memory: MemoryBudget,
    /// Whether a list takes memory during a pause: the engine does not keep all values in memory anyway.
    reserves_values: bool,
}

/// What was read for an answer.
#[derive(Clone, Copy, Default)]
pub(crate) struct ListCost {
    /// Of the key-values in the answer.
    bytes: u64,
    /// Including those that a filter or a limit has dropped.
    keys: u64,
}

impl KeyspaceApi {
    /// `None` if the lists of this principal never pause.
    pub(crate) fn list_throttle(
        &self,
        caller: &Caller,
        principal: &Principal,
    ) -> Option<ListThrottle> {
        let (user, rate) = match principal {
            _ if self.tenancy.is_some() => (None, self.config().limits.tenant_list_rate),
            Principal::Client(Some(user)) => {
                (Some(user.name.clone()), self.config().limits.user_list_rate)
            }
            _ => return None,
        };
        Some(ListThrottle {
            bytes_per_second: rate?,
            user,
            memory: caller.memory().clone(),
            reserves_values: !self.store.keeps_values_resident(),
        })
    }

    /// Pauses after an answer that was read at once. A list that is read in steps pauses between them.
    pub(crate) async fn pause_after(
        &self,
        caller: &Caller,
        principal: &Principal,
        cost: ListCost,
    ) -> Result<()> {
        match cost.is_throttled().then(|| self.list_throttle(caller, principal)).flatten() {
            Some(throttle) => Box::pin(async move { throttle.pause_after(cost).await }).await,
            None => Ok(()),
        }
    }
}

impl ListThrottle {
    /// Pauses if the user has read too much while another one was active.
    ///
    /// # Errors
    /// There is no memory to keep the answer during the pause.
    pub(crate) async fn pause_after(&self, cost: ListCost) -> Result<()> {
        if cost.charged_bytes() <= UNTHROTTLED_LIST_BYTES {
            return Ok(());
        }
        let clients = &self.memory.admission().clients;
        let pause = match &self.user {
            Some(user) => clients.list_pause(user, cost.charged_bytes(), self.bytes_per_second),
            None => clients.list_pause_of(
                self.memory.client(),
                cost.charged_bytes(),
                self.bytes_per_second,
            ),
        };
        if !pause.is_zero() {
            // Further values are not read yet.
            let bytes = cost.bytes.min(WHOLE_LIST_BYTES as u64);
            let _reservation =
                self.reserves_values.then(|| self.memory.reserve_stream(bytes)).transpose()?;
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }
}

impl ListCost {
    pub(crate) fn of_kvs(kvs: &[Bytes]) -> ListCost {
        ListCost { bytes: kvs.iter().map(|kv| wire_bytes(kv) as u64).sum(), keys: kvs.len() as u64 }
    }

    /// `is_scan`: the read has visited all keys of its range.
    pub(crate) fn of_range(range: &RangeOutcome, is_scan: bool) -> ListCost {
        let cost = ListCost::of_kvs(&range.kvs);
        let scanned = if is_scan { range.count.unsigned_abs() } else { 0 };
        ListCost { keys: cost.keys.max(scanned.saturating_sub(UNTHROTTLED_SCAN_KEYS)), ..cost }
    }

    /// The sum of all reads, on all levels. If it [`has_scan`], all of them count as scans.
    pub(crate) fn of_txn(txn: &TxnOutcome, has_scan: bool) -> ListCost {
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
    pub(crate) fn is_throttled(self) -> bool {
        self.keys > 1 && self.charged_bytes() > UNTHROTTLED_LIST_BYTES
    }

    fn charged_bytes(self) -> u64 {
        self.bytes + self.keys * LIST_KEY_BYTES
    }
}

/// Whether a read on any level visits all keys of its range.
pub(crate) fn has_scan(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.operation {
        Some(TxnOperation::Range(range)) => needs_whole_range(range),
        Some(TxnOperation::Txn(nested)) => has_scan(nested),
        Some(TxnOperation::Put(_) | TxnOperation::DeleteRange(_)) | None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EtcdError;

    #[tokio::test(start_paused = true)]
    async fn a_paused_list_counts_as_memory() {
        const LIST: ListCost = ListCost { bytes: 350_000, keys: 1 };
        let memory = MemoryBudget::default();
        let admission = memory.admission().clone();
        admission.streams.set_max(400_000);
        let bytes_per_second = NonZeroU64::new(100_000).expect("not zero");
        admission.clients.list_pause("bob", 0, bytes_per_second);
        let list = ListThrottle {
            user: Some("ada".to_owned()),
            bytes_per_second,
            memory,
            reserves_values: true,
        };
        let begun = tokio::time::Instant::now();
        let paused = tokio::join!(biased; list.pause_after(LIST), list.pause_after(LIST));
        assert_eq!(paused, (Ok(()), Err(EtcdError::TooManyRequests)));
        assert_eq!((begun.elapsed().as_secs(), admission.streams.taken()), (3, 0));
    }

    #[test]
    fn dropped_keys_and_nested_reads_count() {
        let txn =
            |responses| TxnOutcome { revision: state::Revision(1), succeeded: true, responses };
        let read = |count| {
            TxnResponse::Range(RangeOutcome { count, kvs: vec!["a".into()], ..Default::default() })
        };
        let is_throttled = |responses| ListCost::of_txn(&txn(responses), true).is_throttled();
        assert!(!is_throttled(vec![read(1), read(1000)]), "the queue of a lock");
        assert!(is_throttled((0..1000).map(|_| read(1)).collect()), "a batch");
        assert!(is_throttled(vec![TxnResponse::Txn(txn(vec![read(100_000)]))]));
    }
}
