//! Starts with files that were damaged while the member was down.
//!
//! ```text
//! undamaged directory ─copy─▶ damage ─▶ start ─┬▶ Complete       all acknowledged writes
//!                                              ├▶ Prefix(r)      all writes up to revision r
//!                                              └▶ Refused(log)   exit code 1, no file changed
//! ```
//!
//! A damaged record at the end of the log looks like one that was never written, unless a later record says
//! that it was synced or the log was at rest: then the member starts with a prefix. All other
//! damage must be refused, and the error names the file and the offset.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use replication::wal::record::{self, Frame};
use replication::wal::segment::{HEADER_BYTES, Segment};
use testkit::files::{HOME, LOG, MANIFEST, SNAPSHOTS};
use testkit::{ServeError, block_on};

use crate::crash::encryption::ENCRYPTED;
use crate::crash::kills::SMALL;
use crate::crash::member::{Client, member_on};
use crate::crash::oracle::{Oracle, Violation};
use crate::crash::steps::{put, revision};
use crate::crash::verify::replay;

/// Frequent snapshots, but segments so large that the log still contains the entries before several
/// snapshots.
const LONG_LOG: [&str; 2] = ["--snapshot-log-bytes", "1048576"];

/// What is written before the damage.
#[derive(Clone, Copy)]
pub(crate) struct Writes {
    count: usize,
    value_bytes: usize,
}

/// Enough for two snapshots: at 1 MiB, and when the log has grown by twice as much.
const LARGE: Writes = Writes { count: 72, value_bytes: 64 << 10 };

/// Enough for one snapshot.
const ONE_SNAPSHOT: Writes = Writes { count: 24, value_bytes: 64 << 10 };

pub(crate) const fn small(count: usize) -> Writes {
    Writes { count, value_bytes: 100 }
}

/// An undamaged data directory and its contents.
pub(crate) struct Original {
    folder: tempfile::TempDir,
    flags: &'static [&'static str],
    oracle: Oracle,
    /// The newest revision.
    last: i64,
}

/// How the member was stopped.
pub(crate) enum Stop {
    /// The last record says that all others were synced.
    Terminate,
    /// No record says so of the last ones, and the end of the log is recorded nowhere else.
    Kill,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Complete,
    Prefix(i64),
    Refused(String),
}

impl Original {
    /// Runs a member until it has these values and this number of snapshots.
    pub(crate) fn new(
        flags: &'static [&'static str],
        Writes { count, value_bytes }: Writes,
        snapshots: usize,
        stop: &Stop,
    ) -> Self {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        let mut member = member_on(&folder.path().join("data"), flags);
        let mut oracle = Oracle::default();
        member.serve();
        let last = block_on(async {
            let mut client = Client::of(&member).await;
            for at in 0..count {
                let key = format!("k{}", at % 7);
                put(&mut client, &mut oracle, &key, at, value_bytes).await.expect("put");
            }
            let last = i64::try_from(count).expect("few") + 1;
            let history = replay(&mut client, 2, last).await;
            oracle.check(&history, 2, last, &[]).expect("the member was not killed");
            last
        });
        member.process().wait_for_lines("saved snapshot", snapshots);
        match stop {
            Stop::Terminate => member.stop(),
            Stop::Kill => {
                member.kill();
                // On a slow machine the log may have come to rest, and this file has its end then.
                let _ = fs::remove_file(folder.path().join("data").join(HOME).join("DIRECTORY"));
            }
        }
        Original { folder, flags, oracle, last }
    }

    /// A copy of the directory for damage.
    pub(crate) fn copy(&self) -> Copy<'_> {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        copy_folder(&self.folder.path().join("data"), &folder.path().join("data"));
        Copy { original: self, folder }
    }
}

pub(crate) struct Copy<'a> {
    original: &'a Original,
    folder: tempfile::TempDir,
}

