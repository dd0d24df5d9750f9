//! The way of another member's message into raft. What raft must not see is dropped here.

use bytes::Bytes;
use state::{LogIndex, MemberId};

use super::admit::{self, Inadmissible};
use super::wire::{self, Message, MessageType};
use crate::consensus::Consensus;
use crate::consensus::data_loss::repair::evidence::Evidence;
use crate::consensus::data_loss::repair::notes::Notes;
use crate::consensus::log::flow;
use crate::identity::Outdated;
use crate::messages::Fatal;

impl Consensus {
    pub(in crate::consensus) fn take_raft_message(
        &mut self,
        from: MemberId,
        mut bytes: Bytes,
    ) -> Result<(), Fatal> {
        let evidence = Evidence::take(&mut bytes);
        let message = wire::decode(&bytes).ok().filter(|message| message.from == from.0);
        let Some(message) = message else {
            self.invalid_messages += 1;
            tracing::debug!(%from, "dropped a message that cannot be decoded, or names another sender");
            return Ok(());
        };
        let kind = message.get_msg_type();
        if self.is_campaign_unsafe() && kind == MessageType::MsgTimeoutNow {
            return Ok(());
        }
        self.with_recovery(|it, log| it.note_for_attempt(log, &message));
        if self.recovering.is_of_other_lineage(self.view(), &message) {
            return Ok(());
        }
        if self.is_of_other_history(from)
            || self.is_too_old(from)
            || !self.with_repair(|it, log| it.accepts(log, &message, evidence.as_ref()))
        {
            self.note_unknown_member(from);
            return Ok(());
        }
        match admit::admit(&self.raw.raft, &message) {
            Ok(())
                if !evidence.is_some_and(|it| {
                    self.repair.commits_lost_entry(self.view(), &message, &it)
                }) =>
            {
                if evidence.is_some_and(|it| it.is_fenced) {
                    self.liveness.note_fenced_message(from, kind);
                } else {
                    self.liveness.note_message(from, kind);
                }
                self.step(from, message)
            }
            Ok(()) | Err(Inadmissible::LogLost) => {
                let (last, known) = (self.last_entry().index, LogIndex(message.commit));
                let proof = Outdated::LostEntries { member: self.config.member, last, known };
                let can_admit = evidence.is_some_and(|it| it.has_repair_level());
                self.with_repair(|it, log| it.fence(log, proof, can_admit))?;
            }
            Err(error) => {
                self.invalid_messages += 1;
                tracing::debug!(%from, "dropped a message: {error}");
            }
        }
        Ok(())
    }

    fn step(&mut self, from: MemberId, mut message: Message) {
        let kind = message.get_msg_type();
        if kind == MessageType::MsgAppend
            && (self.is_backlog_full() || self.disk_room.is_reclaiming)
        {
            return;
        }
        if kind == MessageType::MsgSnapshot
            && (self.repair.is_stalled(self.view()) || self.is_older_than_requested(&message))
        {
            return;
        }
        if self.is_served_request(&message) {
            return;
        }
        let is_empty_append = kind == MessageType::MsgAppend && message.entries.is_empty();
        match kind {
            MessageType::MsgAppend => {
                self.leave_out_new_entries(&mut message);
                flow::skip_committed(&self.raw.raft, &mut message);
            }
            MessageType::MsgHeartbeat => self.unlogged_time.leader_is_active(),
            MessageType::MsgHeartbeatResponse => self.note_heartbeat_response(from),
            MessageType::MsgReadIndex => self.reads.make_context_unique(&mut message),
            _ => {}
        }
        self.note_unknown_member(MemberId(message.from));
        self.cancel_snapshot_request(&message);
        self.ask_instead_of_appending(&message);
        if kind == MessageType::MsgReadIndex && self.confirm_with_sender(&mut message) {
            return;
        }
        let (committed, sent) = (self.raw.raft.raft_log.committed, self.raw.raft.msgs.len());
        let notes = Notes::of(message.entries.iter());
        let is_acknowledgement = kind == MessageType::MsgAppendResponse
            && !message.reject
            && message.term == self.raw.raft.term;
        let index = message.index;
        if let Err(error) = self.raw.step(message) {
            tracing::debug!("raft declined a message: {error}");
        }
        if is_acknowledgement && self.raw.raft.state == raft::StateRole::Leader {
            self.flow.acknowledged(&mut self.raw.raft, from.0, index);
        }
        self.with_repair(|it, log| it.keep_notes(log, notes));
        if self.raw.raft.leader_id == from.0
            && matches!(kind, MessageType::MsgHeartbeat | MessageType::MsgAppend)
        {
            self.liveness.note_leader_message();
        }
        // The leader has only announced a commit, and a response would only wake it. If it lacks an acknowledgement, it
        // repeats the message after the next heartbeat; that one commits nothing new, and gets its response.
        if is_empty_append && self.raw.raft.raft_log.committed > committed {
            self.raw.raft.msgs.truncate(sent);
        }
    }
}
