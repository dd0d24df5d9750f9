//! What leaves an applier, in which order, and what waits.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use state::alarms::Quota;
use state::apply::{CommittedEntry, Payload};
use state::command::auth::{AddUser, Auth, AuthOperation, IssueToken, UserRole};
use state::command::{
    Command, Compact, LeaseGrant, LeaseRenew, Operation, Put, begin_batch, push_command,
};
use state::engine::memory::MemoryEngine;
use state::members::{Member, MemberChange, MembershipEntry};
use state::outcome::Refusal;
use state::view::Reader;
use state::{KeyRange, LeaseId, LogIndex, Term};
use watch::{HubInput, HubRequestId};

use super::*;
use crate::limits::{
    CHANGE_ASKED_WITHIN_MS, LEASE_RENEWAL_GRACE_MS, LEASE_TIME_MARK_MS_MAX, OWN_COMMAND_PAUSE_MS,
    OWN_COMMAND_RETRY_MS,
};
use crate::messages::{LeaseInfo, MembershipChange, ProposalError, Query};
use crate::peer::PeerMessage;

mod alarms;
mod leases;
mod membership;
mod parts;
mod tenants;

const ME: MemberId = MemberId(1);
const OTHER: MemberId = MemberId(2);
const TERM: Term = Term(2);
const STREAM: StreamId = StreamId(5);

/// Records each output with the revision that readers see at that moment.
struct RecordedOutputs {
    reader: Reader,
    said: Vec<(String, Revision)>,
    proposed: Vec<(RequestId, Bytes)>,
    answers: BTreeMap<RequestId, QueryReply>,
    replies: BTreeMap<RequestId, Result<(), Refusal>>,
    queue_has_space: bool,
    changes: Vec<(RequestId, MembershipChange)>,
    sent: Vec<(MemberId, ToApplier)>,
    /// The revision at the end of each part.
    flushed: Vec<i64>,
}

impl RecordedOutputs {
    fn note(&mut self, what: String) {
        let revision = self.reader.revision();
        self.said.push((what, revision));
    }
}

impl ApplierOutputs for RecordedOutputs {
    fn emit(&mut self, output: ApplierOutput) {
        match output {
            ApplierOutput::CommandReply(answer) => {
                self.note(format!("reply {}", answer.request.0));
                self.replies.insert(answer.request, answer.result.map(|_| ()));
            }
            ApplierOutput::QueryReply(request, answer) => {
                self.note(format!("answer {}", request.0));
                self.answers.insert(request, answer);
            }
            ApplierOutput::Consensus(
                ConsensusInput::Propose { request, command }
                | ConsensusInput::ProposeAsLeader { request, command, .. },
            ) => {
                self.proposed.push((request, command));
            }
            ApplierOutput::Consensus(ConsensusInput::ProposeMembership {
                request, change, ..
            }) => self.changes.push((request, change)),
            ApplierOutput::Consensus(ConsensusInput::Applied { index }) => {
                self.note(format!("applied {}", index.0));
            }
            ApplierOutput::Consensus(ConsensusInput::Tables(_)) => {}
            ApplierOutput::Consensus(input) => panic!("the applier has sent {input:?}"),
            ApplierOutput::PermissionsChanged(_)
            | ApplierOutput::AlarmsChanged(_)
            | ApplierOutput::Discard(_) => {}
            ApplierOutput::Send { to, message, .. } => {
                let message = PeerMessage::decode(&message).expect("it was just encoded");
                let PeerMessage::Applier(message) = message else { panic!("{message:?}") };
                self.sent.push((to, message));
            }
        }
    }

    fn deliver(&mut self, stream: StreamId, input: StreamInput) -> bool {
        assert_eq!(stream, STREAM);
        if self.queue_has_space {
            let what = match input {
                StreamInput::Events(_) => "events",
                StreamInput::Reached { .. } => "reached",
                StreamInput::NextChanges { .. } => "next changes",
                StreamInput::Lagged { .. } => "lagged",
            };
            self.note(what.to_owned());
        }
        self.queue_has_space
    }

    fn mark_lagging(&mut self, _: StreamId, input: StreamInput) {
        assert!(matches!(input, StreamInput::Lagged { .. }), "{input:?}");
        self.note("lagging".to_owned());
    }

    fn flush(&mut self, state: &State, _: u64) {
        self.flushed.push(state.revision().0);
    }
}

struct World {
    applier: Applier,
    outputs: RecordedOutputs,
    inbox: VecDeque<ApplierInput>,
    index: u64,
    now: u64,
}

