//! The changes that are in no backup yet, and must not be swept.
//!
//! ```text
//!                  compacted ──────────▼
//! ── in backups ──┤ hold ── not in a backup ── ── ── ▶ newest
//! ```
//!
//! A hold costs nothing until a compaction passes it. Then the next increment is due at once, because the data cannot shrink
//! before. If that fails for too long, or the member runs short of space, the hold is given up.

use std::time::{Duration, Instant};

use admission::holds::{Held, Hold, Owner};
use member::handle::MemberHandle;
use state::Revision;
use state::mvcc::index::HistoryHold;
use state::view::Reader;

#[derive(Default)]
pub(super) struct UnsavedHistory {
    hold: Option<Held<HistoryHold>>,
    /// When a compaction was first seen above the hold.
    compacted_at: Option<Instant>,
    /// No increment can continue the last backup: only a full one can begin a new history.
    needs_full_backup: bool,
}

impl UnsavedHistory {
    /// The next backup begins after `saved`. Returns whether all changes since then are there, and holds them.
    pub(super) fn continue_after(&mut self, saved: Revision, handle: &MemberHandle) -> bool {
        let reader = handle.reader();
        let own = |hold: &HistoryHold| reader.index().owns(hold).then(|| hold.after());
        let held = self.hold().and_then(|hold| hold.inspect(own)?);
        if held != Some(saved) {
            let older = self.hold.take_if(|_| held.is_some_and(|held| held < saved));
            let advanced = older.and_then(Held::into_inner).map(|mut hold| {
                self.compacted_at = None;
                hold.advance(saved);
                hold
            });
            // Otherwise this member has just started, its hold has ended, or backups were deleted.
            let Some(hold) = advanced.or_else(|| reader.hold_after(saved)) else { return false };
            self.hold = Some(keep(handle, hold));
        }
        self.needs_full_backup = false;
        true
    }

    /// The store has no backup that can be continued.
    pub(super) fn require_full_backup(&mut self) {
        *self = UnsavedHistory { needs_full_backup: true, ..UnsavedHistory::default() };
    }

    /// A full backup was written. It begins a new history, unless the old one continues.
    pub(super) fn begin(&mut self, hold: Held<HistoryHold>) {
        if self.hold().is_none() {
            self.hold = Some(hold);
        }
        self.needs_full_backup = false;
    }

    pub(super) fn needs_full_backup(&self) -> bool {
        self.needs_full_backup
    }

    pub(super) fn hold(&self) -> Option<&Held<HistoryHold>> {
        self.hold.as_ref().filter(|hold| !hold.is_ended())
    }

    /// Changes after this revision are kept.
    pub(super) fn held_after(&self) -> Option<Revision> {
        self.hold()?.inspect(HistoryHold::after)
    }

    /// Whether this member keeps changes that a compaction has passed.
    pub(super) fn delays_compaction(&self, reader: &Reader) -> bool {
        self.held_after().is_some_and(|after| reader.compacted() > Some(after))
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

/// Lets the member end a hold. The next increment then finds that it cannot continue the last backup.
pub(super) fn keep(handle: &MemberHandle, history: HistoryHold) -> Held<HistoryHold> {
    let (keyspace, revision) = (handle.keyspace(), Some(history.after()));
    handle
        .admission()
        .holds
        .keep(Hold { owner: Owner::Backup, keyspace, revision, view_bytes: 0 }, history)
}
