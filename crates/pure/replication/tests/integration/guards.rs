//! One member whose peers are the test: each guard around the `raft` crate has a test that fails without
//! it.

mod disk_room;
mod epochs;
mod saved_messages;
mod successor;

use std::collections::VecDeque;

use crate::support::{CLUSTER, Disk, recover};
use bytes::Bytes;
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType,
};
use replication::consensus::{Config, Consensus, EngineState, OpenError, bootstrap};
use replication::identity::Outdated;
use replication::messages::{
    ConsensusInput, ConsensusOutput, EntryId, Fatal, LogWrite, MembershipChange, ProposalError,
    ReadRound,
};
use replication::peer::{ForwardedCommand, ForwardedCommands, PeerMessage, ToConsensus};
use replication::roster::Handshake;
use replication::wal::LogRange;
use replication::wal::{RangeReader, SegmentPart, SegmentSource as _};
use state::alarms::Quota;
use state::apply::{CommittedEntry, Payload};
use state::command::{Command, LeaseRenew, Operation};
use state::engine::memory::MemoryEngine;
use state::members::{MemberChange, MembershipEntry};
use state::{ClusterTime, LogIndex, MemberId, RequestId, State, Term};

/// Member 1, whose peers are the test.
struct Member {
    consensus: Consensus,
    disk: Disk,
    inbox: VecDeque<ConsensusInput>,
    writes: VecDeque<LogWrite>,
    sent: Vec<Message>,
    forwarded: Vec<ForwardedCommands>,
    returned: Vec<Term>,
    applied: Vec<CommittedEntry>,
    installs: Vec<LogIndex>,
    refused: Vec<ProposalError>,
    lost: Vec<ReadRound>,
    confirmed: Vec<ReadRound>,
    is_retired: bool,
    expelled: Vec<MemberId>,
    fetches: Vec<LogRange>,
    snapshots_wanted: usize,
    snapshots: Vec<(MemberId, EntryId)>,
}

fn config(writes_in_flight_max: usize) -> Config {
    let mut config = Config::new(CLUSTER, crate::support::ME, 7);
    config.member = MemberId(1);
    config.writes_in_flight_max = writes_in_flight_max;
    config.second_write_bytes_min = 0;
    // Entries leave the memory at once, and the disk with each segment.
    (config.cached_log_bytes, config.segment_bytes, config.follower_log_bytes_max) = (0, 200, 0);
    config
}

impl Member {
    /// A member of a new cluster with this many voters, at rest.
    fn of(voters: u64, writes_in_flight_max: usize) -> Member {
        let mut disk = Disk::default();
        let rows: Vec<_> =
            (1..=voters).map(|id| (MemberId(id), Bytes::from_static(b"r"))).collect();
        disk.write(&bootstrap(&config(writes_in_flight_max), 99, &rows));
        let mut member = Member::open(disk, writes_in_flight_max, &EngineState::default());
        member.settle();
        member
    }

    fn open(disk: Disk, writes_in_flight_max: usize, engine_state: &EngineState) -> Member {
        Member::open_with(disk, config(writes_in_flight_max), engine_state)
    }

    fn open_with(disk: Disk, config: Config, engine_state: &EngineState) -> Member {
        let recovered = replication::wal::replay(&disk, CLUSTER, config.member, engine_state.index)
            .unwrap()
            .unwrap();
        Member {
            consensus: Consensus::open(config, recovered, engine_state).unwrap(),
            disk,
            inbox: VecDeque::new(),
            writes: VecDeque::new(),
            sent: Vec::new(),
            forwarded: Vec::new(),
            returned: Vec::new(),
            applied: Vec::new(),
            installs: Vec::new(),
            refused: Vec::new(),
            lost: Vec::new(),
            confirmed: Vec::new(),
            is_retired: false,
            expelled: Vec::new(),
            fetches: Vec::new(),
            snapshots_wanted: 0,
            snapshots: Vec::new(),
        }
    }

    fn turn(&mut self) {
        let mut out = Vec::new();
        self.consensus.turn(1, &mut self.inbox, &mut |output| out.push(output)).unwrap();
        for output in out {
            match output {
                ConsensusOutput::Append(write) => self.writes.push_back(write),
                ConsensusOutput::Send { message, .. } => match PeerMessage::decode(&message) {
                    Ok(PeerMessage::Consensus(ToConsensus::Raft(message))) => {
                        self.sent.push(Message::parse_from_bytes(&message).unwrap());
                    }
                    Ok(PeerMessage::Consensus(ToConsensus::Commands(commands))) => {
                        self.forwarded.push(commands);
                    }
                    Ok(PeerMessage::Consensus(ToConsensus::Refused { term, .. })) => {
                        self.returned.push(term);
                    }
                    Ok(PeerMessage::Consensus(ToConsensus::Condition(_))) => {}
                    other => panic!("unexpected: {other:?}"),
                },
                ConsensusOutput::Apply(entries) => self.applied.extend(entries),
                ConsensusOutput::Install { entry, .. } => self.installs.push(entry.index),
                ConsensusOutput::Refused { why, .. }
                | ConsensusOutput::MembershipRefused { why, .. } => self.refused.push(why),
                ConsensusOutput::Retired => self.is_retired = true,
                ConsensusOutput::Expel(member) => self.expelled.push(member),
                ConsensusOutput::Fetch(range) => self.fetches.push(range),
                ConsensusOutput::SnapshotWanted => self.snapshots_wanted += 1,
                ConsensusOutput::SendSnapshot { to, entry, .. } => self.snapshots.push((to, entry)),
                ConsensusOutput::ReadLost(batch) => self.lost.push(batch),
                ConsensusOutput::ReadAt { round, .. } => self.confirmed.push(round),
                _ => {}
            }
        }
    }

