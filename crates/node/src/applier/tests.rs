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
use state::watch::{HubInput, HubRequestId};
use state::{KeyRange, LeaseId, LogIndex, Term};

use super::*;
use crate::limits::{
    CHANGE_ASKED_WITHIN_MS, LEASE_RENEWAL_GRACE_MS, LEASE_TIME_MARK_MS, OWN_COMMAND_PAUSE_MS,
    OWN_COMMAND_RETRY_MS,
};
use crate::messages::{LeaseInfo, MembershipChange, ProposalError, Query};
use crate::peer::PeerMessage;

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
    queue_has_room: bool,
    changes: Vec<(RequestId, MembershipChange)>,
    sent: Vec<(MemberId, ToApplier)>,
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
            ApplierOutput::Consensus(ConsensusInput::Propose { request, command }) => {
                self.proposed.push((request, command));
            }
            ApplierOutput::Consensus(ConsensusInput::ProposeMembership {
                request, change, ..
            }) => self.changes.push((request, change)),
            ApplierOutput::Consensus(ConsensusInput::Applied { index }) => {
                self.note(format!("applied {}", index.0));
            }
            ApplierOutput::Consensus(input) => panic!("the applier has sent {input:?}"),
            ApplierOutput::Send { to, message } => {
                let message = PeerMessage::decode(&message).expect("it was just encoded");
                let PeerMessage::Applier(message) = message else { panic!("{message:?}") };
                self.sent.push((to, message));
            }
        }
    }

    fn deliver(&mut self, stream: StreamId, input: StreamInput) -> bool {
        assert_eq!(stream, STREAM);
        if self.queue_has_room {
            let what = match input {
                StreamInput::Events(_) => "events",
                StreamInput::Reached { .. } => "reached",
                StreamInput::Lagged { .. } => "lagged",
            };
            self.note(what.to_owned());
        }
        self.queue_has_room
    }

    fn mark_lagging(&mut self, _: StreamId, input: StreamInput) {
        assert!(matches!(input, StreamInput::Lagged { .. }), "{input:?}");
        self.note("lagging".to_owned());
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
            queue_has_room: true,
            changes: Vec::new(),
            sent: Vec::new(),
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
        let watch = HubInput::Watch { stream: STREAM, range, request_id: HubRequestId(1) };
        self.inbox.push_back(ApplierInput::Watch(watch));
        self.turn();
        self.outputs.said.clear();
    }
}

