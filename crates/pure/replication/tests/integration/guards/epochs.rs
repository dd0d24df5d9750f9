//! What a member does with a recovery that another member has begun.

use std::sync::Arc;

use replication::messages::{ConsensusInput, Fatal};
use replication::recovery::{Stage, Step};
use replication::roster::Handshake;

use raft::eraftpb::MessageType;
use state::members::Member as MemberRow;
use state::recovery::{Recoveries, Recovery};

use state::view::Tables;
use state::{LogIndex, MemberId, Term};

use super::{Member, append, message};

/// A confirmed recovery of three members that have committed their first three entries. The first survivor is its source.
fn recovery(lineage: u64, survivors: &[u64]) -> Recovery {
    Recovery {
        epoch: 1,
        term: Term::first_of_lineage(lineage).0,
        source: survivors[0],
        survivors: survivors.iter().map(|id| (*id, 3)).collect(),
        former_members: (1..=3).map(|id| MemberRow { id, ..MemberRow::default() }).collect(),
        agreed_term: 1,
        is_confirmed: true,
        ..Recovery::default()
    }
}

fn unconfirmed(lineage: u64, survivors: &[u64]) -> Recovery {
    Recovery { is_confirmed: false, ..recovery(lineage, survivors) }
}

fn tables_after(recovery: Recovery) -> Tables {
    Tables { recoveries: Arc::new(Recoveries { all: vec![recovery] }), ..Tables::default() }
}

/// Gives it to the member, and returns whether that stops.
fn stops(member: &mut Member, recovery: Recovery) -> bool {
    stops_after(member, vec![recovery])
}

fn stops_after(member: &mut Member, all: Vec<Recovery>) -> bool {
    let recoveries = Arc::new(Recoveries { all });
    let input = ConsensusInput::Recoveries { from: MemberId(2), recoveries };
    let mut inbox = [input].into();
    let turn = member.consensus.turn(1, &mut inbox, &mut |output| {
        if let replication::messages::ConsensusOutput::Append(write) = output {
            member.writes.push_back(write);
        }
    });
    matches!(turn, Err(Fatal::Superseded(_)))
}

fn step(member: &mut Member, step: Step, recovery: Recovery) {
    member.take(ConsensusInput::RecoveryStep(step, Arc::new(recovery)));
}

/// Takes both steps of a recovery in one turn.
fn begin(member: &mut Member, recovery: Recovery) {
    let rehearse = ConsensusInput::RecoveryStep(Step::Rehearse, Arc::new(recovery.clone()));
    member.inbox.push_back(rehearse);
    step(member, Step::Begin, recovery);
}

/// The ways in which an attempt ends: the process is paused for a minute, the old leader returns, the member restarts.
const INTERRUPTIONS: [fn(&mut Member); 3] = [
    |member| member.consensus.turn(60_000, &mut [].into(), &mut drop).unwrap(),
    |member| member.receive(&message(MessageType::MsgHeartbeat, 3, 2)),
    |member| *member = Member::open(std::mem::take(&mut member.disk), 2, &Default::default()),
];

/// The source of a confirmed recovery with member 2.
fn source(lineage: u64) -> Member {
    let mut member = Member::of(3, 2);
    begin(&mut member, unconfirmed(lineage, &[1, 2]));
    member.settle();
    member.take(ConsensusInput::Tables(Arc::new(tables_after(recovery(lineage, &[1, 2])))));
    member
}

#[test]
fn only_a_confirmed_recovery_stops_a_lost_member() {
    assert!(!stops(&mut Member::of(3, 2), unconfirmed(1, &[2, 3])));
    assert!(stops(&mut Member::of(3, 2), recovery(1, &[2, 3])));
}

#[test]
fn of_two_rival_recoveries_the_later_one_continues_whatever_their_lineages() {
    // This one has counted on member 1, which has then recovered without its source.
    let mut later = source(1);
    assert!(!stops(&mut later, recovery(2, &[3, 1])));
    assert_eq!(Term(later.term()).lineage(), 1, "it does not follow either");
    assert!(stops(&mut source(2), recovery(1, &[2])));
}

#[test]
fn a_later_recovery_stops_a_lost_member_although_its_source_has_joined_since_the_earlier_one() {
    let earlier = recovery(1, &[2, 1]);
    let later = Recovery { epoch: 2, ..recovery(2, &[4, 2]) };

    let mut member = Member::of(3, 2);
    begin(&mut member, unconfirmed(1, &[2, 1]));
    member.take(ConsensusInput::Tables(Arc::new(tables_after(earlier.clone()))));

    assert!(!stops(&mut member, later.clone()), "as a rival, it has counted on the other source");
    assert!(stops_after(&mut member, vec![earlier, later]));
}

