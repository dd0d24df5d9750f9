//! Commands that wait for a place in the log. While the disk is busy they collect, and then become one
//! entry: group commit without a timer. Without a leader they wait for one; see [`super::forwarding`].
//!
//! Commands also wait while the quorum is [behind](super::uncommitted). The leader's own commands
//! about leases pass them: no client has a response to a waiting command, so every order is valid.
//!
//! Without room on the disk, commands that add data stay out of the log. The rest of it is for those that lead out.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::StateRole;
use state::alarms::cost;
use state::command::{Command, Operation, begin_batch, push_command, pushed_bytes};
use state::mutants::{self, Mutant};
use state::{ClusterTime, MemberId, RequestId};

use crate::limits::BATCH_BYTES_MAX;
use crate::messages::{ConsensusOutput, ProposalError};

use super::uncommitted::LogProgress;
use crate::consensus::raft_adapter::wire::{self, EntryType};
use crate::consensus::{Consensus, Emit};

/// Commands that have no place in the log yet, in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    waiting: VecDeque<Proposal>,
    bytes: usize,
    /// What this member has decided as the leader. It goes first, and is never proposed again.
    of_leader: VecDeque<Proposal>,
    of_leader_bytes: usize,
    /// The limit of each of the two queues.
    bytes_max: usize,
    /// The term in which some of them were forwarded by other members, or decided by this one as the leader. They may enter the log
    /// in this term only.
    bound_to: Option<u64>,
    /// Ticks since the start.
    ticks: usize,
}

/// A command that waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) request: RequestId,
    /// See [`state::command::Command`].
    pub(crate) command: Bytes,
    /// The member whose client waits for the outcome.
    pub(crate) origin: MemberId,
    /// The tick at which it came.
    since: usize,
    /// `None` until a lack of room makes it worth decoding the command.
    adds_data: Option<bool>,
}

impl Proposal {
    pub(crate) fn operation(&self) -> Option<Operation> {
        Command::read(self.command.clone()).ok()?.operation
    }
}

/// An encoded batch and how many commands it holds.
pub(crate) struct ProposedBatch {
    pub(crate) bytes: Bytes,
    /// With those of the leader.
    pub(crate) commands: usize,
}

impl Proposals {
    pub(crate) fn new(bytes_max: usize) -> Proposals {
        Proposals { bytes_max, ..Proposals::default() }
    }

    /// Takes a command; returns whether it fits.
    pub(crate) fn push(&mut self, request: RequestId, command: Bytes, origin: MemberId) -> bool {
        if !self.can_queue(self.bytes, &command) {
            return false;
        }
        self.bytes += command.len();
        let since = self.ticks;
        self.waiting.push_back(Proposal { request, command, origin, since, adds_data: None });
        true
    }

    fn can_queue(&self, queued_bytes: usize, command: &Bytes) -> bool {
        // An empty queue takes a command of any size.
        queued_bytes == 0
            || queued_bytes + command.len() <= self.bytes_max
            || mutants::is(Mutant::WaitingUnlimited)
    }

    /// Takes a command that another member has forwarded in `term`.
    pub(crate) fn push_forwarded(
        &mut self,
        request: RequestId,
        command: Bytes,
        origin: MemberId,
        term: u64,
    ) -> bool {
        self.bound_to = Some(term);
        self.push(request, command, origin)
    }

    /// Takes a command that this member has decided as the leader of `term`.
    pub(crate) fn push_as_leader(
        &mut self,
        request: RequestId,
        command: Bytes,
        me: MemberId,
        term: u64,
    ) -> bool {
        if !self.can_queue(self.of_leader_bytes, &command) {
            return false;
        }

        self.bound_to = Some(term);
        self.of_leader_bytes += command.len();
        let since = self.ticks;
        self.of_leader.push_back(Proposal { request, command, origin: me, since, adds_data: None });
        true
    }

    fn drop_of_leader(&mut self, count: usize) {
        for proposal in self.of_leader.drain(..count) {
            self.of_leader_bytes -= proposal.command.len();
        }
    }

