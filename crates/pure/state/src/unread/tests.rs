use prost::Message as _;

use crate::alarms::Quota;
use crate::apply::{CommandReply, CommittedEntry, Payload};
use crate::command::{
    Command, Compact, DeleteRange, Operation, Put, Range, Txn, TxnOp, TxnOperation, begin_batch,
    push_command,
};
use crate::engine::EngineError;
use crate::gaps::KeyValues as _;
use crate::mvcc::collector::Collector;
use crate::mvcc::range::{ReadError, collect_range, range, sort_order, sort_target};
use crate::outcome::{Outcome, TxnResponse};
use crate::state::SweepProgress;
use crate::testing::forgetful::{ForgetfulEngine, Values};
use crate::{ClusterTime, LogIndex, RequestId, Revision, State, Term, Version};

fn apply(state: &mut State, operation: Operation) -> CommandReply {
    let index = LogIndex(state.applied().0 + 1);
    let mut batch = begin_batch(ClusterTime(1));
    push_command(&mut batch, &Command::new(RequestId(index.0), operation).encode_to_vec());
    let entry = CommittedEntry { index, term: Term(1), payload: Payload::Batch(batch.freeze()) };
    let mut replies = state.apply_entry(entry).expect("the engine does not fail");
    state.publish();
    replies.remove(0)
}

fn put(key: &'static str) -> Put {
    Put { key: key.into(), value: key.into(), prev_kv: true, ..Put::default() }
}

fn txn(steps: Vec<TxnOperation>) -> Txn {
    let success = steps.into_iter().map(|step| TxnOp { operation: Some(step) }).collect();
    Txn { success, ..Txn::default() }
}

/// The reply to an operation that supersedes `b`, after the state has lost the old value.
fn late_reply(values: Values, operation: Operation) -> CommandReply {
    let mut state =
        State::open(Box::new(ForgetfulEngine::new(values)), Quota(None)).expect("empty");
    for key in ["b", "a"] {
        apply(&mut state, Operation::Put(put(key)));
    }
    let reply = apply(&mut state, operation);
    let next = apply(&mut state, Operation::Compact(Compact { revision: reply.revision.0 }));
    assert!(next.unread.is_none());
    while state.sweep().expect("the engine does not fail") == SweepProgress::More {}
    state.publish();
    let old = state.reader().engine_view().record(Version::first_of(Revision(2)));
    assert!(old.expect("the engine does not fail").is_none());
    state.unload();
    reply
}

#[test]
fn the_values_of_a_response_are_read_later_even_after_a_compaction() {
    let delete = DeleteRange { key: "b".into(), range_end: "".into(), prev_kv: true };
    let get =
        |key: &'static str| TxnOperation::Range(Range { key: key.into(), ..Range::default() });
    // The new value of `b` is in no view yet, so it leaves no gap.
    let steps = vec![
        get("b"),
        TxnOperation::Txn(txn(vec![TxnOperation::Put(put("b"))])),
        get("b"),
        get("a"),
    ];
    for (operation, gaps_count) in [
        (Operation::Put(put("b")), 1),
        (Operation::DeleteRange(delete), 1),
        (Operation::Txn(txn(steps)), 3),
    ] {
        let expected = late_reply(Values::Resident, operation.clone());
        assert!(expected.unread.is_none());
        let mut reply = late_reply(Values::OnDisk, operation);
        assert_eq!(reply.result.as_mut().expect("it is applied").gaps().len(), gaps_count);
        reply.read_values().expect("its view has them");
        assert_eq!(format!("{reply:?}"), format!("{expected:?}"));
    }
}

