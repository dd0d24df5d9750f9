//! The versions that a compaction can drop from a plain tree. They are recorded when they are
//! superseded or deleted.
//!
//! A change supersedes the version before it in the chain of its key. The first queue holds the
//! *superseding* change: unlinking the version before it is one step, however long the chain is, and
//! the queue is in revision order because changes arrive so.
//!
//! ```text
//! put a ─ put a ─ delete a ─ put a        superseding: put@3  delete@4  put@6
//!     2       3          4       6        tombstones:         delete@4
//! ```
//!
//! For a store that is compacted at C and of which nobody reads anything below L <= C:
//! 1. The version before a change at or below L is unlinked. If it is a put, it is dropped.
//! 2. A tombstone below C and at or below L is dropped; if nothing followed it, with its key's slot.
//!    Exactly at C it stays: history and hash of a compacted store still contain it.

use std::collections::VecDeque;

use mutants::Mutant;

use crate::record::Record;
use crate::types::Revision;

/// The queues, each in revision order.
#[derive(Default)]
pub(super) struct Garbage {
    superseding: Queue,
    tombstones: Queue,
}

impl Garbage {
    /// Notes that `record` has superseded the version before it.
    pub(super) fn superseded_by(&mut self, record: &Record) {
        self.superseding.push(record.clone());
    }

    /// Notes a deletion.
    pub(super) fn deleted(&mut self, tombstone: &Record) {
        self.tombstones.push(tombstone.clone());
    }

    /// The next change at or below `lowest_read` that has superseded another.
    pub(super) fn next_superseding(&mut self, lowest_read: Revision) -> Option<Record> {
        self.superseding.pop_if(|record| record.revision() <= lowest_read)
    }

    /// The next tombstone below `compacted` and at or below `lowest_read`. What changes at or below it
    /// have superseded must be unlinked before.
    pub(super) fn next_tombstone(
        &mut self,
        lowest_read: Revision,
        compacted: Revision,
    ) -> Option<Record> {
        let is_below = |revision| {
            revision < compacted
                || mutants::is(Mutant::TombstoneRemovedEarly) && revision == compacted
        };
        let is_due = |revision| revision <= lowest_read && is_below(revision);
        self.tombstones.pop_if(|record| is_due(record.revision()))
    }

    /// Whether nothing is left to do for a store compacted at `compacted`.
    pub(super) fn is_done(&self, compacted: Revision) -> bool {
        self.superseding.front().is_none_or(|record| record.revision() > compacted)
            && self.tombstones.front().is_none_or(|record| record.revision() >= compacted)
    }
}

/// A queue in chunks: one buffer of millions would copy itself when it grows, while everybody
/// waits.
#[derive(Default)]
struct Queue {
    chunks: VecDeque<VecDeque<Record>>,
}

const CHUNK_RECORDS: usize = 1024;

impl Queue {
    fn push(&mut self, record: Record) {
        match self.chunks.back_mut() {
            Some(chunk) if chunk.len() < CHUNK_RECORDS => chunk.push_back(record),
            _ => {
                let mut chunk = VecDeque::with_capacity(CHUNK_RECORDS);
                chunk.push_back(record);
                self.chunks.push_back(chunk);
            }
        }
    }

    fn front(&self) -> Option<&Record> {
        self.chunks.front()?.front()
    }

    fn pop_if(&mut self, is_due: impl FnOnce(&Record) -> bool) -> Option<Record> {
        if !is_due(self.front()?) {
            return None;
        }
        let chunk = self.chunks.front_mut()?;
        let record = chunk.pop_front();
        if chunk.is_empty() {
            self.chunks.pop_front();
        }
        record
    }
}
