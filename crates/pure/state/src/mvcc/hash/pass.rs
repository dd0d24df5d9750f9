//! One hash, computed from checksums in steps of bounded length.
//!
//! ```text
//! hide: superseded ─▶ versions that nobody sees any more, sorted
//! add:  changes, without those at or below the compacted revision ─▶ crc
//! ```
//!
//! A reader takes long steps. The writer, who computes the hash of each compaction, takes short
//! ones between two turns, and copies the checksums that the compaction keeps on the way.

use std::ops::ControlFlow;

use super::SEED;
use super::sorted_runs::SortedRuns;
use super::sums::{HistorySums, SumsPart};
use crate::types::{Revision, Version};

/// The entries in a step of a reader. They are unpacked meanwhile.
const READER_CHANGES_PER_STEP: usize = 1 << 16;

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
            if let Some(hash) = self.step(READER_CHANGES_PER_STEP) {
                return hash;
            }
        }
    }

    /// Reads `changes_max` entries, and the rest of the last chunk. Returns the hash when it is complete.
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
        if hidden_max < Revision::FIRST && self.kept.is_none() {
            // Before the first compaction every change counts, however many keys exist.
            return true;
        }
        let (from, mut left, mut is_complete) = (self.next, changes_max, true);
        let mut hidden = Vec::new();
        self.sums.scan_superseded(from, &mut |chunk| {
            if left == 0 {
                (self.next, is_complete) = (chunk.first, false);
                return ControlFlow::Break(());
            }
            if chunk.first.main > self.visible_at {
                let Some(kept) = &mut self.kept else { return ControlFlow::Break(()) };
                kept.superseded.push_chunk(chunk.clone());
                left -= 1;
                return ControlFlow::Continue(());
            }

            for entry in chunk.entries() {
                left = left.saturating_sub(1);
                if entry.by.main > self.visible_at {
                    self.kept.iter_mut().for_each(|kept| kept.superseded.push(entry));
                } else if entry.put.main <= hidden_max {
                    hidden.push(entry.put);
                } else {
                    // `add` counts it like all puts above the compacted revision.
                    self.live -= 1;
                }
            }
            ControlFlow::Continue(())
        });
        self.hidden.add(hidden);
        is_complete
    }

    fn add(&mut self, changes_max: usize) -> bool {
        let HashRequest { compacted, revision, .. } = self.request;
        let (from, mut left, mut is_complete) = (self.next, changes_max, true);
        self.sums.scan_chunks(from, &mut |chunk| {
            if left == 0 {
                (self.next, is_complete) = (chunk.first, false);
                return ControlFlow::Break(());
            }
            left -= 1;
            if chunk.first.main > revision {
                let Some(kept) = &mut self.kept else { return ControlFlow::Break(()) };
                kept.changes.push_chunk(chunk);
                return ControlFlow::Continue(());
            }
            let keeps_deletions = chunk.first.main > compacted && self.kept.is_none();
            let is_whole = chunk.last.main <= revision
                && (chunk.puts == chunk.count || keeps_deletions)
                && self.hidden.first().is_none_or(|hidden| hidden > chunk.last);
            if is_whole {
                self.crc = chunk.checksum.append_to(self.crc);
                self.live += i64::from(chunk.puts);
                if let Some(kept) = &mut self.kept {
                    kept.changes.push_chunk(chunk);
                }
                return ControlFlow::Continue(());
            }
            left = left.saturating_sub(chunk.count.into());
            for change in chunk.changes() {
                let is_later = change.version.main > revision;
                let is_visible = change.is_put && !self.hidden.remove_first(change.version);
                if !is_later && (change.version.main > compacted || is_visible) {
                    self.crc = change.checksum().append_to(self.crc);
                    self.live += i64::from(change.is_put);
                }
                if let Some(kept) = self.kept.as_mut().filter(|_| is_later || is_visible) {
                    kept.changes.push(change);
                }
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
    use crate::mvcc::hash::chunks::ChangeSum;
    use crate::mvcc::hash::{append, change_crc};
    use crate::mvcc::record::Record;
    use crate::testing::samples::{put, tombstone};

    /// Two changes a revision. `key` chooses their keys, and a third of those that exist is deleted.
    fn history(revisions: i64, mut key: impl FnMut(i64) -> i64) -> (HistorySums, Vec<Record>) {
        let (mut sums, mut keys, mut records) = (HistorySums::default(), BTreeMap::new(), vec![]);
        for (main, sub) in (2..=revisions).flat_map(|main| [(main, 0), (main, 1)]) {
            let version = Version { main: Revision(main), sub };
            let key = key(2 * main + i64::from(sub)).to_string();
            let superseded = keys.remove(&key).inspect(|put| sums.supersede(*put, version));
            let is_put = superseded.is_none() || main % 3 != 0;
            let record =
                if is_put { put(main, sub, &key, "v") } else { tombstone(main, sub, &key) };
            keys.extend(is_put.then_some((key, version)));
            let (wire_bytes, crc) = (record.wire_bytes(), change_crc(&record));
            sums.add(ChangeSum { version, is_put, wire_bytes, crc });
            records.push(record);
        }
        (sums, records)
    }

    /// The hash of the bytes themselves, if any key exists.
    fn naive(records: &[Record], request: HashRequest) -> u32 {
        let records = records.iter().filter(|it| it.revision() <= request.revision);
        let newest: BTreeMap<_, _> = records.clone().map(|it| (it.key(), it.version())).collect();
        let is_visible = |it: &Record| it.is_put() && newest[it.key()] == it.version();
        let counted = records.filter(|it| it.revision() > request.compacted || is_visible(it));
        counted.fold(crc32c::crc32c(SEED), append)
    }

    #[test]
    fn chunks_and_steps_of_any_length_lead_to_the_hash_of_the_bytes() {
        for seed in 0..20 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let rarity = [2, 100, 500][rng.usize(..3)];
            let (mut sums, records) =
                history(1500, |new| if rng.u16(..rarity) == 0 { rng.i64(4..=new) } else { new });
            let mut compacted = Revision(-1);
            while compacted < Revision(1200) {
                let revision = Revision(rng.i64(compacted.0.max(20)..=1500));
                let request = HashRequest { compacted, revision, at_compaction: false };
                assert_eq!(HashPass::new(sums.clone(), request).run(), naive(&records, request));

                let revision = compacted.skipping(rng.i64(3..300));
                let request = HashRequest { compacted, revision, at_compaction: true };
                let mut pass = HashPass::compacting(sums.begin_compaction(), request);
                let hash = std::iter::repeat_with(|| pass.step(1 << rng.u8(..9))).flatten().next();
                assert_eq!(hash, Some(naive(&records, request)), "seed {seed}, {request:?}");
                sums.finish_compaction(pass.into_compacted().0);
                compacted = revision;
            }
        }
    }

    #[test]
    fn a_hash_does_not_visit_each_unchanged_key() {
        let (sums, records) = history(10_000, |new| if new == 19_000 { 500 } else { new });
        let (compacted, revision) = (Revision(9000), Revision(10_000));
        let request = HashRequest { compacted, revision, at_compaction: false };
        let mut pass = HashPass::new(sums, request);
        // One step for each stage.
        assert_eq!([pass.step(500), pass.step(500)], [None, Some(naive(&records, request))]);
    }
}
