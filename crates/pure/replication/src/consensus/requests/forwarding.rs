//! Commands on their way to the leader, and what happens to them when the leader changes.
//!
//! ```text
//! client ─▶ follower ── Commands, term 4 ─▶ leader of term 4 ─▶ log ─▶ every member applies ─▶ the follower answers its client
//!              │◀────── Refused, term 4 ──────┘ if it does not lead in term 4 (any more)
//!              └─ keeps a copy until the command is committed
//! ```
//!
//! # Why no command is logged twice
//!
//! A command enters the log only in the term in which its member sent it. Once an entry of a later term is committed, no
//! further entry of the earlier term can be: what has not been committed before is lost, and may be proposed again. The
//! same holds for a refused command, because a message arrives at most once. The copies make this possible; a leader
//! keeps them as well, since it may lose its term.
//!
//! If only a message was lost and the leader has not changed, the member cannot know whether the command is in the log.
//! The client waits until its request times out.

use std::collections::BTreeMap;

use bytes::Bytes;
use state::command::Command;
use state::mutants::{self, Mutant};
use state::outcome::Refusal;
use state::{FormatLevel, MemberId, RequestId, Term};

use crate::limits::BATCH_BYTES_MAX;
use crate::messages::{ConsensusOutput, PeerLane, ProposalError};
use crate::peer::{ForwardedCommand, ForwardedCommands, PeerMessage, ToConsensus};

use super::proposals::{Proposal, Proposals};
use crate::consensus::raft_adapter::wire::{Entry, EntryType};
use crate::consensus::{Consensus, Emit};

/// Commands of this member that may be in the log, but are not known to be committed.
#[derive(Debug)]
pub(crate) struct Unconfirmed {
    commands: BTreeMap<RequestId, Sent>,
    bytes: usize,
    bytes_max: usize,
    /// The term of the last committed entry.
    committed_term: u64,
}

#[derive(Debug)]
struct Sent {
    /// The only term in which it can be in the log.
    term: u64,
    proposal: Proposal,
}

impl Unconfirmed {
    pub(crate) fn new(bytes_max: usize) -> Unconfirmed {
        Unconfirmed { commands: BTreeMap::new(), bytes: 0, bytes_max, committed_term: 0 }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes > self.bytes_max && !mutants::is(Mutant::UnconfirmedUnlimited)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn insert(&mut self, term: u64, proposal: Proposal) {
        self.bytes += proposal.command.len();
        self.commands.insert(proposal.request, Sent { term, proposal });
    }

    fn remove(&mut self, request: RequestId) -> Option<Proposal> {
        let Sent { proposal, .. } = self.commands.remove(&request)?;
        self.bytes -= proposal.command.len();
        Some(proposal)
    }

    /// The command did not enter the log in this term.
    fn take_refused(&mut self, request: RequestId, term: u64) -> Option<Proposal> {
        // A late message about an earlier term says nothing about this one.
        let counts = |sent: &&Sent| sent.term == term || mutants::is(Mutant::LateRefusalCounts);
        self.commands.get(&request).filter(counts)?;
        self.remove(request)
    }

    /// Forgets the commands of a committed entry, and returns those that it proves lost.
    pub(crate) fn committed(&mut self, entry: &Entry) -> Vec<Proposal> {
        if self.commands.is_empty() {
            self.committed_term = entry.term;
            return Vec::new();
        }
        if entry.get_entry_type() == EntryType::EntryNormal {
            for request in state::command::request_ids(&entry.data) {
                self.remove(request);
            }
        }
        if entry.term == self.committed_term {
            return Vec::new();
        }
        self.committed_term = entry.term;
        let lost = self
            .commands
            .iter()
            .filter(|(_, sent)| sent.term < entry.term || mutants::is(Mutant::CommandTakenForLost));
        let lost: Vec<RequestId> = lost.map(|(request, _)| *request).collect();
        lost.into_iter().filter_map(|request| self.remove(request)).collect()
    }

    /// A snapshot replaces the entries that may contain the commands, so their outcome stays unknown.
    pub(crate) fn forget(&mut self) {
        (self.commands, self.bytes) = (BTreeMap::new(), 0);
    }

    /// Forgets commands whose requests have timed out. Older ones have smaller ids.
    pub(crate) fn tick(&mut self, proposals: &Proposals, ticks_max: usize) {
        while let Some((request, sent)) = self.commands.first_key_value()
            && proposals.is_expired(&sent.proposal, ticks_max)
        {
            let request = *request;
            self.remove(request);
        }
    }
}

impl Consensus {
    /// Takes a command of a client, or of this member itself.
    pub(in crate::consensus) fn take_local(
        &mut self,
        request: RequestId,
        command: Bytes,
        emit: Emit<'_>,
    ) {
        let me = self.config.member;
        if self.unconfirmed.is_full() || !self.proposals.push(request, command, me) {
            emit(ConsensusOutput::Refused { request, why: ProposalError::Overloaded });
        }
    }

    /// Takes a command that must never be forwarded.
    pub(in crate::consensus) fn take_as_leader(
        &mut self,
        term: Term,
        request: RequestId,
        command: Bytes,
        emit: Emit<'_>,
    ) {
        if self.leads_in() == Some(term.0)
            && !self.proposals.push_as_leader(request, command, self.config.member, term.0)
        {
            emit(ConsensusOutput::Refused { request, why: ProposalError::Overloaded });
        }
    }