#[test]
fn a_survivor_that_has_committed_more_than_the_plan_has_seen_stops() {
    let mut member = Member::of(3, 2);
    member.receive(&append(3, 2, (3, 1), &[(4, 2)], 4));
    member.settle();
    assert!(stops(&mut member, recovery(1, &[2, 1])));
}

#[test]
fn a_survivor_that_hears_its_leader_again_stays_with_it() {
    let mut member = Member::of(3, 2);
    member.receive(&message(MessageType::MsgHeartbeat, 3, 2));
    begin(&mut member, unconfirmed(1, &[2, 1]));
    assert_eq!(member.term(), 2);
}

#[test]
fn a_survivor_without_the_entry_votes_when_the_new_leader_has_gone() {
    let mut member = Member::of(3, 2);
    begin(&mut member, unconfirmed(1, &[2, 1, 3]));
    let term = member.term();
    member.receive(&message(MessageType::MsgHeartbeat, 2, term + 1));
    member.tick(30);
    let mut request = message(MessageType::MsgRequestPreVote, 3, term + 2);
    (request.index, request.log_term) = (4, term);
    member.receive(&request);
    member.settle();
    let votes = member.sent(MessageType::MsgRequestPreVoteResponse);
    assert!(votes.last().is_some_and(|vote| !vote.reject), "{votes:?}");
    assert!(member.sent(MessageType::MsgRequestPreVote).is_empty(), "its voters are the old ones");
}

#[test]
fn a_handshake_of_another_epoch_proves_nothing() {
    let mut member = Member::of(3, 2);
    let (known, epoch_term) = (Some(LogIndex(100)), Term::first_of_lineage(1));
    let handshake = Handshake { highest_level: None, known, epoch_term, directory: None };
    member.take(ConsensusInput::Connected { from: MemberId(2), handshake });
}

#[test]
fn a_survivor_begins_only_while_its_promise_holds() {
    let vote = message(MessageType::MsgRequestPreVote, 2, Term::first_of_lineage(1).0 + 1);
    for interrupt in INTERRUPTIONS.map(Some).into_iter().chain([None]) {
        let mut member = Member::of(3, 2);
        step(&mut member, Step::Rehearse, unconfirmed(1, &[2, 1]));
        member.turn();
        assert_eq!(member.consensus.position().stage(), Stage::Writing);
        member.settle();
        member.turn();
        assert_eq!(member.consensus.position().stage(), Stage::Rehearsed);
        interrupt.inspect(|interrupt| interrupt(&mut member));
        member.settle();
        member.tick(30);
        assert!(!stops(&mut member, unconfirmed(1, &[2, 1])));
        member.receive(&vote);
        assert_eq!(Term(member.term()).lineage(), u64::from(interrupt.is_none()));
    }
}

#[test]
fn an_interrupted_source_never_confirms_its_recovery() {
    for interrupt in INTERRUPTIONS.map(Some).into_iter().chain([None]) {
        let mut member = Member::of(3, 2);
        begin(&mut member, unconfirmed(1, &[1, 2]));
        member.settle();
        member.elect();
        member.settle();
        interrupt.inspect(|interrupt| interrupt(&mut member));
        member.settle();
        member.acknowledge();
        assert_eq!(member.consensus.position().committed, 4 + u64::from(interrupt.is_none()));
        member.sent.clear();
        member.tick(100);
        member.settle();
        assert_eq!(member.sent(MessageType::MsgRequestPreVote).is_empty(), interrupt.is_some());
    }
}

#[test]
fn a_second_attempt_does_not_confirm_the_first() {
    let mut member = Member::of(3, 2);
    let first = unconfirmed(1, &[1, 2]);
    let second = Recovery {
        survivors: [(1, 4), (2, 4)].into(),
        agreed_term: first.term,
        ..unconfirmed(2, &[1])
    };
    let terms = [1, 1, 1, first.term, second.term];
    begin(&mut member, first);
    member.settle();
    member.elect();
    member.tick(100);
    begin(&mut member, second);
    member.settle();
    assert_eq!(member.applied.iter().map(|entry| entry.term.0).collect::<Vec<_>>(), terms);
}

#[test]
fn a_vote_that_waits_for_the_disk_is_not_sent_once_a_recovery_has_begun() {
    for is_recovered in [false, true] {
        let mut member = Member::of(3, 2);
        member.tick(30);
        let mut request = message(MessageType::MsgRequestVote, 3, 2);
        (request.index, request.log_term) = (3, 1);
        member.receive(&request);

        if is_recovered {
            begin(&mut member, unconfirmed(1, &[1, 2]));
        }
        member.settle();

        assert_eq!(Term(member.term()).lineage(), u64::from(is_recovered));
        assert_eq!(member.sent(MessageType::MsgRequestVoteResponse).is_empty(), is_recovered);
    }
}
