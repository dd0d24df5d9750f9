//! A set of versions that is sorted in pieces, so that no step takes long, and read in order.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::distance::{read_after, write_after};
use crate::types::Version;

/// Sorted lists that are merged while they are read.
#[derive(Default)]
pub(super) struct SortedRuns(BinaryHeap<Run>);

/// Versions in ascending order. The run with the lowest version is the greatest.
#[derive(PartialEq, Eq)]
struct Run {
    first: Version,
    /// Each further version as its distance from the one before.
    bytes: Box<[u8]>,
    read_bytes: usize,
}

impl SortedRuns {
    /// Adds versions in any order.
    pub(super) fn add(&mut self, mut versions: Vec<Version>) {
        versions.sort_unstable();
        let Some(&first) = versions.first() else { return };

        let mut bytes = Vec::with_capacity(2 * versions.len());
        for pair in versions.windows(2) {
            write_after(pair[0], pair[1], |byte| bytes.push(byte));
        }
        self.0.push(Run { first, bytes: bytes[..].into(), read_bytes: 0 });
    }

    /// The lowest version.
    pub(super) fn first(&self) -> Option<Version> {
        Some(self.0.peek()?.first)
    }

    /// Removes `version` if it is the lowest one.
    pub(super) fn remove_first(&mut self, version: Version) -> bool {
        let Some(mut run) = self.0.peek_mut().filter(|run| run.first == version) else {
            return false;
        };

        let mut rest = &run.bytes[run.read_bytes..];
        match read_after(version, &mut rest) {
            Some(next) => {
                run.read_bytes = run.bytes.len() - rest.len();
                run.first = next;
            }
            None => drop(PeekMut::pop(run)),
        }
        true
    }
}

impl Ord for Run {
    fn cmp(&self, other: &Run) -> Ordering {
        other.first.cmp(&self.first)
    }
}

impl PartialOrd for Run {
    fn partial_cmp(&self, other: &Run) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