    fn take(&mut self, input: ConsensusInput) {
        self.inbox.push_back(input);
        self.turn();
    }

    fn receive(&mut self, message: &Message) {
        self.take(from_peer(
            message.from,
            ToConsensus::Raft(message.write_to_bytes().unwrap().into()),
        ));
    }

    fn persist(&mut self) {
        let write = self.writes.pop_front().expect("a write in flight");
        self.disk.write(&write);
        self.take(ConsensusInput::Persisted { number: write.number });
    }

    fn applied(&mut self) {
        if let Some(last) = self.applied.last() {
            self.take(ConsensusInput::Applied { index: last.index });
        }
    }

    fn settle(&mut self) {
        self.turn();
        for _ in 0..100 {
            if self.writes.is_empty() {
                return;
            }
            self.persist();
            self.applied();
        }
        panic!("the log does not come to rest");
    }

    fn change(&mut self, change: MembershipChange) {
        let (request, context) = (RequestId(1), Bytes::from_static(b"r"));
        let checked_at = LogIndex(self.last());
        self.take(ConsensusInput::ProposeMembership { request, change, context, checked_at });
    }

    /// The state up to `index` is saved, and the log before it removed.
    fn consensus_forgets(&mut self, index: LogIndex) {
        self.take(ConsensusInput::StateSaved { index, log_kept_after: index });
    }

    fn tick(&mut self, ticks: usize) {
        (0..ticks).for_each(|_| self.take(ConsensusInput::Tick));
    }

    fn sent(&self, kind: MessageType) -> Vec<&Message> {
        self.sent.iter().filter(|message| message.get_msg_type() == kind).collect()
    }

    fn term(&self) -> u64 {
        self.consensus.status().term.0
    }

    fn is_leader(&self) -> bool {
        self.consensus.status().is_leader
    }

    fn last(&self) -> u64 {
        self.consensus.last_entry().index.0
    }

    /// Wins an election with the votes of members 2 and 3; all its writes must be durable.
    fn elect(&mut self) {
        self.tick(30);
        let term = self.sent(MessageType::MsgRequestPreVote).last().expect("a campaign").term;
        for from in 2..=3 {
            self.receive(&message(MessageType::MsgRequestPreVoteResponse, from, term));
        }
        while !self.writes.is_empty() {
            self.persist();
        }
        for from in 2..=3 {
            self.receive(&message(MessageType::MsgRequestVoteResponse, from, term));
        }
        assert!(self.is_leader(), "{:?}", self.consensus);
    }

    /// Commits everything with the help of member 2.
    fn acknowledge(&mut self) {
        while !self.writes.is_empty() {
            self.persist();
        }
        let mut ack = message(MessageType::MsgAppendResponse, 2, self.term());
        ack.index = self.last();
        self.receive(&ack);
        // That a change of the membership is committed must be durable before it takes effect.
        while !self.writes.is_empty() {
            self.persist();
        }
        self.applied();
    }

    fn batches(&self) -> usize {
        self.applied.iter().filter(|e| matches!(e.payload, Payload::Batch(_))).count()
    }
}

fn message(kind: MessageType, from: u64, term: u64) -> Message {
    let mut message = Message::default();
    message.set_msg_type(kind);
    (message.from, message.to, message.term) = (from, 1, term);
    message
}

/// Entries of a leader: `entries` are (index, term), and each says what term made it.
fn append(
    from: u64,
    term: u64,
    before: (u64, u64),
    entries: &[(u64, u64)],
    commit: u64,
) -> Message {
    let mut append = message(MessageType::MsgAppend, from, term);
    (append.index, append.log_term, append.commit) = (before.0, before.1, commit);
    let entries = entries.iter().map(|(index, term)| {
        let mut entry = Entry::default();
        (entry.index, entry.term) = (*index, *term);
        let time = ClusterTime(0);
        let mut batch = state::command::begin_batch(time);
        state::command::push_command(&mut batch, &term.to_le_bytes());
        entry.data = batch.freeze();
        entry
    });
    append.set_entries(entries.collect::<Vec<_>>().into());
    append
}

fn propose(member: &mut Member, command: &'static [u8]) {
    let command = Bytes::from_static(command);
    member.take(ConsensusInput::Propose { request: RequestId(1), command });
}

#[test]
fn a_lone_voter_waits_for_its_own_append_before_an_election() {
    let mut member = Member::of(1, 2);
    assert!(member.is_leader());
    propose(&mut member, b"a");
    assert_eq!(member.writes.len(), 1, "an append in flight");
    // A member that was removed long ago still has a higher term.
    member.receive(&message(MessageType::MsgHeartbeat, 9, 40));
    assert!(!member.is_leader());
    member.receive(&message(MessageType::MsgTimeoutNow, 9, 40));
    member.tick(50);
    assert!(!member.is_leader(), "its own entry is not durable");
    member.settle();
    assert!(member.is_leader());
    assert_eq!(member.batches(), 1);
}

#[test]
fn no_election_while_a_snapshot_is_being_installed() {
    let mut member = Member::of(3, 2);
    let mut snapshot = message(MessageType::MsgSnapshot, 2, 5);
    let metadata = snapshot.mut_snapshot().mut_metadata();
    (metadata.index, metadata.term) = (50, 5);
    metadata.mut_conf_state().voters = vec![1, 2, 3];
    member.receive(&snapshot);
    assert!(member.installs.is_empty(), "the log does not say so yet");
    member.tick(50);
    // What the applier did before says nothing about the snapshot.
    member.take(ConsensusInput::Applied { index: LogIndex(3) });
    member.persist();
    assert_eq!(member.installs, [LogIndex(50)]);
    member.tick(50);
    assert!(member.sent(MessageType::MsgRequestPreVote).is_empty());
    member.take(ConsensusInput::Applied { index: LogIndex(50) });
    member.tick(50);
    assert!(!member.sent(MessageType::MsgRequestPreVote).is_empty());
}

