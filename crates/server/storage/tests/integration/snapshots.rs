//! Snapshot files are complete or absent, compressed, listed by age and removed by age.

use std::fs;
use std::io::{self, Read};

use bytes::Bytes;
use state::{LogIndex, Term};
use storage::snapshots::{SnapshotFiles, SnapshotName, WriteError};

fn name(index: u64, term: u64) -> SnapshotName {
    SnapshotName { index: LogIndex(index), term: Term(term) }
}

fn write(files: &SnapshotFiles, name: SnapshotName, chunks: &[&[u8]]) -> u64 {
    let mut chunks = chunks.iter().map(|chunk| Bytes::copy_from_slice(chunk));
    files.write(name, || Ok::<_, io::Error>(chunks.next())).expect("write")
}

fn names(folder: &tempfile::TempDir) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(folder.path())
        .expect("list")
        .map(|entry| entry.expect("entry").file_name().to_string_lossy().into_owned())
        .collect();
    names.sort_unstable();
    names
}

#[test]
fn a_snapshot_reads_back_as_a_stream_and_in_chunks() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open").with_sync_bytes(4);
    let bytes = write(&files, name(0x186a0, 3), &[b"whole ", b"", b"state"]);
    assert_eq!(names(&folder), ["00000000000186a0-0000000000000003.snap"]);
    let mut reader = files.read(name(0x186a0, 3)).expect("open");
    assert_eq!(reader.size_bytes(), bytes);
    let mut text = String::new();
    reader.read_to_string(&mut text).expect("read");
    assert_eq!(text, "whole state");
    let mut reader = files.read(name(0x186a0, 3)).expect("open");
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.chunk(4).expect("read") {
        chunks.push(chunk);
    }
    assert_eq!(chunks, [&b"whol"[..], b"e st", b"ate"]);
}

/// Entries like keys and values: similar to their neighbours, and all different.
fn state() -> Vec<u8> {
    (0..5_000)
        .flat_map(|n| format!("registry/pods/default/web-{n:05} phase=Running").into_bytes())
        .collect()
}

fn content(files: &SnapshotFiles, name: SnapshotName) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    files.read(name).expect("open").read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[test]
fn a_snapshot_file_is_compressed() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    let state = state();
    let chunks: Vec<&[u8]> = state.chunks(1000).collect();
    let bytes = write(&files, name(7, 1), &chunks);
    assert!(bytes * 2 < state.len() as u64, "{} bytes take {bytes}", state.len());
    let file = fs::metadata(files.path_of(name(7, 1))).expect("metadata");
    assert_eq!(file.len(), bytes);
    assert_eq!(content(&files, name(7, 1)).expect("read"), state);
}

#[test]
fn an_uncompressed_file_can_be_read() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    for plain in [&b""[..], b"abc", b"METACKPT and all the rest"] {
        fs::write(files.path_of(name(7, 1)), plain).expect("write");
        assert_eq!(content(&files, name(7, 1)).expect("read"), plain);
    }
}

/// The checksums inside the state find damaged contents. Here, reading must not panic, must end,
/// and must not allocate without limit.
#[test]
fn reading_a_damaged_file_ends_with_an_error_or_wrong_bytes() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    let state = state();
    write(&files, name(7, 1), &[&state]);
    let sound = fs::read(files.path_of(name(7, 1))).expect("read");
    let mut random = fastrand::Rng::with_seed(11);
    let mut refused = 0;
    for round in 0..2_000 {
        let mut bytes = sound.clone();
        // Each byte of the frame's header, then random places.
        let at = if round < 20 { round } else { random.usize(..bytes.len()) };
        match random.u8(..3) {
            0 => bytes.truncate(at),
            1 => bytes[at] ^= 1 << random.u8(..8),
            _ => bytes[at] = random.u8(..),
        }
        fs::write(files.path_of(name(7, 1)), &bytes).expect("write");
        match content(&files, name(7, 1)) {
            Ok(content) => assert!(content.len() <= 4 * state.len(), "{} bytes", content.len()),
            Err(_) => refused += 1,
        }
    }
    assert!(refused > 500, "only {refused} of 2,000 were refused by the decoder");
}

