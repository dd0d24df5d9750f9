//! Lets [`Repair`] and [`Recovering`] decide, and carries out what they return. Only this file changes raft for them.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use raft::{Progress, StateRole};
use state::repair::LeaderNote;
use state::view::Tables;

use super::log_view::{Action, LogView};
use super::recovery::Recovering;
use super::repair::Repair;
use crate::consensus::raft_adapter::wire::{self, Entry, EntryType};
use crate::consensus::{Consensus, Emit, LostTables};
use crate::messages::{ConsensusOutput, PeerLane};
use crate::peer::{PeerMessage, ToConsensus};
use crate::places::LeftOver;
use crate::repair::RepairStatus;

impl Consensus {
    /// What is wrong with this member now.
    pub fn repair_status(&self) -> RepairStatus {
        self.repair.repair_status(self.view())
    }

    /// Where the log of this member ends.
    pub fn left_over(&self) -> LeftOver {
        self.repair.left_over(self.view())
    }

    pub(in crate::consensus) fn with_repair<T>(
        &mut self,
        decide: impl FnOnce(&mut Repair, LogView<'_>) -> T,
    ) -> T {
        let (log, repair, _) = self.split();
        let decision = decide(repair, log);
        repair.take_actions().into_iter().for_each(|action| self.carry_out(action));
        decision
    }

    pub(in crate::consensus) fn with_recovery<T>(
        &mut self,
        decide: impl FnOnce(&mut Recovering, LogView<'_>) -> T,
    ) -> T {
        let (log, _, recovering) = self.split();
        let decision = decide(recovering, log);
        recovering.take_actions().into_iter().for_each(|action| self.carry_out(action));
        decision
    }

    fn carry_out(&mut self, action: Action) {
        let raft = &mut self.raw.raft;
        match action {
            Action::StopVoting => {
                // They would leave under the new id of the directory.
                self.pipeline.delayed.clear();
                raft.msgs.clear();
                raft.become_follower(raft.term, 0);
            }
            Action::Follow(term) => raft.become_follower(term, 0),
            Action::ForgetLeader(member) if raft.leader_id == member.0 => {
                raft.become_follower(raft.term, 0)
            }
            Action::ForgetLeader(_) => {}
            Action::BeginReplacement => self.replacement.admit(),
            Action::ReleaseBefore(index) => self.release_before(index),
            Action::Write => self.pipeline.must_write = true,
            Action::EnterLineage(recovery) => {
                self.repair.forget_catch_up();
                match recovery.source == self.config.member.0 {
                    true => self.append_recovery(&recovery),
                    false => raft.become_follower(recovery.term, 0),
                }
            }
            Action::Campaign => {
                if let Err(error) = self.raw.campaign() {
                    tracing::debug!("raft declined to campaign: {error}");
                }
            }
        }
    }

    /// Whether a fence, lost tables or an expired recovery keep this member from beginning an election.
    pub(in crate::consensus) fn must_not_lead(&self) -> bool {
        self.repair.must_not_lead()
            || self.view().abstains()
            || self.recovering.waits_for_confirmation(self.view())
    }

    /// The step of each turn between its inputs and its first message.
    pub(in crate::consensus) fn advance_repair(&mut self, emit: Emit<'_>) {
        if let Some(directory) = self.with_repair(Repair::update_directory) {
            emit(ConsensusOutput::SaveDirectory(directory));
        }
        // It needs an entry of its own if the format level is younger than the term.
        if let Some(note) = self.with_repair(Repair::term_note)
            && !self.add_to_first_entry(&note)
        {
            self.append_note(note);
        }
        if let Some(note) = self.with_repair(Repair::decide_repairs) {
            self.append_note(note);
        }
        for (to, condition) in self.with_repair(Repair::take_conditions) {
            let message =
                PeerMessage::Consensus(ToConsensus::Condition(Box::new(condition))).encode();
            emit(ConsensusOutput::Send { to, lane: PeerLane::Control, message });
        }
        if let Some(status) = self.with_repair(Repair::new_status) {
            emit(ConsensusOutput::RepairStatus(status));
        }
    }

    /// Raft creates the first entry of a term itself. It can be changed until a Ready has taken it and its messages.
    fn add_to_first_entry(&mut self, note: &LeaderNote) -> bool {
        let raft = &mut self.raw.raft;
        let (term, context) = (raft.term, Bytes::from(note.encode_to_vec()));
        let is_first = |entry: &&mut Entry| entry.term == term && entry.data.is_empty();
        let unstable = &mut raft.raft_log.unstable;
        let Some(first) = unstable.entries.iter_mut().find(is_first) else { return false };
        let index = first.index;
        first.context = context.clone();
        unstable.entries_size += context.len();
        let copies = raft.msgs.iter_mut().flat_map(|message| message.entries.iter_mut());
        copies.filter(is_first).for_each(|copy| copy.context = context.clone());
        self.repair.note_logged(index, term, note.clone());
        true
    }

    /// Raft does not take it while the leadership is being transferred.
    fn append_note(&mut self, note: LeaderNote) {
        let (raft, context) = (&mut self.raw.raft, note.encode_to_vec().into());
        let proposal =
            wire::proposal(self.config.member, EntryType::EntryNormal, Bytes::new(), context);
        if raft.step(proposal).is_ok() {
            self.repair.note_logged(raft.raft_log.last_index(), raft.term, note);
        }
    }

    /// Takes the tables of the applier. The shell does so before the first turn, so that no message is judged without them.
    pub fn set_tables(&mut self, tables: Arc<Tables>) {
        let tables = self.view().lost_tables().map_or(tables, LostTables::tables);
        let Some(old) = self.tables.replace(Arc::clone(&tables)) else { return };
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader || Arc::ptr_eq(&old.repairs, &tables.repairs) {
            return;
        }
        for member in tables.members.iter().map(|member| member.member_id()) {
            let is_readmitted = tables.repairs.under_way(member).is_some()
                && old.repairs.registration(member) != tables.repairs.registration(member);
            if is_readmitted && member.0 != raft.id {
                // Raft never lowers what a follower has acknowledged.
                let unknown = Progress::new(raft.raft_log.last_index() + 1, raft.max_inflight);
                raft.msgs.retain(|message| message.to != member.0);
                if let Some(progress) = raft.mut_prs().get_mut(member.0) {
                    *progress = unknown;
                }
            }
        }
    }
}
