//! Reads many runs as one, by key and then by version.
//!
//! The runs are the leaves of a tournament tree, in which each node holds the lower of its two children. So a row costs one
//! comparison for each level, and most of them compare only numbers.

use super::run::Run;
use crate::index::block::Block;
use crate::index::heads::{common_prefix, head};
use crate::index::rows::Row;

pub(super) struct Merge {
    /// The oldest first; at least one.
    runs: Vec<Run>,
    /// Node 1 is the root, node `i` has the children `2 i` and `2 i + 1`, and run `r` is node `runs.len() + r`.
    nodes: Vec<Candidate>,
    /// All keys begin with the same `skip` bytes.
    skip: usize,
}

/// The next row of a run.
#[derive(Clone, Copy, Default)]
struct Candidate {
    head: u64,
    run: usize,
}

impl Merge {
    pub(super) fn new(runs: Vec<Run>) -> Merge {
        let lowest = runs.iter().filter_map(Run::key).min().unwrap_or_default();
        let highest = runs.iter().filter_map(Run::last_key).max().unwrap_or_default();
        let (skip, count) = (common_prefix(lowest, &highest), runs.len());
        let mut merge = Merge { runs, nodes: vec![Candidate::default(); 2 * count], skip };
        for node in (1..2 * count).rev() {
            merge.nodes[node] = match node.checked_sub(count) {
                Some(run) => merge.candidate(run),
                None => merge.lower(merge.nodes[2 * node], merge.nodes[2 * node + 1]),
            };
        }
        merge
    }

    /// The lowest unread row.
    pub(super) fn row(&self) -> Option<Row<'_>> {
        self.runs[self.nodes[1].run].row()
    }

    /// The block that begins with that row, if it can be a leaf as it is: no other run has a key in its range. Keys that were
    /// created in ascending order are in such blocks.
    pub(super) fn whole_block(&self) -> Option<&Block> {
        let run = self.nodes[1].run;
        let block = self.runs[run].whole_block()?;
        let last = block.key(block.len() - 1);
        let mut node = self.runs.len() + run;
        while node > 1 {
            if self.runs[self.nodes[node ^ 1].run].key().is_some_and(|other| other <= &last[..]) {
                return None;
            }
            node /= 2;
        }
        Some(block)
    }

    pub(super) fn skip_row(&mut self) {
        self.advance(Run::skip_row);
    }

    pub(super) fn skip_block(&mut self) {
        self.advance(Run::skip_block);
    }

    fn advance(&mut self, skip: impl FnOnce(&mut Run)) {
        let run = self.nodes[1].run;
        skip(&mut self.runs[run]);
        let (mut node, mut lowest) = (self.runs.len() + run, self.candidate(run));
        while node > 1 {
            self.nodes[node] = lowest;
            lowest = self.lower(lowest, self.nodes[node ^ 1]);
            node /= 2;
        }
        self.nodes[1] = lowest;
    }

    fn candidate(&self, run: usize) -> Candidate {
        Candidate { head: self.runs[run].key().map_or(u64::MAX, |key| head(key, self.skip)), run }
    }

    #[inline]
    fn lower(&self, a: Candidate, b: Candidate) -> Candidate {
        let is_lower = if a.head == b.head { self.precedes(a.run, b.run) } else { a.head < b.head };
        std::hint::select_unpredictable(is_lower, a, b)
    }

    fn precedes(&self, a: usize, b: usize) -> bool {
        match (self.runs[a].key(), self.runs[b].key()) {
            (Some(first), Some(second)) => first.cmp(second).then(a.cmp(&b)).is_lt(),
            (first, _) => first.is_some(),
        }
    }
}
