//! Sweeps a packed tree. It needs no queue: each node knows the oldest garbage below it.
//!
//! ```text
//! tree ── the leaf with the oldest garbage ──▶ dropped ─┬─▶ a sorted run ─▶ to the engine
//!                                                       └─▶ deletions at the compacted revision
//! ```
//!
//! The engine keeps a deletion until a compaction has passed it, because watchers may start there.
//! The tree frees its key at once. Otherwise a full member that has deleted all keys would stay
//! full, and could get no further revision to compact to.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use mutants::Mutant;

use super::tree::Tree;
use super::versions::DroppedVersions;
use super::{Forgotten, Sweep};
use crate::types::{Revision, Version};

/// Sweeping a leaf takes about as long as dropping so many versions.
const LEAF_COST_VERSIONS: usize = 8;

/// The engine gets so many versions in ascending order. RocksDB takes twice as long for those of
/// one leaf after the other, which are scattered over the history.
const RUN_VERSIONS: usize = 32 << 10;

#[derive(Default)]
pub(super) struct PackedGarbage {
    dropped: DroppedVersions,
    /// Whether versions are sorted into runs. Not for tenants, whose runs would add up.
    has_runs: bool,
    /// A heap, so that no slice has to sort it.
    run: BinaryHeap<Reverse<Forgotten>>,
    /// The run takes no more versions until it is empty.
    is_run_complete: bool,
    /// The deletions of `kept_revision` that have left the tree.
    kept: Vec<KeptDeletion>,
    kept_revision: Revision,
}

struct KeptDeletion {
    sub: u32,
    wire_bytes: u32,
}

impl PackedGarbage {
    pub(super) fn with_runs() -> PackedGarbage {
        PackedGarbage { has_runs: true, ..PackedGarbage::default() }
    }

    pub(super) fn is_done(&self, tree: &Tree, compacted: Revision) -> bool {
        tree.garbage_from() > compacted
            && self.dropped.is_empty()
            && self.run.is_empty()
            && (self.kept.is_empty() || self.kept_revision == compacted)
    }

    /// See [`KeyIndex::sweep`](super::KeyIndex::sweep). Adds the edited leaves to `edits`.
    pub(super) fn sweep(
        &mut self,
        tree: &mut Tree,
        compacted: Revision,
        lowest_read: Revision,
        limit: usize,
        edits: &mut usize,
    ) -> Sweep {
        let mut sweep = Sweep::default();
        let mut cost = 0;
        while cost < limit {
            cost += 1;
            if self.is_run_complete {
                sweep.dropped.extend(self.pop_run());
            } else if let Some(change) = self.pop_kept(compacted).or_else(|| self.dropped.pop()) {
                let change = self.unless_kept(change, compacted);
                match self.has_runs {
                    true => self.run.extend(change.map(Reverse)),
                    false => sweep.dropped.extend(change),
                }
                self.is_run_complete = self.run.len() == RUN_VERSIONS;
            } else if tree.garbage_from() <= lowest_read {
                tree.sweep(lowest_read, &mut self.dropped);
                cost += LEAF_COST_VERSIONS;
                *edits += 1;
            } else if !self.run.is_empty() {
                self.is_run_complete = true;
            } else {
                sweep.blocked = !self.is_done(tree, compacted);
                break;
            }
        }

        sweep.dropped.sort_unstable_by_key(|change| change.version);
        Sweep { done: self.is_done(tree, compacted), ..sweep }
    }

    fn pop_run(&mut self) -> Option<Forgotten> {
        let Reverse(change) = self.run.pop()?;
        if self.run.is_empty() {
            self.run = BinaryHeap::new();
            self.is_run_complete = false;
        }
        Some(change)
    }

    fn pop_kept(&mut self, compacted: Revision) -> Option<Forgotten> {
        let KeptDeletion { sub, wire_bytes } =
            self.kept.pop_if(|_| self.kept_revision < compacted)?;
        if self.kept.is_empty() {
            self.kept = Vec::new();
        }

        let version = Version { main: self.kept_revision, sub };
        Some(Forgotten { version, is_put: false, wire_bytes: wire_bytes.into() })
    }

    fn unless_kept(&mut self, change: Forgotten, compacted: Revision) -> Option<Forgotten> {
        let Version { main, sub } = change.version;
        if change.is_put || main < compacted || mutants::is(Mutant::TombstoneRemovedEarly) {
            return Some(change);
        }

        let wire_bytes = u32::try_from(change.wire_bytes).expect("its key came in a request");
        self.kept_revision = main;
        self.kept.push(KeptDeletion { sub, wire_bytes });
        None
    }
}