    /// Takes back commands that did not enter the log, in their order.
    pub(crate) fn retry(&mut self, lost: impl DoubleEndedIterator<Item = Proposal>) {
        for proposal in lost.rev() {
            self.bytes += proposal.command.len();
            self.waiting.push_front(proposal);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.of_leader.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Drops the commands that have waited for `ticks_max`: their clients have been told that it took too long.
    pub(crate) fn tick(&mut self, ticks_max: usize) {
        self.ticks += 1;
        while self.waiting.front().is_some_and(|first| self.is_expired(first, ticks_max)) {
            self.take_waiting(1).for_each(drop);
        }
        while self.of_leader.front().is_some_and(|first| self.is_expired(first, ticks_max)) {
            self.drop_of_leader(1);
        }
    }

    pub(crate) fn is_expired(&self, proposal: &Proposal, ticks_max: usize) -> bool {
        proposal.since + ticks_max < self.ticks
    }

    /// Moves the commands that add data to the end, and returns the number of the others. No client has a response to any of them, so
    /// every order is valid.
    fn defer_new_data(&mut self) -> usize {
        for proposal in self.waiting.iter_mut().filter(|it| it.adds_data.is_none()) {
            proposal.adds_data = Some(proposal.operation().is_some_and(|it| cost(&it) > 0));
        }
        self.waiting.make_contiguous().sort_by_key(|it| it.adds_data);
        self.waiting.partition_point(|it| it.adds_data == Some(false))
    }

    /// How many of the oldest commands of clients begin within `available_bytes` and one batch.
    fn count_within(&self, available_bytes: u64) -> usize {
        let available_bytes = available_bytes.min(BATCH_BYTES_MAX as u64);
        let mut bytes = 0;
        let begins_within = |proposal: &&Proposal| {
            let start = bytes;
            bytes += proposal.command.len() as u64;
            start < available_bytes
        };
        self.waiting.iter().take_while(begins_within).count()
    }

    /// The commands of the leader, and up to `count_max` of the oldest others, as a batch of
    /// limited size. They stay in the queue.
    pub(crate) fn next_batch(&self, time: ClusterTime, count_max: usize) -> ProposedBatch {
        let candidates = self.of_leader.iter().chain(self.waiting.iter().take(count_max));
        let mut batch = begin_batch(time);
        let (mut commands, mut bytes) = (0, batch.len());
        for Proposal { command, .. } in candidates.clone() {
            if commands > 0 && bytes + command.len() > BATCH_BYTES_MAX {
                break;
            }
            bytes += pushed_bytes(command);
            commands += 1;
        }
        // A buffer that grows copies its commands again, and the entry would keep the unused part.
        batch.reserve(bytes - batch.len());
        for Proposal { command, .. } in candidates.take(commands) {
            push_command(&mut batch, command);
        }
        ProposedBatch { bytes: batch.freeze(), commands }
    }

    /// Takes the `count` commands of a batch out: they are in the log. Returns those of clients.
    pub(crate) fn take_first(&mut self, count: usize) -> impl Iterator<Item = Proposal> {
        let of_leader = count.min(self.of_leader.len());
        self.drop_of_leader(of_leader);
        self.take_waiting(count - of_leader)
    }

    fn take_waiting(&mut self, count: usize) -> impl Iterator<Item = Proposal> {
        let first = self.waiting.drain(..count);
        first.inspect(|proposal| self.bytes -= proposal.command.len())
    }

    /// Leaves the commands of the leader.
    pub(crate) fn take_all(&mut self) -> Vec<Proposal> {
        self.bytes = 0;
        self.waiting.drain(..).collect()
    }

    /// Takes out what other members have forwarded in another term than the one in which this member `leads`. Drops what it has
    /// decided as the leader of that term.
    pub(crate) fn take_forwarded_unless(&mut self, leads: Option<u64>, me: MemberId) -> Returned {
        let Some(term) = self.bound_to.take_if(|term| Some(*term) != leads) else {
            return Returned::default();
        };
        let (forwarded, own) =
            self.take_all().into_iter().partition(|proposal| proposal.origin != me);
        let own: Vec<Proposal> = own;
        self.retry(own.into_iter());
        self.drop_of_leader(self.of_leader.len());
        Returned { term, commands: forwarded }
    }
}

/// Forwarded commands that did not enter the log.
#[derive(Debug, Default)]
pub(crate) struct Returned {
    /// The term in which they were forwarded.
    pub(crate) term: u64,
    pub(crate) commands: Vec<Proposal>,
}

/// What happens to a proposal on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProposalRoute {
    /// This member is the leader.
    Append,
    /// There is no leader, or it changes.
    Wait,
    /// Another member is the leader.
    Forward(MemberId),
    /// This member is being removed: what it forwards it could not answer.
    Refuse,
}

impl Consensus {
    /// Makes one entry of the waiting commands if it fits; returns whether it did.
    pub(in crate::consensus) fn propose(&mut self, emit: Emit<'_>) -> bool {
        self.measure_commits();
        self.return_forwarded(emit);
        self.reject_new_data(emit);
        if self.proposals.is_empty() {
            return false;
        }
        match self.proposal_route() {
            ProposalRoute::Append => {}
            ProposalRoute::Wait => return false,
            ProposalRoute::Forward(leader) => {
                self.forward(leader, emit);
                return false;
            }
            ProposalRoute::Refuse => {
                for Proposal { request, .. } in self.proposals.take_all() {
                    emit(ConsensusOutput::Refused { request, why: ProposalError::NoLeader });
                }
                return false;
            }
        }
        self.note_leadership(true);
        if !self.may_write_more() {
            return false;
        }
        let count_max = self.admitted_commands();
        if count_max == 0 && self.proposals.of_leader.is_empty() {
            return false;
        }
        let time = self.clock().now();
        let batch = self.proposals.next_batch(time, count_max);
        let batch_bytes = batch.bytes.len() as u64;
        let me = self.config.member;
        let message = wire::proposal(me, EntryType::EntryNormal, batch.bytes, Bytes::new());
        match self.raw.raft.step(message) {
            Ok(()) => {
                let index = self.raw.raft.raft_log.last_index();
                self.uncommitted.push(self.clock.running_ms(), index, batch_bytes);

                let is_final = self.view().is_sole_voter();
                let term = self.raw.raft.term;
                for proposal in self.proposals.take_first(batch.commands) {
                    if proposal.origin == me && !is_final {
                        self.unconfirmed.insert(term, proposal);
                    }
                }
                true
            }
            // Too much is uncommitted: the commands go on waiting, and a full queue refuses new ones.
            Err(_) => false,
        }
    }

