//! A checksum of every change in the history, and which change superseded which.
//!
//! ```text
//!                put a@2   put b@3   put a@4   delete b@5
//! changes        2: crc    3: crc    4: crc    5: crc, a deletion
//! superseded                         4 ▸ 2     5 ▸ 3
//! ```
//!
//! This is all that a hash needs: no keys, no values and no look-ups. Both lists grow at their end only,
//! and a clone costs a few reference counts.
//!
//! A compaction makes new lists of what it keeps. Changes that come meanwhile go to a new part:
//!
//! ```text
//! [ kept by the last ][ later ]  ─ begin ─▶  [ .. ][ .. ][ later ]  ─ finish ─▶  [ kept ][ later ]
//! ```

use std::ops::ControlFlow;

use arrayvec::ArrayVec;
use triomphe::Arc;

use super::chunks::{ChangeSum, Chunk, Chunks};
use super::superseded::{Superseded, SupersededChunk, SupersededList};
use crate::mvcc::history_key::HistoryKey;
use crate::types::{Revision, Version};

/// During a compaction: two that it reads, and one for new changes.
const PARTS_MAX: usize = 3;

/// The checksums of a history.
#[derive(Clone)]
pub(super) struct HistorySums {
    /// In ascending order of their changes; never empty.
    parts: ArrayVec<SumsPart, PARTS_MAX>,
}

/// The checksums of consecutive changes.
#[derive(Clone, Default)]
pub(super) struct SumsPart {
    pub(super) changes: Chunks,
    pub(super) superseded: SupersededList,
}

impl Default for HistorySums {
    fn default() -> HistorySums {
        HistorySums { parts: [SumsPart::default()].into_iter().collect() }
    }
}

impl HistorySums {
    /// Adds the newest change.
    pub(super) fn add(&mut self, change: ChangeSum) {
        self.newest().changes.push(change);
    }

    /// Notes that the change `by` has superseded a put. Such changes arrive in ascending order.
    pub(super) fn supersede(&mut self, put: Version, by: Version) {
        self.newest().superseded.push(Superseded { put, by });
    }

    /// Adds a put without bytes, which nothing supersedes.
    pub(super) fn add_bump(&mut self, main: Revision) {
        let crc = crc32c::crc32c(&HistoryKey::first_of(main));
        self.add(ChangeSum { version: Version::first_of(main), is_put: true, wire_bytes: 0, crc });
    }

    fn newest(&mut self) -> &mut SumsPart {
        self.parts.last_mut().expect("there is a part for new changes")
    }

    /// Returns the checksums so far. Until [`HistorySums::finish_compaction`] they stay as they are.
    pub(super) fn begin_compaction(&mut self) -> HistorySums {
        let old = self.clone();
        self.parts.push(SumsPart::default());
        old
    }

    /// Replaces what [`HistorySums::begin_compaction`] returned.
    pub(super) fn finish_compaction(&mut self, kept: SumsPart) {
        let later = self.parts.pop().expect("the compaction has begun");
        self.parts = [kept, later].into_iter().collect();
    }

    /// Frees no more than `leaves` nodes of each list, once all this is no longer needed. Returns whether
    /// nothing is left.
    pub(super) fn free(&mut self, leaves: usize) -> bool {
        let is_free =
            |part: &mut SumsPart| part.changes.free(leaves) && part.superseded.free(leaves);
        while self.parts.last_mut().is_some_and(is_free) {
            self.parts.pop();
        }
        self.parts.is_empty()
    }

    /// Visits the chunks that begin at `from` or later, in order.
    pub(super) fn scan_chunks(
        &self,
        from: Version,
        visit: &mut dyn FnMut(&Arc<Chunk>) -> ControlFlow<()>,
    ) {
        let _: ControlFlow<()> =
            self.parts.iter().try_for_each(|part| part.changes.scan(from, visit));
    }

    /// The same for the superseded puts, in order of the changes that superseded them.
    pub(super) fn scan_superseded(
        &self,
        from: Version,
        visit: &mut dyn FnMut(&Arc<SupersededChunk>) -> ControlFlow<()>,
    ) {
        let _: ControlFlow<()> =
            self.parts.iter().try_for_each(|part| part.superseded.scan(from, visit));
    }
}
