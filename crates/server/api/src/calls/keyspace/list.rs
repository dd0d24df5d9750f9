//! A long list of keys, step by step, from one view of the data.

use std::sync::Arc;
use std::vec::IntoIter;

use admission::holds::Held;
use admission::{Pool, Reservation};
use bytes::Bytes;
use member::handle::Header;
use state::Revision;
use state::command::Range;
use state::engine::EngineView;
use state::gaps::{KeyValues as _, wire_bytes};
use state::mvcc::range::{Collected, RangeChunk, RangeCursor, in_key_order};
use state::outcome::RangeOutcome;

use super::list_throttle::{ListCost, ListThrottle};
use super::pieces::PIECE_BYTES;
use super::response_values::fill;
use crate::access::authorize::Authorized;
use crate::limits::memory_budget::MemoryBudget;
use crate::{Caller, EtcdError, KeyspaceApi, Result, WHOLE_LIST_BYTES};

/// What reading the values of one step takes, unless one of them is large.
const STEP_BYTES: u64 = 3 * PIECE_BYTES as u64;

pub struct List {
    header: Header,
    /// `None` while a step runs, and after a step that was abandoned.
    source: Option<Held<Source>>,
    threads: Pool,
    throttle: Option<ListThrottle>,
    /// Pays for reading the values. `None` if the list reads none from the disk.
    values_memory: Option<MemoryBudget>,
    /// The last key so far, which [`List::next`] keeps for the last chunk.
    last_kv: Option<Bytes>,
}

/// Where the keys come from.
enum Source {
    /// From the index, in its order.
    Cursor(RangeCursor),
    /// From an answer that had to be sorted as a whole.
    Sorted {
        kvs: IntoIter<Bytes>,
        totals: RangeOutcome,
        view: Option<Arc<dyn EngineView>>,
        _memory: Reservation,
    },
}

impl KeyspaceApi {
    /// Begins a list.
    pub(crate) async fn list(&self, caller: &Caller, request: &Authorized<Range>) -> Result<List> {
        if in_key_order(request.request()) {
            return self.list_in_key_order(caller, request);
        }

        let (mut totals, mut unread) = self.read(caller, request).await?;
        let keys_bytes = unread.charge_keys(caller.memory(), totals.kvs.len())?;
        let values_bytes = totals.kvs.iter().map(Bytes::len).sum::<usize>().min(WHOLE_LIST_BYTES);
        let memory = caller.memory().reserve_large(values_bytes as u64, keys_bytes).await?;

        let kvs = std::mem::take(&mut totals.kvs).into_iter();
        let source = Source::Sorted { kvs, totals, view: unread.view, _memory: memory };
        Ok(self.list_from(caller, None, source))
    }

    pub(super) fn list_in_key_order(
        &self,
        caller: &Caller,
        request: &Authorized<Range>,
    ) -> Result<List> {
        let cursor = RangeCursor::open(self.store.reader(request), request.request().clone())?;
        let list = self.list_from(caller, Some(cursor.held_revision()), Source::Cursor(cursor));
        Ok(List { throttle: self.list_throttle(caller, request.principal()), ..list })
    }

    fn list_from(&self, caller: &Caller, held: Option<Revision>, source: Source) -> List {
        List {
            header: self.header(),
            values_memory: source.values().map(|_| caller.memory().clone()),
            source: Some(self.store.keep_response(held, source)),
            threads: self.shared.readers.clone(),
            throttle: None,
            last_kv: None,
        }
    }
}

impl List {
    /// The header of the answer; its revision comes with the last chunk.
    pub fn header(&self) -> Header {
        self.header
    }

    /// About `bytes_max` bytes more, or fewer, even none. The last chunk has the totals, and is
    /// empty only if the whole list is.
    ///
    /// # Errors
    /// The storage failed, no memory has become free for the values, or the member has ended the
    /// list to free its data.
    pub async fn next(&mut self, bytes_max: usize) -> Result<RangeChunk> {
        let mut reservation = None;
        if let Some(memory) = &self.values_memory {
            reservation = Some(memory.reserve_copy(STEP_BYTES).await?);
        }

        let Collected { outcome: mut chunk, view } = self.next_keys(bytes_max).await?;
        chunk.kvs.splice(..0, self.last_kv.take());
        if chunk.end.is_none() {
            self.last_kv = chunk.kvs.pop();
        }

        let (Some(view), Some(memory)) = (view, &self.values_memory) else { return Ok(chunk) };
        let source = self.source.take();
        let bytes = chunk.kvs.unread_size().memory_bytes();
        if bytes > STEP_BYTES {
            // Two lists must not wait for each other.
            drop(reservation);
            reservation = Some(memory.reserve_copy(bytes).await?);
        }

        fill(&self.threads, view, &mut chunk.kvs).await?;
        self.source = source;
        drop(reservation);
        Ok(chunk)
    }

    /// The next keys, with gaps for the values that are on disk.
    pub(super) async fn next_keys(&mut self, bytes_max: usize) -> Result<Collected<RangeChunk>> {
        let Some(source) = self.source.take() else { return Err(EtcdError::StorageFailed) };
        let chunk =
            self.step(&source, Source::has_short_steps, move |it| it.next(bytes_max)).await?;

        if let Some(throttle) = &self.throttle {
            throttle.pause_after(ListCost::of_kvs(&chunk.kvs)).await?;
        }

        let view = source.with(|it| it.values())?;
        self.source = Some(source);
        Ok(Collected { outcome: chunk, view })
    }

    /// The number of keys in all chunks of a list in key order.
    pub(super) async fn keys_count(&self) -> Result<u64> {
        let source = self.source.as_ref().ok_or(EtcdError::StorageFailed)?;
        self.step(source, Source::counts_at_once, |it| it.keys_count()).await
    }

