//! One hash, computed from checksums in steps of bounded length.
//!
//! ```text
//! hide: superseded ─▶ versions that nobody sees any more, sorted
//! add:  changes, without those at or below the compacted revision ─▶ crc
//! ```
//!
//! A reader takes one step without a limit. The writer, who computes the hash of each compaction, takes
//! short ones between two turns, and copies the checksums that the compaction keeps on the way.

use std::ops::ControlFlow;

use super::SEED;
use super::sorted_runs::SortedRuns;
use super::sums::{HistorySums, SumsPart};
use crate::types::{Revision, Version};

/// A hash that is being computed. It has its own copy of the checksums, which never changes.
pub(super) struct HashPass {
    sums: HistorySums,
    request: HashRequest,
    /// Which versions are hidden: those that are not the newest of their key at this revision.
    visible_at: Revision,
    stage: Stage,
    /// Where the stage continues.
    next: Version,
    hidden: SortedRuns,
    crc: u32,
    /// How many keys exist at the hashed revision, once all changes have been added.
    live: i64,
    /// What the history contains after a compaction at the hashed revision.
    kept: Option<SumsPart>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct HashRequest {
    /// Changes at or below it count only if they are visible; -1 before the first compaction.
    pub(super) compacted: Revision,
    /// The last revision that counts.
    pub(super) revision: Revision,
    /// Whether etcd computes this hash while it compacts. Otherwise, if no key exists at `revision`,
    /// the versions that are visible at `compacted` count.
    pub(super) at_compaction: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Hide,
    Add,
}

impl HashPass {
    pub(super) fn new(sums: HistorySums, request: HashRequest) -> HashPass {
        HashPass {
            sums,
            request,
            visible_at: request.revision,
            stage: Stage::Hide,
            next: Version::default(),
            hidden: SortedRuns::default(),
            crc: crc32c::crc32c(SEED),
            live: 0,
            kept: None,
        }
    }

    /// A pass that also copies what a compaction at the hashed revision keeps.
    pub(super) fn compacting(sums: HistorySums, request: HashRequest) -> HashPass {
        HashPass { kept: Some(SumsPart::default()), ..HashPass::new(sums, request) }
    }

    pub(super) fn request(&self) -> HashRequest {
        self.request
    }

    /// Returns what the compaction keeps, once the hash is complete, and the checksums before it.
    pub(super) fn into_compacted(self) -> (SumsPart, HistorySums) {
        (self.kept.expect("the pass was begun for a compaction"), self.sums)
    }

    /// Computes the hash in one go.
    pub(super) fn run(mut self) -> u32 {
        loop {
            if let Some(hash) = self.step(usize::MAX) {
                return hash;
            }
        }
    }

    /// Reads no more than `changes_max` entries. Returns the hash when it is complete.
    pub(super) fn step(&mut self, changes_max: usize) -> Option<u32> {
        let is_complete = match self.stage {
            Stage::Hide => self.hide(changes_max),
            Stage::Add => self.add(changes_max),
        };
        if !is_complete {
            return None;
        }
        self.next = Version::default();
        if self.stage == Stage::Hide {
            self.stage = Stage::Add;
            return None;
        }
        let HashRequest { compacted, at_compaction, .. } = self.request;
        if at_compaction || self.live > 0 || self.visible_at == compacted {
            return Some(self.crc);
        }
        // Again, with what is visible at the compacted revision.
        self.visible_at = compacted;
        self.stage = Stage::Hide;
        self.hidden = SortedRuns::default();
        self.crc = crc32c::crc32c(SEED);
        None
    }

    fn hide(&mut self, changes_max: usize) -> bool {
        let HashRequest { compacted, revision, .. } = self.request;
        let hidden_max = if self.kept.is_some() { revision } else { compacted };
        let (from, mut left, mut is_complete) = (self.next, changes_max, true);
        let mut hidden = Vec::new();
        self.sums.scan_superseded(from, &mut |entry| {
            if left == 0 {
                (self.next, is_complete) = (entry.by(), false);
                return ControlFlow::Break(());
            }
            left -= 1;
            let version = entry.version();
            if entry.by().main > self.visible_at {
                let Some(kept) = &mut self.kept else { return ControlFlow::Break(()) };
                kept.superseded.insert(*entry);
            } else if version.main <= hidden_max {
                hidden.push(version);
            } else {
                // `add` counts it like all puts above the compacted revision.
                self.live -= 1;
            }
            ControlFlow::Continue(())
        });
        self.hidden.add(hidden);
        is_complete
    }

    fn add(&mut self, changes_max: usize) -> bool {
        let HashRequest { compacted, revision, .. } = self.request;
        let (from, mut left, mut is_complete) = (self.next, changes_max, true);
        self.sums.scan_changes(from, &mut |change| {
            let version = change.version();
            if left == 0 {
                (self.next, is_complete) = (version, false);
                return ControlFlow::Break(());
            }
            left -= 1;
            if version.main > revision {
                let Some(kept) = &mut self.kept else { return ControlFlow::Break(()) };
                kept.changes.insert(*change);
                return ControlFlow::Continue(());
            }
            let is_visible = change.is_put && !self.hidden.remove_first(version);
            if version.main > compacted || is_visible {
                self.crc = change.checksum.append_to(self.crc);
                self.live += i64::from(change.is_put);
            }
            if let Some(kept) = self.kept.as_mut().filter(|_| is_visible) {
                kept.changes.insert(*change);
            }
            ControlFlow::Continue(())
        });
        is_complete
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::engine::StoredChange;
    use crate::testing::samples::{put, tombstone};

    /// Some keys, written and deleted at random, two changes a revision.
    fn history(seed: u64, revisions: i64) -> HistorySums {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut sums, mut keys) = (HistorySums::default(), BTreeMap::new());
        for main in 2..=revisions {
            for sub in 0..2 {
                let key = rng.u8(b'a'..b'f').to_string();
                let superseded = keys.remove(&key);
                let record = if superseded.is_some() && rng.u8(0..3) == 0 {
                    tombstone(main, sub, &key)
                } else {
                    keys.insert(key.clone(), Version { main: Revision(main), sub });
                    put(main, sub, &key, &main.to_string())
                };
                sums.add(StoredChange::of(&record), superseded);
            }
        }
        sums
    }

    #[test]
    fn steps_of_any_length_lead_to_the_same_hash() {
        for seed in 0..50 {
            let sums = history(seed, 20);
            for (compacted, revision, at_compaction) in
                [(-1, 20, false), (5, 12, true), (12, 12, false), (3, 20, false)]
            {
                let (compacted, revision) = (Revision(compacted), Revision(revision));
                let request = HashRequest { compacted, revision, at_compaction };
                let expected = HashPass::new(sums.clone(), request).run();
                for changes_max in 1..5 {
                    let mut pass = HashPass::new(sums.clone(), request);
                    let hash = std::iter::repeat_with(|| pass.step(changes_max)).flatten().next();
                    assert_eq!(hash, Some(expected), "seed {seed}, {request:?}, {changes_max}");
                }
            }
        }
    }
}