    /// Takes commands that another member has forwarded. Commands that cannot be read are refused: every member would
    /// stop when it applies them.
    pub(in crate::consensus) fn take_forwarded(
        &mut self,
        from: MemberId,
        forwarded: ForwardedCommands,
        emit: Emit<'_>,
    ) {
        let ForwardedCommands { origin, term, commands } = forwarded;
        if origin != from {
            tracing::debug!(%from, %origin, "dropped commands that name another sender");
            return;
        }
        let term = match self.leads_in() {
            Some(present) if mutants::is(Mutant::LateCommandTaken) => Term(present),
            _ => term,
        };
        let is_leader = self.leads_in() == Some(term.0);
        for ForwardedCommand { request, command } in commands {
            if !is_leader {
                refuse_forwarded(origin, term, request, ProposalError::NoLeader, emit);
            } else if !self.is_loggable(from, &command) {
                refuse_forwarded(origin, term, request, ProposalError::Unknown, emit);
            } else if !self.proposals.push_forwarded(request, command, origin, term.0) {
                refuse_forwarded(origin, term, request, ProposalError::Overloaded, emit);
            }
        }
    }

    fn is_loggable(&self, from: MemberId, command: &Bytes) -> bool {
        match Command::read(command.clone()) {
            Ok(command) if command.operation.as_ref().is_some_and(|it| self.may_log(it)) => {
                return true;
            }
            Ok(_) => {
                tracing::warn!(%from, "refused a forwarded command above the format level of a member")
            }
            Err(error) => tracing::warn!(%from, "refused a forwarded command: {error}"),
        }
        false
    }

    /// The term in which this member leads.
    fn leads_in(&self) -> Option<u64> {
        let is_leader = self.status().is_leader && !self.membership.is_leaving();
        is_leader.then_some(self.raw.raft.term)
    }

    /// Refuses forwarded commands of a term in which this member no longer leads. Their members propose them again.
    pub(super) fn return_forwarded(&mut self, emit: Emit<'_>) {
        let returned = self.proposals.take_forwarded_unless(self.leads_in(), self.config.member);
        for Proposal { request, origin, .. } in returned.commands {
            refuse_forwarded(origin, Term(returned.term), request, ProposalError::NoLeader, emit);
        }
    }

    /// Rejects the commands that the state would reject for full members. Clients that retry would fill the log with them.
    pub(super) fn reject_new_data(&mut self, emit: Emit<'_>) {
        let Some(tables) = &self.tables else { return };
        let is_any_full = self.disk_room.is_used_up() || !tables.alarms.full_members().is_empty();
        if !is_any_full || !tables.is_out_of_space() {
            return;
        }
        let is_rejected = |proposal: &Proposal| {
            proposal.operation().is_some_and(|it| tables.check_alarms(&it) == Err(Refusal::NoSpace))
        };
        let (rejected, rest): (Vec<_>, Vec<_>) =
            self.proposals.take_all().into_iter().partition(is_rejected);
        self.proposals.retry(rest.into_iter());
        let is_known = tables.format_level >= FormatLevel::REPAIR;
        let why = if is_known { ProposalError::NoSpace } else { ProposalError::Overloaded };
        for Proposal { request, origin, .. } in rejected {
            if origin == self.config.member {
                emit(ConsensusOutput::Refused { request, why: ProposalError::NoSpace });
            } else {
                refuse_forwarded(origin, Term(self.raw.raft.term), request, why, emit);
            }
        }
    }

    /// Sends all waiting commands to the leader.
    pub(super) fn forward(&mut self, leader: MemberId, emit: Emit<'_>) {
        let term = self.raw.raft.term;
        let (origin, mut commands, mut bytes) = (self.config.member, Vec::new(), 0);
        let mut send = |commands: &mut Vec<ForwardedCommand>| {
            let commands = std::mem::take(commands);
            let batch = ForwardedCommands { origin, term: Term(term), commands };
            let message = PeerMessage::Consensus(ToConsensus::Commands(batch)).encode();
            emit(ConsensusOutput::Send { to: leader, lane: PeerLane::Log, message });
        };
        for proposal in self.proposals.take_all() {
            let (request, command) = (proposal.request, proposal.command.clone());
            if bytes + command.len() > BATCH_BYTES_MAX && !commands.is_empty() {
                send(&mut commands);
                bytes = 0;
            }
            bytes += command.len();
            commands.push(ForwardedCommand { request, command });
            self.unconfirmed.insert(term, proposal);
        }
        if !commands.is_empty() {
            if mutants::is(Mutant::CommandSentTwice) {
                send(&mut commands.clone());
            }
            send(&mut commands);
        }
    }

    /// The leader has refused a command of this member.
    pub(in crate::consensus) fn forwarded_refused(
        &mut self,
        request: RequestId,
        term: Term,
        why: ProposalError,
        emit: Emit<'_>,
    ) {
        let Some(proposal) = self.unconfirmed.take_refused(request, term.0) else { return };
        if why == ProposalError::NoLeader {
            self.liveness.note_ended_term(term.0);
            self.proposals.retry(std::iter::once(proposal));
        } else {
            emit(ConsensusOutput::Refused { request, why });
        }
    }
}

fn refuse_forwarded(
    origin: MemberId,
    term: Term,
    request: RequestId,
    why: ProposalError,
    emit: Emit<'_>,
) {
    let message = PeerMessage::Consensus(ToConsensus::Refused { request, term, why }).encode();
    emit(ConsensusOutput::Send { to: origin, lane: PeerLane::Control, message });
}