fn put(value: usize) -> Operation {
    let (key, value) = (Bytes::from_static(b"a"), Bytes::from(vec![b'x'; value]));
    Operation::Put(Put { key, value, ..Put::default() })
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
    world.outputs.queue_has_room = false;
    world.apply(&[(1, put(1))]);
    assert_eq!(world.outputs.said[0], ("lagging".to_owned(), Revision(2)));
    world.outputs.queue_has_room = true;
    world.outputs.said.clear();
    world.apply(&[(2, put(1))]);
    assert!(
        world.outputs.said.iter().all(|(what, _)| what != "events"),
        "{:?}",
        world.outputs.said
    );
    let rejoin = HubInput::Rejoin { stream: STREAM, request_id: HubRequestId(2) };
    world.inbox.push_back(ApplierInput::Watch(rejoin));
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

fn full() -> World {
    World::with(Quota(Some(1000))).leads()
}

#[test]
fn an_answer_over_the_quota_waits_until_the_alarm_is_raised() {
    let mut world = full();
    world.apply(&[(1, put(2000))]);
    assert_eq!(world.reply(1), None);
    assert_eq!(world.outputs.proposed.len(), 1);
    world.apply(&[(2, put(2000))]);
    assert_eq!(world.outputs.proposed.len(), 1, "one alarm for all");
    world.apply_own();
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
    assert_eq!(world.reply(2), Some(Err(Refusal::NoSpace)));
    world.apply(&[(3, put(1))]);
    assert_eq!(world.reply(3), Some(Err(Refusal::NoSpace)), "refused by the alarm, not held");
    assert_eq!(world.outputs.proposed, []);
}

#[test]
fn a_refused_alarm_is_proposed_again_but_not_in_the_same_moment() {
    let mut world = full();
    world.apply(&[(1, put(2000))]);
    for _ in 0..3 {
        world.refuse_own();
        assert_eq!(world.outputs.proposed, [], "that would go on for ever");
        world.now += OWN_COMMAND_PAUSE_MS;
        world.turn();
        assert_eq!(world.outputs.proposed.len(), 1);
    }
    world.apply_own();
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
}

#[test]
fn an_alarm_that_is_lost_on_its_way_is_proposed_again() {
    let mut world = full();
    world.apply(&[(1, put(2000))]);
    world.outputs.proposed.clear();
    world.now += OWN_COMMAND_RETRY_MS;
    world.turn();
    world.apply_own();
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
}

#[test]
fn a_full_log_raises_the_alarm_once() {
    let mut world = World::new().leads();
    world.inbox.extend([ApplierInput::DiskFull, ApplierInput::DiskFull]);
    world.turn();
    world.inbox.push_back(ApplierInput::DiskFull);
    world.turn();
    assert_eq!(world.outputs.proposed.len(), 1);
    world.apply_own();
    world.apply(&[(1, put(1))]);
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
}

#[test]
fn a_keep_alive_is_answered_when_its_renewal_has_been_applied() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(Some(60))), "it was just granted");
    world.now += LEASE_RENEWAL_GRACE_MS + 1;
    world.ask(3, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(3), None);
    world.apply(&[(4, put(1))]);
    assert_eq!(world.answer(3), None, "that was something else");
    world.apply_own();
    assert_eq!(world.answer(3), Some(&QueryReply::KeepAlive(Some(60))));
    world.ask(5, Query::KeepAlive(LeaseId(8)));
    assert_eq!(world.answer(5), Some(&QueryReply::KeepAlive(None)));
}

#[test]
fn a_refused_renewal_is_proposed_again_after_a_pause() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.now = 20_000;
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    world.refuse_own();
    assert_eq!(world.outputs.proposed, []);
    world.now += OWN_COMMAND_PAUSE_MS;
    world.turn();
    world.apply_own();
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(Some(60))));
}

#[test]
fn the_keep_alive_of_an_ending_lease_is_answered_when_it_is_gone() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.now += 60_000;
    world.turn();
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(2), None);
    world.apply_own();
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(None)));
}

#[test]
fn a_new_leader_expires_nothing_before_it_has_applied_all_entries_of_earlier_terms() {
    let mut world = World::new();
    let earlier = Term(TERM.0 - 1);
    let granted = CommittedEntry { term: earlier, ..world.decide(&[(1, grant(7, 60))]) };
    world.now = 50_000;
    let renew = Operation::LeaseRenew(LeaseRenew { ids: vec![7], at_ms: vec![50_000] });
    let renewed = CommittedEntry { term: earlier, ..world.decide(&[(2, renew)]) };

    world.now = 70_000;
    world.inbox.push_back(ApplierInput::Apply(vec![granted]));
    world.status(true);
    assert_eq!(world.outputs.proposed, [], "the renewal is committed and not applied");
    world.inbox.push_back(ApplierInput::Apply(vec![renewed]));
    world.apply(&[(3, put(1))]);
    world.ask(4, Query::KeepAlive(LeaseId(7)));
    world.apply_own();
    assert_eq!(world.answer(4), Some(&QueryReply::KeepAlive(Some(60))));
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
fn a_keep_alive_that_another_member_repeats_waits_once() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.now = 70_000;
    world.turn();
    for _ in 0..3 {
        let message =
            ToApplier::Query { request: RequestId(9), query: Query::KeepAlive(LeaseId(7)) };
        world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
        world.turn();
    }
    assert_eq!(world.applier.keep_alives.len(), 1);
    world.apply_own();
    let ended = ToApplier::Reply { request: RequestId(9), reply: QueryReply::KeepAlive(None) };
    assert_eq!(world.outputs.sent, [(OTHER, ended)]);
}

