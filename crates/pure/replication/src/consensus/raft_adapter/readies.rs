//! Handles raft's Readies: step 4 of a turn.
//!
//! A Ready joins the next write, its messages are sent or wait, its committed entries go to the applier.

use state::mutants::{self, Mutant};
use state::{LogIndex, MemberId, Term};

use crate::messages::{ConsensusOutput, EntryId, PeerLane};
use crate::wal::{LogRecord, SnapshotMark, Writer};

use super::wire::{self, Entry, EntryType, Message, MessageType};
use crate::consensus::log::pipeline::{DelayedMessages, TermReady};
use crate::consensus::requests::reads;
use crate::consensus::{Consensus, Emit};

impl Consensus {
    /// Handles one Ready. Between `ready` and `advance_append_async` raft must not be called.
    pub(in crate::consensus) fn handle_ready(&mut self, emit: Emit<'_>) {
        let mut ready = self.raw.ready();
        let number = ready.number();
        if !ready.snapshot().is_empty() {
            self.begin_install(number, ready.snapshot());
        }
        let storage = self.raw.mut_store();
        let pipeline = &mut self.pipeline;
        let entries = ready.take_entries();
        if let Some(first) = entries.first() {
            if first.index <= storage.last() {
                pipeline.truncated = number;
            }
            let is_batch = |entry: &Entry| {
                entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty()
            };
            // A recovery renews the leases at the time of the last batch, so the clock must continue there, whoever leads.
            let resets_time = |entry: &Entry| is_batch(entry) || Term(entry.term).is_of_recovery();
            if pipeline.truncated == number || entries.iter().any(resets_time) {
                self.unlogged_time.log_changed();
            }
            storage.append(&entries);
            log_entries(&mut pipeline.pending, first.index, &entries);
        }
        let must_sync = ready.must_sync();
        let changes_membership =
            ready.hs().is_some_and(|hard| self.log_hard_state(number, hard, must_sync));
        let pipeline = &mut self.pipeline;
        if must_sync || changes_membership {
            pipeline.written = number;
            pipeline.must_write = true;
        }
        if pipeline.must_write {
            pipeline.pending_ready = number;
        }
        self.send_messages(&mut ready, emit);
        for read in ready.take_read_states() {
            // The marker has the commit index. Without it, a member that restarts alone would serve older data than it does now.
            if read.index > self.pipeline.durable_commit && !self.raw.raft.prs().is_singleton() {
                self.pipeline.hurry_marker();
            }
            if let Some(round) = self.reads.answered(&read.request_ctx) {
                emit(ConsensusOutput::ReadAt { round, index: LogIndex(read.index) });
            }
        }
        self.apply_queue.push(ready.take_committed_entries());
        self.raw.advance_append_async(ready);
        if self.pipeline.written <= self.pipeline.durable {
            // Nothing of it waits for the disk. Raft keeps a record of each Ready until told so.
            self.raw.on_persist_ready(number);
        }
    }

    /// Adds term, vote and commit index to the next write. Returns whether the commit index includes a new change of the
    /// membership: then it must become durable.
    fn log_hard_state(&mut self, number: u64, hard: &wire::HardState, must_sync: bool) -> bool {
        let pipeline = &mut self.pipeline;
        if hard.term != pipeline.term.term {
            pipeline.term = TermReady { term: hard.term, ready: number };
        }
        if must_sync && has_new_term_or_vote(&self.writer, hard) {
            let mut logged = wire::hard_to_log(hard);
            if mutants::is(Mutant::VoteNotLogged) {
                logged.vote = 0;
            }
            pipeline.pending.hard = Some(logged);
            pipeline.pending.commit = None;
        } else if let Some(pending) = &mut pipeline.pending.hard {
            pending.commit = hard.commit;
        } else {
            pipeline.pending.commit = Some(hard.commit);
        }
        self.apply_queue.note_commit(number, hard.commit, self.raw.raft.store())
    }

    fn send_messages(&mut self, ready: &mut raft::Ready, emit: Emit<'_>) {
        // A leader sends entries before its own disk has them, but not before its term is durable.
        let term = if mutants::is(Mutant::TermNotDurable) { 0 } else { self.pipeline.term.ready };
        self.send(term, ready.take_messages(), emit);
        let (promises, mut others): (Vec<_>, Vec<_>) =
            ready.take_persisted_messages().into_iter().partition(is_promise);
        for message in &mut others {
            if !mutants::is(Mutant::EarlyAnswerNotCapped) {
                message.commit = message.commit.min(self.pipeline.durable_commit);
            }
        }
        self.send(0, others, emit);
        let is_early = mutants::is(Mutant::AcknowledgedEarly);
        self.send(if is_early { 0 } else { self.pipeline.written }, promises, emit);
    }

