//! The trees that have left the ring. The writer frees them a few nodes at a time.
//!
//! ```text
//! ring ─▶ still read ── the last reader leaves ──▶ unused ─▶ nodes that no other tree has
//! ```
//!
//! One tree can be the last to have most of the index, for example the slots of all keys that a sweep has packed since. To drop it
//! at once would stop the writer or a reader for seconds. So each tree, leaf and slot that is freed costs one unit of a budget.

use std::collections::VecDeque;
use std::sync::Arc;

use super::inner::Node;
use super::published::PublishedTree;
use crate::types::Revision;

/// Trees whose readers each call of [`RetiredTrees::free`] checks: more than a publish adds on average.
const CHECKED_PER_CALL: usize = 2;

#[derive(Default)]
pub(super) struct RetiredTrees {
    still_read: VecDeque<Arc<PublishedTree>>,
    unused: VecDeque<PublishedTree>,
    /// What is left of the tree that is being freed.
    nodes: Vec<Node>,
}

impl RetiredTrees {
    /// Takes a tree that no further reader can find.
    pub(super) fn push(&mut self, published: Arc<PublishedTree>) {
        match Arc::try_unwrap(published) {
            Ok(unused) => self.unused.push_back(unused),
            Err(read) => self.still_read.push_back(read),
        }
    }

    /// The lowest revision of the trees that are still read.
    pub(super) fn lowest_read(&mut self) -> Option<Revision> {
        self.check_readers(self.still_read.len());
        self.still_read.iter().map(|published| published.first).min()
    }

    /// Frees what nobody reads, and exceeds `budget` by one leaf at most. Returns whether nothing of that is left.
    pub(super) fn free(&mut self, budget: usize) -> bool {
        self.check_readers(CHECKED_PER_CALL);
        let mut cost = 0;
        while cost < budget {
            if let Some(node) = self.nodes.pop() {
                cost += node.free(&mut self.nodes);
            } else if let Some(published) = self.unused.pop_front() {
                cost += 1 + published.tree.into_root().free(&mut self.nodes);
            } else {
                break;
            }
        }
        self.nodes.is_empty() && self.unused.is_empty()
    }

    fn check_readers(&mut self, trees: usize) {
        for _ in 0..trees {
            let Some(published) = self.still_read.pop_front() else { return };
            self.push(published);
        }
    }
}
