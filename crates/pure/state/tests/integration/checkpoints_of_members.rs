//! Members with the same entries have the same data, but not always the same checkpoint.

use bytes::Bytes;
use state::ClusterId;
use state::checkpoint::{CheckpointWriter, restore};
use state::command::{Compact, Operation, Put};
use state::engine::Engine;
use state::engine::memory::MemoryEngine;
use state::mvcc::hash::hash_kv;
use state_model::{CrashingEngine as _, CrashingMemory, Harness};

/// Two keys, each overwritten, and a compaction of all versions but the last ones.
fn write(member: &mut Harness) {
    for at in 0..200 {
        let (key, value) = (Bytes::from(format!("key {}", at % 2)), Bytes::from(vec![b'x'; 1_000]));
        member.apply(Operation::Put(Put { key, value, ..Put::default() }));
    }
    let compact = Operation::Compact(Compact { revision: member.state.revision().0 });
    assert!(member.apply(compact).result.is_ok());
}

pub(crate) fn checkpoint(member: &Harness) -> Vec<u8> {
    let view = member.state.reader().engine_view();
    let mut writer = CheckpointWriter::new(view, ClusterId(7)).expect("a state");
    let mut bytes = Vec::new();
    while let Some(chunk) = writer.next_chunk().expect("a test engine does not fail") {
        bytes.extend(chunk);
    }
    bytes
}

/// A member that begins with this checkpoint.
pub(crate) fn restored(checkpoint: Vec<u8>) -> Harness {
    let (mut chunk, mut engine) = (Some(Bytes::from(checkpoint)), MemoryEngine::new());
    restore(&mut || Ok::<_, std::io::Error>(chunk.take()), &mut engine).expect("it is whole");
    Harness::new(Box::new(engine))
}

#[test]
fn a_member_that_has_swept_writes_another_checkpoint_of_the_same_data() {
    let engines: [Box<dyn Engine>; 2] =
        [Box::new(MemoryEngine::new()), Box::new(CrashingMemory::new())];
    let mut members = engines.map(Harness::new);
    members.iter_mut().for_each(write);
    let unswept = checkpoint(&members[0]);
    assert_eq!(unswept, checkpoint(&members[1]), "the engine does not matter");

    members[1].sweep();
    let swept = checkpoint(&members[1]);
    assert!(swept.len() < unswept.len() / 10, "{} and {} bytes", swept.len(), unswept.len());
    let joined = [&unswept[..swept.len() / 2], &swept[swept.len() / 2..]].concat();
    let (mut chunk, mut engine) = (Some(Bytes::from(joined)), MemoryEngine::new());
    let joined = restore(&mut || Ok::<_, std::io::Error>(chunk.take()), &mut engine);
    assert!(joined.is_err(), "the parts of two members are no checkpoint");

    let mut third = restored(unswept);
    let hash = |member: &Harness| hash_kv(member.state.reader(), 0).expect("readable").hash;
    assert_eq!(members.each_ref().map(hash), [hash(&third); 2]);
    third.sweep();
    members[0].sweep();
    assert_eq!(checkpoint(&members[0]), swept, "nothing else differs");
    assert_eq!(checkpoint(&third), swept, "nothing else differs");
}