impl World {
    fn new() -> World {
        World::with(Quota(None))
    }

    fn with(quota: Quota) -> World {
        let state = State::open(Box::new(MemoryEngine::new()), quota).expect("empty");
        let outputs = RecordedOutputs {
            reader: state.reader().clone(),
            said: Vec::new(),
            proposed: Vec::new(),
            answers: BTreeMap::new(),
            replies: BTreeMap::new(),
            queue_has_space: true,
            changes: Vec::new(),
            sent: Vec::new(),
            flushed: Vec::new(),
        };
        let applier = Applier::new(state, ME, RequestIds::new(ME, 0), 1);
        World { applier, outputs, inbox: VecDeque::new(), index: 0, now: 0 }
    }

    /// Applies a change of the membership.
    fn change(&mut self, request: u64, change: &MemberChange) {
        let context = MembershipEntry::new(RequestId(request), change).encode_to_vec().into();
        self.index += 1;
        let payload = Payload::Membership { context, conf_state: Bytes::new() };
        let entry = CommittedEntry { index: LogIndex(self.index), term: TERM, payload };
        self.inbox.push_back(ApplierInput::Apply(vec![entry]));
        self.turn();
    }

    /// It leads since a moment ago.
    fn leads(mut self) -> World {
        self.status(true);
        // The leadership begins with the first entry of its term.
        self.apply(&[]);
        self.outputs.said.clear();
        self.now += 1;
        self
    }

    fn status(&mut self, is_leader: bool) {
        let leader = Some(if is_leader { ME } else { OTHER });
        let status = RaftStatus { term: TERM, is_leader, leader, ..RaftStatus::default() };
        self.inbox.push_back(ApplierInput::RaftStatus(status));
        self.turn();
    }

    fn turn(&mut self) {
        let World { applier, outputs, inbox, now, .. } = self;
        applier.turn(ClusterTime(*now), inbox, outputs).expect("the memory engine does not fail");
        applier.sweep(outputs).expect("the memory engine does not fail");
    }

    fn decide(&mut self, commands: &[(u64, Operation)]) -> CommittedEntry {
        let encode = |(request, operation): &(u64, Operation)| {
            Bytes::from(Command::new(RequestId(*request), operation.clone()).encode_to_vec())
        };
        self.decide_encoded(&commands.iter().map(encode).collect::<Vec<_>>())
    }

    fn decide_encoded(&mut self, commands: &[Bytes]) -> CommittedEntry {
        let mut batch = begin_batch(ClusterTime(self.now));
        commands.iter().for_each(|command| push_command(&mut batch, command));
        self.index += 1;
        let index = LogIndex(self.index);
        CommittedEntry { index, term: TERM, payload: Payload::Batch(batch.freeze()) }
    }

    fn apply(&mut self, commands: &[(u64, Operation)]) {
        let entry = self.decide(commands);
        self.inbox.push_back(ApplierInput::Apply(vec![entry]));
        self.turn();
    }

    /// The member's own commands enter the log and are decided.
    fn apply_own(&mut self) {
        let proposed = std::mem::take(&mut self.outputs.proposed);
        let commands: Vec<Bytes> = proposed.into_iter().map(|(_, command)| command).collect();
        assert!(!commands.is_empty(), "nothing was proposed");
        let entry = self.decide_encoded(&commands);
        self.inbox.push_back(ApplierInput::Apply(vec![entry]));
        self.turn();
    }

    fn refuse_own(&mut self) {
        for (request, _) in std::mem::take(&mut self.outputs.proposed) {
            self.inbox.push_back(ApplierInput::Refused(request));
        }
        self.turn();
    }

    fn ask(&mut self, request: u64, query: Query) {
        self.inbox.push_back(ApplierInput::Query {
            request: RequestId(request),
            principal: Principal::Member,
            query,
        });
        self.turn();
    }

    fn answer(&self, request: u64) -> Option<&QueryReply> {
        self.outputs.answers.get(&RequestId(request))
    }

    fn reply(&self, request: u64) -> Option<Result<(), Refusal>> {
        self.outputs.replies.get(&RequestId(request)).cloned()
    }

    fn watch(&mut self) {
        let range = KeyRange::from_request(Bytes::from_static(b"a"), Bytes::new());
        let watch = HubInput::Watch {
            stream: STREAM,
            range,
            from: state::Revision::MAX,
            request_id: HubRequestId(1),
        };
        self.inbox.push_back(ApplierInput::Watch(KeyspaceId::DEFAULT, watch));
        self.turn();
        self.outputs.said.clear();
    }
}

