//! Reads of keys, without holding up the thread they run on.
//!
//! A few threads serve all connections, and each does one thing at a time: a read of a million keys must not
//! delay the puts beside it. A list in key order is read in steps. What other reads cost shows only while they run, so they
//! begin with a small budget:
//!
//! ```text
//! a list in key order, in memory ─────────────────────────▶ steps, with others in between
//! one key, sorted, filtered, old, on disk
//!   └▶ ReadBudget::small ─┬─ answered ────────────────────▶ done, where the request arrived
//!                         └─ used up, or a value is on disk ▶ a reader thread
//! ```

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use state::command::{Range, Txn};
use state::engine::EngineError;
use state::mvcc::range::{
    RangeCursor, ReadError, in_key_order, is_filtered, needs_whole_range, range,
};
use state::outcome::{RangeOutcome, TxnOutcome};
use state::view::{ReadBudget, Reader};
use telemetry::metrics::METRICS;
use telemetry::slow;
use telemetry::stages::RequestTimes;

use super::list_pace::ListCost;
use crate::access::authorize::Authorized;
use crate::{Caller, KeyspaceApi, Result};

/// Keys, live or not, that a read may look at on the thread of its connection: some 50 µs. Beyond, others come
/// first.
const INLINE_READ_KEYS: usize = 512;
/// The same for a list whose values may be on disk. Its keys take longer, and are visited in vain if one value is not in memory.
const INLINE_STORED_LIST_KEYS: usize = 64;

/// Bytes of key-values that one step of a read collects. Some 100 µs of work: a put whose connection
/// shares the thread waits no longer.
const READ_STEP_BYTES: usize = 512 << 10;

impl KeyspaceApi {
    /// Waits until a read sees every write that was acknowledged before it.
    pub(crate) async fn read_barrier(&self, caller: &Caller) -> Result<()> {
        if !self.store.is_sole_member() && !caller.reads_own_copy {
            self.store.read_barrier().await?;
            caller.notes.set_times(RequestTimes::Read { confirmed: Instant::now() });
        }
        Ok(())
    }

    /// The same for users, tokens and keyspaces, without a note of the time.
    pub(crate) async fn confirm_copy(&self, caller: &Caller) -> Result<()> {
        if !caller.reads_own_copy {
            self.store.read_barrier().await?;
        }
        Ok(())
    }

    /// Reads keys.
    pub(crate) async fn read(
        &self,
        caller: &Caller,
        request: &Authorized<Range>,
    ) -> Result<RangeOutcome> {
        let timer = METRICS.requests.read_times.start();
        let (reader, query) = (self.store.reader(request), request.request());
        let is_list = !query.range_end.is_empty() && in_key_order(query) && !is_filtered(query);
        let outcome = if is_list && !query.count_only {
            self.read_list(caller, request).await?
        } else if let Some(outcome) = answer_at_once(reader, |reader| range(reader, query)) {
            outcome?
        } else {
            let (reader, query) = (reader.clone(), query.clone());
            let read = move |budget| range(&reader.within(budget), &query);
            Box::pin(self.shared.readers.run(read)).await??
        };
        let keyspace = caller.notes.tenant();
        slow::read(timer.succeeded(), self.config().slow_apply, keyspace, query, &outcome);
        if !is_list {
            let cost = ListCost::of_range(&outcome, needs_whole_range(query) && !query.count_only);
            self.pause_after(caller, request.principal(), cost).await?;
        }
        Ok(outcome)
    }

    /// Reads keys in their order. Short steps need no budget, so that a long list is not begun twice.
    fn read_list<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a Authorized<Range>,
    ) -> BoxFuture<'a, Result<RangeOutcome>> {
        Box::pin(async move {
            let (reader, query) = (self.store.reader(request), request.request());
            let cursor = RangeCursor::open(reader, query.clone())?;
            let keys_max = if reader.keeps_values_resident() {
                INLINE_READ_KEYS
            } else {
                INLINE_STORED_LIST_KEYS
            };
            if !cursor.has_short_steps()
                && let Some(outcome) =
                    answer_within(keys_max, reader, |reader| range(reader, query))
            {
                let outcome = outcome?;
                self.pause_after(caller, request.principal(), ListCost::of_kvs(&outcome.kvs))
                    .await?;
                return Ok(outcome);
            }
            let (mut list, mut kvs, mut bytes) =
                (self.list_from(caller, cursor, request), Vec::new(), 0);
            let mut _memory = None;
            loop {
                let mut chunk = list.next(READ_STEP_BYTES).await?;
                bytes += self.list_bytes(&chunk.kvs);
                if kvs.is_empty() {
                    kvs = chunk.kvs;
                } else {
                    kvs.append(&mut chunk.kvs);
                }
                if let Some(outcome) = chunk.end {
                    return Ok(RangeOutcome { kvs, ..outcome });
                }
                // Many lists may grow at the same time. The old reservation must not count against the new one.
                _memory = None;
                _memory = Some(self.hold_list_bytes(bytes)?);
                tokio::task::yield_now().await;
            }
        })
    }

    /// Evaluates a transaction that only reads.
    pub(crate) async fn read_txn(&self, txn: &Authorized<Txn>) -> Result<TxnOutcome> {
        let reader = self.store.reader(txn);
        let evaluate = |reader: &Reader| state::txn::read_only(reader, txn.request());
        if let Some(outcome) = answer_at_once(reader, evaluate) {
            return Ok(outcome?);
        }
        let (reader, txn) = (reader.clone(), txn.request().clone());
        let read = move |budget| state::txn::read_only(&reader.within(budget), &txn);
        Ok(self.shared.readers.run(read).await??)
    }
}