fn recover_term(disk: &Disk) -> u64 {
    replication::wal::replay(disk, CLUSTER, MemberId(1), LogIndex(0)).unwrap().unwrap().hard.term
}

#[test]
fn entries_are_not_sent_before_the_record_of_their_term_is_durable() {
    let mut member = Member::of(1, 2);
    member.change(MembershipChange::Learner(MemberId(2)));
    member.settle();
    // So that the log says that the learner is committed.
    propose(&mut member, b"a");
    member.settle();
    // After a power cut it leads again, in a term that only it knows.
    let mut member = Member::open(member.disk, 2, &EngineState::default());
    member.turn();
    member.persist();
    member.applied();
    member.turn();
    assert!(member.is_leader(), "{:?}", member.consensus);
    member.tick(3);
    assert!(!member.writes.is_empty(), "its term is not durable");
    assert!(member.sent.iter().all(|sent| sent.term != member.term()), "{:?}", member.sent);
    let term = member.term();
    assert_eq!(recover_term(&member.disk), term - 1, "a power cut now would lead to it again");
    member.persist();
    assert!(member.sent.iter().any(|sent| sent.term == member.term()));
}

#[test]
fn a_leader_sends_entries_before_its_own_disk_has_them() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let mut probed = message(MessageType::MsgAppendResponse, 3, member.term());
    probed.index = member.last();
    member.receive(&probed);
    member.sent.clear();
    propose(&mut member, b"a");
    assert_eq!(member.writes.len(), 1, "not durable here");
    assert_eq!(member.sent(MessageType::MsgAppend).len(), 2);
}

#[test]
fn an_old_acknowledgement_does_not_count_for_truncated_entries_that_came_back() {
    let mut member = Member::of(3, 4);
    let entries = [(4, 2), (5, 2), (6, 2), (7, 2)];
    member.receive(&append(2, 2, (3, 1), &entries, 3));
    member.receive(&append(3, 3, (3, 1), &[(4, 3)], 3));
    member.receive(&append(2, 4, (3, 1), &entries, 7));
    assert_eq!(member.writes.len(), 3, "three writes in flight");
    member.persist();
    assert_eq!(member.batches(), 0, "the second write cuts them off on disk");
    member.persist();
    assert_eq!(member.batches(), 0);
    let on_disk = replication::wal::replay(&member.disk, CLUSTER, MemberId(1), LogIndex(0));
    assert_eq!(on_disk.unwrap().unwrap().last_index(), 4);
    member.persist();
    assert_eq!(member.batches(), 4);
}

#[test]
fn votes_do_not_make_a_leader_whose_log_is_in_flight() {
    let mut member = Member::of(3, 2);
    member.receive(&append(2, 2, (3, 1), &[(4, 2)], 3));
    // The leader hands over while the entry is on its way to disk.
    member.receive(&message(MessageType::MsgTimeoutNow, 2, 2));
    assert_eq!((member.term(), member.writes.len()), (3, 2));
    for from in 2..=3 {
        member.receive(&message(MessageType::MsgRequestVoteResponse, from, 3));
    }
    assert!(!member.is_leader());
    assert!(member.sent(MessageType::MsgRequestVote).is_empty(), "it asks when it is durable");
    member.persist();
    member.persist();
    assert!(!member.sent(MessageType::MsgRequestVote).is_empty());
    member.receive(&message(MessageType::MsgRequestVoteResponse, 2, 3));
    assert!(member.is_leader());
}

#[test]
fn a_leader_transfers_before_it_is_removed() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    member.tick(10);
    member.acknowledge();
    member.change(MembershipChange::Removed(MemberId(1)));
    assert_eq!(member.refused, [ProposalError::MembershipPending]);
    assert_eq!(member.sent(MessageType::MsgTimeoutNow).last().unwrap().to, 2);
}

#[test]
fn a_new_leader_removes_itself() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let last = member.last();
    member.change(MembershipChange::Removed(MemberId(1)));
    assert_eq!((member.refused.len(), member.last()), (0, last + 1));
}

#[test]
fn a_removed_leader_leads_until_the_others_know() {
    let mut member = Member::of(3, 2);
    let mut removal = append(2, 2, (3, 1), &[(4, 2)], 3);
    let mut change = ConfChange::default();
    change.set_change_type(ConfChangeType::RemoveNode);
    change.node_id = 1;
    let entry = &mut removal.mut_entries()[0];
    entry.set_entry_type(EntryType::EntryConfChange);
    entry.data = Bytes::from(change.write_to_bytes().unwrap());
    member.receive(&removal);
    member.persist();
    member.elect();
    member.acknowledge();
    assert_eq!(member.applied.len(), 3, "the applier stays before the removal");
    let mut ack = message(MessageType::MsgHeartbeatResponse, 2, member.term());
    ack.commit = 5;
    member.receive(&ack);
    assert!(member.is_leader() && !member.is_retired, "member 3 may need its vote");
    propose(&mut member, b"a");
    assert_eq!(member.refused, [ProposalError::NoLeader], "it could not answer");
    ack.from = 3;
    member.receive(&ack);
    assert!(member.is_retired && !member.is_leader());
    // Everything that was on its way still comes in.
    while !member.writes.is_empty() {
        member.persist();
    }
    member.tick(50);
    member.take(ConsensusInput::ReadIndex(ReadRound(1)));
    assert_eq!(member.lost, [ReadRound(1)]);
    assert!(member.consensus.status().leader.is_none());
}

