//! The bytes of the history of a tenant, as all members count them.
//!
//! Each member removes compacted versions from its engine at its own pace. So the size counts a version from its change until the
//! compaction that makes it unreadable, whether the engine still has it or not:
//!
//! ```text
//! put a at 2, 100 bytes    100
//! put a at 3, 120 bytes    220    garbage at 3: 100
//! delete a at 4, 20 bytes  240    garbage at 4: 120 + 20
//! compact at 3             140
//! ```

use std::collections::VecDeque;

use crate::engine::HISTORY_KEY_BYTES;
use crate::mvcc::record::Record;
use crate::types::Revision;

#[derive(Debug, Default)]
pub(crate) struct Usage {
    added_bytes: u64,
    freed_bytes: u64,
    /// For each revision that has superseded anything and is not compacted, in order.
    garbage: VecDeque<Garbage>,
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
    pub(crate) fn add(&mut self, record: &Record, before: Option<&Record>) {
        self.add_change(record.wire_bytes());
        self.add_garbage(record, before);
    }

    /// Counts a change, but not yet what it supersedes.
    pub(crate) fn add_change(&mut self, wire_bytes: u64) {
        self.added_bytes += HISTORY_KEY_BYTES + wire_bytes;
    }

    /// Notes what a compaction at a counted change frees. Changes arrive in ascending order.
    pub(crate) fn add_garbage(&mut self, record: &Record, before: Option<&Record>) {
        let bytes = |record: &Record| HISTORY_KEY_BYTES + record.wire_bytes();
        let garbage_bytes =
            before.map_or(0, bytes) + if record.is_put() { 0 } else { bytes(record) };
        let revision = record.revision();
        match self.garbage.back_mut() {
            _ if garbage_bytes == 0 => {}
            Some(last) if last.revision == revision => last.freed_bytes += garbage_bytes,
            last => {
                let freed_bytes =
                    last.map_or(self.freed_bytes, |last| last.freed_bytes) + garbage_bytes;
                self.garbage.push_back(Garbage { revision, freed_bytes });
            }
        }
    }

    pub(crate) fn compact(&mut self, revision: Revision) {
        let count = self.garbage.partition_point(|garbage| garbage.revision <= revision);
        if let Some(last) = self.garbage.drain(..count).next_back() {
            self.freed_bytes = last.freed_bytes;
        }
        self.garbage.shrink_to(4 * self.garbage.len());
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
        usage.add(record, before.map(|at: usize| &changes[at]));
    }
    let sizes = [2, 3, 4].map(|revision| {
        usage.compact(Revision(revision));
        usage.bytes()
    });
    assert_eq!(sizes, [first + second + deletion + other, second + deletion + other, other]);
}
