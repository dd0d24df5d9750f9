//! The log disk on a real folder.

use std::fs;
use std::path::Path;

use super::*;

/// Starts a log whose events are the numbers of durable writes.
fn start(path: &Path, options: LogOptions) -> (LogDisk, Receiver<u64>) {
    let (sender, events) = channel();
    let report = move |event| match event {
        LogEvent::Persisted { number, .. } => sender.send(number).expect("the test receives"),
        event => panic!("{event:?}"),
    };
    (LogDir::new(path, options).start(report).expect("start"), events)
}

fn write(number: u64, segment: u64, offset: u64, bytes: &'static [u8]) -> LogWrite {
    LogWrite { number, segment: SegmentId(segment), offset, bytes: Bytes::from_static(bytes) }
}

fn names(path: &Path) -> Vec<String> {
    let entries = fs::read_dir(path).expect("list");
    let mut names: Vec<String> = entries
        .map(|entry| entry.expect("entry").file_name().to_string_lossy().into_owned())
        .collect();
    names.sort_unstable();
    names
}

#[test]
fn a_log_reads_back_and_continues_after_a_restart() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let (mut disk, events) = start(folder.path(), options());
    disk.append(write(1, 7, 0, b"seven")).expect("append");
    disk.append(write(2, 8, 0, b"eight")).expect("append");
    assert_eq!(events.recv_timeout(TIMEOUT), Ok(1));
    assert_eq!(events.recv_timeout(TIMEOUT), Ok(2));
    drop(disk);

    let (mut disk, events) = start(folder.path(), options());
    disk.append(write(1, 8, 5, b", again")).expect("append");
    assert_eq!(events.recv_timeout(TIMEOUT), Ok(1));
    drop(disk);

    let dir = LogDir::new(folder.path(), options());
    assert_eq!(dir.segments().expect("list"), [SegmentId(7), SegmentId(8)]);
    let bytes = dir.read(SegmentId(8)).expect("read");
    assert_eq!(bytes.len() as u64, SEGMENT_BYTES);
    assert!(bytes.starts_with(b"eight, again\0"));
}

#[test]
fn a_start_uses_old_spares_removes_useless_files_and_keeps_other_files() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let put = |name: &str, bytes: u64| {
        fs::write(folder.path().join(name), vec![7; usize::try_from(bytes).expect("small")])
            .expect("write")
    };
    put("0000000000000003.tmp", 10);
    put("0000000000000004.spare", SEGMENT_BYTES);
    put("0000000000000005.spare", SEGMENT_BYTES);
    put("0000000000000006.spare", 10);
    put("notes.txt", 10);
    put("00000000000000AB.wal", 10);
    let (disk, _events) = start(folder.path(), options());
    drop(disk);
    assert_eq!(
        names(folder.path()),
        ["0000000000000004.spare", "0000000000000005.spare", "00000000000000AB.wal", "notes.txt"]
    );
    let dir = LogDir::new(folder.path(), options());
    assert_eq!(dir.segments().expect("list"), []);
}

#[test]
fn a_log_without_syncs_reads_back() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let options = LogOptions { durable: false, ..options() };
    let (mut disk, events) = start(folder.path(), options.clone());
    for number in 1..=3 {
        disk.append(write(number, 1, number * 10, b"bytes")).expect("append");
        assert_eq!(events.recv_timeout(TIMEOUT), Ok(number));
    }
    drop(disk);
    let bytes = LogDir::new(folder.path(), options).read(SegmentId(1)).expect("read");
    assert_eq!(&bytes[30..35], b"bytes");
}

#[test]
fn a_missing_segment_is_an_error_that_names_it() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let dir = LogDir::new(folder.path(), options());
    let error = dir.read(SegmentId(9)).expect_err("the segment does not exist");
    let name = folder.path().join("0000000000000009.wal");
    assert_eq!(error.to_string(), format!("read {}", name.display()));
}

#[test]
fn only_a_write_that_needs_a_witness_moves_the_end_of_a_log_at_rest() {
    use replication::wal::writer::Origin;
    use replication::wal::{HardState, LogRecord, SnapshotMark, Writer};

    let origin = Origin {
        cluster: ::state::ClusterId(1),
        member: ::state::MemberId(1),
        salt: 0,
        segment: SegmentId(1),
        number: 1,
        older: Vec::new(),
    };
    let mut writer = Writer::new(origin, HardState::default(), SEGMENT_BYTES);
    let folder = tempfile::tempdir().expect("temporary folder");
    let options = options();
    let changes = std::sync::Arc::clone(&options.changes);
    let (mut disk, events) = start(folder.path(), options);

    let mut expected = 0;
    for needs_witness in [false, false, true, false, false, true] {
        let snapshot = needs_witness.then(SnapshotMark::default);
        let write = writer.append(LogRecord { snapshot, ..LogRecord::default() }, 0);
        if needs_witness {
            expected = write.offset + write.bytes.len() as u64;
        }

        disk.append(write).expect("append");
        events.recv_timeout(TIMEOUT).expect("it is durable");

        let at_rest = changes.end(std::time::Instant::now() + TIMEOUT);
        assert_eq!(at_rest.map(|end| end.offset), Some(expected));
    }
}