#[test]
fn a_removed_member_is_told_once_the_others_know() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    member.change(MembershipChange::Removed(MemberId(3)));
    member.acknowledge();
    assert_eq!(member.expelled, [], "member 2 does not know that it is committed");
    let mut ack = message(MessageType::MsgHeartbeatResponse, 2, member.term());
    ack.commit = member.last();
    member.receive(&ack);
    assert_eq!(member.expelled, [MemberId(3)]);
}

/// The tables of an applier that has applied the removal of this member.
fn tables_without(removed: u64) -> ConsensusInput {
    let mut state = State::open(Box::new(MemoryEngine::new()), Quota(None)).unwrap();
    let removal = MembershipEntry::new(RequestId(1), &MemberChange::Remove(MemberId(removed)));
    let context = prost::Message::encode_to_vec(&removal).into();
    let payload = Payload::Membership { context, conf_state: Bytes::new() };
    state.apply_entry(CommittedEntry { index: LogIndex(1), term: Term(1), payload }).unwrap();
    ConsensusInput::Tables(state.tables().clone())
}

fn connected(from: u64, known: Option<u64>) -> ConsensusInput {
    let handshake =
        Handshake { highest_level: None, known: known.map(LogIndex), ..Handshake::default() };
    ConsensusInput::Connected { from: MemberId(from), handshake }
}

#[test]
fn a_leader_expels_only_members_whose_removal_is_recorded() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let mut ack = message(MessageType::MsgHeartbeatResponse, 2, member.term());
    ack.commit = member.last();
    member.receive(&ack);
    member.take(tables_without(5));
    member.take(connected(4, None));
    member.take(connected(5, None));
    member.tick(3);
    assert_eq!(member.expelled, [MemberId(5)]);
}

#[test]
fn a_member_stops_only_if_a_member_shows_a_record_of_its_removal() {
    let mut member = Member::of(3, 2);
    member.take(ConsensusInput::Expelled { by: MemberId(2), is_recorded: false });
    member.take(ConsensusInput::Expelled { by: MemberId(4), is_recorded: true });
    assert!(!member.is_retired);
    member.take(ConsensusInput::Expelled { by: MemberId(2), is_recorded: true });
    assert!(member.is_retired);
}

#[test]
fn a_member_stops_for_a_proof_of_a_newer_history_and_for_nothing_less() {
    let (me, unknown) = (MemberId(1), MemberId(4));
    let lost = Outdated::LostEntries { member: me, last: LogIndex(3), known: LogIndex(4) };
    for (voters, from, known, expected) in [
        (3, 2, Some(4), Some(lost)),
        (3, 2, Some(3), None),
        // Two others can add a member without this one.
        (3, 4, Some(0), None),
        (2, 4, Some(0), Some(Outdated::UnknownMember { member: me, peer: unknown })),
        (1, 4, Some(0), Some(Outdated::UnknownMember { member: me, peer: unknown })),
        // It does not claim that they belong together.
        (1, 4, None, None),
        // It was removed.
        (1, 5, Some(99), None),
    ] {
        let mut member = Member::of(voters, 2);
        member.take(tables_without(5));
        member.applied();
        member.inbox.push_back(connected(from, known));
        let stopped = match member.consensus.turn(1, &mut member.inbox, &mut |_| {}) {
            Ok(()) => None,
            Err(Fatal::Outdated(proof)) => Some(proof),
            Err(error) => panic!("{error}"),
        };
        assert_eq!(stopped, expected, "{voters} voters, {from} knows {known:?}");
    }
}

#[test]
fn a_longer_log_that_ends_in_an_earlier_term_has_another_history() {
    for (committed_term, others) in [(2, vec![]), (1, vec![MemberId(3)])] {
        let mut member = Member::of(3, 2);
        member.elect();
        member.acknowledge();
        member.receive(&message(MessageType::MsgHeartbeat, 2, member.term() + 1));
        member.take(condition(3, member.term(), [99, committed_term], &[]));
        assert_eq!(member.consensus.repair_status().other_histories, others);
    }
}

#[test]
fn an_emptied_first_member_is_recognized_before_it_has_applied_anything() {
    let mut disk = Disk::default();
    disk.write(&bootstrap(&config(2), 99, &[(MemberId(1), Bytes::from_static(b"r"))]));
    let mut member = Member::open(disk, 2, &EngineState::default());
    member.take(connected(4, Some(0)));
    member.persist();
    member.inbox.extend([tables_without(5), ConsensusInput::Applied { index: LogIndex(1) }]);
    let stopped = member.consensus.turn(1, &mut member.inbox, &mut |_| {}).unwrap_err();
    assert!(matches!(stopped, Fatal::Outdated(Outdated::UnknownMember { .. })), "{stopped}");
}

#[test]
fn a_sole_voter_takes_no_entries_of_a_member_that_it_has_never_added() {
    let mut member = Member::of(1, 2);
    member.take(tables_without(5));
    member.receive(&message(MessageType::MsgHeartbeat, 4, 9));
    assert!(member.consensus.status().is_leader);
}

