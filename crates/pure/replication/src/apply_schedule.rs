//! When the applier publishes, and when it must sweep before it applies more.
//!
//! A member that catches up gets the work of hours in seconds, and the sweep that runs between
//! turns would never get its turn. So each change pays for the removal of two versions: a put and
//! its deletion leave two.
//!
//! It counts changes and measures nothing, so the simulator runs it as a member does.

use state::State;
use state::apply::CommittedEntry;
use state::apply_memory;

const REMOVED_PER_CHANGE: u64 = 2;

/// A step of the sweep that removes nothing still hashes, or visits leaves.
const REMOVED_PER_STEP_MIN: u64 = 16;

/// The sweep may lag by one of so many parts of a turn.
const LAG_PARTS: u64 = 4;

/// If memory is short, the streams that block the sweep lose their holds so many turns later.
const TURNS_BEHIND_MAX: u64 = 4;

#[derive(Debug)]
pub(crate) struct ApplySchedule {
    /// [`Totals::written_changes`](state::Totals) at the last publish.
    published_changes: u64,
    /// The same at the beginning of the current part.
    part_start_changes: u64,
    /// The changes that the sweep has yet to remove for what was applied while there was garbage.
    owed_changes: u64,
}

impl ApplySchedule {
    pub(crate) fn new(state: &State) -> ApplySchedule {
        let written = state.totals().written_changes;
        ApplySchedule { published_changes: written, part_start_changes: written, owed_changes: 0 }
    }

    /// The changes of `entry` if it deletes or copies more than a part holds. Then the applier
    /// publishes and sweeps first: the member that admitted it had the memory of the garbage to
    /// spare. A save keeps that memory even after the sweep.
    pub(crate) fn prepays(
        &mut self,
        state: &State,
        entry: &CommittedEntry,
        is_saving: bool,
    ) -> Option<u64> {
        let may_free = is_saving || state.has_garbage();
        let count = if may_free { apply_memory::indirect_changes(state, entry) } else { 0 };
        let is_large = count >= state.bounds().turn_changes;
        if is_large {
            self.owed_changes = self.owed_changes.saturating_add(REMOVED_PER_CHANGE * count);
        }
        is_large.then_some(count)
    }

    /// Whether to publish and to free memory before the next entry.
    pub(crate) fn is_part_full(&self, state: &State) -> bool {
        state.totals().written_changes - self.part_start_changes >= state.bounds().turn_changes
    }

    pub(crate) fn begin_part(&mut self, state: &State) {
        self.part_start_changes = state.totals().written_changes;
    }

    pub(crate) fn published(&mut self, state: &State) {
        let written = state.totals().written_changes;
        let count = written - std::mem::replace(&mut self.published_changes, written);
        self.owed_changes = match state.has_garbage() {
            true => self.owed_changes.saturating_add(REMOVED_PER_CHANGE * count),
            false => 0,
        };
    }

    /// Counts a step of the sweep that was not blocked.
    pub(crate) fn swept(&mut self, state: &State, removed_changes: u64) {
        let paid = removed_changes.max(REMOVED_PER_STEP_MIN);
        self.owed_changes =
            if state.is_swept() { 0 } else { self.owed_changes.saturating_sub(paid) };
    }

    /// Whether the sweep must go on before the next entry.
    pub(crate) fn is_behind(&self, state: &State) -> bool {
        self.owed_changes >= REMOVED_PER_CHANGE * state.bounds().turn_changes.div_ceil(LAG_PARTS)
    }

    pub(crate) fn is_far_behind(&self, state: &State) -> bool {
        self.owed_changes >= TURNS_BEHIND_MAX * REMOVED_PER_CHANGE * state.bounds().turn_changes
    }
}
