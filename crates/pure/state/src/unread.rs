//! What only the response to a write needs: values that are on disk, and the ranges of a
//! transaction. The applier reads neither.
//!
//! ```text
//! apply ─▶ an outcome with gaps and empty ranges ─┬─ a client waits ─▶ its member reads them
//!                                                 └─ nobody waits ───▶ dropped
//! ```
//!
//! Values that decide what a command changes are not deferred.

mod changed_keys;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use crate::command::Range;
use crate::engine::{EngineError, EngineView};
use crate::keyspace::Keyspace;
use crate::mvcc::collector::Collector;
use crate::mvcc::index::HistoryHold;
use crate::mvcc::keys::Keys;
use crate::mvcc::record::Record;
use crate::outcome::{Event, Outcome, RangeOutcome, TxnOutcome, TxnResponse};
use crate::types::Revision;
use crate::view::{ReadBudget, Reader};
use changed_keys::ChangedKeys;

/// What the outcome of one command lacks.
pub struct UnreadValues {
    /// Has the values of the [gaps](crate::gaps). A later view may have lost them to a compaction.
    pub view: Arc<dyn EngineView>,
    pub ranges: Option<UnreadRanges>,
}

/// The reads of a transaction that has been applied.
pub struct UnreadRanges {
    reader: Reader,
    /// The revision before the transaction.
    revision: Revision,
    /// Keeps all revisions that are read.
    pub(crate) hold: HistoryHold,
    /// What the transaction has written before its last read.
    changes: Vec<Record>,
    ranges: Vec<UnreadRange>,
}

pub(crate) struct UnreadRange {
    pub(crate) query: Range,
    /// Its position among all reads of the transaction.
    pub(crate) index: usize,
    /// It sees so many changes of the transaction.
    pub(crate) changes_count: usize,
}

/// Opens the keys at a revision.
type KeysAt<'a> = dyn Fn(Revision) -> Option<Box<dyn Keys + 'a>> + 'a;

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

        // Each range looks at all changes before it.
        let changes_count = self.ranges.iter().map(|range| range.changes_count).sum();
        if changes_count > 0 && budget.slots(changes_count) < changes_count {
            return Err(EngineError::Interrupted);
        }

        let keys_at = |revision| Some(Box::new(reader.held_at(&self.hold, revision)?) as _);
        self.read_in(outcome, &keys_at, collector)?;
        budget.check().map(|()| view)
    }

    pub(crate) fn read_in(
        &self,
        outcome: &mut Outcome,
        keys_at: &KeysAt<'_>,
        collector: &mut Collector<'_>,
    ) -> Result<(), EngineError> {
        let Outcome::Txn(txn) = outcome else { unreachable!("only a transaction has ranges") };
        let mut responses = Vec::new();
        list_ranges(txn, &mut responses);

        for range in &self.ranges {
            let keys = keys_at(range.revision(self.revision)).ok_or(EngineError::Unloaded)?;
            let changes = &self.changes[..range.changes_count];
            let keys = ChangedKeys::new(&*keys, changes, &range.query.keys());

            let found = collector.range(&keys, &range.query)?;
            let response = &mut *responses[range.index];
            *response = RangeOutcome { revision: response.revision, ..found };
        }
        Ok(())
    }
}

impl UnreadRange {
    fn revision(&self, before: Revision) -> Revision {
        if self.query.revision > 0 { Revision(self.query.revision) } else { before }
    }
}

/// Lists the reads on all levels, in the order of their execution.
fn list_ranges<'a>(txn: &'a mut TxnOutcome, ranges: &mut Vec<&'a mut RangeOutcome>) {
    for response in &mut txn.responses {
        match response {
            TxnResponse::Range(range) => ranges.push(range),
            TxnResponse::Txn(inner) => list_ranges(inner, ranges),
            TxnResponse::Put(_) | TxnResponse::DeleteRange(_) => {}
        }
    }
}

impl Keyspace {
    /// Ends a transaction that has made `events`, before the revision advances.
    pub(crate) fn leave_unread(&mut self, ranges: Vec<UnreadRange>, events: &[Event]) {
        let Some(changes_count) = ranges.iter().map(|it| it.changes_count).max() else { return };
        let revision = self.revision;
        let oldest = ranges.iter().map(|range| range.revision(revision)).fold(revision, Ord::min);

        self.unread_ranges = Some(UnreadRanges {
            reader: self.reader.clone(),
            revision,
            hold: self.index.reader().hold_after(oldest).expect("the revisions were checked"),
            changes: events[..changes_count].iter().map(|event| event.record.clone()).collect(),
            ranges,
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
