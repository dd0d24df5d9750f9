//! How long a follower waits before it begins an election.
//!
//! ```text
//! no heartbeat: the machine or the network may be slow ─▶ an election timeout and a random part of another
//! connection refused: the leader's program has ended   ─▶ one tick, two more for each member with a smaller id
//! ```
//!
//! A killed program is replaced in a fraction of the election timeout. If the leader still runs, nothing is lost: the other
//! members still receive its heartbeats, and do not vote.

use raft::StateRole;
use state::MemberId;

use super::timeouts;
use crate::consensus::Consensus;
use crate::consensus::requests::reads::Leadership;

impl Consensus {
    /// The process of another member has ended.
    pub(in crate::consensus) fn stopped(&mut self, member: MemberId) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Follower || raft.leader_id != member.0 {
            return;
        }
        self.liveness.note_stopped_leader(Leadership { term: raft.term, leader: member.0 });
        // Raft votes for nobody else while it has heard its leader within this time.
        raft.election_elapsed = raft.election_elapsed.max(self.config.election_ticks);
    }

    /// A voter forgets a silent leader when it begins an election. A standby or a fenced member forgets it here, so that its clients
    /// learn of it.
    pub(in crate::consensus) fn forget_silent_leader(&mut self) {
        let never_campaigns = self.must_not_lead();
        let raft = &mut self.raw.raft;
        let own = self.tables.as_ref().and_then(|tables| tables.members.get(self.config.member));
        let is_silent = raft.election_elapsed >= 2 * self.config.election_ticks;
        if (never_campaigns || own.is_some_and(|own| own.is_standby) && !raft.promotable())
            && is_silent
        {
            raft.leader_id = 0;
        }
    }

    /// Ticks without a leader after which this member begins an election.
    pub(in crate::consensus) fn election_timeout(&self) -> usize {
        let (raft, ticks) = (&self.raw.raft, self.config.election_ticks);
        if !self.liveness.is_leader_stopped(raft) {
            return timeouts::election_timeout_ticks(self.config.seed, raft.id, raft.term, ticks);
        }
        let others = self.voters().into_iter().filter(|id| *id < raft.id && *id != raft.leader_id);
        timeouts::succession_ticks(others.count(), ticks)
    }
}
