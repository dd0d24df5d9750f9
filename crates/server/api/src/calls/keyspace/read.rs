//! Reads of keys, without holding up the thread they run on.
//!
//! A few threads serve all connections, and each does one thing at a time: a read of a million keys must not
//! delay the puts beside it. A list in key order is read in steps. What other reads cost shows only while they run, so they
//! begin with a small budget:
//!
//! ```text
//! a list in key order ────────────────────────────────────▶ steps, with others in between
//! one key, sorted, filtered
//!   └▶ ReadBudget::small ─┬─ answered ────────────────────▶ done, where the request arrived
//!                         └─ used up, or a value is on disk ▶ a reader thread
//! ```
//!
//! The values of a large response stay on disk until its [pieces](super::pieces) are sent.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use state::command::{Range, Txn};
use state::engine::EngineError;
use state::mvcc::collector::{Collector, KV_BYTES};
use state::mvcc::range::{
    Collected, ReadError, collect_range, get_resident, in_key_order, is_filtered, needs_whole_range,
};
use state::outcome::{RangeOutcome, TxnOutcome};
use state::txn::collect_read_only;
use state::view::{ReadBudget, Reader};
use telemetry::metrics::METRICS;
use telemetry::slow;
use telemetry::stages::RequestTimes;

use super::list::List;
use super::list_throttle::ListCost;
use super::response_values::{Unread, WHOLE_LIST_BYTES};
use crate::access::authorize::Authorized;
use crate::limits::memory_budget::KeysMemory;
use crate::{Caller, KeyspaceApi, Result};

/// Keys, live or not, that a read may look at on the thread of its connection: some 50 µs. Beyond, others come
/// first.
const INLINE_READ_KEYS: usize = 512;
/// The same for a list whose values may be on disk. Its keys take longer, and are visited in vain if one value is not in memory.
const INLINE_STORED_LIST_KEYS: usize = 64;

/// Bytes of key-values that one step of a read collects. Some 100 µs of work: a put whose connection
/// shares the thread waits no longer.
const READ_STEP_BYTES: usize = 512 << 10;

/// The overhead of a request covers keys that take so much.
const UNCHARGED_KEYS_BYTES: u64 = 2 << 10;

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
    ) -> Result<(RangeOutcome, Unread)> {
        let timer = METRICS.requests.read_times.start();
        let (reader, query) = (self.store.reader(request), request.request());
        let is_list = !query.range_end.is_empty() && in_key_order(query) && !is_filtered(query);
        let (outcome, unread) = if is_list && !query.count_only {
            self.read_list(caller, request).await?
        } else if let Some(outcome) = get_resident(reader, query) {
            with_unread((Collected { outcome, view: None }, None))
        } else if let Some(found) =
            self.read_at_once(|budget, into| collect_range(&reader.within(budget), query, into))
        {
            with_unread((found?, None))
        } else {
            let (reader, query) = (reader.clone(), query.clone());
            let read =
                self.read_on_thread(caller, !query.range_end.is_empty(), move |budget, into| {
                    collect_range(&reader.within(budget), &query, into)
                });
            with_unread(read.await?)
        };
        let keyspace = caller.notes.tenant();
        slow::read(timer.succeeded(), self.config().slow_apply, keyspace, query, &outcome);
        if !is_list {
            let cost = ListCost::of_range(&outcome, needs_whole_range(query) && !query.count_only);
            self.pause_after(caller, request.principal(), cost).await?;
        }
        Ok((outcome, unread))
    }

    /// Reads keys in their order: at once if they are few, and otherwise in steps.
    fn read_list<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a Authorized<Range>,
    ) -> BoxFuture<'a, Result<(RangeOutcome, Unread)>> {
        Box::pin(async move {
            let query = request.request();
            if let Some(found) = read_short_list(self.store.reader(request), query)? {
                let (outcome, unread) = with_unread((found, None));
                self.pause_after(caller, request.principal(), ListCost::of_kvs(&outcome.kvs))
                    .await?;
                return Ok((outcome, unread));
            }

            let list = self.list_in_key_order(caller, request)?;
            let (mut outcome, mut unread) = with_unread(collect(list, caller, query).await?);
            self.read_if_small(caller, &mut outcome, &mut unread).await?;
            Ok((outcome, unread))
        })
    }

    /// Evaluates a transaction that only reads.
    pub(crate) async fn read_txn(
        &self,
        caller: &Caller,
        txn: &Authorized<Txn>,
    ) -> Result<(TxnOutcome, Unread)> {
        let (reader, txn) = (self.store.reader(txn), txn.request());
        if let Some(found) =
            self.read_at_once(|budget, into| collect_read_only(&reader.within(budget), txn, into))
        {
            return Ok(with_unread((found?, None)));
        }

        let (reader, txn) = (reader.clone(), txn.clone());
        let read = self.read_on_thread(caller, true, move |budget, into| {
            collect_read_only(&reader.within(budget), &txn, into)
        });
        Ok(with_unread(read.await?))
    }

    /// Runs a read on this thread with a small budget. `None`: the budget was too small, or a value is on disk.
    pub(super) fn read_at_once<T>(
        &self,
        read: impl FnOnce(Arc<ReadBudget>, &mut Collector<'_>) -> Result<T, ReadError>,
    ) -> Option<Result<T, ReadError>> {
        read_within(INLINE_READ_KEYS, read)
    }

    /// Runs a read on another thread, and charges the keys that it finds to the caller. Reads of
    /// many keys wait for a permit. For a single key, waiting would add too much CPU time.
    pub(super) fn read_on_thread<T: Send + 'static>(
        &self,
        caller: &Caller,
        needs_permit: bool,
        read: impl FnOnce(Arc<ReadBudget>, &mut Collector<'_>) -> Result<T, ReadError> + Send + 'static,
    ) -> BoxFuture<'_, Result<(T, Option<KeysMemory>)>> {
        let mut memory = caller.memory().for_keys();
        let read = move |budget| {
            let mut reserve = |bytes| memory.resize(bytes);
            match read(budget, &mut Collector::new(WHOLE_LIST_BYTES as u64, &mut reserve)) {
                Err(ReadError::Engine(EngineError::NoMemory)) => Err(memory.refusal()),
                found => Ok((found?, Some(memory))),
            }
        };

        Box::pin(async move {
            let _permit =
                if needs_permit { Some(self.shared.readers.permit().await) } else { None };
            self.shared.readers.run(read).await?
        })
    }
}

