//! What a state frees, and what the readers of an unloaded one get.

use prost::Message as _;

use super::*;
use crate::alarms::Quota;
use crate::apply::{CommittedEntry, Payload};
use crate::checkpoint::{CheckpointWriter, restore};
use crate::command::keyspace::{Configure, KeyspaceOperation};
use crate::command::{
    Command, Compact, DeleteRange, Operation, Put, Range, Txn, begin_batch, push_command,
};
use crate::digest::digest;
use crate::engine::memory::MemoryEngine;
use crate::mvcc::hash::hash_kv;
use crate::mvcc::range::{ReadError, range};
use crate::state::SweepProgress;
use crate::txn::read_only;
use crate::types::{ClusterId, ClusterTime, RequestId, Revision, Term};

const KEYSPACES: [KeyspaceId; 2] = [KeyspaceId::DEFAULT, KeyspaceId(1)];

fn apply(state: &mut State, operation: Operation) {
    let index = LogIndex(state.applied().0 + 1);
    let mut batch = begin_batch(ClusterTime(1));
    push_command(&mut batch, &Command::new(RequestId(index.0), operation).encode_to_vec());
    let payload = Payload::Batch(batch.freeze());
    state.apply_entry(CommittedEntry { index, term: Term(1), payload }).expect("memory");
    state.publish();
}

/// A state with so many keys in each keyspace, and its readers.
fn filled(key_count: u8) -> (State, [Reader; 2]) {
    let mut state = State::open(Box::new(MemoryEngine::new()), Quota(None)).expect("empty");
    let create =
        KeyspaceOperation::Create(Configure { name: "one".into(), ..Configure::default() });
    let put = |key: u8| Operation::Put(Put { key: vec![key].into(), ..Put::default() });
    let puts = (1..=key_count).flat_map(|key| KEYSPACES.map(|id| put(key).in_keyspace(id)));
    for operation in [Operation::from(create)].into_iter().chain(puts) {
        apply(&mut state, operation);
    }
    let readers = KEYSPACES.map(|id| state.reader().keyspace(id).expect("created"));
    (state, readers)
}

#[test]
fn no_index_and_no_engine_keeps_a_record_although_backups_hold_the_history() {
    let (mut state, readers) = filled(200);
    let _holds = readers.each_ref().map(|reader| reader.hold_after(Revision::FIRST));
    let mut records = Vec::new();
    for reader in &readers {
        records.extend((1..=200).filter_map(|key| reader.latest().index().get(&[key])));
    }
    let kept_count = || records.iter().filter(|record| record.reference_count() > 1).count();
    assert_eq!(kept_count(), 400);
    state.unload();
    assert_eq!(kept_count(), 0);
}

#[test]
fn an_idle_keyspace_gives_up_the_index_of_a_reader_that_has_outlasted_a_sweep() {
    let (mut state, readers) = filled(200);
    for (id, reader) in KEYSPACES.into_iter().zip(readers) {
        let all = DeleteRange { key: vec![0].into(), range_end: vec![0].into(), prev_kv: false };
        apply(&mut state, Operation::DeleteRange(all).in_keyspace(id));
        let deletion = reader.engine_view().record(Version::first_of(reader.revision()));
        let deletion = deletion.expect("memory").expect("it is in the history");
        let put = Put { key: "other".into(), ..Put::default() };
        apply(&mut state, Operation::Put(put).in_keyspace(id));
        let (view, revision) = (reader.latest(), reader.revision().0);
        apply(&mut state, Operation::Compact(Compact { revision }).in_keyspace(id));
        while state.sweep().expect("memory") == SweepProgress::More {}
        state.publish();
        drop(state.take_unused_trees());

        drop(view);
        let unused = state.take_unused_trees();
        assert_eq!(deletion.reference_count(), 2, "the reader must not free it");
        drop(unused);
        assert_eq!(deletion.reference_count(), 1);
    }
}

#[test]
fn every_read_fails_until_the_new_state_is_there() {
    let (mut state, readers) = filled(3);
    let tables = readers.each_ref().map(|reader| Arc::clone(&reader.published().tables));
    let get = |revision| Range { key: vec![4].into(), revision, ..Range::default() };
    // The first snapshot may be damaged.
    state.unload();
    state.unload();
    for (reader, tables) in readers.iter().zip(&tables) {
        let errors = [
            range(reader, &get(0)).err(),
            range(reader, &get(2)).err(),
            read_only(reader, &Txn::default()).err(),
            hash_kv(reader, 0).err(),
            CheckpointWriter::new(reader.engine_view(), ClusterId(1)).err().map(ReadError::from),
        ];
        let is_unloaded =
            |error: &_| matches!(error, &Some(ReadError::Engine(EngineError::Unloaded)));
        assert!(errors.iter().all(is_unloaded), "{errors:?}");
        assert_eq!(digest(reader, 0), None);
        assert_eq!((reader.revision(), reader.key_count()), (Revision(4), 3));
        assert!(Arc::ptr_eq(&reader.published().tables, tables), "users and roles stay");
    }

    let (sender, _) = filled(4);
    let mut writer =
        CheckpointWriter::new(sender.reader().engine_view(), ClusterId(1)).expect("memory");
    let mut engine = MemoryEngine::new();
    restore(&mut || writer.next_chunk(), &mut engine).expect("sound");
    state.replace(Box::new(engine)).expect("sound");
    for reader in &readers {
        assert_eq!(range(reader, &get(0)).expect("loaded").count, 1);
    }
}
