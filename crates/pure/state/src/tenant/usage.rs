//! The bytes of the history of a tenant, as all members count them.
//!
//! Each member removes compacted versions from its engine at its own speed. So the size counts a version from its change until the
//! compaction that makes it unreadable, whether the engine still has it or not:
//!
//! ```text
//! put a at 2, 100 bytes    100
//! put a at 3, 120 bytes    220    garbage at 3: 100
//! delete a at 4, 20 bytes  240    garbage at 4: 120 + 20
//! compact at 3             140
//! ```

use std::collections::VecDeque;

use crate::engine::{Forgotten, HISTORY_KEY_BYTES};
use crate::types::Revision;

/// One buffer of millions would take twice its size while it grows.
const CHUNK_REVISIONS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Usage {
    added_bytes: u64,
    freed_bytes: u64,
    /// For each revision that has superseded anything and is not compacted, in order. No chunk is
    /// empty.
    garbage: VecDeque<Vec<Garbage>>,
}

#[derive(Clone, Copy, Debug)]
struct Garbage {
    revision: Revision,
    /// The value of `freed_bytes` after a compaction at this revision.
    freed_bytes: u64,
}

impl Usage {
    pub(crate) fn bytes(&self) -> u64 {
        self.added_bytes - self.freed_bytes
    }

    /// Counts the newest change, which supersedes the put `before`.
    pub(crate) fn add(&mut self, change: Forgotten, before: Option<Forgotten>) {
        self.add_change(change.wire_bytes);
        self.add_garbage(change, before);
    }

    /// Counts a change, but not yet what it supersedes.
    pub(crate) fn add_change(&mut self, wire_bytes: u64) {
        self.added_bytes += HISTORY_KEY_BYTES + wire_bytes;
    }

    /// Notes what a compaction at a counted change frees. Changes arrive in ascending order.
    pub(crate) fn add_garbage(&mut self, change: Forgotten, before: Option<Forgotten>) {
        let bytes = |change: Forgotten| HISTORY_KEY_BYTES + change.wire_bytes;
        let garbage_bytes = before.map_or(0, bytes) + if change.is_put { 0 } else { bytes(change) };
        let revision = change.version.main;
        match self.garbage.back_mut().and_then(|chunk| chunk.last_mut()) {
            _ if garbage_bytes == 0 => {}
            Some(last) if last.revision == revision => last.freed_bytes += garbage_bytes,
            last => {
                let freed_bytes =
                    last.map_or(self.freed_bytes, |last| last.freed_bytes) + garbage_bytes;
                self.push(Garbage { revision, freed_bytes });
            }
        }
    }

    fn push(&mut self, garbage: Garbage) {
        match self.garbage.back_mut() {
            Some(chunk) if chunk.len() < CHUNK_REVISIONS => chunk.push(garbage),
            _ => self.garbage.push_back(vec![garbage]),
        }
    }

    pub(crate) fn compact(&mut self, revision: Revision) {
        while let Some(chunk) = self.garbage.front_mut() {
            let count = chunk.partition_point(|garbage| garbage.revision <= revision);
            if let Some(last) = chunk.drain(..count).next_back() {
                self.freed_bytes = last.freed_bytes;
            }

            if !chunk.is_empty() {
                return;
            }
            self.garbage.pop_front();
        }
    }
}

#[test]
fn a_version_counts_until_a_compaction_makes_it_unreadable() {
    use crate::testing::samples::{put, tombstone};

    let changes =
        [put(2, 0, "a", "1"), put(3, 0, "a", "22"), tombstone(4, 0, "a"), put(4, 1, "b", "333")];
    let [first, second, deletion, other] =
        changes.each_ref().map(|it| HISTORY_KEY_BYTES + it.wire_bytes());
    let mut usage = Usage::default();
    for (record, before) in changes.iter().zip([None, Some(0), Some(1), None]) {
        usage.add(Forgotten::of(record), before.map(|at: usize| Forgotten::of(&changes[at])));
    }
    let sizes = [2, 3, 4].map(|revision| {
        usage.compact(Revision(revision));
        usage.bytes()
    });
    assert_eq!(sizes, [first + second + deletion + other, second + deletion + other, other]);
}
