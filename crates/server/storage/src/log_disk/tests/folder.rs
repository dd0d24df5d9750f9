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
