//! What this member knows about the membership beyond raft's voters and learners: where it last changed, and whether this member
//! is alone, leaving or gone.
//!
//! ```text
//! member ── a voter's own removal is committed ──▶ leaving ── the others know it ──▶ retired ──▶ reported, once
//!    └───── it is removed and nobody needs it, or it is expelled ─────────────────────┘
//! ```
//!
//! No step is ever taken back. This type does *not* propose or apply changes: [`membership_changes`](super::membership_changes)
//! does, and explains why a removed voter stays for a while.

use raft::{Progress, Raft, StateRole};
use state::LogIndex;
use state::mutants::{self, Mutant};

use crate::messages::ProposalError;

use crate::consensus::raft_adapter::raft_storage::RaftStorage;

/// The place of this member in its cluster.
#[derive(Debug)]
pub(crate) struct Membership {
    /// The last entry or snapshot that has changed the membership in this run; 0 if none has.
    changed_at: u64,
    /// The entry that removes this voter, while others may still need it. Neither this entry nor a later one takes effect here.
    own_removal_index: Option<u64>,
    retirement: Retirement,
    /// While this member is the only one and leads: the entry from which on its published state is the newest.
    alone_since: Option<u64>,
}

/// It only moves down this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retirement {
    /// This member takes part.
    None,
    /// This member is removed, and nobody needs it.
    Unreported,
    /// The shell has been told.
    Reported,
}

impl Membership {
    /// `is_removed` says that the replayed log has removed this member.
    pub(crate) fn new(is_removed: bool) -> Membership {
        let retirement = if is_removed { Retirement::Unreported } else { Retirement::None };
        Membership { changed_at: 0, own_removal_index: None, retirement, alone_since: None }
    }

    /// Whether a leader may propose a change that was checked against the members at `checked_at`.
    ///
    /// # Errors
    /// Another change is pending, or has taken effect since the check.
    pub(crate) fn admit_change(
        &self,
        raft: &Raft<RaftStorage>,
        checked_at: LogIndex,
    ) -> Result<(), ProposalError> {
        if self.is_leaving() || raft.has_pending_conf() {
            return Err(ProposalError::MembershipPending);
        }
        if self.is_known_at(checked_at.0) { Ok(()) } else { Err(ProposalError::Obsolete) }
    }

    /// An entry or a snapshot at this index changes the membership of raft.
    pub(crate) fn note_change(&mut self, index: u64) {
        self.changed_at = index;
    }

    /// Whether the state at this entry has every change that raft has made.
    pub(crate) fn is_known_at(&self, index: u64) -> bool {
        index >= self.changed_at
    }

    /// Whether this member leads, and the last change can no longer be lost: more than half of the voters know that it is
    /// committed.
    pub(crate) fn is_settled(&self, raft: &Raft<RaftStorage>) -> bool {
        let voters = voters(raft);
        let knows =
            |voter: &&u64| **voter == raft.id || knows_commit(raft, **voter, self.changed_at);
        !self.is_leaving()
            && raft.state == StateRole::Leader
            && raft.commit_to_current_term()
            && !raft.has_pending_conf()
            && voters.iter().filter(knows).count() * 2 > voters.len()
    }

    /// The committed entry at this index removes this voter, which others may still need.
    pub(crate) fn begin_to_leave(&mut self, index: u64) {
        assert!(!self.is_leaving(), "{index} takes effect after {:?}", self.own_removal_index);
        if !mutants::is(Mutant::LeavesAtOnce) {
            self.own_removal_index = Some(index);
        }
    }

    /// Whether the removal of this voter is committed, and held back from its raft and its applier.
    pub(crate) fn is_leaving(&self) -> bool {
        self.own_removal_index.is_some()
    }

    /// Retires a leaving leader once more than half of the other voters know that its removal is committed.
    pub(crate) fn retire_if_unneeded(&mut self, raft: &Raft<RaftStorage>) {
        let Some(index) = self.own_removal_index.filter(|_| raft.state == StateRole::Leader) else {
            return;
        };
        let voters = voters(raft);
        let others = voters.iter().filter(|voter| **voter != raft.id);
        let informed = others.clone().filter(|voter| knows_commit(raft, **voter, index));
        if informed.count() * 2 > others.count() {
            self.retire();
        }
    }

    /// This member is removed, and nobody needs it.
    pub(crate) fn retire(&mut self) {
        if self.retirement == Retirement::None {
            self.retirement = Retirement::Unreported;
        }
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retirement != Retirement::None
    }

    /// Returns `true` once after this member has retired.
    #[must_use]
    pub(crate) fn take_retirement(&mut self) -> bool {
        let is_news = self.retirement == Retirement::Unreported;
        if is_news {
            self.retirement = Retirement::Reported;
        }
        is_news
    }

    /// Notes whether this member leads a cluster without other members, at the end of a turn.
    pub(crate) fn watch_sole_member(&mut self, raft: &Raft<RaftStorage>) {
        let leads_alone = raft.state == StateRole::Leader
            && !self.is_retired()
            && is_alone(raft)
            && raft.commit_to_current_term();
        // Whatever another member has acknowledged before is in the log up to here.
        let committed = raft.raft_log.committed;
        self.alone_since = leads_alone.then(|| self.alone_since.unwrap_or(committed));
    }

    /// Whether this member is the only one, and its state at `applied` has everything that was ever acknowledged.
    pub(crate) fn is_sole_member_at(&self, applied: u64) -> bool {
        self.alone_since.is_some_and(|since| applied >= since || mutants::is(Mutant::AloneTooEarly))
    }
}

pub(crate) fn voters(raft: &Raft<RaftStorage>) -> Vec<u64> {
    raft.prs().conf().to_conf_state().voters
}

/// Whether raft knows no other voter or learner.
pub(crate) fn is_alone(raft: &Raft<RaftStorage>) -> bool {
    raft.prs().iter().all(|(id, _)| *id == raft.id)
}

/// On the leader: whether a member has said that it knows the entry at `index` to be committed.
fn knows_commit(raft: &Raft<RaftStorage>, member: u64, index: u64) -> bool {
    raft.prs().get(member).is_some_and(|progress: &Progress| progress.committed_index >= index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retirement_is_reported_once() {
        let mut membership = Membership::new(false);
        membership.begin_to_leave(7);
        assert!(!membership.take_retirement(), "others may still need this member");
        membership.retire();
        assert!(membership.take_retirement());
        membership.retire();
        assert!(membership.is_retired() && !membership.take_retirement());
    }
}
