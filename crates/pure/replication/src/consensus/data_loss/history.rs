//! Fences or stops a member whose data directory is older than its cluster, before it takes a message of a member with a newer history.
//!
//! Raft trusts each member to remember what it has acknowledged. A directory that was emptied, restored or cloned does not. The
//! [`Handshake`] of a peer proves that in one of two ways:
//!
//! | the peer says | why that is a proof |
//! |---|---|
//! | this member had an entry that its log lacks | committed entries never leave the log of a member |
//! | both are members, but this one has never heard of the peer, and is one of at most two voters | no change of the membership is committed without this member |
//!
//! A peer whose removal is recorded here proves nothing: it belongs to the history that `--force-new-cluster` has left. Neither does
//! any unknown peer after such a startup: the directory may have been a copy from before that peer was added. Neither does
//! a peer of another epoch: one of the two knows entries and members that a recovery has dropped.
//!
//! A sole voter could lead before any peer has connected. So it waits for
//! [`Config::sole_voter_wait_ms`](crate::consensus::Config::sole_voter_wait_ms) after its startup.

use std::collections::BTreeMap;

use raft::StateRole;
use state::members::Members;
use state::mutants::{self, Mutant};
use state::{LogIndex, MemberId};

use crate::identity::Outdated;
use crate::roster::Handshake;

use crate::consensus::Consensus;
use crate::consensus::raft_adapter::wire::{self, ConfChangeType, Entry};

/// Proofs that wait until the applier has told whether their peers were removed.
pub(crate) type PendingProofs = BTreeMap<MemberId, PendingProof>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingProof {
    proof: Outdated,
    /// Its source has reached the format level for repairs.
    can_admit: bool,
}

impl Consensus {
    /// On the leader: the last committed entry that each other member has acknowledged.
    pub fn acknowledged(&self) -> impl Iterator<Item = (MemberId, LogIndex)> {
        let raft = &self.raw.raft;
        let is_leader = raft.state == StateRole::Leader;
        let others = raft.prs().iter().filter(move |(id, _)| is_leader && **id != raft.id);
        let committed = raft.raft_log.committed;
        others.map(move |(id, progress)| (MemberId(*id), LogIndex(progress.matched.min(committed))))
    }

    /// Another member has connected, or has sent its report.
    pub(in crate::consensus) fn connected(&mut self, from: MemberId, handshake: Handshake) {
        self.note_unknown_member(from);
        self.note_history(from, handshake);
        self.with_repair(|it, log| it.introduce_to(log, from));
        if let Some(highest) = handshake.highest_level {
            self.note_level(from, highest);
        }
    }

    /// Looks for a proof in the handshake of another member.
    fn note_history(&mut self, peer: MemberId, handshake: Handshake) {
        let Some(known) = handshake.known else { return };
        // A member that is alone cannot have missed a recovery. It has lost its data since.
        let is_comparable = handshake.epoch_term.lineage() == self.view().lineage()
            || self.view().lineage() == 0 && self.is_alone() && self.view().is_sole_voter();
        if !is_comparable || self.repair.is_fenced() {
            return;
        }
        let is_taken_for_removed =
            mutants::is(Mutant::ExpelsUnknownMembers) && !self.is_member(peer);
        if is_taken_for_removed || mutants::is(Mutant::NewerHistoryIgnored) {
            return;
        }
        // The removals that the flag has logged may not be applied yet.
        let may_be_removed =
            self.view().applied() < self.view().committed() && !self.view().hears_leader();
        if self.config.was_forced && (may_be_removed || !self.is_member(peer)) {
            tracing::warn!(%peer, "a member from before --force-new-cluster still runs: stop it");
            return;
        }
        let (member, last) = (self.config.member, self.last_entry().index);
        let proof = if !self.is_member(peer) && self.knows_every_change() {
            Outdated::UnknownMember { member, peer }
        } else if known > last
            && !handshake
                .directory
                .is_some_and(|it| self.repair.is_other_directory(self.view(), it))
        {
            Outdated::LostEntries { member, last, known }
        } else {
            return;
        };
        self.proofs.insert(peer, PendingProof { proof, can_admit: handshake.directory.is_some() });
    }

    /// Judges the proofs, before a turn sends anything.
    ///
    /// # Errors
    /// One of them holds, and no repair is possible.
    pub(in crate::consensus) fn check_history(&mut self) -> Result<(), Outdated> {
        for (peer, pending) in std::mem::take(&mut self.proofs) {
            match self.applied_members() {
                _ if self.repair.is_fenced() => {}
                _ if self.is_member(peer) => {
                    self.with_repair(|it, log| it.fence(log, pending.proof, pending.can_admit))?
                }
                Some(members) if members.was_removed(peer) => {}
                Some(_) => {
                    self.with_repair(|it, log| it.fence(log, pending.proof, pending.can_admit))?
                }
                None => drop(self.proofs.insert(peer, pending)),
            }
        }
        Ok(())
    }

    /// Whether this member may be of another history. Raft would take equal indexes and terms for equal entries.
    pub(in crate::consensus) fn is_of_other_history(&self, member: MemberId) -> bool {
        // A handshake may prove nothing. The report of its sender comes a moment later.
        let was_never_added = || {
            let members = self.applied_members();
            members.is_some_and(|members| !members.was_removed(member)) && self.knows_every_change()
        };
        self.proofs.contains_key(&member) || !self.is_member(member) && was_never_added()
    }

    /// Whether this member is a sole voter that has only just started, or whose learner has more.
    pub(in crate::consensus) fn waits_for_peers(&self) -> bool {
        let is_early = self.clock.running_ms() < self.config.sole_voter_wait_ms;
        self.view().is_sole_voter()
            && (is_early || self.repair.lacks_commits_of_learner(self.view()))
    }

    /// Whether the membership of this member is the newest of its cluster: a later change would be in its log.
    fn knows_every_change(&self) -> bool {
        let voters = self.voters();
        let is_in_every_quorum = voters.len() <= 2 && voters.contains(&self.config.member.0);
        // The first entries of a cluster add the voters that it has from the beginning.
        let is_no_change = |entry: &Entry| {
            wire::decode_conf_change(&entry.data).is_ok_and(|change| {
                change.get_change_type() == ConfChangeType::AddNode
                    && voters.contains(&change.node_id)
            })
        };
        let mut later = self.raw.raft.store().membership_changes_after(self.apply_queue.sent());
        // A snapshot that has just arrived has changed the membership, and is not in the log yet.
        let has_snapshot = self.raw.snap().is_some();
        is_in_every_quorum
            && !self.repair.is_fenced()
            && !self.membership.is_leaving()
            && later.all(is_no_change)
            && !has_snapshot
    }

    /// The table of members, if it has every change that raft has made.
    fn applied_members(&self) -> Option<&Members> {
        let is_current = self.membership.is_known_at(self.apply_queue.applied());
        let tables = self.tables.as_ref().filter(|_| is_current)?;
        Some(&tables.members)
    }
}
