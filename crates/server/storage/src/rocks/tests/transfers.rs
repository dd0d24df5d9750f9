//! The files of one engine become those of another member.

use state::{EntryId, Term};

use super::*;
use crate::file_set::{FILES_FORMAT, FileSet, FileSource};
use crate::files::names_in;
use crate::snapshots::{ReceiveError, SnapshotFiles};

const RECEIVER: Owner = Owner { member: MemberId(0xa2), ..OWNER };
const LARGE: EngineSize = EngineSize { total_bytes: 2 << 20, in_use_bytes: 2 << 20 };
const ENTRY: EntryId = EntryId { index: LogIndex(300), term: Term(1) };

fn filled(folder: &TestFolder) -> RocksEngine {
    let (mut engine, mut rng) = (folder.open(), fastrand::Rng::with_seed(1));
    for index in 1..=300 {
        let value: String = std::iter::repeat_with(|| rng.alphanumeric()).take(1000).collect();
        commit_put(&mut engine, index, &value);
    }
    engine
}

fn export(flusher: &Flusher) -> Arc<FileSet> {
    Arc::new(flusher.export(LARGE).expect("enough data")().expect("no fault"))
}

fn read(set: &Arc<FileSet>, offset: usize) -> Result<Vec<u8>, EngineError> {
    let mut source = FileSource::new(Arc::clone(set), offset as u64).expect("a thread");
    let mut bytes = Vec::new();
    while let Some(part) = source.next_part()? {
        bytes.extend_from_slice(&part);
    }
    Ok(bytes)
}

fn snapshots(folder: &TestFolder, owner: Owner) -> SnapshotFiles {
    let files = SnapshotFiles::open(folder.folder.path()).expect("a directory");
    files.with_engine_files(owner.cluster, owner.member)
}

fn receive(files: &SnapshotFiles, entry: EntryId, bytes: &[u8]) -> Result<(), ReceiveError> {
    let mut snapshot = files.receive(entry.into())?;
    // Shorter than a head, so that each is split.
    bytes.chunks(37).try_for_each(|part| snapshot.append(&Bytes::copy_from_slice(part)))?;
    snapshot.finish()
}

#[test]
fn files_that_are_linked_during_commits_have_the_state_at_one_entry_and_get_a_new_owner() {
    let (from, to) = (TestFolder::new(), TestFolder::new());
    let mut engine = filled(&from);
    let flusher = engine.flusher();
    let exporting = std::thread::spawn(move || export(&flusher));
    for index in (301..20_000).take_while(|_| !exporting.is_finished()) {
        commit_put(&mut engine, index, "later");
    }
    let set = exporting.join().expect("no panic");
    engine.flusher().compact().expect("no fault");
    let entry = set.view.meta(meta::APPLIED, meta::decode_applied).expect("no fault");
    let (entry, files) = (entry.expect("a row"), snapshots(&to, RECEIVER));
    // The second one replaces an installation that has failed.
    for _ in 0..2 {
        receive(&files, entry, &read(&set, 0).expect("no fault")).expect("it is whole");
        files.adopt(entry.into()).expect("it has arrived");
    }
    let copy = RocksEngine::open(&files.path_of(entry.into()), &to.options, RECEIVER);
    let copy = copy.expect("it is the receiver's");
    assert_eq!(revisions(&copy), Vec::from_iter(1..=entry.index.0.cast_signed()));
    assert_eq!(dump(&*copy.view()), dump(&*set.view));
}

#[test]
fn a_transfer_continues_at_any_byte_without_the_files_before_it() {
    let folder = TestFolder::new();
    let set = export(&filled(&folder).flusher());
    let all = read(&set, 0).expect("no fault");
    assert_eq!(all.len() as u64, set.total_bytes());
    for offset in (1..all.len()).step_by(30_011).chain(all.len() - 50..=all.len()) {
        assert!(read(&set, offset).expect("no fault") == all[offset..], "from {offset}");
    }
    fs::remove_file(set.path.join("CURRENT")).expect("it exists");
    assert_eq!(read(&set, all.len() - 50).expect("it is not read").len(), 50);
}

#[test]
fn files_that_are_damaged_incomplete_or_of_another_state_are_not_received() {
    let (from, to) = (TestFolder::new(), TestFolder::new());
    let all = read(&export(&filled(&from).flusher()), 0).expect("no fault");
    let mut flipped = all.clone();
    flipped[all.len() / 2] ^= 1;
    let unended = &all[..all.len() - 41];
    let stranger = Owner { cluster: ClusterId(9), ..RECEIVER };
    for (bytes, owner, entry, finding) in [
        (&flipped[..], RECEIVER, ENTRY, "the checksum"),
        (unended, RECEIVER, ENTRY, "the end is missing"),
        (&[unended, &all[..]].concat()[..], RECEIVER, ENTRY, "sent twice"),
        (&all.repeat(2)[..], RECEIVER, ENTRY, "follow the end"),
        (&all[..], stranger, ENTRY, "the state of"),
        (&all[..], RECEIVER, EntryId { term: Term(2), ..ENTRY }, "the state of"),
    ] {
        let files = snapshots(&to, owner);
        assert!(names_in(to.folder.path()).expect("a list").is_empty(), "a startup removes parts");
        let error = chain(&receive(&files, entry, bytes).expect_err(finding));
        assert!(error.contains(finding), "{error}");
        assert!(!files.has_received(entry.into()).expect("a list"));
        assert_eq!(files.takes_engine_files(), finding != "the state of");
    }
}

#[test]
fn damage_in_the_files_of_the_sender_fails_every_transfer() {
    let folder = TestFolder::new();
    let flusher = filled(&folder).flusher();
    let (set, file) = (export(&flusher), folder.file("sst"));
    let mut bytes = fs::read(&file).expect("a file");
    bytes[100_000] ^= 1;
    fs::write(file, bytes).expect("a file");
    assert!(read(&set, 0).is_err() && read(&set, 200_000).is_err());
    assert!(flusher.damage().is_some());
}

#[test]
fn links_are_removed_after_their_use_and_after_a_crash() {
    let folder = TestFolder::new();
    let links = export(&filled(&folder).flusher()).path.clone();
    assert!(!links.exists());
    fs::create_dir(&links).expect("a directory");
    folder.open();
    assert!(!links.exists());
}

#[test]
fn small_data_garbage_and_encrypted_rows_are_streamed() {
    let (plain, encrypted) = (TestFolder::new(), TestFolder::with_encryption(true));
    let engine = filled(&plain);
    assert!(engine.flusher().export(engine.size()).is_none());
    assert!(engine.flusher().export(EngineSize { total_bytes: 5 << 20, ..LARGE }).is_none());
    assert!(encrypted.open().flusher().export(LARGE).is_none());
}

#[test]
fn the_format_names_the_version_of_rocksdb() {
    let folder = TestFolder::new();
    folder.open();
    let log = fs::read_to_string(folder.path().join("LOG")).expect("a file");
    let version = FILES_FORMAT.split(['-', '/']).nth(1).expect("a version");
    assert!(log.contains(&format!("RocksDB version: {version}.")));
}
