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

use std::cmp::Ordering;
use std::ops::ControlFlow;

use arrayvec::ArrayVec;
use triomphe::Arc;

use super::chunks::{ChangeSum, Chunk, Chunks};
use crate::engine::cow_tree::{CowTree, Keyed};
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
    /// By the superseding change.
    pub(super) superseded: CowTree<Superseded>,
}

/// A put that was the newest version of its key until another change came.
#[derive(Clone, Copy, Debug)]
pub(super) struct Superseded {
    main: Revision,
    by_main: Revision,
    sub: u32,
    by_sub: u32,
}

const _: () = assert!(size_of::<Superseded>() == 24);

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
        let entry = Superseded { main: put.main, sub: put.sub, by_main: by.main, by_sub: by.sub };
        self.newest().superseded.insert(entry);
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

    /// Visits the superseded puts, in order of the changes that superseded them, from `from` on.
    pub(super) fn scan_superseded(
        &self,
        from: Version,
        visit: &mut dyn FnMut(&Superseded) -> ControlFlow<()>,
    ) {
        let _: ControlFlow<()> =
            self.parts.iter().try_for_each(|part| part.superseded.scan(&from, visit));
    }
}

impl Superseded {
    pub(super) fn version(&self) -> Version {
        Version { main: self.main, sub: self.sub }
    }

    /// The change that came after it.
    pub(super) fn by(&self) -> Version {
        Version { main: self.by_main, sub: self.by_sub }
    }
}

impl Keyed for Superseded {
    type Key = Version;
    type Separator = Version;

    fn compare(&self, key: &Version) -> Ordering {
        self.by().cmp(key)
    }

    fn separator(&self) -> Version {
        self.by()
    }
}
