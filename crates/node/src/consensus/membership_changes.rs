//! Changes of the membership: one at a time, proposed by a leader that has seen all earlier ones.
//!
//! A change takes effect here when it is sent to the applier, which only records it. A change is refused while another is
//! pending: raft would log an empty entry instead, without an error.
//!
//! # A voter that is removed
//!
//! It may be the only one that has the newest entries, or whose vote the others need: they may not know yet that it is
//! removed. So it goes on as before, and does not tell its own raft. Only the applier stops before the removal. It may go
//! when more than half of the remaining voters know that the removal is committed ([`Consensus::is_settled`]):
//!
//! ```text
//! the leader is removed ──▶ it leads until the others know ─────────────────────────▶ Retired
//! another is removed ─────▶ it asks for votes ─▶ the leader answers Expel ─▶ Expelled ─▶ Retired
//! ```

use bytes::Bytes;
use raft::{Progress, RawNode, StateRole};
use state::apply::Payload;
use state::members::MembershipEntry;
use state::mutants::{self, Mutant};
use state::{LogIndex, MemberId};

use crate::messages::{ConsensusOutput, Fatal, MembershipChange, ProposalError};

use super::raft_storage::RaftStorage;
use super::recovery::keep_survivors;
use super::wire::{self, ConfChange, ConfChangeType, ConfState, Entry, EntryType};
use super::{Consensus, Emit};

/// How much of the leader's log a learner must have before it can become a voter; etcd's number.
const LEARNER_READY_PERCENT: u8 = 90;

impl Consensus {
    pub(super) fn propose_membership(
        &mut self,
        change: MembershipChange,
        context: Bytes,
        checked_at: LogIndex,
    ) -> Result<(), ProposalError> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
            return Err(ProposalError::NoLeader);
        }
        if self.own_removal_index.is_some() || raft.has_pending_conf() {
            return Err(ProposalError::MembershipPending);
        }
        if checked_at.0 < self.membership_index {
            return Err(ProposalError::Obsolete);
        }
        let ends_vote =
            matches!(change, MembershipChange::Removed(_) | MembershipChange::Demoted(_));
        if ends_vote
            && change.member() == self.config.member
            && self.best_successor().is_some()
            && self.ticks_as_leader >= self.config.election_ticks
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
                if percent < u128::from(LEARNER_READY_PERCENT) {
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

    /// Whether this committed entry removes this member while others still need it.
    pub(super) fn begins_to_leave(&mut self, entry: &Entry) -> Result<bool, Fatal> {
        if self.own_removal_index.is_some() || entry.get_entry_type() != EntryType::EntryConfChange
        {
            return Ok(false);
        }
        let change = decode(entry)?;
        let begins = removes_needed_voter(&change, self.config.member, &self.voters())
            && !mutants::is(Mutant::LeavesAtOnce);
        if begins {
            self.own_removal_index = Some(entry.index);
        }
        Ok(begins)
    }

    /// Lets a committed change take effect.
    pub(super) fn change_membership(&mut self, entry: Entry) -> Result<Payload, Fatal> {
        let index = entry.index;
        self.membership_index = index;
        let Some(changed) = apply_change(&mut self.raw, &entry)? else {
            return Ok(Payload::Empty);
        };
        if changed.member == self.config.member && !changed.is_removed {
            self.step_down_without_vote();
        }
        if changed.is_removed {
            if changed.member == self.config.member {
                self.is_retired = true;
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

    /// Whether the log has the removal of this member, committed or not.
    pub(super) fn has_own_removal_in_log(&self) -> bool {
        let mut changes = self.raw.raft.store().membership_changes_after(self.sent_to_applier);
        let is_own = |change: ConfChange| {
            change.get_change_type() == ConfChangeType::RemoveNode
                && change.node_id == self.config.member.0
        };
        self.own_removal_index.is_some() || changes.any(|entry| decode(entry).is_ok_and(is_own))
    }

    pub(super) fn voters(&self) -> Vec<u64> {
        self.raw.raft.prs().conf().to_conf_state().voters
    }

    /// Whether more than half of the voters, this member aside, know that `index` is committed.
    fn is_known_to_others(&self, index: u64) -> bool {
        let (raft, voters) = (&self.raw.raft, self.voters());
        let others = voters.iter().filter(|voter| **voter != raft.id);
        let knows = |progress: &Progress| progress.committed_index >= index;
        let know = others.clone().filter(|voter| raft.prs().get(**voter).is_some_and(knows));
        know.count() * 2 > others.count()
    }

    /// Whether the last change of the membership can no longer be lost: more than half of the voters know that it is
    /// committed.
    pub(super) fn is_settled(&self) -> bool {
        let (raft, voters) = (&self.raw.raft, self.voters());
        let knows = |voter: &&u64| {
            let progress = raft.prs().get(**voter);
            **voter == raft.id
                || progress
                    .is_some_and(|progress| progress.committed_index >= self.membership_index)
        };
        self.own_removal_index.is_none()
            && raft.state == StateRole::Leader
            && raft.commit_to_current_term()
            && !raft.has_pending_conf()
            && voters.iter().filter(knows).count() * 2 > voters.len()
    }

    /// Stops this member if it was removed and no other member needs it.
    pub(super) fn retire(&mut self, emit: Emit<'_>) {
        if let Some(index) = self.own_removal_index
            && self.raw.raft.state == StateRole::Leader
            && self.is_known_to_others(index)
        {
            self.is_retired = true;
        }
        if self.is_retired && !self.is_retirement_reported {
            self.is_retirement_reported = true;
            emit(ConsensusOutput::Retired);
        }
    }
}

/// A change of the membership that has taken effect.
pub(super) struct Changed {
    pub(super) member: MemberId,
    pub(super) is_removed: bool,
    pub(super) members: ConfState,
}

fn decode(entry: &Entry) -> Result<ConfChange, Fatal> {
    wire::decode_conf_change(&entry.data).map_err(|_| {
        let index = LogIndex(entry.index);
        Fatal::Consensus(format!("decode the membership change at {index}"))
    })
}

fn removes_needed_voter(change: &ConfChange, member: MemberId, voters: &[u64]) -> bool {
    change.get_change_type() == ConfChangeType::RemoveNode
        && change.node_id == member.0
        && voters.contains(&member.0)
        && voters.len() > 1
}

/// Whether an entry removes `member`, a voter that others may still need.
pub(super) fn is_removal_of_needed_voter(
    raw: &RawNode<RaftStorage>,
    entry: &Entry,
    member: MemberId,
) -> Result<bool, Fatal> {
    let voters = raw.raft.prs().conf().to_conf_state().voters;
    Ok(removes_needed_voter(&decode(entry)?, member, &voters))
}

/// Lets raft apply a change of the membership; `None` if it refuses, as every member does.
pub(super) fn apply_change(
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
