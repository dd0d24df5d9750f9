//! ReadIndex rounds: reads that wait for a confirmation of leadership.
//!
//! Each attempt has a context that is never used again: raft drops a repeated one silently, and
//! a reused one could take the acknowledgements of an earlier round. Raft forgets rounds in many
//! cases (no leader, a new term, a lost message), so each is lost when leader or term change or after a
//! timeout; the caller then begins a new one.
//!
//! A ReadIndex request of another member may arrive twice. Late acknowledgements of the first would confirm the second,
//! and all requests between them, although another member may have become the leader since. So the leader adds a number
//! of its own to the context of each request, and removes it from the answer:
//!
//! ```text
//! follower ── MsgReadIndex A ──▶ leader ── heartbeat A+7 ──▶ all ── answers to A+7 ──▶ leader ── MsgReadIndexResp A ──▶ follower
//! ```
//!
//! If the leader and the member that asks are a quorum, as with three voters, no heartbeat is needed. That member has sent its
//! request after the read began, to the leader of its term. So at that time its term was not above the leader's, and neither was
//! the leader's own when the request arrived: no quorum can have elected a later leader before the read began.

use std::collections::VecDeque;

use raft::StateRole;
use state::mutants::{self, Mutant};
use state::{LogIndex, MemberId};

use crate::messages::{ConsensusOutput, ReadRound};

use crate::consensus::raft_adapter::wire::{Message, MessageType};
use crate::consensus::{Consensus, Emit};

/// Bytes of a context: three numbers.
const CONTEXT_BYTES: usize = 24;

/// Rounds without an answer.
#[derive(Debug)]
pub(crate) struct Reads {
    member: MemberId,
    /// Different for every start of the member.
    seed: u64,
    rounds_max: usize,
    attempts: u64,
    /// Rounds that raft has been asked for, oldest first.
    asked: VecDeque<Round>,
    /// Rounds that raft cannot answer yet.
    waiting: VecDeque<Round>,
    /// The leadership in which the rounds were asked for.
    leadership: Leadership,
}

/// The leader and its term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// 0 if nobody is known to.
    pub(crate) leader: u64,
}

#[derive(Clone, Copy, Debug)]
struct Round {
    id: ReadRound,
    attempt: u64,
    ticks: usize,
}

impl Reads {
    pub(crate) fn new(member: MemberId, seed: u64, rounds_max: usize) -> Reads {
        Reads {
            member,
            seed,
            rounds_max,
            attempts: 0,
            asked: VecDeque::new(),
            waiting: VecDeque::new(),
            leadership: Leadership::default(),
        }
    }

