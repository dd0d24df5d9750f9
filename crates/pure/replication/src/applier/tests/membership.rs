//! Changes of the membership, which are proposed one at a time.

use super::*;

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
