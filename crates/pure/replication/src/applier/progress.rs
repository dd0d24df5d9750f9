//! Tells the cluster how far this member has applied the log.
//!
//! From then on every member knows that the log of this one cannot end earlier, and recognizes an older copy of its data
//! directory. An idle cluster stays idle: progress is published after a startup, after a change of the membership, and at intervals
//! while keys change.

use state::command::{Operation, Publish};
use state::{ClusterTime, LogIndex, Revision};

use super::{Applier, ApplierOutputs};

/// How often a member tells the others how far it has applied the log, if keys have changed, in milliseconds. A copy of its data
/// directory that is older than this is recognized by every member.
const PROGRESS_INTERVAL_MS: u64 = 5000;

/// What this member publishes, and what it has proposed last.
#[derive(Debug)]
pub(super) struct ProgressPublisher {
    /// Its name and addresses.
    publish: Publish,
    last: Option<Proposed>,
}

#[derive(Clone, Copy, Debug)]
struct Proposed {
    applied: LogIndex,
    revision: Revision,
    /// Of all keyspaces: it shows that keys of tenants have changed.
    put_bytes: u64,
    member_count: usize,
    time: ClusterTime,
}

impl Applier {
    /// Publishes the progress of this member from now on, with this name and these addresses.
    pub fn with_progress(mut self, publish: Publish) -> Applier {
        self.progress = Some(ProgressPublisher { publish, last: None });
        self
    }

    pub(super) fn publish_progress(&mut self, now: ClusterTime, outputs: &mut dyn ApplierOutputs) {
        let Some(progress) = &mut self.progress else { return };
        let members = &self.state.tables().members;
        let member_count = members.iter().count();
        // Nobody else could remember it, or nobody could log it.
        let is_pointless = member_count < 2 || self.status.leader.is_none();
        let Some(own) = members.get(self.member).filter(|_| !is_pointless) else { return };
        let (applied, revision) = (self.state.applied(), self.state.revision());
        let put_bytes = self.state.totals().put_bytes;
        let is_due = progress.last.is_none_or(|last| {
            let is_lost = own.applied < last.applied.0;
            // The clock of a new leader may be set back.
            let is_time = now.0.abs_diff(last.time.0) >= PROGRESS_INTERVAL_MS;
            last.member_count != member_count
                || is_time && (is_lost || (last.revision, last.put_bytes) != (revision, put_bytes))
        });
        if is_due {
            progress.last =
                Some(Proposed { applied, revision, put_bytes, member_count, time: now });
            let publish = Publish { applied: applied.0, ..progress.publish.clone() };
            self.propose(Operation::Publish(publish), outputs);
        }
    }
}