#[test]
fn snapshots_are_listed_newest_first_and_only_the_newest_are_kept() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    for (index, term) in [(20, 1), (3, 1), (0x100, 2), (20, 2)] {
        write(&files, name(index, term), &[b"state"]);
    }
    fs::write(folder.path().join("3-1.snap"), "")
        .expect("write a file with a name of another form");
    let all = [name(0x100, 2), name(20, 2), name(20, 1), name(3, 1)];
    assert_eq!(files.list().expect("list"), all);
    assert_eq!(files.keep_newest(2).expect("prune"), [name(3, 1), name(20, 1)]);
    assert_eq!(files.list().expect("list"), all[..2]);
    assert_eq!(files.keep_newest(2).expect("prune"), []);
    assert_eq!(names(&folder).len(), 3, "other files are kept");
}

#[test]
fn a_snapshot_that_cannot_be_produced_leaves_no_file() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    write(&files, name(7, 1), &[b"the old one"]);
    let mut chunks = 0;
    let result = files.write(name(7, 1), || {
        chunks += 1;
        if chunks < 3 { Ok(Some(Bytes::from_static(b"new"))) } else { Err(io::Error::other("cut")) }
    });
    let error = result.expect_err("it cannot be produced");
    assert!(matches!(&error, WriteError::Content { name: n, .. } if *n == name(7, 1)));
    assert_eq!(error.to_string(), "produce snapshot 0000000000000007-0000000000000001.snap");
    assert_eq!(names(&folder), ["0000000000000007-0000000000000001.snap"]);
    assert_eq!(content(&files, name(7, 1)).expect("read"), b"the old one");
}

#[test]
fn a_snapshot_is_not_listed_before_it_is_complete() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    let mut seen = Vec::new();
    let result = files.write(name(9, 1), || {
        seen.push(files.list()?.len());
        let chunk = Bytes::from_static(b"part");
        Ok::<_, storage::files::FileError>((seen.len() < 3).then_some(chunk))
    });
    result.expect("write");
    assert_eq!(seen, [0, 0, 0]);
    assert_eq!(files.list().expect("list"), [name(9, 1)]);
    assert_eq!(content(&files, name(9, 1)).expect("read"), b"partpart");
}

#[test]
fn opening_the_folder_removes_files_of_interrupted_writes() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let leftover = "0000000000000009-0000000000000001.snap.tmp";
    fs::write(folder.path().join(leftover), "half").expect("write");
    fs::write(folder.path().join("notes.tmp"), "mine").expect("write");
    SnapshotFiles::open(folder.path()).expect("open");
    assert_eq!(names(&folder), ["notes.tmp"]);
}

#[test]
fn an_open_snapshot_can_be_read_to_its_end_after_its_removal() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    write(&files, name(1, 1), &[b"still here"]);
    let mut reader = files.read(name(1, 1)).expect("open");
    files.keep_newest(0).expect("prune");
    assert_eq!(reader.chunk(100).expect("read").as_deref(), Some(&b"still here"[..]));
    let error = files.read(name(1, 1)).expect_err("it is gone");
    assert_eq!(error.to_string(), format!("open {}", files.path_of(name(1, 1)).display()));
}

#[test]
fn a_snapshot_that_was_set_aside_is_kept_and_does_not_count() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let files = SnapshotFiles::open(folder.path()).expect("open");
    for index in [10, 20, 30] {
        write(&files, name(index, 1), &[b"state"]);
    }
    files.set_aside(name(30, 1)).expect("rename");
    files.set_aside(name(20, 1)).expect("rename");
    write(&files, name(15, 1), &[b"written later, from an earlier state"]);
    assert_eq!(files.keep_newest(2).expect("prune"), []);
    let files = SnapshotFiles::open(folder.path()).expect("open");
    assert_eq!(files.list().expect("list"), [name(15, 1), name(10, 1)]);
    assert_eq!(names(&folder).len(), 4, "the damaged snapshots are kept");

    write(&files, name(25, 1), &[b"state"]);
    write(&files, name(40, 1), &[b"state"]);
    assert_eq!(files.keep_newest(2).expect("prune"), [name(10, 1), name(15, 1)]);
    let left = names(&folder);
    assert_eq!(left.len(), 3, "{left:?}");
    assert!(left.iter().any(|name| name.contains("1e-") && name.ends_with(".damaged")), "{left:?}");
}