    /// A snapshot of the leader replaces log and data.
    fn begin_install(&mut self, number: u64, snapshot: &wire::Snapshot) {
        let index = self.raw.mut_store().reset(snapshot);
        self.unlogged_time.log_changed();
        self.membership.note_change(index);
        self.replacement.begin_install(index);
        let metadata = snapshot.get_metadata();
        let conf_state = wire::encode_conf_state(metadata.get_conf_state());
        let mark = SnapshotMark { index, term: metadata.term, conf_state };
        let pipeline = &mut self.pipeline;
        pipeline.pending.entries.clear();
        pipeline.pending.snapshot = Some(mark.clone());
        pipeline.truncated = number;
        self.apply_queue.begin_install(number, mark);
    }

    /// Sends messages once this Ready is durable: they promise what it holds.
    pub(in crate::consensus) fn send(
        &mut self,
        ready: u64,
        messages: Vec<Message>,
        emit: Emit<'_>,
    ) {
        if messages.is_empty() {
            return;
        }
        if ready > self.pipeline.durable {
            self.pipeline.delayed.push_back(DelayedMessages { ready, messages });
            return;
        }
        for mut message in messages {
            // A recovery has begun while it waited. Its evidence would describe the new log.
            if self.recovering.is_of_other_lineage(self.view(), &message) {
                continue;
            }

            let to = MemberId(message.to);
            let kind = message.get_msg_type();
            if kind == MessageType::MsgReadIndexResp {
                reads::restore_context(&mut message);
            }
            // Raft sends a snapshot only to a member that has responded, and waits for a report of each.
            if kind != MessageType::MsgSnapshot && self.is_too_old(to) {
                continue;
            }
            if kind == MessageType::MsgAppend {
                self.flow.send(&self.raw.raft, &mut message);
            }
            let encoded =
                wire::encode(&self.repair.evidence_for_message(self.view(), &message), &message);
            if kind == MessageType::MsgSnapshot {
                let metadata = message.get_snapshot().get_metadata();
                let (index, term) = (LogIndex(metadata.index), Term(metadata.term));
                let entry = EntryId { index, term };
                self.snapshot_transfers.begin();
                emit(ConsensusOutput::SendSnapshot { to, entry, message: encoded });
                continue;
            }
            // An append that overtook another would be refused, and cost a round.
            let is_append = kind == MessageType::MsgAppend;
            let lane = if is_append { PeerLane::Log } else { PeerLane::Control };
            emit(ConsensusOutput::Send { to, lane, message: encoded });
        }
    }
}

/// Whether a message promises that something is durable. Answers to heartbeats and requests for a read do not: they may
/// overtake the disk, so that a slow disk neither delays reads nor looks like a lost member.
fn is_promise(message: &Message) -> bool {
    use MessageType::{MsgAppendResponse, MsgHeartbeatResponse, MsgReadIndex, MsgReadIndexResp};
    let refuses_entries = message.reject && message.get_msg_type() == MsgAppendResponse;
    if refuses_entries && mutants::is(Mutant::TruncationForgotten) {
        return false;
    }
    !matches!(message.get_msg_type(), MsgHeartbeatResponse | MsgReadIndex | MsgReadIndexResp)
}

/// Whether term or vote differ from those in the log.
fn has_new_term_or_vote(writer: &Writer, hard: &wire::HardState) -> bool {
    let logged = writer.hard();
    logged.term != hard.term || logged.vote != hard.vote
}

/// Adds entries to a log record; they replace those at and above the first of them.
fn log_entries(log_record: &mut LogRecord, first: u64, entries: &[Entry]) {
    if log_record.entries.is_empty() || first <= log_record.first_index {
        log_record.entries.clear();
        log_record.first_index = first;
    }
    let keep = usize::try_from(first - log_record.first_index).unwrap_or(usize::MAX);
    log_record.entries.truncate(keep);
    log_record.entries.extend(entries.iter().map(wire::to_log));
}
