//! Copies of a member's files are backups, as those of etcd's files are.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use e2e::shell;
use metastore_proto::etcdserverpb as pb;
use testkit::client::put;
use testkit::{Member, PATIENCE, Setup, block_on};

const KEY: &str = "--encryption-key-file=key";
const OTHER_ENGINE: &str =
    if cfg!(feature = "rocksdb") { "--engine=rocksdb" } else { "--engine=memory" };

fn member(flags: &[&str]) -> Member {
    let sizes = ["--log-segment-bytes=1048576", "--snapshot-log-bytes=1048576"];
    let member = Setup::new().flags(sizes).flags(flags).build();
    shell(member.folder(), &format!("umask 077; echo {} > key", "5a".repeat(32)));
    member
}

/// Replaces the value of a key, and returns the earlier one.
fn exchange(member: &Member, value: &str) -> String {
    let request = pb::PutRequest { prev_kv: true, ..put("key", value) };
    let response = block_on(async { member.kv().await.put(request).await }).expect("put");
    String::from_utf8_lossy(&response.into_inner().prev_kv.unwrap_or_default().value).into_owned()
}

/// Writes so much that states are saved and segments are recycled, and then `value`.
fn fill(member: &Member, value: &str) {
    for _ in 0..10 {
        exchange(member, &"x".repeat(400_000));
    }
    exchange(member, value);
}

fn restore(member: &Member, source: &str) -> Output {
    shell(member.folder(), "rm -rf restored");
    let mut command = Command::new(&member.setup.program);
    command.args(["snapshot", "restore", source, "--skip-hash-check", "--data-dir=restored", KEY]);
    command.current_dir(member.folder()).output().expect("it runs")
}

/// The value in a member that is restored from `source`, or the error.
fn restored_value(member: &Member, source: &str) -> String {
    let output = restore(member, source);
    if !output.status.success() {
        return String::from_utf8_lossy(&output.stderr).into_owned();
    }
    exchange(&Setup::new().folder(member.folder()).data_dir("restored").flags([KEY]).start(), "")
}

#[test]
fn the_database_is_restored_from_a_copy_and_from_its_place() {
    // No hard link leads to this file system.
    let other_disk = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let wal_dir = format!("--wal-dir={}", other_disk.path().display());
    for flags in [&[][..], &[OTHER_ENGINE, KEY, &wal_dir]] {
        let mut member = member(flags);
        member.serve();
        fill(&member, "copied");
        // As with etcd, the last write takes a moment to get there.
        let deadline = Instant::now() + PATIENCE;
        loop {
            shell(
                member.folder(),
                "rm -rf backup.db; until cp -a data/member/snap/db backup.db; do rm -r backup.db; done",
            );
            let value = restored_value(&member, "backup.db");
            if value == "copied" {
                break;
            }
            assert!(Instant::now() < deadline, "{flags:?}: {value:.500}");
            std::thread::sleep(Duration::from_millis(100));
        }
        exchange(&member, "last");
        member.kill();
        assert_eq!(restored_value(&member, "data/member/snap/db"), "last");
        shell(member.folder(), "cp -a backup.db before");
        assert_eq!(restored_value(&member, "backup.db"), "copied");
        shell(member.folder(), "diff -r before backup.db; ! ls | grep working-copy");
    }
}

#[test]
fn a_repeated_copy_has_the_newest_data_and_an_incomplete_one_is_rejected() {
    let mut member = member(&[]);
    for night in ["1", "2", "3"] {
        member.serve();
        exchange(&member, night);
        member.stop();
        shell(member.folder(), "cp -a data/member/snap/db backup.db");
    }
    assert_eq!(restored_value(&member, "backup.db"), "3");
    for (script, expected) in [
        ("echo damaged | tee backup.db/db/log-copy/* >/dev/null", "is damaged or missing"),
        // As an earlier release leaves it.
        ("rm -r backup.db/db/log-copy", "lacks the log"),
    ] {
        shell(member.folder(), script);
        let error = restored_value(&member, "backup.db");
        assert!(error.contains(expected), "{error}");
    }
    shell(member.folder(), "cp -a data/member/wal backup.db/db/log");
    assert_eq!(restored_value(&member, "backup.db"), "3");

    shell(member.folder(), "cp -a backup.db data/member/snap/db");
    let error = member.try_serve().expect_err("it would ignore the backup");
    assert!(error.log.contains("copied into the data of a member"), "{error}");
}

/// `cp` may read the log first, and `DIRECTORY` after the member has recorded a later end there.
#[test]
fn a_copy_whose_log_is_older_than_its_recorded_end_is_restored_with_a_warning() {
    let mut member = member(&[]);
    member.serve();
    exchange(&member, "copied");
    member.stop();
    shell(member.folder(), "cp -a data/member/snap/db backup.db");
    member.serve();
    exchange(&member, "later");
    member.stop();
    shell(member.folder(), "cp data/member/snap/db/DIRECTORY backup.db");

    let output = restore(&member, "backup.db");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains("later changes are left out"), "{text}");
    assert_eq!(restored_value(&member, "backup.db"), "copied");
}

#[test]
fn a_mirror_that_deletes_nothing_starts_with_the_newest_data() {
    for flags in [&[][..], &[OTHER_ENGINE, KEY, "--wal-dir=data/wal"]] {
        let mut member = member(flags);
        for night in ["1", "2", "3"] {
            member.serve();
            fill(&member, night);
            member.stop();
            shell(member.folder(), "cp -aT data mirror");
        }
        shell(member.folder(), "rm -r data; cp -a mirror data");
        // One night may have caught these marks.
        shell(member.folder(), "cd data/member/snap/db; touch GIVING_UP GIVEN_UP DAMAGED");
        for (value, earlier) in [("4", "3"), ("5", "4")] {
            member.serve();
            assert_eq!(exchange(&member, value), earlier, "{flags:?}");
            member.stop();
        }
    }
}
