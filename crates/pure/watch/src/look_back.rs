//! Proves that a range has not changed between the start of a new watcher and its registration.
//!
//! ```text
//! start ── the stream looks back ──▶ created ── the hub looks back ──▶ registered
//! ```
//!
//! The stream may not get to read these revisions before a compaction, because it replays history
//! for another watcher or its client is slow. From the registration on, the hub itself records
//! [when the range is quiet](crate::quiet).

use std::ops::{ControlFlow, RangeInclusive};

use state::mvcc::index::ScanEnd;
use state::types::{KeyRange, Revision};

use crate::history::History;

/// The most keys of the index that are visited for one watcher: about 25 µs.
const KEYS_MAX: usize = 256;

/// The most changes that are visited for a range with more keys: those of a few busy turns.
const CHANGES_MAX: usize = 4096;

/// Whether `range` has no change in `revisions`. `None` if it has too many keys to tell.
pub(crate) fn is_quiet_in_index(
    history: &dyn History,
    range: &KeyRange,
    revisions: RangeInclusive<Revision>,
) -> Option<bool> {
    let first = *revisions.start();
    let index = history.index().filter(|index| index.revision() >= *revisions.end())?;

    let mut keys = KEYS_MAX;
    match index.scan_changes(range, revisions, &mut keys, &mut |_| ControlFlow::Break(())) {
        ScanEnd::Done => Some(history.compacted() < Some(first)),
        ScanEnd::Stopped => Some(false),
        ScanEnd::Budget(_) => None,
    }
}

/// The same for any range, in `revisions` that have just been written. `false` if in doubt.
pub(crate) fn is_quiet(
    history: &dyn History,
    range: &KeyRange,
    revisions: RangeInclusive<Revision>,
) -> bool {
    if let Some(is_quiet) = is_quiet_in_index(history, range, revisions.clone()) {
        return is_quiet;
    }
    if history.is_unloaded() || history.revision() < *revisions.end() {
        return false;
    }

    let mut changes = 0;
    let mut is_quiet = true;
    let scanned = history.scan(*revisions.start(), *revisions.end(), &mut |record| {
        changes += 1;
        is_quiet = changes <= CHANGES_MAX && !range.contains(record.key());
        if is_quiet { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });

    scanned.is_ok() && is_quiet && history.compacted() < Some(*revisions.start())
}