#[test]
fn a_lease_that_the_old_leader_has_logged_in_the_same_moment_is_inherited() {
    let mut world = World::new();
    world.now = 5000;
    let earlier = Term(TERM.0 - 1);
    let granted = CommittedEntry { term: earlier, ..world.decide(&[(1, grant(7, 60))]) };
    world.inbox.push_back(ApplierInput::Apply(vec![granted]));
    world.status(true);
    world.apply(&[(2, put(1))]);
    let lease = world.applier.state().leases().get(LeaseId(7)).expect("granted");
    let ends = world.applier.lessor.ends(LeaseId(7), lease);
    assert_eq!(ends, ClusterTime(lease.deadline.0 + LEASE_RENEWAL_GRACE_MS));
}

#[test]
fn with_a_token_the_log_learns_the_time_so_that_a_restart_does_not_prolong_it() {
    let mut world = World::new().leads();
    let auth = |operation| Operation::Auth(Auth { operation: Some(operation) });
    let user = AddUser { name: "root".to_owned(), ..AddUser::default() };
    let role = UserRole { user: "root".to_owned(), role: "root".to_owned() };
    world.apply(&[
        (1, auth(AuthOperation::AddUser(user))),
        (2, auth(AuthOperation::AddRole("root".to_owned()))),
        (3, auth(AuthOperation::GrantRole(role))),
        (4, auth(AuthOperation::Enable(true))),
    ]);
    let auth_revision = world.applier.state().tables().auth.revision;
    let (digest, user) = (Bytes::from_static(b"digest"), "root".to_owned());
    let token = IssueToken { digest, user, ttl_ms: 300_000, auth_revision };
    let issue = Command::of_member(RequestId(5), auth(AuthOperation::IssueToken(token)));
    let issued = world.decide_encoded(&[issue.encode_to_vec().into()]);
    world.inbox.push_back(ApplierInput::Apply(vec![issued]));
    world.turn();
    assert_eq!(world.reply(5), Some(Ok(())));
    world.now += LEASE_TIME_MARK_MS;
    world.turn();
    assert_eq!(world.outputs.proposed.len(), 1);
}

fn add(id: u64) -> MemberChange {
    let peer_urls = vec![format!("http://{id}")];
    MemberChange::Add(Member { id, peer_urls, ..Member::default() })
}

#[test]
fn changes_of_the_membership_are_proposed_one_after_the_other() {
    let mut world = World::new().leads();
    world.apply(&[(99, put(1))]);
    world.ask(1, Query::ChangeMember(add(5)));
    world.ask(2, Query::ChangeMember(add(6)));
    let first = (RequestId(1), MembershipChange::Voter(MemberId(5)));
    assert_eq!(world.outputs.changes, [first]);
    let why = ProposalError::MembershipPending;
    world.inbox.push_back(ApplierInput::MembershipRefused { request: RequestId(1), why });
    world.turn();
    assert_eq!(world.outputs.changes, [first], "not at once");
    world.now += crate::limits::QUERY_RETRY_MS;
    world.turn();
    assert_eq!(world.outputs.changes, [first, first]);
    world.change(1, &add(5));
    assert_eq!(world.reply(1), Some(Ok(())));
    assert_eq!(world.outputs.changes.last().map(|(request, _)| *request), Some(RequestId(2)));
}

