//! Replaces all data by a snapshot of another member.
//!
//! ```text
//! Unload ─▶ the shell loads the snapshot ─┬▶ Install: watchers read what they have missed from the new history
//!    ▲                                    └▶ InstallFailed ─┐
//!    └───────────────── the leader sends another one ───────┘
//! ```
//!
//! The log already continues after the snapshot, so the old data could take no further entry.

use state::engine::Engine;
use state::mutants::{self, Mutant};
use state::{EntryId, LogIndex};

use super::{Applier, ApplierOutputs, Garbage};
use crate::messages::{ApplierOutput, ConsensusInput, Fatal};

impl Applier {
    pub(super) fn unload(&mut self) {
        self.state.unload();
        (self.garbage, self.lacks_snapshot) = (Garbage::None, true);
    }

    /// Clients whose commands are part of this state get no reply.
    pub(super) fn install(
        &mut self,
        engine: Box<dyn Engine>,
        outputs: &mut dyn ApplierOutputs,
    ) -> Result<LogIndex, Fatal> {
        self.state.replace(engine)?;
        self.reset_watchers(outputs);
        self.tenants.replaced(&self.state, outputs);
        self.lacks_snapshot = false;
        Ok(self.state.applied())
    }

    pub(super) fn install_failed(&mut self, entry: EntryId, outputs: &mut dyn ApplierOutputs) {
        self.lacks_snapshot = !mutants::is(Mutant::DamagedSnapshotSkipped);
        if self.lacks_snapshot {
            outputs.emit(ApplierOutput::Consensus(ConsensusInput::InstallFailed(entry)));
        }
    }

    /// The response to [`SnapshotWanted`](crate::messages::ConsensusOutput::SnapshotWanted) if there is no data to send. It names
    /// a state from before the log, which the consensus sends to nobody.
    pub fn decline_snapshot(&self) -> Option<ConsensusInput> {
        let (entry, conf_state) = Default::default();
        self.state.is_unloaded().then_some(ConsensusInput::SnapshotReady { entry, conf_state })
    }
}
