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
use state::apply::{CommittedEntry, Payload};
use state::state::SweepProgress;

use crate::messages::Fatal;

/// Bytes of entries that a replay applies before it removes superseded versions: few compared with the
/// data, enough to make publishing a state cheap.
const REPLAY_PUBLISH_BYTES: usize = 4 << 20;

/// A state that entries are replayed to.
pub struct ReplayedState {
    state: State,
    /// Bytes of entries since the last publish.
    unpublished_bytes: usize,
}

impl ReplayedState {
    /// Begins with what the engine holds.
    pub fn new(state: State) -> ReplayedState {
        ReplayedState { state, unpublished_bytes: 0 }
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// The engine failed or the entry cannot be read: the member cannot start.
    pub fn apply(&mut self, entry: CommittedEntry) -> Result<(), Fatal> {
        if let Payload::Batch(batch) = &entry.payload {
            self.unpublished_bytes += batch.len();
        }
        self.state.apply_entry(entry)?;
        if self.unpublished_bytes >= REPLAY_PUBLISH_BYTES {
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
        self.unpublished_bytes = 0;
        self.state.publish();
        if !self.state.is_swept() {
            while self.state.sweep()? == SweepProgress::More {}
            // Readers see the smaller state, and its memory is freed.
            self.state.publish();
        }
        Ok(())
    }
}
