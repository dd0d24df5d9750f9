//! A snapshot of another member counts when it is whole and the log needs it.

use std::fs;

use bytes::Bytes;
use state::checkpoint::CheckpointWriter;
use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, Write};
use state::schema::{Table, meta};
use state::{ClusterId, LogIndex, Term};
use storage::snapshots::{ReceiveError, SnapshotFiles, SnapshotName};

fn name(index: u64, term: u64) -> SnapshotName {
    SnapshotName { index: LogIndex(index), term: Term(term) }
}

/// What a member sends that has applied the entry of this name.
fn stream(name: SnapshotName) -> Bytes {
    let mut engine = MemoryEngine::new();
    let applied = Bytes::copy_from_slice(&meta::encode_applied(name.index, name.term));
    let rows = (0..2_000_u32)
        .map(|n| (Bytes::copy_from_slice(&n.to_be_bytes()), Bytes::from_static(&[7; 99])));
    let rows = rows.map(|(key, row)| Write::Put(Table::Lease, key, row));
    let writes = [Write::Put(Table::Meta, Bytes::from_static(meta::APPLIED), applied)];
    engine
        .commit(EngineBatch { writes: writes.into_iter().chain(rows).collect() })
        .expect("memory");
    let mut writer = CheckpointWriter::new(engine.view(), ClusterId(7)).expect("a state");
    let mut bytes = Vec::new();
    while let Some(chunk) = writer.next_chunk().expect("memory") {
        bytes.extend(chunk);
    }
    bytes.into()
}

/// Receives a stream in parts that are no chunks.
fn receive(files: &SnapshotFiles, name: SnapshotName, bytes: &Bytes) -> Result<(), ReceiveError> {
    let mut receiving = files.receive(name)?;
    for part in bytes.chunks(50_001) {
        receiving.append(&bytes.slice_ref(part))?;
    }
    assert_eq!(receiving.bytes(), bytes.len() as u64);
    receiving.finish()
}

#[test]
fn a_received_snapshot_counts_when_it_is_adopted() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    let bytes = stream(name(9, 2));
    receive(&files, name(9, 2), &bytes).expect("it is whole");
    assert_eq!(files.list().expect("list"), []);
    // The member has stopped: its log may name the snapshot already.
    let files = SnapshotFiles::open(folder.path()).expect("open");
    for _ in 0..2 {
        files.adopt(name(9, 2)).expect("it was received");
        assert_eq!(files.list().expect("list"), [name(9, 2)]);
    }
    let read = files.read(name(9, 2)).expect("open").chunk(bytes.len()).expect("read");
    assert_eq!(read, Some(bytes));
}

#[test]
fn a_snapshot_replaces_what_the_member_has_saved_at_the_same_entry() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    fs::write(files.path_of(name(9, 2)), "other data").expect("write");
    let bytes = stream(name(9, 2));
    receive(&files, name(9, 2), &bytes).expect("it is whole");
    files.adopt(name(9, 2)).expect("it was received");
    let read = files.read(name(9, 2)).expect("open").chunk(bytes.len()).expect("read");
    assert_eq!(read, Some(bytes));
}

#[test]
fn damaged_cut_and_wrong_snapshots_are_refused() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    let sent = stream(name(9, 2));
    for at in [20, sent.len() / 2, sent.len() - 300] {
        let mut damaged = sent.to_vec();
        damaged[at] ^= 1;
        let damaged = receive(&files, name(9, 2), &damaged.into());
        assert!(
            matches!(damaged, Err(ReceiveError::Content(_))),
            "a flipped bit at {at}: {damaged:?}"
        );
        let cut = receive(&files, name(9, 2), &sent.slice(..at));
        assert!(matches!(cut, Err(ReceiveError::Content(_))), "the first {at} bytes: {cut:?}");
    }
    let other = receive(&files, name(10, 2), &sent).expect_err("it is another one");
    let text = "a snapshot of 000000000000000a-0000000000000002.snap contains the state at \
                0000000000000009-0000000000000002.snap";
    assert_eq!(other.to_string(), text);
    files.adopt(name(9, 2)).expect_err("none was received");
    assert_eq!(files.list().expect("list"), []);
}

#[test]
fn a_newer_snapshot_survives_the_adoption_of_an_older_one() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    for index in [7, 9, 12] {
        receive(&files, name(index, 2), &stream(name(index, 2))).expect("it is whole");
    }
    files.adopt(name(9, 2)).expect("it was received");
    assert_eq!(fs::read_dir(folder.path()).expect("list").count(), 2, "the oldest is removed");
    files.adopt(name(12, 2)).expect("it was received");
    assert_eq!(files.list().expect("list"), [name(12, 2), name(9, 2)]);
}

#[test]
fn what_the_log_does_not_name_is_removed() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    receive(&files, name(9, 2), &stream(name(9, 2))).expect("it is whole");
    drop(files.receive(name(12, 2)).expect("it begins"));
    let files = SnapshotFiles::open(folder.path()).expect("open");
    assert_eq!(fs::read_dir(folder.path()).expect("list").count(), 1, "only the whole one is left");
    files.discard_received().expect("remove");
    assert_eq!(fs::read_dir(folder.path()).expect("list").count(), 0);
}
