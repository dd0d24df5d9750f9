//! Changes of the membership: one at a time, proposed by a leader that has seen all earlier ones.
//!
//! A change takes effect here when it is sent to the applier, which only records it. A change is refused while another is
//! pending: raft would log an empty entry instead, without an error.
//!
//! # A voter that is removed
//!
//! It may be the only one that has the newest entries, or whose vote the others need: they may not know yet that it is
//! removed. So it goes on as before, and does not tell its own raft. Only the applier stops before the removal. It may go
//! when more than half of the remaining voters know that the removal is committed ([`Membership::is_settled`](crate::consensus::Membership::is_settled)):
//!
//! ```text
//! the leader is removed ──▶ it leads until the others know ─────────────────────────▶ Retired
//! another is removed ─────▶ it asks for votes ─▶ the leader answers Expel ─▶ Expelled ─▶ Retired
//! ```

use bytes::Bytes;
use raft::{RawNode, StateRole};
use state::apply::Payload;
use state::members::MembershipEntry;
use state::mutants::{self, Mutant};
use state::{LogIndex, MemberId};

use crate::messages::{ConsensusOutput, Fatal, MembershipChange, ProposalError};

use super::membership;
use crate::consensus::data_loss::recovery_entry::keep_survivors;
use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire::{
    self, ConfChange, ConfChangeType, ConfState, Entry, EntryType,
};
use crate::consensus::{Consensus, Emit};

/// How much of the leader's log a learner must have before it can become a voter; etcd's number.
const LEARNER_READY_PERCENT: u8 = 90;

impl Consensus {
    pub(in crate::consensus) fn propose_membership(
        &mut self,
        change: MembershipChange,
        context: Bytes,
        checked_at: LogIndex,
    ) -> Result<(), ProposalError> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
            return Err(ProposalError::NoLeader);
        }
        self.membership.admit_change(raft, checked_at)?;
        let ends_vote =
            matches!(change, MembershipChange::Removed(_) | MembershipChange::Demoted(_));
        if ends_vote
            && change.member() == self.config.member
            && self.best_successor().is_some()
            && self.liveness.is_established_leader()
        {
            // A leader that is to be removed or demoted first transfers the leadership, so that the others need not wait for an
            // election timeout. The new leader then proposes the change. A new leader does not transfer: two leaders that
            // are both to be removed would do so for ever.
            self.transfer(None);
            return Err(ProposalError::MembershipPending);
        }
        let raft = &self.raw.raft;
        let progress = raft.prs().get(change.member().0);
        let is_voter = self.voters().contains(&change.member().0);
        match (change, progress) {
            // Raft would make a learner of it, and the quorum smaller without the checks of a removal.
            (MembershipChange::Learner(_), _) if is_voter => return Err(ProposalError::Obsolete),
            (MembershipChange::Voter(_), Some(learner)) if !is_voter => {
                let last = raft.raft_log.last_index();
                let percent = u128::from(learner.matched) * 100 / u128::from(last.max(1));
                let is_alive = self.liveness.is_alive(change.member())
                    || mutants::is(Mutant::SilentLearnerPromoted);
                if !is_alive || percent < u128::from(LEARNER_READY_PERCENT) {
                    return Err(ProposalError::LearnerNotReady);
                }
            }
            _ => {}
        }
        let data = wire::encode_conf_change(change);
        let kind = EntryType::EntryConfChange;
        let message = wire::proposal(self.config.member, kind, data, context);
        let pending = raft.pending_conf_index;
        self.raw.raft.step(message).map_err(|_| {
            // Raft keeps the index of an entry that it has refused, and would refuse all later changes.
            self.raw.raft.pending_conf_index = pending;
            ProposalError::Overloaded
        })
    }

    /// Begins to leave if this committed entry removes this member while others still need it.
    pub(in crate::consensus) fn watch_for_own_removal(
        &mut self,
        entry: &Entry,
    ) -> Result<(), Fatal> {
        if !self.membership.is_leaving()
            && entry.get_entry_type() == EntryType::EntryConfChange
            && is_removal_of_needed_voter(&self.raw, entry, self.config.member)?
        {
            self.membership.begin_to_leave(entry.index);
        }
        Ok(())
    }

    /// Lets a committed change take effect.
    pub(in crate::consensus) fn change_membership(
        &mut self,
        entry: Entry,
    ) -> Result<Payload, Fatal> {
        self.membership.note_change(entry.index);
        let Some(changed) = apply_change(&mut self.raw, &entry)? else {
            return Ok(Payload::Empty);
        };
        if changed.member == self.config.member && !changed.is_removed {
            self.step_down_without_vote();
        }
        if changed.is_removed {
            if changed.member == self.config.member {
                self.membership.retire();
            } else if self.raw.raft.state == StateRole::Leader {
                self.removed_members.add(changed.member);
            }
        }
        Ok(Payload::Membership {
            context: entry.context,
            conf_state: wire::encode_conf_state(&changed.members),
        })
    }

    /// Raft lets a demoted leader go on, and confirm reads alone if one voter is left.
    fn step_down_without_vote(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Follower
            && !raft.promotable()
            && !mutants::is(Mutant::DemotedLeaderStays)
        {
            raft.become_follower(raft.term, 0);
        }
    }

    pub(in crate::consensus) fn voters(&self) -> Vec<u64> {
        membership::voters(&self.raw.raft)
    }

    /// Stops this member if it was removed and no other member needs it.
    pub(in crate::consensus) fn retire(&mut self, emit: Emit<'_>) {
        self.membership.retire_if_unneeded(&self.raw.raft);
        if self.membership.take_retirement() {
            emit(ConsensusOutput::Retired);
        }
    }
}

/// A change of the membership that has taken effect.
pub(crate) struct Changed {
    pub(crate) member: MemberId,
    pub(crate) is_removed: bool,
    pub(crate) members: ConfState,
}

fn decode(entry: &Entry) -> Result<ConfChange, Fatal> {
    wire::decode_conf_change(&entry.data).map_err(|_| {
        let index = LogIndex(entry.index);
        Fatal::Consensus(format!("decode the membership change at {index}"))
    })
}

/// Whether an entry removes `member`, a voter that others may still need.
pub(crate) fn is_removal_of_needed_voter(
    raw: &RawNode<RaftStorage>,
    entry: &Entry,
    member: MemberId,
) -> Result<bool, Fatal> {
    let (change, voters) = (decode(entry)?, membership::voters(&raw.raft));
    Ok(change.get_change_type() == ConfChangeType::RemoveNode
        && change.node_id == member.0
        && voters.contains(&member.0)
        && voters.len() > 1)
}

/// Lets raft apply a change of the membership; `None` if it refuses, as every member does.
pub(crate) fn apply_change(
    raw: &mut RawNode<RaftStorage>,
    entry: &Entry,
) -> Result<Option<Changed>, Fatal> {
    let change = decode(entry)?;
    let Ok(mut members) = raw.apply_conf_change(&change) else { return Ok(None) };
    // The applier stops the member if the context cannot be read.
    if let Ok(MembershipEntry { recovery: Some(recovery), .. }) =
        MembershipEntry::read(entry.context.clone())
    {
        members = keep_survivors(raw, members, &recovery);
    }
    let is_removed = raw.raft.prs().get(change.node_id).is_none();
    Ok(Some(Changed { member: MemberId(change.node_id), is_removed, members }))
}