#[test]
fn the_previous_values_of_a_range_outlast_a_compaction_until_they_are_read() {
    let mut state = filled(100, 10);
    let delete = DeleteRange { key: [0][..].into(), range_end: [0][..].into(), prev_kv: true };
    let mut reply = apply(&mut state, Operation::DeleteRange(delete));
    apply(&mut state, Operation::Compact(Compact { revision: reply.revision.0 }));

    let mut sweep = || {
        let mut steps = std::iter::repeat_with(|| state.sweep().expect("no fault"));
        steps.find(|progress| *progress != SweepProgress::More)
    };
    assert_eq!(sweep(), Some(SweepProgress::Blocked));

    reply.read_values().expect("it holds them");
    let Ok(Outcome::DeleteRange(outcome)) = &reply.result else { panic!("{reply:?}") };
    assert_eq!((outcome.deleted, outcome.prev_kvs.len()), (100, 100));
    assert_eq!(sweep(), Some(SweepProgress::Done));
}

/// Keys on disk, of which many have the same value.
fn filled(count: usize, value_bytes: usize) -> State {
    let engine = ForgetfulEngine::new(Values::OnDisk);
    let mut state = State::open(Box::new(engine), Quota(None)).expect("empty");

    let puts = (0..count).map(|number| {
        let value = format!("{:0value_bytes$}", number * 7 % 31).into();
        TxnOperation::Put(Put { key: format!("k{number:05}").into(), value, ..Put::default() })
    });
    apply(&mut state, Operation::Txn(txn(puts.collect())));
    state
}

fn by_value(sort_order: i32, limit: i64) -> Range {
    let all = Range { key: "a".into(), range_end: "z".into(), ..Range::default() };
    Range { sort_target: sort_target::VALUE, sort_order, limit, ..all }
}

#[test]
fn the_ranges_of_a_transaction_are_read_after_it_although_their_keys_are_compacted() {
    let mut state = filled(20, 10);
    let query = by_value(sort_order::DESCEND, 5);
    let read = TxnOperation::Range(query.clone());
    let before = range(state.reader(), &query).expect("read").kvs;
    let steps = vec![read.clone(), TxnOperation::Put(put("b")), read];
    let mut reply = apply(&mut state, Operation::Txn(txn(steps)));
    let after = range(state.reader(), &query).expect("read").kvs;

    let delete = DeleteRange { key: "a".into(), range_end: "z".into(), prev_kv: false };
    let revision = apply(&mut state, Operation::DeleteRange(delete)).revision.0;
    apply(&mut state, Operation::Compact(Compact { revision }));
    while state.sweep().expect("the engine does not fail") == SweepProgress::More {}
    state.publish();

    let lists = |reply: &CommandReply| {
        let Ok(Outcome::Txn(txn)) = &reply.result else { panic!("{reply:?}") };
        [0, 2].map(|at| match &txn.responses[at] {
            TxnResponse::Range(found) => (found.kvs.clone(), found.count),
            other => panic!("{other:?}"),
        })
    };
    assert_eq!(lists(&reply), [(vec![], 0), (vec![], 0)], "the applier reads nothing");
    reply.read_values().expect("the reply holds the history");
    assert_eq!(lists(&reply), [(before, 20), (after, 21)]);
}

#[test]
fn a_sort_needs_memory_neither_for_all_values_nor_for_the_keys_beyond_its_limit() {
    let within_a_megabyte = |state: &State, query: &Range| {
        let mut reserve = |bytes| bytes <= 1 << 20;
        let mut found = collect_range(state.reader(), query, &mut Collector::new(0, &mut reserve))?;
        found.outcome.read_from(&*found.view.expect("it has gaps"))?;
        Ok::<_, ReadError>(found.outcome)
    };

    let large_values = filled(200, 20_000);
    let many_keys = filled(10_000, 10);
    for (state, limit) in [(&large_values, 200), (&large_values, 9), (&many_keys, 500)] {
        for order in [sort_order::ASCEND, sort_order::DESCEND] {
            let all = range(state.reader(), &by_value(order, 0)).expect("read");
            let found = within_a_megabyte(state, &by_value(order, limit)).expect("it fits");

            assert!(found.kvs == all.kvs[..usize::try_from(limit).expect("small")]);
            assert_eq!((found.count, found.more), (all.count, limit < all.count));
        }
    }

    let refused = within_a_megabyte(&many_keys, &by_value(sort_order::ASCEND, 0));
    assert!(matches!(refused, Err(ReadError::Engine(EngineError::NoMemory))));
}