fn put(value: usize) -> Operation {
    let (key, value) = (Bytes::from_static(b"a"), Bytes::from(vec![b'x'; value]));
    Operation::Put(Put { key, value, ..Put::default() })
}

fn add(id: u64) -> MemberChange {
    let peer_urls = vec![format!("http://{id}")];
    MemberChange::Add(Member { id, peer_urls, ..Member::default() })
}

fn grant(id: i64, ttl_s: i64) -> Operation {
    Operation::LeaseGrant(LeaseGrant { id, ttl_s, ttl_min_s: 1 })
}

#[test]
fn readers_see_a_write_before_watchers_hear_of_it_and_those_before_its_client() {
    let mut world = World::new().leads();
    world.watch();
    world.apply(&[(1, put(1)), (2, put(2))]);
    let revision = Revision(3);
    let expected = ["events", "reply 1", "reply 2", "applied 2"].map(|s| (s.to_owned(), revision));
    assert_eq!(world.outputs.said, expected);
}

#[test]
fn a_question_in_the_same_turn_is_answered_after_what_was_decided_before() {
    let mut world = World::new().leads();
    let entry = world.decide(&[(1, grant(7, 60))]);
    world.inbox.push_back(ApplierInput::Apply(vec![entry]));
    world.ask(2, Query::TimeToLive { lease: LeaseId(7), with_keys: true });
    let info = LeaseInfo { granted_s: 60, remaining_s: 59, keys: vec![] };
    assert_eq!(world.answer(2), Some(&QueryReply::TimeToLive(Some(info))));
}

#[test]
fn a_stream_whose_queue_is_full_finds_word_and_is_left_alone() {
    let mut world = World::new();
    world.watch();
    world.outputs.queue_has_space = false;
    world.apply(&[(1, put(1))]);
    assert_eq!(world.outputs.said[0], ("lagging".to_owned(), Revision(2)));
    world.outputs.queue_has_space = true;
    world.outputs.said.clear();
    world.apply(&[(2, put(1))]);
    assert!(
        world.outputs.said.iter().all(|(what, _)| what != "events"),
        "{:?}",
        world.outputs.said
    );
    let rejoin = HubInput::Rejoin { stream: STREAM, request_id: HubRequestId(2) };
    world.inbox.push_back(ApplierInput::Watch(KeyspaceId::DEFAULT, rejoin));
    world.apply(&[(3, put(1))]);
    assert!(
        world.outputs.said.iter().any(|(what, _)| what == "reached"),
        "{:?}",
        world.outputs.said
    );
}

#[test]
fn entries_that_the_engine_holds_already_are_skipped() {
    let mut world = World::new();
    let entry = world.decide(&[(1, put(1))]);
    for _ in 0..2 {
        world.inbox.push_back(ApplierInput::Apply(vec![entry.clone()]));
    }
    world.inbox.push_back(ApplierInput::Apply(vec![entry]));
    world.turn();
    assert_eq!(world.applier.revision(), Revision(2));
    let replies = world.outputs.said.iter().filter(|(what, _)| what == "reply 1").count();
    assert_eq!(replies, 1);
}

#[test]
fn a_deposed_leader_forwards_all_that_waited() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60)), (2, grant(8, 1))]);
    world.now = 20_000;
    let asked = [Query::KeepAlive(LeaseId(7)), Query::KeepAlive(LeaseId(8))];
    for (request, query) in (3..).zip(&asked) {
        world.ask(request, query.clone());
        assert_eq!(world.answer(request), None);
    }
    world.status(false);
    world.ask(5, Query::TimeToLive { lease: LeaseId(7), with_keys: false });
    let sent = std::mem::take(&mut world.outputs.sent);
    let queries =
        asked.into_iter().chain([Query::TimeToLive { lease: LeaseId(7), with_keys: false }]);
    let expected = (3..).zip(queries).map(|(request, query)| {
        let request = RequestId(request);
        (OTHER, ToApplier::Query { request, query })
    });
    assert_eq!(sent, expected.collect::<Vec<_>>());
    let reply = QueryReply::KeepAlive(Some(60));
    let message = ToApplier::Reply { request: RequestId(3), reply: reply.clone() };
    world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
    world.turn();
    assert_eq!(world.answer(3), Some(&reply));
    world.ask(6, Query::Leases);
    assert!(matches!(world.answer(6), Some(QueryReply::Leases(leases)) if leases.len() == 2));
}

