//! Tells removed members to stop when no other member needs them, and stops when it is told so.
//!
//! ```text
//! this leader has applied a removal ─────────────────────┬─▶ enough others know it ─▶ Expel
//! an unknown member connects ─▶ the table has its removal ┘
//! ```
//!
//! A member stops only if its removal is recorded. A member that is merely unknown is never expelled: it may be new, or this member may have lost its
//! data ([`crate::consensus::data_loss::history`]).

use std::collections::BTreeSet;

use state::MemberId;
use state::mutants::{self, Mutant};

use crate::messages::ConsensusOutput;

use crate::consensus::{Consensus, Emit};

/// Removed members, which are told to stop when no other member needs them.
#[derive(Debug, Default)]
pub(crate) struct RemovedMembers {
    removed: BTreeSet<MemberId>,
    /// Members that have connected or sent something, but are not in the membership.
    unknown: BTreeSet<MemberId>,
    /// A claim that this member was removed has been ignored and logged.
    has_ignored_claim: bool,
}

impl RemovedMembers {
    pub(crate) fn add(&mut self, removed: MemberId) {
        self.removed.insert(removed);
    }
}

impl Consensus {
    /// Another member has connected or sent something.
    pub(in crate::consensus) fn note_unknown_member(&mut self, member: MemberId) {
        if !self.is_member(member) {
            self.removed_members.unknown.insert(member);
        }
    }

    /// Looks up the unknown members in the table, once a tick.
    pub(in crate::consensus) fn find_removed_members(&mut self) {
        for member in std::mem::take(&mut self.removed_members.unknown) {
            let tables = self.tables.as_ref();
            let is_recorded = tables.is_some_and(|tables| tables.members.was_removed(member));
            // A member that a recovery has lost must stop for that reason, or its lost writes could not be found.
            if self.is_member(member)
                || tables.is_some_and(|tables| tables.recoveries.loss_of(member).is_some())
            {
                continue;
            }
            if is_recorded || mutants::is(Mutant::ExpelsUnknownMembers) {
                self.removed_members.removed.insert(member);
            } else {
                self.removed_members.unknown.insert(member);
            }
        }
    }

    /// Expels removed members that no other member needs.
    pub(in crate::consensus) fn expel_removed(&mut self, emit: Emit<'_>) {
        if self.removed_members.removed.is_empty() || !self.membership.is_settled(&self.raw.raft) {
            return;
        }
        for member in std::mem::take(&mut self.removed_members.removed) {
            if !self.is_member(member) {
                emit(ConsensusOutput::Expel(member));
            }
        }
    }

    /// Another member says that this one was removed. That counts if one of the two has a record of it.
    pub(in crate::consensus) fn expelled(&mut self, by: MemberId, is_recorded: bool) {
        // Unknown members can name any address, so anybody may respond there. An emptied member knows no others.
        if !self.is_member(by) && !self.repair.is_fenced() {
            return;
        }
        if is_recorded || self.view().has_own_removal() {
            self.membership.retire();
        } else if !std::mem::replace(&mut self.removed_members.has_ignored_claim, true) {
            tracing::warn!(
                %by,
                "another member says that this one was removed, but shows no record of it; stop this member if \
                 `metastorectl member list` at the other members does not show it"
            );
        }
    }

    pub(in crate::consensus) fn is_member(&self, member: MemberId) -> bool {
        self.raw.raft.prs().get(member.0).is_some()
    }
}
