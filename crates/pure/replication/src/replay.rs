//! Applies the committed part of the log to the state when a member starts.
//!
//! ```text
//! saved state ─▶ apply, apply, … ─▶ publish ─▶ remove what is superseded ─▶ apply, … ─▶ Applier
//! ```
//!
//! Replies, watch events and the verdict of the quota are dropped: the first run has dealt with them.
//! If it raised an alarm, that is a command in the log and takes effect again, on every member alike.
//! Compacted history is removed as the replay goes on, so that it needs no more memory than the
//! running member does.

use state::State;
use state::apply::CommittedEntry;
use state::state::SweepProgress;

use crate::apply_schedule::ApplySchedule;
use crate::messages::Fatal;

/// A state that entries are replayed to.
pub struct ReplayedState {
    state: State,
    schedule: ApplySchedule,
}

impl ReplayedState {
    /// Begins with what the engine holds.
    pub fn new(state: State) -> ReplayedState {
        ReplayedState { schedule: ApplySchedule::new(&state), state }
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// The engine failed or the entry cannot be read: the member cannot start.
    pub fn apply(&mut self, entry: CommittedEntry) -> Result<(), Fatal> {
        if self.schedule.prepays(&self.state, &entry, false).is_some() {
            self.publish_and_sweep()?;
        }

        self.state.apply_entry(entry)?;
        if self.schedule.is_part_full(&self.state) {
            self.publish_and_sweep()?;
        }
        Ok(())
    }

    /// The state after all entries.
    ///
    /// # Errors
    /// The engine failed.
    pub fn finish(mut self) -> Result<State, Fatal> {
        self.publish_and_sweep()?;
        Ok(self.state)
    }

    fn publish_and_sweep(&mut self) -> Result<(), Fatal> {
        self.publish();
        while !self.state.is_swept() {
            let progress = self.state.sweep()?;
            // Until then, the published index keeps what the sweep has replaced.
            self.publish();
            if progress != SweepProgress::More {
                break;
            }
        }

        self.schedule = ApplySchedule::new(&self.state);
        Ok(())
    }

    fn publish(&mut self) {
        self.state.publish();
        drop(self.state.take_unused_trees());
    }
}
