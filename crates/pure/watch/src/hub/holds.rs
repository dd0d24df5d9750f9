//! Keeps the history for the streams that must read a large deletion from it.
//!
//! Such a stream has kept up with its deliveries, so a compaction right after the deletion must not
//! cancel its watchers. But a client that does not read must not stop the sweep for long.

use std::collections::BTreeMap;

use state::types::{ClusterTime, Revision};

use super::StreamId;

/// How long a compaction waits for a stream.
const COMPACTION_WAIT_MS_MAX: u64 = 5000;

#[derive(Debug, Default)]
pub(crate) struct StreamHolds(BTreeMap<StreamId, Hold>);

#[derive(Debug)]
struct Hold {
    from: Revision,
    /// Since when the store is compacted at `from` or above.
    awaited_since: Option<ClusterTime>,
}

impl StreamHolds {
    /// An older hold of the stream stays.
    pub(crate) fn add(&mut self, stream: StreamId, from: Revision) {
        self.0.entry(stream).or_insert(Hold { from, awaited_since: None });
    }

    pub(crate) fn remove(&mut self, stream: StreamId) {
        self.0.remove(&stream);
    }

    pub(crate) fn kept_from(&self) -> Option<Revision> {
        self.0.values().map(|hold| hold.from).min()
    }

    /// Ends the holds that a compaction has waited for long enough, or at all if that `is_urgent`.
    pub(crate) fn expire(&mut self, now: ClusterTime, compacted: Revision, is_urgent: bool) {
        self.0.retain(|_, hold| {
            if compacted < hold.from {
                return true;
            }

            let since = *hold.awaited_since.get_or_insert(now);
            !is_urgent && now.0.saturating_sub(since.0) < COMPACTION_WAIT_MS_MAX
        });
    }
}

#[test]
fn a_hold_ends_only_after_a_compaction_has_waited_for_it() {
    let mut holds = StreamHolds::default();
    holds.add(StreamId(1), Revision(5));
    holds.add(StreamId(1), Revision(8));
    holds.add(StreamId(2), Revision(8));

    let mut kept_after = |now_ms, compacted, is_urgent| {
        holds.expire(ClusterTime(now_ms), Revision(compacted), is_urgent);
        holds.kept_from().map(|revision| revision.0)
    };
    assert_eq!(kept_after(0, 4, true), Some(5));
    assert_eq!(kept_after(60_000, 5, false), Some(5));
    assert_eq!(kept_after(64_999, 8, false), Some(5));
    assert_eq!(kept_after(65_000, 8, false), Some(8));
    assert_eq!(kept_after(65_000, 8, true), None);
}
