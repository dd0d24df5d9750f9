//! Tells removed members to stop when no other member needs them.
//!
//! ```text
//! a member is removed ──────────────────────────────────────▶ enough others know it ─▶ Expel
//! an unknown member connects ─▶ does this member still lead? ─ yes ─┘
//! ```
//!
//! A removed member that was away meanwhile connects or asks for votes, perhaps at a leader that has removed nobody itself.
//! But an unknown member may also be new: a leader that was cut off does not know which members another leader has added
//! since. So it first confirms its leadership, as for a read.

use std::collections::BTreeSet;

use raft::StateRole;
use state::MemberId;

use crate::messages::ConsensusOutput;

use super::{Consensus, Emit};

/// Removed members, which are told to stop when no other member needs them.
#[derive(Debug, Default)]
pub(super) struct RemovedMembers {
    removed: BTreeSet<MemberId>,
    /// Members that have sent something, but are not in the membership.
    unknown_members: BTreeSet<MemberId>,
    /// The last confirmation of the leadership that was requested.
    check: Option<LeadershipCheck>,
}

#[derive(Debug)]
struct LeadershipCheck {
    context: Vec<u8>,
    unknown_members: BTreeSet<MemberId>,
}

impl RemovedMembers {
    pub(super) fn add(&mut self, removed: MemberId) {
        self.removed.insert(removed);
    }

    /// This member was the leader when the round with this context began.
    pub(super) fn confirmed(&mut self, context: &[u8]) {
        if let Some(check) = self.check.take_if(|check| check.context == context) {
            self.unknown_members
                .retain(|unknown_member| !check.unknown_members.contains(unknown_member));
            self.removed.extend(check.unknown_members);
        }
    }
}

impl Consensus {
    /// Another member has connected or sent something.
    pub(super) fn note_unknown_member(&mut self, member: MemberId) {
        if !self.is_member(member) {
            self.removed_members.unknown_members.insert(member);
        }
    }

    /// Requests a confirmation of the leadership once a tick, if there are unknown members.
    pub(super) fn ask_about_unknown_members(&mut self) {
        let mut unknown_members = std::mem::take(&mut self.removed_members.unknown_members);
        unknown_members.retain(|unknown_member| !self.is_member(*unknown_member));
        let raft = &self.raw.raft;
        let can_ask = raft.state == StateRole::Leader && raft.commit_to_current_term();
        if can_ask && !unknown_members.is_empty() {
            let context = self.reads.next_context();
            let check = LeadershipCheck {
                context: context.clone(),
                unknown_members: unknown_members.clone(),
            };
            self.removed_members.check = Some(check);
            self.raw.read_index(context);
        }
        self.removed_members.unknown_members = unknown_members;
    }

    /// Expels removed members that no other member needs.
    pub(super) fn expel_removed(&mut self, emit: Emit<'_>) {
        if self.removed_members.removed.is_empty() || !self.is_settled() {
            return;
        }
        for member in std::mem::take(&mut self.removed_members.removed) {
            if !self.is_member(member) {
                emit(ConsensusOutput::Expel(member));
            }
        }
    }

    fn is_member(&self, member: MemberId) -> bool {
        self.raw.raft.prs().get(member.0).is_some()
    }
}
