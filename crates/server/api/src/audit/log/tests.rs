use std::fs;
use std::path::Path;
use std::time::Duration;

use super::verify::{Verified, VerifyError, verify};
use super::*;

fn settings(path: &Path) -> AuditSettings {
    AuditSettings {
        path: path.to_owned(),
        level: AuditLevel::Write,
        file_bytes_max: 1000,
        file_age_max: None,
        files_max: None,
        kept_for: Some(Duration::from_secs(3600)),
        refuse_on_failure: true,
    }
}

fn put(key: &str) -> Action {
    Action::new(AuditLevel::Write, "Put").with(Access::Write, key.as_bytes(), b"")
}

/// Writes this many records in two runs.
fn write(path: &Path, count: usize) {
    for half in 0..2 {
        let log = AuditLog::open(&settings(path)).expect("it can be opened");
        for number in 0..count / 2 {
            let from = Some(([10, 0, 0, 7], 51312).into());
            log.record(put(&format!("{half} {number}")), Some("ada"), from, Ok(7));
        }
    }
}

#[test]
fn the_chain_continues_over_files_and_restarts() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    write(&path, 20);
    let Verified { records, first, hash } = verify(&path).expect("nobody has changed it");
    assert_eq!((records, first, hash.len()), (20, 1, 64));
    assert!(!telemetry::rotation::rotated(&path).expect("a folder").is_empty());
}

#[test]
fn only_the_newest_files_are_kept_and_can_be_verified() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    let renamed = || telemetry::rotation::rotated(&path).expect("a folder").len();
    // Records that wait at the same time go into one file, so each waits alone.
    let write_one = |files_max| {
        let log = AuditLog::open(&AuditSettings { files_max, ..settings(&path) });
        log.expect("it can be opened").record(put("a"), None, None, Ok(7));
    };
    (0..30).for_each(|_| write_one(None));
    assert!(renamed() > 3, "{} files", renamed());
    write_one(Some(2));
    assert_eq!(renamed(), 2, "a start applies the new limit");
    (0..10).for_each(|_| write_one(Some(2)));
    assert_eq!(renamed(), 2);
    let Verified { records, .. } = verify(&path).expect("the newest records are one chain");
    assert!(records < 30, "{records}");
}