#[test]
fn old_acknowledgements_do_not_confirm_a_read_index_request_that_arrives_twice() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    // A voter would need no acknowledgements.
    member.change(MembershipChange::Learner(MemberId(4)));
    member.acknowledge();
    let mut request = message(MessageType::MsgReadIndex, 4, 0);
    let asked = Entry { data: Bytes::from_static(b"a"), ..Entry::default() };
    request.set_entries(vec![asked].into());
    member.receive(&request);
    let mut ack = message(MessageType::MsgHeartbeatResponse, 3, member.term());
    ack.context = member.sent(MessageType::MsgHeartbeat).last().unwrap().context.clone();
    member.receive(&ack);
    assert_eq!(member.sent(MessageType::MsgReadIndexResp)[0].entries[0].data, "a");
    // From now on another member may lead. Member 2 has acknowledged the first request before.
    member.take(ConsensusInput::ReadIndex(ReadRound(1)));
    member.receive(&request);
    ack.from = 2;
    member.receive(&ack);
    assert_eq!(member.confirmed, []);
    ack.context = member.sent(MessageType::MsgHeartbeat).last().unwrap().context.clone();
    member.receive(&ack);
    assert_eq!(member.confirmed, [ReadRound(1)]);
}

#[test]
fn a_lone_member_that_was_restarted_sends_new_ones_its_state() {
    let mut member = Member::of(1, 2);
    propose(&mut member, b"a");
    member.settle();
    let Payload::Membership { conf_state, .. } = &member.applied[0].payload else { panic!() };
    let conf_state = conf_state.clone();
    let last = member.applied.last().unwrap();
    let saved =
        EngineState { index: last.index, term: last.term, conf_state, ..EngineState::default() };
    // It begins its log anew after the saved state.
    let mut member = Member::open(member.disk, 2, &saved);
    member.settle();
    member.change(MembershipChange::Learner(MemberId(2)));
    member.settle();
    let mut empty = message(MessageType::MsgAppendResponse, 2, member.term());
    (empty.index, empty.reject) = (member.last() - 1, true);
    member.receive(&empty);
    assert_eq!((member.snapshots_wanted, member.fetches.len()), (1, 0));
}

#[test]
fn old_entries_are_read_from_disk_for_a_member_that_is_behind() {
    let mut member = Member::of(3, 2);
    member.elect();
    for _ in 0..20 {
        propose(&mut member, b"a");
        member.acknowledge();
    }
    member.sent.clear();
    let mut behind = message(MessageType::MsgAppendResponse, 3, member.term());
    (behind.index, behind.reject, behind.reject_hint) = (member.last(), true, 3);
    member.receive(&behind);
    behind.index = 3;
    member.receive(&behind);
    let range = member.fetches.pop().expect("memory does not reach back so far");
    let read = |part: SegmentPart| member.disk.read(part.segment).map(|whole| part.of(&whole));
    let entries = RangeReader::new(1 << 20).read(&range, read).unwrap();
    for part_bytes in [1, 21, 50, 333] {
        let mut reader = RangeReader::new(part_bytes);
        let mut lows: Vec<u64> = (range.low..range.high).collect();
        // Each read continues the one before, and the last ones go back.
        lows.extend([range.low + 1, range.low]);

        for low in lows {
            let one = replication::wal::LogRange { low, bytes_max: 1, ..range.clone() };
            let found = reader.read(&one, read).unwrap();
            assert_eq!(
                found[0],
                entries[usize::try_from(low - range.low).expect("few entries")],
                "{low} in parts of {part_bytes}"
            );
        }
    }
    assert_eq!(entries.len() as u64, range.high - range.low);
    member.take(ConsensusInput::Fetched { low: range.low, entries });
    let sent = member.sent(MessageType::MsgAppend);
    let sent = sent.iter().rfind(|sent| !sent.entries.is_empty()).expect("entries");
    assert_eq!((sent.to, sent.index), (3, range.low - 1));
}

#[test]
fn a_member_that_needs_entries_the_disk_cannot_read_gets_a_snapshot() {
    let mut member = Member::of(3, 2);
    member.elect();
    for _ in 0..20 {
        propose(&mut member, b"a");
        member.acknowledge();
    }
    let mut behind = message(MessageType::MsgAppendResponse, 3, member.term());
    (behind.index, behind.reject, behind.reject_hint) = (member.last(), true, 3);
    member.receive(&behind);
    behind.index = 3;
    member.receive(&behind);
    let range = member.fetches.pop().expect("memory does not reach back so far");
    member.take(ConsensusInput::Fetched { low: range.low, entries: Vec::new() });
    member.tick(2);
    let mut ack = message(MessageType::MsgHeartbeatResponse, 3, member.term());
    ack.commit = 3;
    member.receive(&ack);
    assert_eq!(member.snapshots_wanted, 1);
}

#[test]
fn a_leader_that_cannot_hand_over_and_hears_nobody_steps_down() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    for _ in 0..20 {
        member.take(ConsensusInput::Transfer(None));
        member.tick(3);
    }
    assert!(!member.is_leader());
}

#[test]
fn a_member_that_needs_entries_the_log_has_lost_gets_a_snapshot() {
    let mut member = Member::of(3, 2);
    member.elect();
    for _ in 0..20 {
        propose(&mut member, b"a");
        member.acknowledge();
    }
    let index = member.applied.last().unwrap().index;
    let entry = EntryId { index, term: member.consensus.status().term };
    let joiner = MembershipChange::Learner(MemberId(4));
    member.change(joiner);
    member.acknowledge();
    let mut empty = message(MessageType::MsgAppendResponse, 4, member.term());
    (empty.index, empty.reject) = (member.last() - 1, true);
    member.consensus_forgets(index);
    member.receive(&empty);
    assert_eq!(member.snapshots_wanted, 1);
    let last = &member.applied.last().unwrap().payload;
    let Payload::Membership { conf_state, .. } = last else { panic!() };
    let conf_state = conf_state.clone();
    let entry = EntryId { index: member.applied.last().unwrap().index, ..entry };
    member.take(ConsensusInput::SnapshotReady { entry, conf_state });
    member.tick(2);
    let mut ack = message(MessageType::MsgHeartbeatResponse, 4, member.term());
    ack.commit = 0;
    member.receive(&ack);
    assert_eq!(member.snapshots, [(MemberId(4), entry)]);
}

