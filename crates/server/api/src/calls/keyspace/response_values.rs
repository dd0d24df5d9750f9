//! Reads the values that a response still lacks; see [`state::gaps`] and [`state::unread`].

use std::sync::Arc;

use admission::Pool;
use futures_util::future::BoxFuture;
use state::engine::EngineView;
use state::gaps::{self, Gap, KeyValues};
use state::mvcc::collector::{Collector, KV_BYTES};
use state::mvcc::range::ReadError;
use state::outcome::Outcome;
use state::unread::UnreadValues;
use state::view::ReadBudget;

use crate::limits::memory_budget::{KeysMemory, MemoryBudget};
use crate::{Caller, EtcdError, KeyspaceApi, Reply, Result};

/// Responses with up to this many bytes of key-values are read and encoded at once.
pub const WHOLE_LIST_BYTES: usize = 512 << 10;

/// So many values are taken from the engine's caches on the thread of the connection. That costs less than waking a reader.
const INLINE_VALUES_MAX: usize = 8;

/// Two threads share the reading of so many values. Half of them takes much longer than waking one.
const SPLIT_VALUES_MIN: usize = 32;

/// Values up to this size need not wait for others: each request is charged as much anyway.
const WITHOUT_PERMIT_BYTES_MAX: u64 = 4 << 10;

/// A reply that has gaps instead of its values if it is large.
pub struct PartialReply<T> {
    pub reply: Reply<T>,
    pub unread: Unread,
}

/// What it takes to complete a [`PartialReply`].
#[derive(Default)]
pub struct Unread {
    /// Has the values of the gaps.
    pub(super) view: Option<Arc<dyn EngineView>>,
    /// The memory of the keys, if they are many.
    pub(super) memory: Option<KeysMemory>,
    pub(super) has_written: bool,
}

impl Unread {
    pub(crate) fn of_write(view: Option<Arc<dyn EngineView>>) -> Unread {
        Unread { view, memory: None, has_written: true }
    }

    pub fn has_gaps(&self) -> bool {
        self.view.is_some()
    }

    /// The memory of a response with so many keys. A read is charged for them now, if it has not
    /// been, because it may have to wait. A write has taken effect, and is not refused for them.
    pub(super) fn charge_keys(&mut self, budget: &MemoryBudget, count: usize) -> Result<u64> {
        let memory = self.memory.get_or_insert_with(|| budget.for_keys());
        let bytes = memory.bytes().max(count as u64 * KV_BYTES);

        let is_accepted = memory.resize(bytes) || self.has_written;
        if is_accepted { Ok(bytes) } else { Err(memory.refusal()) }
    }

    /// After a write, each failure becomes a timeout. From another error, the client could conclude
    /// that nothing has changed.
    pub(super) fn failure(&self, error: EtcdError) -> EtcdError {
        if self.has_written { EtcdError::Timeout } else { error }
    }
}

impl KeyspaceApi {
    /// Reads the ranges of a command that has taken effect, and its values unless they are large.
    pub(crate) fn read_response_values<'a>(
        &'a self,
        caller: &'a Caller,
        mut reply: Reply<Outcome>,
        values: UnreadValues,
    ) -> BoxFuture<'a, Result<PartialReply<Outcome>>> {
        let read = async move {
            let mut unread = Unread::of_write(Some(values.view));
            if let Some(ranges) = values.ranges {
                let mut outcome = reply.outcome;
                let mut read = move |budget: Arc<ReadBudget>, collector: &mut Collector<'_>| {
                    let view = ranges.read(&mut outcome, budget, collector)?;
                    Ok::<_, ReadError>((std::mem::replace(&mut outcome, Outcome::Done), Some(view)))
                };
                ((reply.outcome, unread.view), unread.memory) = match self.read_at_once(&mut read) {
                    Some(found) => (found?, None),
                    None => self.read_on_thread(caller, true, read).await?,
                };
            }

            self.read_if_small(caller, &mut reply.outcome, &mut unread).await?;
            Ok::<_, EtcdError>(PartialReply { reply, unread })
        };
        Box::pin(futures_util::TryFutureExt::map_err(read, |_| EtcdError::Timeout))
    }

    /// Fills the gaps of a response if it is small and its values fit into the memory now. Other
    /// responses keep their gaps, and wait for the memory of their pieces.
    pub(super) async fn read_if_small(
        &self,
        caller: &Caller,
        outcome: &mut dyn KeyValues,
        unread: &mut Unread,
    ) -> Result<()> {
        let Some(view) = unread.view.clone() else { return Ok(()) };
        let size = outcome.unread_size();
        if size.wire_bytes > WHOLE_LIST_BYTES as u64 {
            return Ok(());
        }

        let threads = &self.shared.readers;
        let mut _reserved = None;
        if size.wire_bytes > WITHOUT_PERMIT_BYTES_MAX {
            let permit = threads.permit().await;
            let Ok(memory) = caller.memory().reserve(size.memory_bytes()) else { return Ok(()) };
            _reserved = Some((permit, memory));
        }

        unread.view = None;
        fill(threads, view, outcome).await
    }

    /// Reads all values, for a caller that cannot send them in pieces.
    pub(crate) async fn complete<T: KeyValues>(
        &self,
        caller: &Caller,
        mut partial: PartialReply<T>,
    ) -> Result<Reply<T>> {
        if let Some(view) = partial.unread.view.take() {
            let filled = self.fill_large(caller, view, &mut partial.reply.outcome).await;
            filled.map_err(|error| partial.unread.failure(error))?;
        }
        Ok(partial.reply)
    }

    fn fill_large<'a>(
        &'a self,
        caller: &'a Caller,
        view: Arc<dyn EngineView>,
        outcome: &'a mut dyn KeyValues,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let _memory =
                caller.memory().reserve_large(outcome.unread_size().memory_bytes(), 0).await?;
            fill(&self.shared.readers, view, outcome).await
        })
    }
}

/// Fills all gaps of `outcome`, without waiting for the disk on this thread.
pub(super) async fn fill(
    threads: &Pool,
    view: Arc<dyn EngineView>,
    outcome: &mut dyn KeyValues,
) -> Result<()> {
    let mut gaps = outcome.gaps();
    let cached = |gap: &Gap| view.record_in_memory(gap.version).ok()?;
    if gaps.len() <= INLINE_VALUES_MAX
        && let Some(records) = gaps.iter().map(cached).collect()
    {
        outcome.fill(records);
        return Ok(());
    }

    let start = |gaps: Vec<Gap>| {
        let view = Arc::clone(&view);
        threads.start(move |_| gaps::read(&*view, &gaps))
    };
    let second_half =
        (gaps.len() >= SPLIT_VALUES_MIN).then(|| start(gaps.split_off(gaps.len() / 2)));
    let mut records = start(gaps).finish().await??;
    if let Some(mut second_half) = second_half {
        records.extend(second_half.finish().await??);
    }

    outcome.fill(records);
    Ok(())
}
