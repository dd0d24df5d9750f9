//! The commands for the data directory of a stopped member: `check`, `dump-log` and `repair`.

use std::process::Command;

use testkit::finished::run;
use testkit::programs::metastore;

use crate::crash::damage::{Copy, Original, Outcome, Stop, change, contents, frames, small};
use crate::crash::encryption::ENCRYPTED;
use crate::crash::kills::SMALL;

/// Runs a command for the data of this copy, with words that come last. Returns the exit code and the output.
fn offline(copy: &Copy<'_>, command: &str, flags: &[&str], last: &[&str]) -> (i32, String) {
    let mut metastore = Command::new(metastore());
    metastore.current_dir(copy.data().parent().expect("a temporary folder"));
    metastore.args([command, "--data-dir", "data"]).args(flags).args(last);
    let finished = run(&mut metastore, b"").expect("it starts");
    let output = [finished.stdout, finished.stderr].concat();
    (finished.code.expect("it exits"), String::from_utf8_lossy(&output).into_owned())
}

/// Damages a record in the middle of the log, saves the data, and starts a member of a new cluster with it.
fn save_and_restore(server_flags: &'static [&'static str], flags: &[&str]) {
    let original = Original::new(server_flags, small(40), 0, &Stop::Terminate);
    let copy = original.copy();
    let (code, text) = offline(&copy, "check", flags, &[]);
    assert!(code == 0 && text.ends_with("No file is damaged.\n"), "{text}");

    let frames = frames(&copy.newest_segment());
    let (offset, _) = frames[frames.len() / 2];
    change(&copy.newest_segment(), |bytes| bytes[offset + 30] ^= 1);
    assert!(matches!(copy.start(), Outcome::Refused(_)));

    let (code, text) = offline(&copy, "repair", flags, &["whole.db"]);
    assert!(code == 0 && text.contains("read from its copy"), "{text}");
    assert!(text.contains("saved revision 41 "), "{text}");

    std::fs::remove_dir_all(copy.data().join("member/snap/db/log-copy")).expect("it has a copy");
    let before = contents(&copy.data());
    let (code, text) = offline(&copy, "check", flags, &[]);
    assert!(code == 1 && text.contains(&format!("at byte {offset} is damaged")), "{text}");
    let (code, text) = offline(&copy, "repair", flags, &["saved.db"]);
    assert!(
        code == 0 && text.contains(&format!("at byte {offset}. Later changes are lost")),
        "{text}"
    );
    assert_eq!(contents(&copy.data()), before, "no file has changed");
    let (code, text) = offline(&copy, "repair", flags, &["saved.db"]);
    assert!(code == 1 && text.contains("saved.db exists already"), "{text}");

    std::fs::remove_dir_all(copy.data()).expect("it has data");
    let mut restore = Command::new(metastore());
    restore.current_dir(copy.data().parent().expect("a temporary folder"));
    restore.args(["snapshot", "restore", "saved.db", "--data-dir", "data"]).args(flags);
    let finished = run(&mut restore, b"").expect("it starts");
    assert_eq!(finished.code, Some(0), "{}", String::from_utf8_lossy(&finished.stderr));
    check_finds_the_loss_of_the_only_snapshot(&copy, flags);
    let outcome = copy.start();
    assert!(matches!(outcome, Outcome::Prefix(last) if last > 10), "{outcome:?}");
}

#[test]
fn repair_reports_a_damaged_write_at_the_end_of_the_log() {
    let original = Original::new(&[], small(40), 0, &Stop::Kill);
    let copy = original.copy();
    std::fs::remove_dir_all(copy.data().join("member/snap/db/log-copy")).expect("it has a copy");

    let (offset, frame) = frames(&copy.newest_segment()).pop().expect("a record");
    change(&copy.newest_segment(), |bytes| bytes[offset + frame.bytes - 1] ^= 1);

    let (code, text) = offline(&copy, "repair", &[], &["saved.db"]);
    let warning = format!("at byte {offset}. If it was acknowledged, it is lost.");
    assert!(code == 0 && text.contains(&warning), "{text}");
}

/// Leaves the files as they were.
fn check_finds_the_loss_of_the_only_snapshot(restored: &Copy<'_>, flags: &[&str]) {
    let mut files = restored.data().join("member/snap/db/snap").read_dir().expect("a directory");
    let snapshot = files.next().expect("a snapshot").expect("its name").path();
    let whole = std::fs::read(&snapshot).expect("a file");
    let assert_found = || {
        let (code, text) = offline(restored, "check", flags, &[]);
        assert!(code == 1 && text.contains("the snapshot that the log continues after"), "{text}");
    };
    change(&snapshot, |bytes| bytes[whole.len() / 2] ^= 1);
    assert_found();
    std::fs::remove_file(&snapshot).expect("removed");
    assert_found();
    std::fs::write(&snapshot, whole).expect("written");
    assert_eq!(offline(restored, "check", flags, &[]).0, 0);
}

#[test]
fn what_precedes_a_damaged_record_can_be_saved() {
    save_and_restore(&SMALL, &[]);
}

#[test]
fn what_precedes_a_damaged_record_of_an_encrypted_member_can_be_saved() {
    save_and_restore(&ENCRYPTED, &ENCRYPTED[..1]);
}

#[test]
fn the_log_is_printed_without_values() {
    let original = Original::new(&SMALL, small(8), 0, &Stop::Terminate);
    let copy = original.copy();
    let (code, text) = offline(&copy, "dump-log", &[], &[]);
    assert_eq!(code, 0, "{text}");
    let puts: Vec<&str> = text.lines().filter(|line| line.contains("put:<key:\"k")).collect();
    assert_eq!(puts.len(), 8, "{text}");
    assert!(puts[0].contains(" from=127.0.0.1:"), "{text}");
    let last = puts[7].split(' ').next().expect("the index of the entry");
    let (_, rest) = offline(&copy, "dump-log", &["--from", last], &[]);
    assert!(rest.starts_with(puts[7]), "{rest}");
    // A member that runs has the only right to its files.
    let missing = offline(&copy, "dump-log", &["--data-dir", "none"], &[]);
    assert_eq!(missing, (1, "Error: there is no member in none\n".to_owned()));
}