/// Runs a read on this thread with a small budget. `None`: the budget was too small, or a value is on disk.
fn answer_at_once<T>(
    reader: &Reader,
    read: impl FnOnce(&Reader) -> Result<T, ReadError>,
) -> Option<Result<T, ReadError>> {
    answer_within(INLINE_READ_KEYS, reader, read)
}

fn answer_within<T>(
    keys_max: usize,
    reader: &Reader,
    read: impl FnOnce(&Reader) -> Result<T, ReadError>,
) -> Option<Result<T, ReadError>> {
    let budget = Arc::new(ReadBudget::small(keys_max));
    match read(&reader.within(budget)) {
        Err(ReadError::Engine(EngineError::Interrupted)) => None,
        done => Some(done),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;
    use state::alarms::Quota;
    use state::apply::{CommittedEntry, Payload};
    use state::command::{
        Command, Compare, DeleteRange, Operation, Put, TxnOp, TxnOperation, begin_batch,
        push_command,
    };
    use state::engine::Engine;
    use state::engine::memory::MemoryEngine;
    use state::txn::read_only;
    use state::{ClusterTime, LogIndex, RequestId, State, Term};

    use super::*;

    fn state(operations: impl Iterator<Item = Operation>) -> State {
        state_in(MemoryEngine::new(), operations)
    }

    /// Applies the operations, each in an entry of its own.
    pub(crate) fn state_in(
        engine: impl Engine + 'static,
        operations: impl Iterator<Item = Operation>,
    ) -> State {
        let mut state = State::open(Box::new(engine), Quota(None)).expect("empty");
        for (number, operation) in (1..).zip(operations) {
            let mut batch = begin_batch(ClusterTime(1));
            let command = Command::new(RequestId(number), operation);
            push_command(&mut batch, &prost::Message::encode_to_vec(&command));
            let payload = Payload::Batch(batch.freeze());
            let entry = CommittedEntry { index: LogIndex(number), term: Term(1), payload };
            state.apply_entry(entry).expect("the memory engine does not fail");
            state.publish();
        }
        state
    }

    pub(crate) fn puts(count: usize) -> impl Iterator<Item = Operation> {
        let key = |number| Bytes::from(format!("{number:05}"));
        (0..count).map(move |number| Operation::Put(Put { key: key(number), ..Put::default() }))
    }

    pub(crate) fn all() -> Range {
        Range { key: vec![0].into(), range_end: vec![0].into(), ..Range::default() }
    }

    #[test]
    fn work_is_judged_by_the_keys_it_looks_at() {
        let state = state(puts(2 * INLINE_READ_KEYS));
        let reader = state.reader();
        let page = Range { limit: 100, ..all() };
        assert!(answer_at_once(reader, |reader| range(reader, &page)).is_some());
        assert!(answer_at_once(reader, |reader| range(reader, &all())).is_none());
        // One operation and few compares, each over many keys.
        let compare = |key: Bytes| Compare {
            range_end: "0001".into(),
            key,
            result: 3,
            target: 0,
            number: 9,
            ..Compare::default()
        };
        let get = TxnOp { operation: Some(TxnOperation::Range(page)) };
        for (compares, is_small) in [(1, true), (100, false)] {
            let compare = vec![compare(vec![0].into()); compares];
            let txn = Txn { compare, success: vec![get.clone()], failure: Vec::new() };
            let answer = answer_at_once(reader, |reader| read_only(reader, &txn));
            assert_eq!(answer.is_some(), is_small, "{compares} compares");
        }
    }

    #[test]
    fn an_interrupted_compare_chooses_no_branch() {
        let last = Put { key: format!("{:05}", 2 * INLINE_READ_KEYS - 1).into(), ..Put::default() };
        let state = state(puts(2 * INLINE_READ_KEYS).chain([Operation::Put(last)]));
        // Only the last key has another version, so that the compare fails.
        let compare = Compare {
            key: vec![0].into(),
            range_end: vec![0].into(),
            number: 1,
            ..Compare::default()
        };
        let future = Range { revision: i64::MAX, ..all() };
        let get = |range| vec![TxnOp { operation: Some(TxnOperation::Range(range)) }];
        let txn = Txn { compare: vec![compare], success: get(future), failure: get(all()) };
        assert!(answer_at_once(state.reader(), |reader| read_only(reader, &txn)).is_none());
        assert!(!read_only(state.reader(), &txn).expect("the other branch is readable").succeeded);
    }

    #[test]
    fn a_read_among_deleted_keys_is_not_small() {
        let all_keys =
            DeleteRange { key: vec![0].into(), range_end: vec![0].into(), prev_kv: false };
        let count = 2 * INLINE_READ_KEYS;
        let state = state(puts(count).chain([Operation::DeleteRange(all_keys)]));
        // It finds a single key, the first that was put.
        let first = Range { revision: 2, limit: 10, ..all() };
        assert!(answer_at_once(state.reader(), |reader| range(reader, &first)).is_none());
    }
}