#[test]
fn a_query_is_asked_again_when_the_leader_does_not_answer() {
    let mut world = World::new();
    world.ask(3, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.outputs.sent, [], "nobody leads");
    world.status(false);
    assert_eq!(world.outputs.sent.len(), 1);
    world.turn();
    assert_eq!(world.outputs.sent.len(), 1, "not at once");
    world.now += crate::limits::QUERY_RETRY_MS;
    world.turn();
    assert_eq!(world.outputs.sent.len(), 2);
}

#[test]
fn a_large_reply_is_sent_once_however_long_its_query_is_repeated() {
    let mut world = World::new().leads();
    let grant = state::command::LeaseGrant { id: 7, ttl_s: 3_600, ttl_min_s: 1 };
    let key = Bytes::from(vec![b'k'; large_replies::SMALL_REPLY_BYTES_MAX]);
    let put = Put { key, lease: 7, ..Put::default() };
    world.apply(&[(1, Operation::LeaseGrant(grant)), (2, Operation::Put(put))]);

    // Returns how many replies two copies of a query get.
    let ask = |world: &mut World, request, with_keys| {
        let query = Query::TimeToLive { lease: LeaseId(7), with_keys };
        let message = ToApplier::Query { request: RequestId(request), query };
        for message in [message.clone(), message] {
            world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
        }
        world.turn();
        std::mem::take(&mut world.outputs.sent).len()
    };

    assert_eq!(ask(&mut world, 8, true), 1);
    for _ in 0..100 {
        world.now += crate::limits::QUERY_RETRY_MS;
        assert_eq!(ask(&mut world, 8, true), 0);
        assert_eq!(ask(&mut world, 9, false), 1, "a small reply may be lost");
    }

    for _ in 0..2 {
        world.now += large_replies::REMEMBERED_MS;
        world.turn();
    }
    assert_eq!(ask(&mut world, 8, true), 1, "the query is forgotten");
}

#[test]
fn a_leader_answers_queries_of_other_members() {
    let mut world = World::new().leads();
    world.apply(&[(99, put(1))]);
    let query = |request, query| {
        let message = ToApplier::Query { request: RequestId(request), query };
        ApplierInput::Peer { from: OTHER, message }
    };
    world.inbox.push_back(query(9, Query::KeepAlive(LeaseId(7))));
    world.inbox.push_back(query(10, Query::ChangeMember(MemberChange::Remove(OTHER))));
    world.turn();
    let (first, second) = (RequestId(9), RequestId(10));
    let no_lease = ToApplier::Reply { request: first, reply: QueryReply::KeepAlive(None) };
    let refused = QueryReply::Refused(Refusal::MemberNotFound);
    let no_member = ToApplier::Reply { request: second, reply: refused };
    assert_eq!(world.outputs.sent, [(OTHER, no_lease), (OTHER, no_member)]);
}

#[test]
fn what_nobody_waits_for_any_more_is_forgotten() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60)), (2, grant(8, 1)), (3, put(1)), (4, put(2))]);
    let view = world.outputs.reader.at(Revision(2)).expect("readable");
    world.apply(&[(5, Operation::Compact(Compact { revision: 3 }))]);
    world.now = 20_000;
    world.ask(6, Query::KeepAlive(LeaseId(7)));
    world.ask(7, Query::KeepAlive(LeaseId(8)));
    world.ask(8, Query::AwaitSweep);
    let applier = &world.applier;
    assert_eq!((applier.keep_alives.len(), applier.waiting_for_sweep.len()), (2, 1));
    world.inbox.push_back(ApplierInput::Withdrawn([6, 7, 8].map(RequestId).into()));
    world.turn();
    let applier = &world.applier;
    assert_eq!((applier.keep_alives.len(), applier.waiting_for_sweep.len()), (0, 0));
    drop(view);
}

#[test]
fn sweeping_waits_for_a_held_view_without_spinning_and_then_goes_on() {
    let mut world = World::new().leads();
    world.apply(&[(1, put(1)), (2, put(2)), (3, put(3))]);
    let view = world.outputs.reader.at(Revision(2)).expect("readable");
    world.apply(&[(4, Operation::Compact(Compact { revision: 4 }))]);
    world.ask(5, Query::AwaitSweep);
    assert_eq!(world.answer(5), None);
    world.turn();
    assert_eq!(world.applier.garbage(), Garbage::Held);
    drop(view);
    for _ in 0..10 {
        world.turn();
    }
    assert_eq!(world.applier.garbage(), Garbage::None);
    assert_eq!(world.answer(5), Some(&QueryReply::SweepFinished));
    world.ask(6, Query::AwaitSweep);
    assert_eq!(world.answer(6), Some(&QueryReply::SweepFinished), "there is nothing to wait for");
}
