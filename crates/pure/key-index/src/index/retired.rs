//! The trees that have left the ring, until they are freed.
//!
//! ```text
//! ring ─▶ still read ── the last reader leaves ──▶ unused ─┬─▶ each publish frees a few nodes
//!                                                          └─▶ another thread frees the rest
//! ```
//!
//! One tree can be the last to have most of the index, for example the slots of all keys that a
//! sweep has removed since. To drop it at once would stop the writer or a reader for seconds. So
//! each tree, leaf and slot that the writer frees costs one unit of a budget.

use std::collections::VecDeque;
use std::sync::Arc;

use super::inner::Node;
use super::published_tree::PublishedTree;
use crate::types::Revision;

/// Trees whose readers each publish checks: more than it adds on average.
const CHECKED_PER_PUBLISH: usize = 2;

#[derive(Default)]
pub(super) struct RetiredTrees {
    still_read: VecDeque<Arc<PublishedTree>>,
    unused: UnusedTrees,
}

/// Old states of an index that nobody reads. Dropping them may take seconds.
#[derive(Default)]
pub struct UnusedTrees {
    trees: VecDeque<PublishedTree>,
    /// What is left of the tree that is being freed.
    nodes: Vec<Node>,
}

impl RetiredTrees {
    /// Takes a tree that no further reader can find.
    pub(super) fn push(&mut self, published: Arc<PublishedTree>) {
        match Arc::try_unwrap(published) {
            Ok(unused) => self.unused.trees.push_back(unused),
            Err(read) => self.still_read.push_back(read),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.still_read.is_empty() && self.unused.is_empty()
    }

    /// The lowest revision of the trees that are still read.
    pub(super) fn lowest_read(&mut self) -> Option<Revision> {
        self.check_readers(self.still_read.len());
        self.still_read.iter().map(|published| published.first).min()
    }

    /// Frees what nobody reads, and exceeds `budget` by one leaf at most.
    pub(super) fn free(&mut self, budget: usize) {
        self.check_readers(CHECKED_PER_PUBLISH);
        let (UnusedTrees { trees, nodes }, mut cost) = (&mut self.unused, 0);
        while cost < budget {
            if let Some(node) = nodes.pop() {
                cost += node.free(nodes);
            } else if let Some(published) = trees.pop_front() {
                cost += 1 + published.tree.into_root().free(nodes);
            } else {
                return;
            }
        }
    }

    pub(super) fn take_unused(&mut self) -> Option<UnusedTrees> {
        self.check_readers(self.still_read.len());
        (!self.unused.is_empty()).then(|| std::mem::take(&mut self.unused))
    }

    fn check_readers(&mut self, trees: usize) {
        for _ in 0..trees {
            let Some(published) = self.still_read.pop_front() else { return };
            self.push(published);
        }
    }
}

impl UnusedTrees {
    fn is_empty(&self) -> bool {
        self.trees.is_empty() && self.nodes.is_empty()
    }
}
