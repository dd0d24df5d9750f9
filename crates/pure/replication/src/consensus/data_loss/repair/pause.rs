//! Lets a member that can still apply pause for a repair only while the others commit without it.
//!
//! The leader decides that again in each turn. Its consent expires unless it is repeated, because a
//! leader that cannot commit may be unable to decide.

use state::MemberId;
use state::mutants::{self, Mutant};
use state::repair::Cause;
use state::view::Tables;

use super::Repair;
use super::conditions::Peer;
use crate::consensus::data_loss::log_view::LogView;
use crate::repair::Wait;

/// The last entry of the log, sampled once in an election timeout.
#[derive(Debug, Default)]
pub(super) struct LogEnds {
    /// A voter that keeps up has acknowledged this entry.
    older: u64,
    newer: u64,
    ticks: usize,
}

impl LogEnds {
    pub(super) fn tick(&mut self, log: LogView<'_>) {
        self.ticks += 1;
        if self.ticks >= log.config.election_ticks {
            *self = LogEnds { older: self.newer, newer: log.last_index(), ticks: 0 };
        }
    }
}

impl Repair {
    /// On the leader: whether the repair of a member would stop the quorum.
    pub(super) fn is_needed(&self, log: LogView<'_>, tables: &Tables, member: MemberId) -> bool {
        let Some(heard) = self.heard_from(member) else { return false };
        let voters = log.voters();
        let can_apply = !heard.evidence.is_fenced && !heard.condition.lacks_data;
        // A person may accept the pause, and a member without room has stopped anyway.
        if !can_apply || matches!(heard.cause(), Some(Cause::Requested | Cause::NoRoom)) {
            return false;
        }

        // Of two members that could each pause, the one with the lower id does.
        let goes_first = |id| id < member && tables.repairs.under_way(id).is_some();
        let commits = |(id, matched): &(MemberId, u64)| {
            let keeps_up = log.liveness.is_alive(*id) && *matched >= self.log_ends.older;
            *id == log.member() || *id != member && keeps_up && !goes_first(*id)
        };
        let others = log.members().filter(|(id, _)| voters.contains(&id.0)).filter(commits);
        others.count() * 2 <= voters.len()
            && voters.contains(&member.0)
            && !mutants::is(Mutant::RepairStopsQuorum)
    }

    /// On the leader: whether a member asks for a repair, and has no consent.
    pub(crate) fn delays(&self, member: MemberId) -> bool {
        let verdict = self.peers.get(&member).and_then(|peer| peer.to_send.get());
        self.asks_for_repair(member) && verdict.is_none_or(|it| it.wait() != Wait::CatchUp)
    }

    pub(crate) fn asks_for_repair(&self, member: MemberId) -> bool {
        self.heard_from(member).is_some_and(|heard| heard.cause().is_some())
    }

    /// Whether the leader still consents to the repair of this member.
    pub(crate) fn may_pause(&self, log: LogView<'_>) -> bool {
        let leader = log.leader().and_then(|leader| self.peers.get(&leader));
        leader.and_then(Peer::verdict) == Some(Wait::CatchUp)
    }
}
