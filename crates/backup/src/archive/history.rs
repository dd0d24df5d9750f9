//! The changes that are in no backup yet, and must not be swept.
//!
//! ```text
//!                  compacted ──────────▼
//! ── in backups ──┤ hold ── not in a backup ── ── ── ▶ newest
//! ```
//!
//! A hold costs nothing until a compaction passes it. Then the next increment is due at once, because the data cannot shrink
//! before. If that fails for too long, the hold is given up.

use std::time::{Duration, Instant};

use state::Revision;
use state::mvcc::index::HistoryHold;
use state::view::Reader;

#[derive(Default)]
pub(super) struct UnsavedHistory {
    hold: Option<HistoryHold>,
    /// When a compaction was first seen above the hold.
    compacted_at: Option<Instant>,
    /// No increment can continue the last backup: only a full one can begin a new history.
    needs_full_backup: bool,
}

impl UnsavedHistory {
    /// The next backup begins after `saved`. Returns whether all changes since then are there, and holds them.
    pub(super) fn continue_after(&mut self, saved: Revision, reader: &Reader) -> bool {
        match &mut self.hold {
            Some(hold) if reader.index().owns(hold) && hold.after() <= saved => {
                if hold.after() < saved {
                    self.compacted_at = None;
                }
                hold.advance(saved);
            }
            // This member has just started, the index was replaced by that of another member, or backups were deleted.
            hold => match reader.hold_after(saved) {
                Some(new) => *hold = Some(new),
                None => return false,
            },
        }
        self.needs_full_backup = false;
        true
    }

    /// The store has no backup that can be continued.
    pub(super) fn require_full_backup(&mut self) {
        *self = UnsavedHistory { needs_full_backup: true, ..UnsavedHistory::default() };
    }

    /// A full backup was written. It begins a new history, unless the old one continues.
    pub(super) fn begin(&mut self, hold: HistoryHold) {
        self.hold.get_or_insert(hold);
        self.needs_full_backup = false;
    }

    pub(super) fn needs_full_backup(&self) -> bool {
        self.needs_full_backup
    }

    pub(super) fn hold(&self) -> Option<&HistoryHold> {
        self.hold.as_ref()
    }

    /// Whether this member keeps changes that a compaction has passed.
    pub(super) fn delays_compaction(&self, reader: &Reader) -> bool {
        self.hold.as_ref().is_some_and(|hold| reader.compacted() > Some(hold.after()))
    }

    /// Gives up the changes if a compaction has waited for longer than this. Returns whether it did.
    pub(super) fn limit_delay(&mut self, reader: &Reader, delay_max: Duration) -> bool {
        if !self.delays_compaction(reader) {
            self.compacted_at = None;
            return false;
        }
        let since = *self.compacted_at.get_or_insert_with(Instant::now);
        let is_late = since.elapsed() >= delay_max;
        if is_late {
            self.require_full_backup();
        }
        is_late
    }
}