/// Finds all keys of a list, and lets other tasks run between the steps.
///
/// It counts them after the first step. So a list that does not fit is refused before it has taken
/// much, and one that fits is allocated once.
async fn collect(
    mut list: List,
    caller: &Caller,
    query: &Range,
) -> Result<(Collected<RangeOutcome>, Option<KeysMemory>)> {
    let Collected { outcome: mut chunk, mut view } = list.next_keys(READ_STEP_BYTES).await?;
    let mut memory = None;
    let mut charge = |bytes| match memory {
        None if bytes <= UNCHARGED_KEYS_BYTES => Ok(()),
        _ => memory.get_or_insert_with(|| caller.memory().for_keys()).grow(bytes),
    };

    let mut kvs = std::mem::take(&mut chunk.kvs);
    charge(kvs.len() as u64 * KV_BYTES + copied_bytes(&kvs, query))?;

    if chunk.end.is_none() {
        let keys_left = list.keys_count().await? - kvs.len() as u64;
        charge(keys_left * KV_BYTES)?;
        kvs.reserve_exact(usize::try_from(keys_left).expect("the keys are in memory"));
    }

    loop {
        if let Some(totals) = chunk.end {
            return Ok((Collected { outcome: RangeOutcome { kvs, ..totals }, view }, memory));
        }
        tokio::task::yield_now().await;

        Collected { outcome: chunk, view } = list.next_keys(READ_STEP_BYTES).await?;
        charge(copied_bytes(&chunk.kvs, query))?;
        kvs.append(&mut chunk.kvs);
    }
}

/// Keys without their values are copies. Other key-values are shared with the engine, or gaps.
fn copied_bytes(kvs: &[Bytes], query: &Range) -> u64 {
    if query.keys_only { kvs.iter().map(|kv| KV_BYTES + kv.len() as u64).sum() } else { 0 }
}

/// Tries to read a whole list on this thread. `None` means that it must be read in steps.
fn read_short_list(
    reader: &Reader,
    query: &Range,
) -> Result<Option<Collected<RangeOutcome>>, ReadError> {
    let is_resident = reader.keeps_values_resident();

    // Steps leave this thread only to read the disk, or to count the keys of an old revision.
    // Otherwise they are as cheap as this attempt, which a long list would make in vain.
    if is_resident && !is_slow_to_count(reader, query)? {
        return Ok(None);
    }

    let keys_max = if is_resident { INLINE_READ_KEYS } else { INLINE_STORED_LIST_KEYS };
    read_within(keys_max, |budget, into| collect_range(&reader.within(budget), query, into))
        .transpose()
}

fn is_slow_to_count(reader: &Reader, query: &Range) -> Result<bool, ReadError> {
    Ok(query.revision > 0 && !reader.view_for(query.revision)?.index().counts_at_once())
}

fn with_unread<T>((found, memory): (Collected<T>, Option<KeysMemory>)) -> (T, Unread) {
    (found.outcome, Unread { view: found.view, memory, has_written: false })
}

fn read_within<T>(
    keys_max: usize,
    read: impl FnOnce(Arc<ReadBudget>, &mut Collector<'_>) -> Result<T, ReadError>,
) -> Option<Result<T, ReadError>> {
    let budget = Arc::new(ReadBudget::small(keys_max));
    let bytes_max = WHOLE_LIST_BYTES as u64;

    match read(budget, &mut Collector::new(bytes_max, &mut |bytes| bytes <= bytes_max)) {
        Err(ReadError::Engine(EngineError::Interrupted | EngineError::NoMemory)) => None,
        done => Some(done),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use state::alarms::Quota;
    use state::apply::{CommittedEntry, Payload};
    use state::command::{
        Command, Compare, DeleteRange, Operation, Put, TxnOp, TxnOperation, begin_batch,
        push_command,
    };
    use state::engine::Engine;
    use state::engine::memory::MemoryEngine;
    use state::mvcc::range::range;
    use state::txn::read_only;
    use state::view::Reader;
    use state::{ClusterTime, LogIndex, RequestId, State, Term};

    use super::*;

    fn answer_at_once<T>(
        reader: &Reader,
        read: impl FnOnce(&Reader) -> Result<T, ReadError>,
    ) -> Option<Result<T, ReadError>> {
        read_within(INLINE_READ_KEYS, |budget, _| read(&reader.within(budget)))
    }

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