impl Copy<'_> {
    pub(crate) fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn newest(&self, folder: &str, kind: &str) -> PathBuf {
        files(&self.data().join(folder), kind).pop().expect("there is one")
    }

    pub(crate) fn newest_segment(&self) -> PathBuf {
        self.newest(LOG, ".wal")
    }

    /// Starts a member on the copy and compares its data.
    pub(crate) fn start(&self) -> Outcome {
        let before = contents(&self.data());
        let mut member = member_on(&self.data(), self.original.flags);
        if let Err(ServeError { code, log, .. }) = member.try_serve() {
            assert_eq!(code, Some(1), "exit code of a failed start; the log:\n{log}");
            assert!(!log.contains("panicked"), "the member panicked:\n{log}");
            assert_eq!(contents(&self.data()), before, "a failed start changes no file");
            return Outcome::Refused(log);
        }
        let (last, history) = block_on(async {
            let mut client = Client::of(&member).await;
            let last = revision(&mut client).await;
            (last, replay(&mut client, 2, last).await)
        });
        let outcome =
            if last == self.original.last { Outcome::Complete } else { Outcome::Prefix(last) };
        let mut expected: BTreeMap<_, _> =
            self.original.oracle.history(2).map(|(at, events)| (at, events.clone())).collect();
        expected.split_off(&(last + 1));
        assert_eq!(history, expected, "the history up to revision {last}");
        member.kill();
        outcome
    }
}

#[test]
fn after_a_kill_damage_is_refused_except_in_the_last_records_which_are_dropped() {
    let original = Original::new(&SMALL, small(60), 0, &Stop::Kill);
    let frames = frames(&original.copy().newest_segment());
    // No record says that the last write was synced, unless the member had the time to write one.
    let synced_through = frames.iter().map(|(_, frame)| frame.synced_through).max().unwrap_or(0);
    let mut rng = fastrand::Rng::with_seed(7);
    let (mut refused, mut cut) = (0, 0);
    let sample = frames.iter().rev().take(4).chain(frames.iter().step_by(7));
    for &(offset, frame) in sample {
        let copy = original.copy();
        let byte = offset + rng.usize(..frame.bytes);
        change(&copy.newest_segment(), |bytes| bytes[byte] ^= 1 << rng.u8(..8));
        match copy.start() {
            Outcome::Refused(log) => {
                must_name(&log, &copy.newest_segment(), offset);
                refused += 1;
            }
            outcome => {
                let number = frame.number;
                assert!(number > synced_through, "record {number} was synced: {outcome:?}");
                cut += usize::from(outcome != Outcome::Complete);
            }
        }
    }
    assert!(refused >= 8, "{refused} starts were refused");
    assert!(cut <= 2, "two writes can be in flight, {cut} were lost");
}

#[test]
fn after_a_clean_stop_all_damage_is_refused() {
    refuse_all_damage(&SMALL);
}

#[test]
fn after_a_clean_stop_all_damage_of_an_encrypted_log_is_refused() {
    refuse_all_damage(&ENCRYPTED);
}

fn refuse_all_damage(flags: &'static [&'static str]) {
    let original = Original::new(flags, small(40), 0, &Stop::Terminate);
    let frames = frames(&original.copy().newest_segment());
    let (marker, synced) = frames.split_last().expect("a stop writes a marker");
    assert_eq!(marker.1.synced_through, synced.last().expect("40 writes").1.number);
    let mut rng = fastrand::Rng::with_seed(8);
    for &(offset, frame) in synced.iter().rev().take(3).chain(synced.iter().step_by(8)) {
        let copy = original.copy();
        let byte = offset + rng.usize(..frame.bytes);
        change(&copy.newest_segment(), |bytes| bytes[byte] ^= 1 << rng.u8(..8));
        match copy.start() {
            Outcome::Refused(log) => must_name(&log, &copy.newest_segment(), offset),
            outcome => panic!("damage at byte {byte}: {outcome:?}"),
        }
    }
    // The marker contains no data.
    let copy = original.copy();
    change(&copy.newest_segment(), |bytes| bytes[marker.0 + 5] ^= 1);
    assert_eq!(copy.start(), Outcome::Complete);
}