#[test]
fn one_membership_change_at_a_time() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let empty = |member: &Member| {
        member.applied.iter().filter(|entry| matches!(entry.payload, Payload::Empty)).count()
    };
    let before = empty(&member);
    for id in 4..=5 {
        member.change(MembershipChange::Learner(MemberId(id)));
    }
    assert_eq!(member.refused, [ProposalError::MembershipPending]);
    member.acknowledge();
    assert_eq!(empty(&member), before, "no empty entry in its place");
    assert_eq!(member.applied.len(), 5);
}

#[test]
fn a_member_promises_nothing_that_is_not_durable() {
    let mut member = Member::of(3, 2);
    member.receive(&append(2, 2, (3, 1), &[(4, 2)], 3));
    assert!(member.sent(MessageType::MsgAppendResponse).is_empty());
    member.persist();
    assert_eq!(member.sent(MessageType::MsgAppendResponse).last().unwrap().index, 4);
    let mut vote = message(MessageType::MsgRequestVote, 3, 9);
    (vote.index, vote.log_term) = (9, 9);
    vote.context = Bytes::from_static(b"CampaignTransfer");
    member.receive(&vote);
    assert!(member.sent(MessageType::MsgRequestVoteResponse).is_empty());
    member.persist();
    assert_eq!(member.sent(MessageType::MsgRequestVoteResponse).len(), 1);
    let disk = replication::wal::replay(&member.disk, CLUSTER, MemberId(1), LogIndex(0));
    let hard = disk.unwrap().unwrap().hard;
    assert_eq!((hard.term, hard.vote), (9, 3), "the vote is on disk");
}

#[test]
fn an_answer_that_overtakes_the_disk_names_what_is_known_there() {
    let mut member = Member::of(3, 2);
    member.receive(&append(2, 2, (3, 1), &[(4, 2)], 3));
    member.settle();
    member.receive(&append(2, 2, (4, 2), &[(5, 2)], 4));
    member.receive(&message(MessageType::MsgHeartbeat, 2, 2));
    let answer = *member.sent(MessageType::MsgHeartbeatResponse).last().unwrap();
    assert_eq!(answer.commit, 3, "the log says nothing about 4 yet");
}

#[test]
fn a_member_that_waits_for_new_data_helps_a_new_leader() {
    let mut member = Member::of(2, 2);
    member.receive(&append(2, 2, (2, 1), &[(3, 2)], 3));
    member.settle();
    member.take(ConsensusInput::ReplaceState(state::repair::Cause::Requested));
    member.tick(1);
    let asks = |member: &Member| member.sent.last().unwrap().request_snapshot > 0;
    assert!(asks(&member));
    let last = member.last();
    member.receive(&append(2, 3, (last, 2), &[(last + 1, 3)], last));
    member.settle();
    assert_eq!(member.last(), last + 1);
}

#[test]
fn nonsense_of_peers_changes_nothing() {
    let mut member = Member::of(3, 2);
    member.receive(&append(2, 2, (3, 1), &[(4, 2)], 3));
    member.settle();
    let before = (member.term(), member.last());
    let far = u64::MAX - 3;
    let mut nonsense = vec![
        message(MessageType::MsgAppend, 2, 0),
        message(MessageType::MsgRequestVote, 2, 0),
        message(MessageType::MsgHup, 2, 2),
        message(MessageType::MsgTransferLeader, 2, 2),
        message(MessageType::MsgSnapshot, 2, 2),
        message(MessageType::MsgHeartbeat, 2, far),
        message(MessageType::MsgPropose, 2, 0),
        message(MessageType::MsgReadIndex, 2, 0),
        append(2, 2, (9, 0), &[(10, 2)], 3),
        append(2, 2, (4, 2), &[(6, 2)], 3),
        append(2, 2, (4, 2), &[(5, 2), (6, 1)], 3),
        append(2, 2, (4, 2), &[(5, 3)], 3),
    ];
    let mut old = message(MessageType::MsgHeartbeat, 2, 1);
    old.commit = 99;
    nonsense.push(old);
    let mut not_mine = message(MessageType::MsgHeartbeat, 2, 7);
    not_mine.to = 3;
    nonsense.push(not_mine);
    for message in &nonsense {
        member.receive(message);
        assert_eq!((member.term(), member.last()), before, "{message:?}");
    }
    member.take(from_peer(2, ToConsensus::Raft(Bytes::from_static(b"\xff\xff\xff"))));
    let forged = message(MessageType::MsgHeartbeat, 2, 7).write_to_bytes().unwrap();
    member.take(from_peer(3, ToConsensus::Raft(forged.into())));
    assert_eq!((member.term(), member.last()), before);
    assert_eq!(member.consensus.take_invalid_messages(), nonsense.len() as u64 + 2);
    assert!(recover(&member.disk, LogIndex(0)).is_err(), "another member's log");
}

/// Memberships on which raft panics.
fn invalid_memberships() -> [ConfState; 4] {
    let valid = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    [
        ConfState { auto_leave: true, ..valid.clone() },
        ConfState { learners_next: vec![4], ..valid.clone() },
        ConfState { learners: vec![3], ..valid.clone() },
        ConfState { learners: vec![0], ..valid },
    ]
}

