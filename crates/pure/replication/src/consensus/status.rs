//! This member's role, as the shell sees it at the end of a turn.

use raft::StateRole;
use state::mutants::{self, Mutant};
use state::{ClusterTime, LogIndex, MemberId, Term};

use super::{Consensus, Emit};
use crate::messages::{ConsensusOutput, RaftStatus};

impl Consensus {
    /// This member's status now.
    pub fn status(&self) -> RaftStatus {
        let raft = &self.raw.raft;
        let is_retired = self.membership.is_retired();
        // Before the first write is durable no election can have been won.
        let is_leader = raft.state == StateRole::Leader && !is_retired;
        RaftStatus {
            term: Term(raft.term),
            leader: (raft.leader_id != 0 && !is_retired).then_some(MemberId(raft.leader_id)),
            is_leader,
            sole_member: self.membership.is_sole_member_at(self.apply_queue.applied()),
            committed: LogIndex(raft.raft_log.committed),
            returned_members: self.liveness.returned_members(),
        }
    }

    pub(super) fn report(&mut self, emit: Emit<'_>) {
        self.membership.watch_sole_member(&self.raw.raft);
        let status = self.status();
        self.note_leadership(status.is_leader);
        if self.status != Some(status) {
            self.status = Some(status);
            emit(ConsensusOutput::RaftStatus(status));
        }
    }

    /// A new leader continues from its log, not from its own clock, which may have jumped or counted an outage. A follower needs
    /// a running clock for its retries, so its clock jumps ahead to the time in the log.
    pub(super) fn note_leadership(&mut self, is_leader: bool) {
        let log_time = self.raw.raft.store().last_time();
        if is_leader && !self.was_leader && !mutants::is(Mutant::LeaderKeepsOwnClock) {
            let now = log_time.0.saturating_add(self.unlogged_time.counted_ms());
            self.clock.continue_from(ClusterTime(now));
        } else if self.clock.now() < log_time {
            self.clock.continue_from(log_time);
        }
        if is_leader {
            self.unlogged_time.leader_is_active();
        }
        self.was_leader = is_leader;
    }
}
