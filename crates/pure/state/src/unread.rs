//! What only the response to a write needs: values that are on disk, the ranges of a transaction,
//! and the previous values of a deleted range. The applier reads none of them.
//!
//! ```text
//! apply ─▶ an outcome with gaps and empty ranges ─┬─ a client waits ─▶ its member reads them
//!                                                 └─ nobody waits ───▶ dropped
//! ```
//!
//! Values that decide what a command changes are not deferred.

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::command::Range;
use crate::engine::{EngineError, EngineView};
use crate::keyspace::Keyspace;
use crate::mvcc::collector::Collector;
use crate::mvcc::index::HistoryHold;
use crate::mvcc::keys::Keys;
use crate::outcome::{DeleteOutcome, Outcome, RangeOutcome, TxnOutcome, TxnResponse};
use crate::types::{Revision, Version};
use crate::view::{ReadBudget, Reader};

/// What the outcome of one command lacks.
pub struct UnreadValues {
    /// Has the values of the [gaps](crate::gaps). A later view may have lost them to a compaction.
    pub view: Arc<dyn EngineView>,
    pub ranges: Option<UnreadRanges>,
}

/// The reads of a command that has been applied.
pub struct UnreadRanges {
    reader: Reader,
    /// Keeps all revisions that are read.
    pub(crate) hold: HistoryHold,
    ranges: Vec<UnreadRange>,
}

/// The reads and deletions that an operation has executed so far.
#[derive(Default)]
pub(crate) struct Reads {
    count: usize,
    unread: Vec<UnreadRange>,
}

pub(crate) struct UnreadRange {
    query: Range,
    /// Its position among all reads and deletions of the operation.
    index: usize,
    /// The last change that it sees.
    pub(crate) last: Version,
    /// The keys of its range. The index counts quickly only at the end of a revision.
    count: Option<u64>,
}

/// The part of an outcome that a read completes.
enum Response<'a> {
    Range(&'a mut RangeOutcome),
    Deletion(&'a mut DeleteOutcome),
}

/// Opens the keys that a read sees.
type KeysAt<'a> = dyn Fn(&UnreadRange) -> Option<Box<dyn Keys + 'a>> + 'a;

impl Reads {
    /// Counts a read or a deletion, and returns its position.
    pub(crate) fn next_index(&mut self) -> usize {
        self.count += 1;
        self.count - 1
    }

    pub(crate) fn defer(&mut self, index: usize, query: Range, last: Version, count: Option<u64>) {
        self.unread.push(UnreadRange { query, index, last, count });
    }

    /// The same for the previous values of a deletion that has followed the change `last`.
    pub(crate) fn defer_deleted(&mut self, index: usize, key: &Bytes, end: &Bytes, last: Version) {
        let query = Range { key: key.clone(), range_end: end.clone(), ..Range::default() };
        self.defer(index, query, last, None);
    }
}

impl UnreadRanges {
    /// Reads into the outcome of the same command, once that is published. Returns a view with the
    /// values of all its gaps. After an error it can be called again.
    ///
    /// # Errors
    /// The engine failed, a snapshot has replaced the data, or the read exceeds a limit.
    pub fn read(
        &self,
        outcome: &mut Outcome,
        budget: Arc<ReadBudget>,
        collector: &mut Collector<'_>,
    ) -> Result<Arc<dyn EngineView>, EngineError> {
        let reader = self.reader.within(Arc::clone(&budget));
        let view = reader.held_view(&self.hold).ok_or(EngineError::Unloaded)?;

        let keys_at = |range: &UnreadRange| {
            let view = reader.held_at(&self.hold, range.last.main)?;
            Some(Box::new(view.through(range.last.sub, range.count)) as _)
        };
        self.read_in(outcome, &keys_at, collector)?;
        budget.check().map(|()| view)
    }

    pub(crate) fn read_in(
        &self,
        outcome: &mut Outcome,
        keys_at: &KeysAt<'_>,
        collector: &mut Collector<'_>,
    ) -> Result<(), EngineError> {
        let mut responses = Vec::new();
        match outcome {
            Outcome::Txn(txn) => list_responses(txn, &mut responses),
            Outcome::DeleteRange(delete) => responses.push(Response::Deletion(delete)),
            _ => unreachable!("only transactions and deletions have ranges"),
        }

        for range in &self.ranges {
            let keys = keys_at(range).ok_or(EngineError::Unloaded)?;
            let found = collector.range(&*keys, &range.query)?;
            match &mut responses[range.index] {
                Response::Range(it) => **it = RangeOutcome { revision: it.revision, ..found },
                Response::Deletion(it) => it.prev_kvs = found.kvs,
            }
        }
        Ok(())
    }
}

impl UnreadRange {
    /// In the middle of a revision it still sees versions that the revision supersedes.
    fn held_revision(&self) -> Revision {
        let is_whole = self.last == Version::last_of(self.last.main);
        if is_whole { self.last.main } else { self.last.main.skipping(-1) }
    }
}

/// Lists the reads and deletions on all levels, in the order of their execution.
fn list_responses<'a>(txn: &'a mut TxnOutcome, responses: &mut Vec<Response<'a>>) {
    for response in &mut txn.responses {
        match response {
            TxnResponse::Range(range) => responses.push(Response::Range(range)),
            TxnResponse::DeleteRange(delete) => responses.push(Response::Deletion(delete)),
            TxnResponse::Txn(inner) => list_responses(inner, responses),
            TxnResponse::Put(_) => {}
        }
    }
}

impl Keyspace {
    /// Ends an operation.
    pub(crate) fn leave_unread(&mut self, reads: Reads) {
        let Some(oldest) = reads.unread.iter().map(UnreadRange::held_revision).min() else {
            return;
        };

        self.unread_ranges = Some(UnreadRanges {
            reader: self.reader.clone(),
            hold: self.index.reader().hold_after(oldest).expect("the revisions were checked"),
            ranges: reads.unread,
        });
    }

    /// Ends a command. Boxed, because few replies lack anything.
    pub(crate) fn take_unread(&mut self) -> Option<Box<UnreadValues>> {
        if std::mem::take(&mut self.gaps).is_empty() && self.unread_ranges.is_none() {
            return None;
        }

        let ranges = self.unread_ranges.take();
        Some(Box::new(UnreadValues { view: self.reader.engine_view(), ranges }))
    }
}

impl fmt::Debug for UnreadValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnreadValues").finish_non_exhaustive()
    }
}