#[test]
fn a_snapshot_with_an_invalid_membership_is_dropped() {
    let mut member = Member::of(3, 2);
    for members in invalid_memberships() {
        let mut snapshot = message(MessageType::MsgSnapshot, 2, 5);
        let metadata = snapshot.mut_snapshot().mut_metadata();
        (metadata.index, metadata.term) = (50, 5);
        metadata.set_conf_state(members);
        member.receive(&snapshot);
        assert_eq!(member.last(), 3, "{snapshot:?}");
    }
}

#[test]
fn a_start_with_an_invalid_membership_is_refused() {
    let disk = Member::of(3, 2).disk;
    for members in invalid_memberships() {
        let conf_state = members.write_to_bytes().unwrap().into();
        let saved = EngineState { conf_state, ..EngineState::default() };
        let log =
            replication::wal::replay(&disk, CLUSTER, MemberId(1), saved.index).unwrap().unwrap();
        let opened = Consensus::open(config(2), log, &saved);
        assert!(matches!(opened, Err(OpenError::InvalidMembers)), "{members:?}");
    }
}

#[test]
fn a_member_that_has_lost_acknowledged_entries_stops() {
    let mut member = Member::of(3, 2);
    let mut heartbeat = message(MessageType::MsgHeartbeat, 2, 2);
    heartbeat.commit = 99;
    let message = Bytes::from(heartbeat.write_to_bytes().unwrap());
    member.inbox.push_back(from_peer(2, ToConsensus::Raft(message)));
    let stopped = member.consensus.turn(1, &mut member.inbox, &mut |_| {}).unwrap_err();
    let lost =
        Outdated::LostEntries { member: MemberId(1), last: LogIndex(3), known: LogIndex(99) };
    assert!(matches!(stopped, Fatal::Outdated(proof) if proof == lost), "{stopped}");
}

#[test]
fn a_leader_takes_only_forwarded_commands_that_every_member_can_read() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let (term, last) = (Term(member.term()), member.last());
    let forwarded = |origin, command: Bytes| {
        let commands = vec![ForwardedCommand { request: RequestId(5), command }];
        ToConsensus::Commands(ForwardedCommands { origin: MemberId(origin), term, commands })
    };
    let of_a_newer_program = Command { request: 5, ..Command::default() }.encode_to_vec();
    for command in [Bytes::from_static(b"\xff\xff\xff"), Bytes::new(), of_a_newer_program.into()] {
        member.returned.clear();
        member.take(from_peer(2, forwarded(2, command)));
        assert_eq!((member.last(), member.returned.as_slice()), (last, &[term][..]));
    }
    member.take(from_peer(3, forwarded(2, command(5))));
    assert_eq!(member.last(), last, "it names another sender");
    member.take(from_peer(2, forwarded(2, command(5))));
    assert_eq!(member.last(), last + 1);
}

fn from_peer(from: u64, message: ToConsensus) -> ConsensusInput {
    ConsensusInput::Peer { from: MemberId(from), message }
}

/// A command as members encode it.
/// The condition of a member with the index and the term of its last committed entry, and these further fields.
fn condition(from: u64, term: u64, committed: [u64; 2], fields: &[u8]) -> ConsensusInput {
    let committed = committed.map(u64::to_be_bytes).concat();
    let evidence = [&[0x0a, 68, 0xa2, 0x06, 65][..], &[0; 32], &committed, &[0; 17]].concat();
    let encoded = [&evidence, &[0x10, u8::try_from(term).unwrap()][..], fields].concat();
    let condition = replication::repair::Condition::decode(&encoded[..]).unwrap();
    from_peer(from, ToConsensus::Condition(Box::new(condition)))
}

fn command(request: u64) -> Bytes {
    let operation = Operation::LeaseRenew(LeaseRenew::default());
    Command::new(RequestId(request), operation).encode_to_vec().into()
}

/// The terms in which the command was forwarded, and nothing else was.
fn terms_forwarded(member: &Member, request: u64) -> Vec<u64> {
    let batches = member.forwarded.iter();
    let terms = batches.map(|batch| {
        let requests: Vec<u64> = batch.commands.iter().map(|one| one.request.0).collect();
        assert_eq!((batch.origin, requests), (MemberId(1), vec![request]));
        batch.term.0
    });
    terms.collect()
}

#[test]
fn a_forwarded_command_is_sent_again_only_when_it_is_certainly_lost() {
    let mut member = Member::of(3, 2);
    let refused = |term| {
        let (request, why) = (RequestId(5), ProposalError::NoLeader);
        from_peer(2, ToConsensus::Refused { request, term: Term(term), why })
    };
    member.receive(&message(MessageType::MsgHeartbeat, 2, 2));
    member.take(ConsensusInput::Propose { request: RequestId(5), command: command(5) });
    assert_eq!(terms_forwarded(&member, 5), [2]);
    member.take(refused(1));
    member.receive(&message(MessageType::MsgHeartbeat, 3, 3));
    assert_eq!(terms_forwarded(&member, 5), [2], "it may still be committed");
    // The leader of term 3 has begun its term without it.
    member.receive(&append(3, 3, (3, 1), &[(4, 3)], 4));
    member.settle();
    assert_eq!(terms_forwarded(&member, 5), [2, 3]);
    member.take(refused(3));
    assert_eq!(terms_forwarded(&member, 5), [2, 3], "who refuses does not lead in this term again");
    member.receive(&message(MessageType::MsgHeartbeat, 2, 4));
    assert_eq!(terms_forwarded(&member, 5), [2, 3, 4]);
    // This time it gets into the log, and the next leader has it.
    let mut logged = append(2, 4, (4, 3), &[(5, 4)], 5);
    let mut batch = state::command::begin_batch(state::ClusterTime(0));
    state::command::push_command(&mut batch, &command(5));
    logged.mut_entries()[0].data = batch.freeze();
    member.receive(&logged);
    member.settle();
    member.receive(&append(3, 5, (5, 4), &[(6, 5)], 6));
    member.settle();
    assert_eq!(member.batches(), 3);
    assert_eq!(terms_forwarded(&member, 5), [2, 3, 4]);
}