/// Right after a kill the member cannot detect this loss, but the oracle must.
#[test]
fn the_oracle_finds_the_loss_of_the_last_acknowledged_write() {
    let original = Original::new(&SMALL, small(20), 0, &Stop::Kill);
    let copy = original.copy();
    let frames = frames(&copy.newest_segment());
    let (last_write, _) = *frames.iter().rfind(|(_, frame)| frame.bytes > 100).expect("20 writes");
    change(&copy.newest_segment(), |bytes| bytes[last_write..].fill(0));
    assert_eq!(copy.start(), Outcome::Prefix(original.last - 1));

    let mut member = member_on(&copy.data(), &SMALL);
    member.serve();
    let mut oracle = original.oracle.clone();
    let last = original.last;
    let lost = block_on(async {
        let mut client = Client::of(&member).await;
        let history = replay(&mut client, 2, last - 1).await;
        oracle.check(&history, 2, last - 1, &[])
    });
    let expected = matches!(lost, Err(Violation::Lost { revision, .. }) if revision == last);
    assert!(expected, "{lost:?}");
}

#[test]
fn nothing_is_lost_if_the_newest_snapshot_is_damaged() {
    for (flags, writes, snapshots) in [
        (&SMALL[..], ONE_SNAPSHOT, 1),
        (&SMALL, LARGE, 2),
        (&LONG_LOG, LARGE, 2),
        (&ENCRYPTED, LARGE, 2),
    ] {
        let original = Original::new(flags, writes, snapshots, &Stop::Terminate);
        let copy = original.copy();
        assert_eq!(files(&copy.data().join(SNAPSHOTS), ".snap").len(), snapshots);
        damage_middle(&copy.newest(SNAPSHOTS, ".snap"));
        assert_eq!(copy.start(), Outcome::Complete, "{snapshots} snapshots");
        assert_eq!(copy.start(), Outcome::Complete, "{snapshots} snapshots, the second start");
    }
}

#[test]
fn after_damaged_snapshots_a_member_writes_new_ones_and_starts_from_them() {
    let original = Original::new(&LONG_LOG, LARGE, 2, &Stop::Terminate);
    let copy = original.copy();
    for snapshot in files(&copy.data().join(SNAPSHOTS), ".snap") {
        damage_middle(&snapshot);
    }
    let mut member = member_on(&copy.data(), &LONG_LOG);
    let mut oracle = original.oracle.clone();
    member.serve();
    // The replayed log is large enough for a snapshot.
    member.process().wait_for_lines("saved snapshot", 1);
    block_on(async {
        let mut client = Client::of(&member).await;
        for at in 0..80 {
            put(&mut client, &mut oracle, "more", at, 64 << 10).await.expect("put");
        }
    });
    let snap = copy.data().join(SNAPSHOTS);
    let valid = files(&snap, ".snap").len();
    assert!(valid > 0, "new snapshots are written");
    // The damaged ones are renamed, and removed once there are two valid ones.
    assert!(files(&snap, ".damaged").len() == 2 || valid == 2);
    for _ in 0..2 {
        member.kill();
        member.serve();
        assert!(!member.log().contains("snapshot is damaged"), "it starts from a valid snapshot");
        block_on(async {
            let mut client = Client::of(&member).await;
            let last = revision(&mut client).await;
            let history = replay(&mut client, 2, last).await;
            oracle.check(&history, 2, last, &[]).expect("no data is lost");
        });
    }
}

#[test]
fn a_start_without_a_valid_snapshot_is_refused_if_the_log_was_cut() {
    let original = Original::new(&SMALL, LARGE, 2, &Stop::Terminate);
    let copy = original.copy();
    for snapshot in files(&copy.data().join(SNAPSHOTS), ".snap") {
        damage_middle(&snapshot);
    }
    let Outcome::Refused(log) = copy.start() else { panic!("the log was cut") };
    assert!(log.contains("snapshot is damaged"), "the file is named:\n{log}");
    assert!(log.contains(".snap"), "the file is named:\n{log}");
}

