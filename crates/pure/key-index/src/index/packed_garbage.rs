//! Sweeps a packed tree. It needs no queue: each node knows the oldest garbage below it.
//!
//! ```text
//! tree ── the leaf with the oldest garbage ──▶ dropped ─┬─▶ to the engine
//!                                                       └─▶ deletions at the compacted revision
//! ```
//!
//! The engine keeps a deletion until a compaction has passed it, because watchers may start there.
//! The tree frees its key at once. Otherwise a full member that has deleted all keys would stay
//! full, and could get no further revision to compact to.

use mutants::Mutant;

use super::tree::Tree;
use super::versions::DroppedVersions;
use super::{Forgotten, Sweep};
use crate::types::{Revision, Version};

/// Sweeping a leaf takes about as long as dropping so many versions.
const LEAF_COST_VERSIONS: usize = 8;

#[derive(Default)]
pub(super) struct PackedGarbage {
    dropped: DroppedVersions,
    /// The deletions of `kept_revision` that have left the tree.
    kept: Vec<KeptDeletion>,
    kept_revision: Revision,
}

struct KeptDeletion {
    sub: u32,
    wire_bytes: u32,
}

impl PackedGarbage {
    pub(super) fn is_done(&self, tree: &Tree, compacted: Revision) -> bool {
        tree.garbage_from() > compacted
            && self.dropped.is_empty()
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
            if let Some(change) = self.pop_kept(compacted).or_else(|| self.dropped.pop()) {
                sweep.dropped.extend(self.unless_kept(change, compacted));
            } else if tree.garbage_from() <= lowest_read {
                tree.sweep(lowest_read, &mut self.dropped);
                cost += LEAF_COST_VERSIONS;
                *edits += 1;
            } else {
                sweep.blocked = !self.is_done(tree, compacted);
                break;
            }
        }

        sweep.dropped.sort_unstable_by_key(|change| change.version);
        Sweep { done: self.is_done(tree, compacted), ..sweep }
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
