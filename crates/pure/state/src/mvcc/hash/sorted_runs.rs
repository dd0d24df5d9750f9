//! A set of versions that is sorted in pieces, so that no step takes long, and read in order.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use crate::types::Version;

/// Sorted lists that are merged while they are read.
#[derive(Default)]
pub(super) struct SortedRuns(BinaryHeap<Run>);

/// Versions in descending order; at least one. The run with the lowest version is the greatest.
#[derive(PartialEq, Eq)]
struct Run(Vec<Version>);

impl SortedRuns {
    /// Adds versions in any order.
    pub(super) fn add(&mut self, mut versions: Vec<Version>) {
        if !versions.is_empty() {
            versions.sort_unstable_by(|a, b| b.cmp(a));
            self.0.push(Run(versions));
        }
    }

    /// The lowest version.
    pub(super) fn first(&self) -> Option<Version> {
        self.0.peek()?.0.last().copied()
    }

    /// Removes `version` if it is the lowest one.
    pub(super) fn remove_first(&mut self, version: Version) -> bool {
        let Some(mut run) = self.0.peek_mut() else { return false };
        if run.0.last() != Some(&version) {
            return false;
        }
        run.0.pop();
        if run.0.is_empty() {
            PeekMut::pop(run);
        }
        true
    }
}

impl Ord for Run {
    fn cmp(&self, other: &Run) -> Ordering {
        other.0.last().cmp(&self.0.last())
    }
}

impl PartialOrd for Run {
    fn partial_cmp(&self, other: &Run) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