#[test]
fn what_is_refused_is_recorded_at_every_level() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    let log = AuditLog::open(&settings(&path)).expect("it can be opened");
    let read = || Action::new(AuditLevel::All, "Range").with(Access::Read, b"a\xff", b"b");
    log.record(read(), None, None, Ok(1));
    log.record(read(), None, None, Err("etcdserver: permission denied"));
    drop(log);
    let text = fs::read_to_string(&path).expect("a text");
    assert_eq!(text.lines().count(), 1, "{text}");
    assert!(text.contains(r#""keys":["read a\\xff to b"]"#), "{text}");
    assert!(text.contains(r#""result":"etcdserver: permission denied","revision":0"#), "{text}");
}

#[test]
fn each_change_of_the_log_is_found() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    let log = AuditLog::open(&settings(&path)).expect("it can be opened");
    for key in ["a", "b", "c", "d"] {
        log.record(put(key), None, None, Ok(7));
    }
    drop(log);
    let text = fs::read_to_string(&path).expect("a text");
    let lines: Vec<&str> = text.lines().collect();
    let with = |lines: &[&str]| fs::write(&path, lines.join("\n") + "\n").expect("written");
    let line = |error| match error {
        Err(VerifyError::Chain { line, .. } | VerifyError::Format { line, .. }) => line,
        other => panic!("{other:?}"),
    };
    let changed = lines[1].replace("write b", "write x");
    with(&[lines[0], &changed, lines[2], lines[3]]);
    assert_eq!(line(verify(&path)), 2);
    with(&[lines[0], lines[2], lines[1], lines[3]]);
    assert_eq!(line(verify(&path)), 2);
    with(&[lines[0], lines[1], lines[3]]);
    assert_eq!(line(verify(&path)), 3);
    with(&[lines[0], "{}", lines[2], lines[3]]);
    assert_eq!(line(verify(&path)), 2);
    with(&lines[..3]);
    let end = verify(&path);
    assert!(matches!(end, Err(VerifyError::End { found: 3, expected: 4 })), "{end:?}");
    with(&lines);
    verify(&path).expect("it is as it was");
}

#[test]
fn a_log_that_cannot_be_written_refuses_or_counts() {
    let folder = tempfile::tempdir().expect("a folder");
    let logs = folder.path().join("logs");
    std::fs::create_dir(&logs).expect("a folder");
    let path = logs.join("audit.log");
    let mut settings = settings(&path);
    settings.file_bytes_max = 1;
    let log = AuditLog::open(&settings).expect("it can be opened");
    log.record(put("a"), None, None, Ok(1));
    // The second record needs a new file, and there is no folder any more.
    while !path.metadata().is_ok_and(|file| file.len() > 0) {
        std::thread::yield_now();
    }
    // The writer may still be busy with the first record, and fail as soon as the folder is gone.
    assert!(!log.must_refuse(AuditLevel::Write));
    std::fs::rename(&logs, folder.path().join("gone")).expect("the same file system");
    while !log.must_refuse(AuditLevel::Write) {
        log.record(put("b"), None, None, Ok(1));
        std::thread::yield_now();
    }
    assert!(!log.must_refuse(AuditLevel::All), "reads are not recorded");
}

#[test]
fn a_log_that_can_be_written_again_allows_requests_without_another_record() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    let log = AuditLog::open(&settings(&path)).expect("it can be opened");
    let blocked = folder.path().join("audit.log.new");
    fs::create_dir(&blocked).expect("a folder in the way of a file");
    log.record(put("a"), None, None, Ok(1));
    while !log.must_refuse(AuditLevel::Write) {
        std::thread::yield_now();
    }
    fs::remove_dir(&blocked).expect("it is empty");
    let begun = std::time::Instant::now();
    while log.must_refuse(AuditLevel::Write) {
        assert!(begun.elapsed() < Duration::from_secs(30), "it is never tried again");
        std::thread::yield_now();
    }
    drop(log);
    verify(&path).expect("the chain is whole");
}

#[test]
fn an_incomplete_last_line_is_removed_at_the_start() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    write(&path, 2);
    let whole = fs::read_to_string(&path).expect("a text");
    fs::write(&path, format!("{whole}{{\"number\":3,\"ti")).expect("written");
    write(&path, 2);
    assert_eq!(verify(&path).expect("the chain is whole").records, 4);
}

#[test]
fn a_restart_does_not_hide_that_the_end_was_removed() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("audit.log");
    write(&path, 2);
    let whole = fs::read_to_string(&path).expect("a text");
    fs::write(&path, whole.split_inclusive('\n').next().expect("two lines")).expect("written");
    write(&path, 2);
    assert!(matches!(verify(&path), Err(VerifyError::Chain { line: 2, .. })));
}

#[test]
fn many_reads_do_not_hide_a_write_and_many_writes_show_their_range() {
    let mut action = Action::new(AuditLevel::Write, "Txn");
    for number in 10..50 {
        action.add(Access::Read, format!("r{number}").as_bytes(), b"");
    }
    action.add(Access::Delete, b"d", b"\0");
    action.add(Access::Write, b"secret", b"");
    action.add(Access::Write, b"a", b"");
    let keys = Record::new(action, None, None, Ok(1)).keys;
    let rest = [
        "read 24 more within r26 to r49",
        "write 2 more within a to secret",
        "delete 1 more within d and after",
    ];
    assert_eq!(keys[super::record::AUDIT_KEYS..], rest);
}

#[test]
fn an_old_file_is_rotated_although_it_is_small() {
    for (age_max, rotated_count) in [(Duration::from_secs(3600), 0), (Duration::ZERO, 1)] {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("audit.log");
        let settings = AuditSettings { file_age_max: Some(age_max), ..settings(&path) };
        for key in ["a", "b"] {
            let log = AuditLog::open(&settings).expect("it can be opened");
            log.record(put(key), Some("ada"), None, Ok(7));
        }
        let rotated = telemetry::rotation::rotated(&path).expect("a folder");
        assert_eq!(rotated.len(), rotated_count, "{age_max:?}");
        assert_eq!(verify(&path).expect("nobody has changed it").records, 2);
    }
}
