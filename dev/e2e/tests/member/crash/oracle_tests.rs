//! The oracle finds each kind of violation.

use bytes::Bytes;
use metastore_proto::mvccpb::Event;

use crate::crash::keyspace::{Answer, Change, Op};
use crate::crash::oracle::{Acknowledged, Attempt, History, Oracle, Violation};

fn put(key: &'static str, value: &'static str) -> Change {
    let (key, value) = (Bytes::from_static(key.as_bytes()), Bytes::from_static(value.as_bytes()));
    Change::Write(vec![Op::Put { key, value, lease: 0 }])
}

fn delete(key: &'static str) -> Change {
    let to = Bytes::from(format!("{key}\0"));
    Change::Write(vec![Op::Delete { from: Bytes::from_static(key.as_bytes()), to }])
}

fn acknowledged(revision: i64, change: Change) -> Acknowledged {
    Acknowledged { revision, change, answer: Answer::default() }
}

/// An oracle that knows a=1 at revision 2 and b=1 at revision 3, and the correct history.
fn two_puts() -> (Oracle, History) {
    let mut oracle = Oracle::default();
    let mut history = History::new();
    for (revision, change) in [(2, put("a", "1")), (3, put("b", "1"))] {
        history.insert(revision, oracle.keyspace().effect(&change, revision).events);
        oracle
            .acknowledge(acknowledged(revision, change))
            .expect("no other request has this revision");
    }
    (oracle, history)
}

fn events(oracle: &Oracle, change: &Change, revision: i64) -> Vec<Event> {
    oracle.keyspace().effect(change, revision).events
}

#[test]
fn a_correct_history_passes_and_must_not_change_later() {
    let (mut oracle, mut history) = two_puts();
    oracle.check(&history, 2, 3, &[]).expect("the history is correct");
    let overwritten = put("a", "2");
    oracle.attempt(Attempt { after: 3, change: overwritten.clone() });
    history.insert(4, events(&oracle, &overwritten, 4));
    oracle.check(&history, 2, 4, &[]).expect("an unanswered request may have been applied");
    assert_eq!(oracle.revision(), 4);
    history.remove(&4);
    let lost = oracle.check(&history, 2, 3, &[]);
    assert!(matches!(lost, Err(Violation::Lost { revision: 4, last: 3, .. })), "{lost:?}");
}

#[test]
fn a_lost_acknowledged_write_is_found() {
    let (mut oracle, history) = two_puts();
    oracle.acknowledge(acknowledged(4, put("c", "1"))).expect("no other request has this revision");
    let found = oracle.check(&history, 2, 3, &[]);
    assert!(matches!(found, Err(Violation::Lost { revision: 4, last: 3, .. })), "{found:?}");
}

#[test]
fn a_write_with_another_value_is_found() {
    let (mut oracle, mut history) = two_puts();
    let other = events(&oracle, &put("b", "2"), 3);
    history.insert(3, other);
    let found = oracle.check(&history, 2, 3, &[]);
    assert!(matches!(found, Err(Violation::Different { revision: 3, .. })), "{found:?}");
}

#[test]
fn a_revision_without_events_is_found() {
    let (mut oracle, mut history) = two_puts();
    history.remove(&2);
    let found = oracle.check(&history, 2, 3, &[]);
    assert_eq!(found, Err(Violation::Gap { revision: 2, last: 3 }));
}

#[test]
fn a_write_without_a_request_and_one_applied_twice_are_found() {
    let (mut oracle, mut history) = two_puts();
    oracle.attempt(Attempt { after: 3, change: put("a", "2") });
    history.insert(4, events(&oracle, &put("a", "9"), 4));
    let found = oracle.clone().check(&history, 2, 4, &[]);
    assert!(matches!(found, Err(Violation::Unexpected { revision: 4, .. })), "{found:?}");

    let (_, first_two) = two_puts();
    oracle.check(&first_two, 2, 3, &[]).expect("the history is correct");
    oracle.attempt(Attempt { after: 3, change: put("a", "2") });
    let once = events(&oracle, &put("a", "2"), 4);
    let mut after = oracle.keyspace().as_ref().clone();
    after.apply(&once);
    let twice = after.effect(&put("a", "2"), 5).events;
    history.extend([(4, once), (5, twice)]);
    let found = oracle.check(&history, 2, 5, &[]);
    assert!(matches!(found, Err(Violation::Unexpected { revision: 5, .. })), "{found:?}");
}