#[test]
fn a_start_without_the_log_is_refused_with_and_without_snapshots() {
    for (values, snapshots) in [(small(10), 0), (LARGE, 2)] {
        let original = Original::new(&SMALL, values, snapshots, &Stop::Terminate);
        let copy = original.copy();
        for segment in files(&copy.data().join(LOG), "") {
            fs::remove_file(segment).expect("remove a file of the log");
        }
        let Outcome::Refused(log) = copy.start() else { panic!("the log is missing") };
        assert!(log.contains("lost its log"), "{log}");
        if snapshots > 0 {
            damage_middle(&copy.newest(SNAPSHOTS, ".snap"));
            assert!(
                matches!(copy.start(), Outcome::Refused(_)),
                "a damaged snapshot shows that there was a log"
            );
        }
    }
}

#[test]
fn the_log_of_a_newer_program_or_of_another_member_is_refused() {
    let original = Original::new(&SMALL, small(5), 0, &Stop::Terminate);
    let stamp = |bytes: &mut Vec<u8>| {
        let crc = crc32c::crc32c(&bytes[..60]).to_le_bytes();
        bytes[60..64].copy_from_slice(&crc);
    };
    for (offset, expected) in [(8, "has format"), (24, "belongs to")] {
        let copy = original.copy();
        change(&copy.newest_segment(), |bytes| {
            bytes[offset] ^= 0x10;
            stamp(bytes);
        });
        let Outcome::Refused(log) = copy.start() else { panic!("{expected}: it started") };
        assert!(log.contains(expected), "{expected} is missing:\n{log}");
    }
    let copy = original.copy();
    let manifest = copy.data().join(MANIFEST);
    let text = fs::read_to_string(&manifest).expect("read the manifest");
    let newer = text.replace("\"format\": 3", "\"format\": 4");
    assert_ne!(text, newer, "the manifest has its format");
    fs::write(&manifest, newer).expect("write the manifest");
    let Outcome::Refused(log) = copy.start() else { panic!("a newer format: it started") };
    assert!(log.contains("has format 4"), "the format is named:\n{log}");
}

/// The records of a segment, with their places.
pub(crate) fn frames(path: &Path) -> Vec<(usize, Frame)> {
    let bytes = fs::read(path).expect("read a segment");
    let seed = Segment::decode(&bytes).expect("a segment has a header").seed();
    let (mut at, mut found) = (HEADER_BYTES, Vec::new());
    while let Some(frame) = record::decode(&bytes[at..], seed) {
        found.push((at, frame));
        at += frame.bytes;
    }
    found
}

fn must_name(log: &str, segment: &Path, offset: usize) {
    let file = segment.to_str().expect("plain names");
    assert!(log.contains(file), "{file} is missing:\n{log}");
    assert!(log.contains(&format!("at byte {offset} ")), "byte {offset} is missing:\n{log}");
}

fn damage_middle(path: &Path) {
    change(path, |bytes| {
        let middle = bytes.len() / 2;
        // One byte is not enough: in a run of equal bytes, LZ4 unpacks the same data from another distance.
        bytes[middle..].iter_mut().take(32).for_each(|byte| *byte ^= 0x40);
    });
}

pub(crate) fn change(path: &Path, how: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("read the file to damage");
    how(&mut bytes);
    fs::write(path, bytes).expect("write the damaged file");
}

/// The files of a folder whose names have this suffix, sorted.
pub(crate) fn files(folder: &Path, kind: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("list a folder");
    let mut found: Vec<PathBuf> =
        entries.map(|entry| entry.expect("list a folder").path()).collect();
    found.retain(|path| path.to_str().is_some_and(|path| path.ends_with(kind)));
    found.sort_unstable();
    found
}

pub(crate) fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir(to).expect("make a folder");
    for path in files(from, "") {
        let target = to.join(path.file_name().expect("it was listed"));
        if path.is_dir() {
            copy_folder(&path, &target);
        } else {
            fs::copy(&path, &target).expect("copy a file");
        }
    }
}

/// The checksum of every file.
pub(crate) fn contents(folder: &Path) -> BTreeMap<PathBuf, u32> {
    let mut found = BTreeMap::new();
    for path in files(folder, "") {
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            let bytes = fs::read(&path).expect("read a file");
            found.insert(path, crc32c::crc32c(&bytes));
        }
    }
    found
}