    /// Takes a round; returns it if too many wait.
    pub(crate) fn push(&mut self, id: ReadRound) -> Result<(), ReadRound> {
        if self.len() >= self.rounds_max && !mutants::is(Mutant::ReadsUnlimited) {
            return Err(id);
        }
        self.waiting.push_back(Round { id, attempt: 0, ticks: 0 });
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.asked.len() + self.waiting.len()
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// A context for a ReadIndex request that no read waits for.
    fn next_context(&mut self) -> Vec<u8> {
        self.attempts += 1;
        self.context(self.attempts)
    }

    /// Makes the ReadIndex request of another member unique, even if it arrives twice.
    pub(crate) fn make_context_unique(&mut self, request: &mut Message) {
        if mutants::is(Mutant::DuplicateReadIndexConfirmed) {
            return;
        }
        let context = self.next_context();
        for entry in request.mut_entries().iter_mut() {
            entry.data = [&*entry.data, context.as_slice()].concat().into();
        }
    }

    /// The context of the next round to ask raft for.
    pub(crate) fn ask(&mut self) -> Option<Vec<u8>> {
        let mut round = self.waiting.pop_front()?;
        self.attempts += 1;
        round.attempt = if mutants::is(Mutant::ReadContextRepeats) { 1 } else { self.attempts };
        self.asked.push_back(round);
        Some(self.context(round.attempt))
    }

    /// The round that a context belongs to, once.
    pub(crate) fn answered(&mut self, context: &[u8]) -> Option<ReadRound> {
        let at = self.asked.iter().position(|r| self.context(r.attempt) == context)?;
        self.asked.remove(at).map(|round| round.id)
    }

    /// Loses all rounds that were asked for under another leader or in another term.
    pub(crate) fn leadership_changed(
        &mut self,
        leadership: Leadership,
        lost: &mut dyn FnMut(ReadRound),
    ) {
        if self.leadership != leadership {
            self.leadership = leadership;
            self.asked.drain(..).for_each(|round| lost(round.id));
        }
    }

    /// Loses the rounds that are `ticks_max` old.
    pub(crate) fn tick(&mut self, ticks_max: usize, lost: &mut dyn FnMut(ReadRound)) {
        for rounds in [&mut self.asked, &mut self.waiting] {
            rounds.iter_mut().for_each(|round| round.ticks += 1);
            rounds.retain(|round| {
                let keep = round.ticks < ticks_max;
                if !keep {
                    lost(round.id);
                }
                keep
            });
        }
    }

    fn context(&self, attempt: u64) -> Vec<u8> {
        [self.member.0, self.seed, attempt].iter().flat_map(|number| number.to_le_bytes()).collect()
    }
}

impl Consensus {
    /// Responds to the ReadIndex request of another member if the two are a quorum. Returns whether it did.
    pub(in crate::consensus) fn confirm_with_sender(&mut self, request: &mut Message) -> bool {
        // The bug needs a round of heartbeats, which three voters would never use.
        if mutants::is(Mutant::DuplicateReadIndexConfirmed) {
            return false;
        }
        let raft = &mut self.raw.raft;
        let is_confirmed = raft.state == StateRole::Leader
            && raft.commit_to_current_term()
            && raft.prs().has_quorum(&[raft.id, request.from].into_iter().collect());
        if is_confirmed {
            let mut response = Message::default();
            response.set_msg_type(MessageType::MsgReadIndexResp);
            (response.from, response.to) = (raft.id, request.from);
            (response.term, response.index) = (raft.term, raft.raft_log.committed);
            response.set_entries(request.take_entries());
            raft.msgs.push(response);
        }
        is_confirmed
    }

    /// Asks raft for the rounds that wait, if a leader can answer.
    pub(in crate::consensus) fn ask_reads(&mut self, emit: Emit<'_>) {
        let raft = &self.raw.raft;
        let leadership = Leadership { term: raft.term, leader: raft.leader_id };
        self.reads
            .leadership_changed(leadership, &mut |round| emit(ConsensusOutput::ReadLost(round)));
        if !self.reads.has_waiting() {
            return;
        }
        // They wait for a leader as long as their timeout allows. One that has not committed an entry of its term yet would
        // ignore the ReadIndex request.
        if raft.leader_id == 0 || !raft.commit_to_current_term() || self.repair.is_fenced() {
            return;
        }
        if mutants::is(Mutant::ReadWithoutRound) {
            let index = LogIndex(raft.raft_log.committed);
            while let Some(context) = self.reads.ask() {
                let round = self.reads.answered(&context).expect("it was just asked");
                emit(ConsensusOutput::ReadAt { round, index });
            }
        }
        while let Some(context) = self.reads.ask() {
            self.raw.read_index(context);
        }
    }
}

/// Undoes [`Reads::make_context_unique`] in the answer.
pub(crate) fn restore_context(answer: &mut Message) {
    if mutants::is(Mutant::DuplicateReadIndexConfirmed) {
        return;
    }
    for entry in answer.mut_entries().iter_mut() {
        let asked_bytes = entry.data.len().saturating_sub(CONTEXT_BYTES);
        entry.data.truncate(asked_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_are_unique_per_attempt_and_answered_once() {
        let mut reads = Reads::new(MemberId(1), 2, 10);
        reads.push(ReadRound(7)).expect("space");
        reads.push(ReadRound(8)).expect("space");
        let (first, second) = (reads.ask().expect("one"), reads.ask().expect("two"));
        assert_ne!(first, second);
        assert_eq!(reads.answered(&second), Some(ReadRound(8)));
        assert_eq!(reads.answered(&second), None);
        let mut lost = Vec::new();
        let leadership = Leadership { term: 5, leader: 1 };
        reads.leadership_changed(leadership, &mut |id| lost.push(id));
        assert_eq!(lost, [ReadRound(7)]);
        assert_eq!(reads.answered(&first), None, "an answer to a lost round");
    }
}