#[test]
fn a_partly_applied_transaction_is_found() {
    let (mut oracle, mut history) = two_puts();
    let (Change::Write(mut both), Change::Write(second)) = (put("x", "1"), put("y", "1")) else {
        unreachable!("both are writes")
    };
    both.extend(second);
    oracle.attempt(Attempt { after: 3, change: Change::Write(both) });
    history.insert(4, events(&oracle, &put("x", "1"), 4));
    let found = oracle.check(&history, 2, 4, &[]);
    assert!(matches!(found, Err(Violation::Unexpected { revision: 4, .. })), "{found:?}");
}

#[test]
fn a_write_before_a_revision_that_its_client_knew_is_found() {
    let (mut oracle, mut history) = two_puts();
    oracle.attempt(Attempt { after: 9, change: put("c", "1") });
    history.insert(4, events(&oracle, &put("c", "1"), 4));
    let found = oracle.check(&history, 2, 4, &[]);
    assert!(matches!(found, Err(Violation::TooEarly { revision: 4, after: 9, .. })), "{found:?}");
}

#[test]
fn of_two_unanswered_deletes_of_one_key_the_earlier_may_have_been_applied() {
    for sent_after in [[9, 3], [3, 9]] {
        let (mut oracle, mut history) = two_puts();
        oracle.check(&history, 2, 3, &[]).expect("the history is correct");
        for after in sent_after {
            oracle.attempt(Attempt { after, change: delete("a") });
        }
        history.insert(4, events(&oracle, &delete("a"), 4));
        assert_eq!(oracle.check(&history, 2, 4, &[]), Ok(Vec::new()), "{sent_after:?}");
    }
}

#[test]
fn a_lost_event_of_a_watcher_is_found() {
    let (mut oracle, history) = two_puts();
    let seen = events(&oracle, &put("c", "1"), 4);
    oracle.saw(History::from([(4, seen)]));
    let found = oracle.check(&history, 2, 3, &[]);
    assert!(matches!(found, Err(Violation::SeenDifferently { revision: 4, .. })), "{found:?}");
}

#[test]
fn a_wrong_answer_is_found() {
    let (mut oracle, mut history) = two_puts();
    oracle.check(&history, 2, 3, &[]).expect("the history is correct");
    history.insert(4, events(&oracle, &delete("a"), 4));
    // One key was deleted, the answer says two.
    let answer = Answer { deleted: 2, succeeded: false };
    let two = Acknowledged { revision: 4, change: delete("a"), answer };
    oracle.acknowledge(two).expect("no other request has this revision");
    let found = oracle.clone().check(&history, 2, 4, &[]);
    assert!(matches!(found, Err(Violation::Answer { revision: 4, .. })), "{found:?}");

    let (mut oracle, history) = two_puts();
    oracle.acknowledge(acknowledged(3, delete("a"))).expect("it wrote nothing");
    let found = oracle.check(&history, 2, 3, &[]);
    assert!(matches!(found, Err(Violation::NotApplied { revision: 3, .. })), "{found:?}");
}

#[test]
fn two_acknowledged_writes_with_the_same_revision_are_found() {
    let (mut oracle, _) = two_puts();
    let twice = oracle.acknowledge(acknowledged(3, put("c", "1")));
    assert!(matches!(twice, Err(Violation::Different { revision: 3, .. })), "{twice:?}");
}

#[test]
fn the_keys_of_a_lease_are_deleted_only_if_it_may_have_ended() {
    let (mut oracle, mut history) = two_puts();
    oracle.check(&history, 2, 3, &[]).expect("the history is correct");
    let key = Bytes::from_static(b"k");
    let leased = Change::Write(vec![Op::Put { key, value: Bytes::new(), lease: 7 }]);
    history.insert(4, events(&oracle, &leased, 4));
    oracle.acknowledge(acknowledged(4, leased)).expect("no other request has this revision");
    oracle.check(&history, 2, 4, &[]).expect("the history is correct");
    history.insert(5, events(&oracle, &Change::EndLease(7), 5));
    let found = oracle.clone().check(&history, 2, 5, &[8]);
    assert!(matches!(found, Err(Violation::Unexpected { revision: 5, .. })), "{found:?}");
    assert_eq!(oracle.check(&history, 2, 5, &[8, 7]), Ok(vec![7]));
}
