//! Changes of the membership at the leader: checked against everything that is applied, then put into the log.
//!
//! ```text
//! ChangeMember ─▶ wait for the change before ─▶ check ─▶ ProposeMembership ─▶ log ─▶ applied: each member replies
//!                                                 └─ QueryReply::Refused       └─ MembershipRefused: try again, or give up
//! ```
//!
//! A member that has lost the leadership sends its waiting changes to the new leader. A change that it has proposed may
//! still be committed.

use prost::Message;
use state::members::{MemberChange, MembershipEntry};
use state::outcome::Refusal;
use state::{ClusterTime, RequestId, Term};

use super::{Applier, ApplierOutputs};
use crate::limits::{CHANGE_ASKED_WITHIN_MS, QUERY_RETRY_MS};
use crate::messages::{
    ApplierOutput, ConsensusInput, MembershipChange, ProposalError, Query, QueryReply,
};

/// Changes of the membership that a leader remembers, so that it does not refuse them when they are asked for again. More
/// than can be made while a client waits.
const APPLIED_CHANGES_KEPT: usize = 64;

/// A requested change.
#[derive(Debug)]
pub(super) struct PendingChange {
    request: RequestId,
    change: MemberChange,
    state: ChangeState,
    /// When it was asked for last. Another member asks again as long as its client waits.
    asked: ClusterTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeState {
    /// To be proposed from this time on.
    WaitsUntil(ClusterTime),
    /// The consensus has it, in this term. It may get lost if another one begins.
    Proposed(Term),
}

impl PendingChange {
    pub(super) fn request(&self) -> RequestId {
        self.request
    }
}

impl Applier {
    pub(super) fn add_change(
        &mut self,
        request: RequestId,
        change: MemberChange,
        now: ClusterTime,
    ) {
        if self.applied_changes.contains(&request) {
            // The member that asks again has not applied it yet, and answers its client when it does.
            return self.forwarded.forget(request);
        }
        if let Some(pending) = self.changes.iter_mut().find(|pending| pending.request == request) {
            pending.asked = now;
            return;
        }
        let state = ChangeState::WaitsUntil(ClusterTime(0));
        self.changes.push_back(PendingChange { request, change, state, asked: now });
    }

    /// Forgets changes that were not proposed and that no client waits for.
    pub(super) fn withdraw_changes(&mut self, is_withdrawn: impl Fn(&PendingChange) -> bool) {
        let waits = |pending: &PendingChange| matches!(pending.state, ChangeState::WaitsUntil(_));
        self.changes.retain(|pending| !(waits(pending) && is_withdrawn(pending)));
    }

    /// Forgets the changes that other members no longer ask for.
    fn withdraw_old_changes(&mut self, now: ClusterTime) {
        let mut old = Vec::new();
        for pending in &self.changes {
            let is_old = now.0 > pending.asked.0.saturating_add(CHANGE_ASKED_WITHIN_MS);
            if is_old && self.forwarded.is_foreign(pending.request) {
                old.push(pending.request);
            }
        }
        if !old.is_empty() {
            self.withdraw_changes(|pending| old.contains(&pending.request));
        }
    }

    /// Proposes the oldest change when it is time.
    pub(super) fn propose_changes(&mut self, now: ClusterTime, outputs: &mut dyn ApplierOutputs) {
        if !self.lessor.is_leader() {
            for PendingChange { request, change, state, .. } in std::mem::take(&mut self.changes) {
                if matches!(state, ChangeState::WaitsUntil(_)) {
                    self.ask_leader(request, Query::ChangeMember(change), now, outputs);
                }
            }
            return;
        }
        self.withdraw_old_changes(now);
        while let Some(pending) = self.changes.front_mut() {
            match pending.state {
                ChangeState::WaitsUntil(time) if time <= now => {}
                ChangeState::Proposed(term) if term < self.status.term => {
                    // This member has lost the leadership and won it again since the last turn.
                    self.changes.pop_front();
                    continue;
                }
                _ => return,
            }
            let (request, change) = (pending.request, pending.change.clone());
            if let Err(refusal) = self.state.tables().members.check(&change, self.learners_max) {
                self.changes.pop_front();
                self.reply(request, QueryReply::Refused(refusal), outputs);
                continue;
            }
            pending.state = ChangeState::Proposed(self.status.term);
            let proposal = ConsensusInput::ProposeMembership {
                request,
                change: consensus_change(&change),
                context: MembershipEntry::new(request, &change).encode_to_vec().into(),
                checked_at: self.state.applied(),
            };
            outputs.emit(ApplierOutput::Consensus(proposal));
            return;
        }
    }

    /// A change has been applied: it is no longer pending.
    pub(super) fn change_applied(&mut self, request: RequestId) {
        self.changes.retain(|pending| pending.request != request);
        self.forwarded.forget(request);
        self.applied_changes.push_back(request);
        if self.applied_changes.len() > APPLIED_CHANGES_KEPT {
            self.applied_changes.pop_front();
        }
    }

    /// The consensus has refused a change.
    pub(super) fn change_refused(
        &mut self,
        request: RequestId,
        why: ProposalError,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let Some(at) = self.changes.iter().position(|pending| pending.request == request) else {
            return;
        };
        if why == ProposalError::LearnerNotReady {
            self.changes.remove(at);
            let refusal = QueryReply::Refused(Refusal::LearnerNotReady);
            return self.reply(request, refusal, outputs);
        }
        // Another change is under way, or was applied meanwhile, or the leader changes.
        let retry = ClusterTime(now.0.saturating_add(QUERY_RETRY_MS));
        self.changes[at].state = ChangeState::WaitsUntil(retry);
    }
}

fn consensus_change(change: &MemberChange) -> MembershipChange {
    let member = change.member();
    match change {
        MemberChange::Add(row) if row.is_learner => MembershipChange::Learner(member),
        MemberChange::Add(_) | MemberChange::Promote(_) => MembershipChange::Voter(member),
        MemberChange::Demote(_) => MembershipChange::Demoted(member),
        MemberChange::Remove(_) => MembershipChange::Removed(member),
    }
}
