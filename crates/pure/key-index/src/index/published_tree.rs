//! One state of the index that readers were given.

use std::sync::Arc;

use super::tree::Tree;
use crate::record::Record;
use crate::types::Revision;

pub(super) struct PublishedTree {
    /// Counts the published trees; determines the cell in the ring.
    pub(super) number: u64,
    /// The lowest revision it covers.
    pub(super) first: Revision,
    /// The highest revision it covers. The live bits and counts of the tree are those at this one.
    pub(super) last: Revision,
    pub(super) tree: Tree,
    /// The changes that have created or deleted a key, in order; empty if only keys at `last` can be counted.
    pub(super) liveness_changes: Arc<[Record]>,
}

impl PublishedTree {
    pub(super) fn covers(&self, revision: Revision) -> bool {
        self.first <= revision && revision <= self.last
    }

    /// The keys created or deleted after `revision`, up to `last`.
    pub(super) fn liveness_changes_after(&self, revision: Revision) -> &[Record] {
        let changes = &self.liveness_changes;
        &changes[changes.partition_point(|change| change.revision() <= revision)..]
    }
}