#[test]
fn a_change_that_nobody_waits_for_is_not_proposed() {
    let mut world = World::new().leads();
    world.apply(&[(99, put(1))]);
    world.ask(1, Query::ChangeMember(add(5)));
    world.ask(2, Query::ChangeMember(add(6)));
    let asked = |request| {
        let query = Query::ChangeMember(add(request + 4));
        ApplierInput::Peer {
            from: OTHER,
            message: ToApplier::Query { request: RequestId(request), query },
        }
    };
    world.inbox.extend([asked(3), asked(4)]);
    world.inbox.push_back(ApplierInput::Withdrawn([RequestId(2)].into()));
    world.turn();
    // The client of the last one still waits, so its member asks again.
    world.now += CHANGE_ASKED_WITHIN_MS;
    world.inbox.push_back(asked(4));
    world.turn();
    world.now += 1;
    world.change(1, &add(5));
    let proposed: Vec<u64> = world.outputs.changes.iter().map(|(request, _)| request.0).collect();
    assert_eq!(proposed, [1, 4]);
}

#[test]
fn a_change_that_was_applied_is_not_refused_when_it_is_asked_for_again() {
    let mut world = World::new().leads();
    world.apply(&[(99, put(1))]);
    let (request, query) = (RequestId(1), Query::ChangeMember(add(5)));
    let asked = || ApplierInput::Peer {
        from: OTHER,
        message: ToApplier::Query { request, query: query.clone() },
    };
    world.inbox.push_back(asked());
    world.turn();
    world.change(1, &add(5));
    world.inbox.push_back(asked());
    world.turn();
    assert_eq!((world.outputs.changes.len(), world.outputs.sent.len()), (1, 0));
}

#[test]
fn a_change_of_an_earlier_term_does_not_hold_up_others() {
    let mut world = World::new().leads();
    world.apply(&[(99, put(1))]);
    for id in [5, 6] {
        world.ask(id, Query::ChangeMember(add(id)));
    }
    assert_eq!(world.outputs.changes.len(), 1);
    // Between two turns, another member has led, and this one leads again.
    let status = RaftStatus { term: Term(TERM.0 + 2), is_leader: true, ..RaftStatus::default() };
    let mut entry = world.decide(&[(98, put(2))]);
    entry.term = status.term;
    world.inbox.push_back(ApplierInput::RaftStatus(status));
    world.inbox.push_back(ApplierInput::Apply(vec![entry]));
    world.turn();
    assert_eq!(world.outputs.changes.last().map(|(request, _)| *request), Some(RequestId(6)));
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

#[test]
fn with_a_lease_the_log_learns_the_time_however_idle_the_member() {
    let mut world = World::new().leads();
    world.now = 2 * LEASE_TIME_MARK_MS;
    world.turn();
    assert_eq!(world.outputs.proposed, [], "without a lease nobody asks for the time");
    world.apply(&[(1, grant(7, 600))]);

    world.now += LEASE_TIME_MARK_MS - 1;
    world.turn();
    assert_eq!(world.outputs.proposed, [], "the log has heard it lately");
    world.now += 1;
    world.turn();
    world.turn();
    assert_eq!(world.outputs.proposed.len(), 1, "one is on its way");
    world.apply_own();
    assert_eq!(world.applier.state().time(), ClusterTime(world.now));
    world.turn();
    assert_eq!(world.outputs.proposed, []);

    world.status(false);
    world.now += 2 * LEASE_TIME_MARK_MS;
    world.turn();
    assert_eq!(world.outputs.proposed, [], "it is the leader's clock that counts");
}

#[test]
fn a_keep_alive_that_has_waited_for_a_stalled_applier_renews_its_lease() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 5))]);
    world.now += 10_000;
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    world.apply_own();
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(Some(5))));
}

#[test]
fn leaders_that_change_each_second_do_not_stop_the_time_of_leases() {
    let mut world = World::new().leads();
    world.change(1, &add(1));
    world.change(2, &add(2));
    world.apply(&[(3, grant(7, 600))]);
    for _ in 0..10 {
        world.status(false);
        world.now = world.applier.state().time().0;
        world.status(true);
        for _ in 0..4 {
            world.now += 250;
            world.turn();
            world.apply_own();
        }
    }
    assert!(world.applier.state().time() >= ClusterTime(10_000));
}