#[test]
fn a_leader_that_loses_its_term_forwards_what_was_cut_off() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let (term, last) = (member.term(), member.last());
    member.take(ConsensusInput::Propose { request: RequestId(5), command: command(5) });
    assert_eq!(member.last(), last + 1);
    let next = (last + 1, term + 1);
    member.receive(&append(2, term + 1, (last, term), &[next], last + 1));
    member.settle();
    assert_eq!(terms_forwarded(&member, 5), [term + 1]);
}

#[test]
fn what_a_leader_has_decided_by_its_clock_ends_with_its_term() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let (term, last) = (member.term(), member.last());
    let decided = |number| ConsensusInput::ProposeAsLeader {
        term: Term(term),
        request: RequestId(number),
        command: command(number),
    };
    member.take(decided(5));
    assert_eq!(member.last(), last + 1);
    // One is cut off from the log, one still waits when the term ends, and one comes later.
    member.inbox.push_back(decided(6));
    member.receive(&append(2, term + 1, (last, term), &[(last + 1, term + 1)], last + 1));
    member.settle();
    member.take(decided(7));
    for number in 5..=7 {
        assert_eq!(terms_forwarded(&member, number), [0; 0], "command {number}");
    }
}

#[test]
fn a_leader_takes_forwarded_commands_for_its_own_term_only() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    let (term, last) = (member.term(), member.last());
    let forwarded = |term| {
        let commands = vec![ForwardedCommand { request: RequestId(5), command: command(5) }];
        let (origin, term) = (MemberId(2), Term(term));
        from_peer(2, ToConsensus::Commands(ForwardedCommands { origin, term, commands }))
    };
    member.take(forwarded(term - 1));
    assert_eq!((member.last(), member.returned.as_slice()), (last, &[Term(term - 1)][..]));
    member.take(forwarded(term));
    assert_eq!((member.last(), member.returned.len()), (last + 1, 1));
}

#[test]
fn a_leader_whose_program_has_ended_is_replaced_at_once() {
    let ticks_to_campaign = |stopped: u64| {
        let mut member = Member::of(3, 2);
        member.receive(&append(2, 2, (3, 1), &[(4, 2)], 4));
        member.settle();
        member.take(ConsensusInput::Stopped(MemberId(stopped)));
        let mut ticks = 0;
        while member.sent(MessageType::MsgRequestPreVote).is_empty() {
            member.tick(1);
            ticks += 1;
        }
        ticks
    };
    assert_eq!(ticks_to_campaign(2), 1);
    assert!(ticks_to_campaign(3) >= 10, "the leader is another one");
}

#[test]
fn the_clock_of_a_follower_runs_on_from_the_time_in_the_log() {
    let mut member = Member::of(3, 2);
    let mut late = append(2, 2, (3, 1), &[(4, 2)], 3);
    late.mut_entries()[0].data = state::command::begin_batch(ClusterTime(100_000)).freeze();
    member.receive(&late);
    assert_eq!(member.consensus.clock().at(501), ClusterTime(100_500));
}

#[test]
fn a_leader_commits_during_a_long_apply_and_transfers_if_it_does_not_end() {
    let mut member = Member::of(3, 2);
    member.elect();
    member.acknowledge();
    // The applier reports nothing from now on. Ten ticks are a second.
    let run = |member: &mut Member, seconds: usize| {
        for _ in 0..10 * seconds {
            propose(member, b"a");
            while !member.writes.is_empty() {
                member.persist();
            }
            let mut ack = message(MessageType::MsgAppendResponse, 2, member.term());
            ack.index = member.last();
            member.receive(&ack);
            member.tick(1);
        }
        !member.sent(MessageType::MsgTimeoutNow).is_empty()
    };
    assert!(!run(&mut member, 10) && member.is_leader());
    assert_eq!(member.batches(), 100);
    assert!(run(&mut member, 21), "it does not transfer");
}

#[test]
fn a_leader_keeps_its_log_for_a_slow_member_but_not_for_a_dead_one() {
    let config = Config { follower_log_bytes_max: 1 << 30, ..config(2) };
    let mut member = Member::open_with(Member::of(3, 2).disk, config, &EngineState::default());
    member.settle();
    member.elect();
    for _ in 0..40 {
        propose(&mut member, b"a");
        member.acknowledge();
    }
    let mut log_bytes_after = |elections: usize| {
        for _ in 0..2 * elections {
            member.acknowledge();
            member.tick(5);
        }
        member.consensus_forgets(LogIndex(member.last()));
        member.consensus.log_bytes_after(LogIndex(0))
    };
    let kept_bytes = log_bytes_after(replication::limits::SILENT_MEMBER_ELECTIONS - 2);
    assert!(log_bytes_after(4) < kept_bytes / 2);
}

#[test]
fn a_follower_takes_the_new_entries_of_an_append_that_begins_with_committed_ones() {
    let mut member = Member::of(3, 2);
    member.receive(&append(3, 2, (3, 1), &[(4, 2)], 4));
    member.settle();

    member.receive(&append(3, 2, (3, 1), &[(4, 2), (5, 2), (6, 2)], 4));
    member.settle();

    let responses = member.sent(MessageType::MsgAppendResponse);
    assert_eq!(responses.last().map(|it| (it.reject, it.index)), Some((false, 6)));
}