    fn measure_commits(&mut self) {
        let log = &self.raw.raft.raft_log;
        let progress = LogProgress {
            term: self.raw.raft.term,
            last: log.last_index(),
            synced: log.persisted,
            committed: log.committed,
        };
        self.uncommitted.advance(self.clock.running_ms(), progress);
    }

    /// How many commands of clients the disk and the quorum can take.
    fn admitted_commands(&mut self) -> usize {
        let for_disk =
            if self.disk_room.is_used_up() { self.proposals.defer_new_data() } else { usize::MAX };
        if self.view().is_sole_voter() {
            return for_disk;
        }

        for_disk.min(self.proposals.count_within(self.uncommitted.available_bytes()))
    }

    fn proposal_route(&self) -> ProposalRoute {
        let raft = &self.raw.raft;
        match raft.state {
            _ if self.membership.is_retired() || self.membership.is_leaving() => {
                ProposalRoute::Refuse
            }
            _ if self.repair.is_fenced() => ProposalRoute::Wait,
            // Without the data it may not know the cluster time, and it is about to transfer the leadership.
            StateRole::Leader if self.missing_snapshot().is_some() => ProposalRoute::Wait,
            StateRole::Leader if raft.lead_transferee.is_none() => ProposalRoute::Append,
            StateRole::Leader => ProposalRoute::Wait,
            _ if raft.leader_id != 0 && !self.liveness.has_term_ended(raft.term) => {
                ProposalRoute::Forward(MemberId(raft.leader_id))
            }
            _ => ProposalRoute::Wait,
        }
    }

    /// Whether the waiting commands should become an entry now. While a write is in flight, only if they
    /// are enough: see [`SECOND_WRITE_BYTES_MIN`](crate::limits::SECOND_WRITE_BYTES_MIN).
    fn may_write_more(&self) -> bool {
        let in_flight = self.pipeline.in_flight.len();
        let waiting_bytes = self.proposals.bytes + self.proposals.of_leader_bytes;
        let enough = in_flight == 0 || waiting_bytes >= self.config.second_write_bytes_min;
        let unapplied = self.raw.raft.store().bytes_above(self.apply_queue.applied());
        let is_applied = unapplied <= self.config.queues.unapplied_bytes
            || mutants::is(Mutant::UnappliedUnlimited);
        in_flight < self.config.writes_in_flight_max && enough && is_applied
    }