    /// Does `work` on this thread if it is short, and otherwise on a reader thread.
    async fn step<T: Send + 'static>(
        &self,
        source: &Held<Source>,
        is_short: fn(&Source) -> bool,
        work: impl Fn(&mut Source) -> T + Send + 'static,
    ) -> Result<T> {
        if let Some(done) = source.with(|it| is_short(it).then(|| work(it)))? {
            return Ok(done);
        }

        let source = source.clone();
        Ok(self.threads.run_boxed(move |_| source.with(work)).await??)
    }
}

impl Source {
    fn has_short_steps(&self) -> bool {
        !matches!(self, Source::Cursor(cursor) if !cursor.has_short_steps())
    }

    fn counts_at_once(&self) -> bool {
        !matches!(self, Source::Cursor(cursor) if !cursor.counts_at_once())
    }

    fn keys_count(&self) -> u64 {
        match self {
            Source::Cursor(cursor) => cursor.keys_count(),
            Source::Sorted { kvs, .. } => kvs.len() as u64,
        }
    }

    fn next(&mut self, bytes_max: usize) -> RangeChunk {
        match self {
            Source::Cursor(cursor) => cursor.next_keys(bytes_max),
            Source::Sorted { kvs, totals, .. } => next_sorted(kvs, totals, bytes_max),
        }
    }

    fn values(&self) -> Option<Arc<dyn EngineView>> {
        match self {
            Source::Cursor(cursor) => cursor.values(),
            Source::Sorted { view, .. } => view.clone(),
        }
    }
}

fn next_sorted(
    kvs: &mut IntoIter<Bytes>,
    totals: &mut RangeOutcome,
    bytes_max: usize,
) -> RangeChunk {
    let mut chunk = RangeChunk::default();
    let mut bytes = 0;
    while bytes < bytes_max {
        let Some(kv) = kvs.next() else { break };
        bytes += wire_bytes(&kv);
        chunk.kvs.push(kv);
    }
    chunk.end = (kvs.len() == 0).then(|| std::mem::take(totals));
    chunk
}

#[cfg(test)]
mod tests {
    use admission::holds::{Hold, Holds, Owner};
    use state::KeyspaceId;
    use state::command::{DeleteRange, Operation};
    use state::mvcc::range::range;
    use state::testing::forgetful::{ForgetfulEngine, Values};

    use super::*;
    use crate::calls::keyspace::read::tests::{all, puts, state_in};

    fn list(state: &state::State, query: &Range, threads: usize) -> List {
        let cursor = RangeCursor::open(state.reader(), query.clone()).expect("the revision exists");
        let keyspace = KeyspaceId::default();
        let hold = Hold { owner: Owner::Client, keyspace, revision: None, view_bytes: 0 };

        List {
            header: Header::default(),
            source: Some(Holds::default().keep(hold, Source::Cursor(cursor))),
            threads: Pool::new("reader", threads).expect("threads"),
            throttle: None,
            values_memory: Some(MemoryBudget::default()),
            last_kv: None,
        }
    }

    #[tokio::test]
    async fn the_last_chunk_has_a_key_even_if_only_deleted_ones_follow() {
        let deletion = DeleteRange { key: "00002".into(), range_end: "1".into(), prev_kv: false };
        let operations = puts(2500).chain([Operation::DeleteRange(deletion)]);
        let state = state_in(ForgetfulEngine::new(Values::OnDisk), operations);
        let mut list = list(&state, &all(), 1);
        assert_eq!(list.keys_count().await, Ok(2));

        let mut sizes = Vec::new();
        for _ in 0..10 {
            let chunk = list.next(1).await.expect("the engine does not fail");
            sizes.push(chunk.kvs.len());
            if chunk.end.is_some() {
                break;
            }
        }

        assert_eq!(sizes.iter().sum::<usize>(), 2);
        assert_ne!(sizes.last(), Some(&0), "{sizes:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_waits_for_the_memory_of_its_values() {
        let state = state_in(ForgetfulEngine::new(Values::OnDisk), puts(10));
        let mut list = list(&state, &all(), 1);
        let memory = list.values_memory.clone().expect("its values are on disk");

        let mut of_others = memory.admission().streams.empty();
        of_others.force(1 << 40);
        assert_eq!(list.next(usize::MAX).await.err(), Some(EtcdError::TooManyRequests));

        drop(of_others);
        let mut of_sorted_lists = memory.admission().lists.empty();
        of_sorted_lists.force(1 << 40);
        assert_eq!(list.next(usize::MAX).await.expect("there is space").kvs.len(), 10);
    }

    #[tokio::test]
    async fn split_steps_return_the_same_as_one_read_with_any_number_of_threads() {
        let state = state_in(ForgetfulEngine::new(Values::OnDisk), puts(2500));
        let queries = [all(), Range { limit: 1300, ..all() }, Range { revision: 300, ..all() }];
        for (threads, query) in [1, 2].into_iter().flat_map(|n| queries.iter().map(move |q| (n, q)))
        {
            let mut list = list(&state, query, threads);
            let (mut kvs, mut ends) = (Vec::new(), Vec::new());
            for _ in 0..3 {
                let chunk = list.next(usize::MAX).await;
                let RangeChunk { kvs: part, end } = chunk.expect("the engine does not fail");
                kvs.extend(part);
                ends.extend(end.map(|end| (kvs.len(), end.count, end.more)));
            }
            let whole = range(state.reader(), query).expect("the revision exists");
            assert_eq!(ends, [(whole.kvs.len(), whole.count, whole.more)], "{query:?}");
            assert_eq!(kvs, whole.kvs, "{query:?}");
        }
    }
}