    pub(in crate::consensus) fn proposal_ticks_max(&self) -> usize {
        self.config.proposal_elections_max * self.config.election_ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;
    const ME: MemberId = MemberId(1);
    const OTHER: MemberId = MemberId(2);

    fn requests(proposals: &[Proposal]) -> Vec<u64> {
        proposals.iter().map(|proposal| proposal.request.0).collect()
    }

    #[test]
    fn a_batch_of_large_commands_allocates_only_its_size() {
        let mut proposals = Proposals::new(BYTES_MAX);
        for request in 1..=3 {
            assert!(proposals.push(RequestId(request), vec![1; 12_000].into(), ME));
        }
        let batch = proposals.next_batch(ClusterTime(1), usize::MAX).bytes;
        let batch = batch.try_into_mut().expect("nobody else has it");
        assert_eq!(batch.capacity(), batch.len());
    }

    #[test]
    fn a_batch_has_a_size_limit_and_a_larger_command_gets_its_own() {
        let mut proposals = Proposals::new(BYTES_MAX);
        let big = Bytes::from(vec![1; BATCH_BYTES_MAX + 1]);
        for (request, bytes) in [&b"a"[..], b"b", &big, b"c"].into_iter().enumerate() {
            let command = Bytes::copy_from_slice(bytes);
            assert!(proposals.push(RequestId(request as u64), command, ME));
        }
        let mut counts = Vec::new();
        while !proposals.is_empty() {
            let batch = proposals.next_batch(ClusterTime(1), usize::MAX);
            assert_eq!(proposals.take_first(batch.commands).count(), batch.commands);
            counts.push(batch.commands);
        }
        assert_eq!(counts, [2, 1, 1]);
        assert_eq!(proposals.bytes, 0);
    }

    #[test]
    fn a_full_queue_refuses() {
        let mut proposals = Proposals::new(BYTES_MAX);
        let half = Bytes::from(vec![1; BYTES_MAX / 2]);
        assert!(proposals.push(RequestId(1), half.clone(), ME));
        assert!(proposals.push(RequestId(2), half.clone(), ME));
        assert!(!proposals.push(RequestId(3), half, ME));
        assert_eq!(proposals.take_all().len(), 2);
        assert!(proposals.push(RequestId(4), Bytes::from_static(b"x"), ME));
    }

    #[test]
    fn commands_of_the_leader_pass_a_full_queue_in_their_order() {
        let command = |request| {
            let command = Command::new(RequestId(request), Operation::Range(Default::default()));
            Bytes::from(prost::Message::encode_to_vec(&command))
        };
        let mut proposals = Proposals::new(2 * command(1).len());
        let pushed = [1, 2, 3].map(|it| proposals.push(RequestId(it), command(it), ME));
        assert_eq!(pushed, [true, true, false]);
        let pushed =
            [4, 5, 6].map(|it| proposals.push_as_leader(RequestId(it), command(it), ME, 7));
        assert_eq!(pushed, [true, true, false]);

        let batch = proposals.next_batch(ClusterTime(1), proposals.count_within(1));
        let logged = state::command::request_ids(&batch.bytes);
        assert_eq!(logged.map(|it| it.0).collect::<Vec<_>>(), [4, 5, 1]);
        assert_eq!(requests(&proposals.take_first(batch.commands).collect::<Vec<_>>()), [1]);
        assert_eq!(requests(&proposals.take_all()), [2]);
        assert!(proposals.is_empty());
    }

    #[test]
    fn a_command_that_waits_too_long_is_dropped() {
        let mut proposals = Proposals::new(BYTES_MAX);
        assert!(proposals.push(RequestId(1), Bytes::from_static(b"old"), ME));
        (0..5).for_each(|_| proposals.tick(5));
        assert!(proposals.push(RequestId(2), Bytes::from_static(b"new"), ME));
        proposals.tick(5);
        assert_eq!(proposals.bytes(), 3);
        assert_eq!(requests(&proposals.take_all()), [2]);
    }

    #[test]
    fn forwarded_commands_go_back_when_the_term_is_over() {
        let mut proposals = Proposals::new(BYTES_MAX);
        let command = Bytes::from_static(b"x");
        assert!(proposals.push(RequestId(1), command.clone(), ME));
        assert!(proposals.push_forwarded(RequestId(2), command.clone(), OTHER, 7));
        assert!(proposals.push(RequestId(3), command, ME));
        assert!(proposals.take_forwarded_unless(Some(7), ME).commands.is_empty());
        let returned = proposals.take_forwarded_unless(Some(8), ME);
        assert_eq!((returned.term, requests(&returned.commands)), (7, vec![2]));
        assert_eq!(proposals.bytes(), 2);
        assert_eq!(requests(&proposals.take_all()), [1, 3]);
    }
}
