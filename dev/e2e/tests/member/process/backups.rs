//! Scheduled backups in S3, and restores from them.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use testkit::Member;
use testkit::PATIENCE;
use testkit::Setup;
use testkit::client::put;
use testkit::finished::run;
use testkit::programs::bare;
use testkit::programs::metastore;

use crate::process::s3::{Fault, S3};

pub(super) const STORE: &str = "s3://bucket/some/folder";

/// Waits until the backups contain this revision.
pub(super) fn wait_for(s3: &S3, revision: i64) {
    let deadline = Instant::now() + PATIENCE;
    let is_there = |key: &String| {
        let name = key.rsplit('/').next().and_then(|name| name.split('-').next());
        name.and_then(|name| name.parse().ok()).is_some_and(|found: i64| found >= revision)
    };
    while !s3.keys().iter().any(is_there) {
        assert!(Instant::now() < deadline, "no revision {revision} in {:?}", s3.keys());
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn wait_for_faults(s3: &S3) {
    let deadline = Instant::now() + PATIENCE;
    while s3.faults() < 2 {
        assert!(Instant::now() < deadline, "no backup since the fault: {:?}", s3.keys());
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn output(mut command: Command) -> String {
    let finished = run(&mut command, b"").expect("it can be run");
    let text = [finished.stdout, finished.stderr].concat();
    String::from_utf8(text).expect("a text")
}

pub(super) fn start(s3: &S3, flags: &[&str]) -> Member {
    Setup::new().flags(flags).envs(s3.variables()).start()
}

pub(super) fn snapshot(s3: &S3, folder: &Path, words: &str) -> String {
    let mut command = bare(metastore(), folder);
    command.arg("snapshot").args(words.split_whitespace()).envs(s3.variables());
    output(command)
}

async fn greeting(member: &Member) -> String {
    let key = "greeting".into();
    let range = pb::RangeRequest { key, ..pb::RangeRequest::default() };
    let answer = member.kv().await.range(range).await.expect("an answer").into_inner();
    String::from_utf8(answer.kvs[0].value.to_vec()).expect("a text")
}

#[tokio::test]
async fn an_old_revision_is_restored_from_s3() {
    let s3 = S3::start();
    let store = format!("--backup-store={STORE}");
    let flags =
        [&store, "--backup-increment-interval=100ms", "--backup-interval=1s", "--backup-keep=1"];
    let member = start(&s3, &flags);
    let mut kv = member.kv().await;
    kv.put(put("greeting", "hello")).await.expect("written");
    wait_for(&s3, 2);
    // A full backup with these has several parts.
    let values = ["a", "b", "c", "d", "e", "f"].map(|key| put(key, &key.repeat(1 << 20)));
    let values =
        values.map(|put| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) });
    for value in values {
        let txn = pb::TxnRequest { success: vec![value], ..pb::TxnRequest::default() };
        kv.txn(txn).await.expect("written");
    }
    kv.put(put("greeting", "oh no")).await.expect("written");
    wait_for(&s3, 9);
    let deadline = Instant::now() + PATIENCE;
    while s3.joined() == 0 {
        assert!(Instant::now() < deadline, "no full backup: {:?}", s3.keys());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    drop(member);

    let folder = tempfile::tempdir().expect("make a folder");
    let snapshot = |words: &str| snapshot(&s3, folder.path(), words);
    let list = snapshot(&format!("list {STORE}"));
    assert!(list.contains("  revisions 1 to 9\n"), "{list}");

    let restore = format!("restore {STORE} --data-dir data --revision 3");
    let planned = snapshot(&format!("{restore} --dry-run"));
    assert!(planned.starts_with("would create data from a backup of MetaStore: "), "{planned}");
    assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 0, "nothing is left");
    let restored = snapshot(&restore);
    assert!(restored.starts_with("created data ") && restored.contains("revision 3"), "{restored}");
    assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 1, "only the data");
    let missing = snapshot(&format!("restore {STORE} --data-dir other --revision 10"));
    let reason = "Error: the store cannot restore revision 10, but 1 to 9\n";
    assert_eq!(missing, reason);
    let early = snapshot(&format!("restore {STORE} --data-dir other --time 2020-01-01T00:00:00Z"));
    assert_eq!(early, "Error: the store has no backup from before this time\n");
    let late = format!("restore {STORE} --data-dir other --dry-run --time 2200-01-01T00:00:00Z");
    assert!(snapshot(&late).contains("revision 9, as of "), "the last backup before it");
    let refused = snapshot(&format!("{restore} --dry-run"));
    assert!(refused.contains("is not empty"), "{refused}");
    let bump = format!("restore {STORE} --data-dir other --dry-run --revision 3 --mark-compacted");
    let low = snapshot(&format!("{bump} --bump-revision 6"));
    assert!(low.contains("leads to revision 9, but clients have seen revision 9"), "{low}");
    let enough = snapshot(&format!("{bump} --bump-revision 7"));
    assert!(enough.contains("revisions jump by 7,"), "{enough}");

    let member = Setup::new().folder(folder.path()).start();
    assert_eq!(greeting(&member).await, "hello");
}

#[tokio::test]
async fn no_restore_of_a_backup_repeats_the_revisions_of_an_earlier_one() {
    let s3 = S3::start();
    let flags = [&format!("--backup-store={STORE}"), "--backup-increment-interval=100ms"];
    let write = async |member: Member| {
        let written = member.kv().await.put(put("greeting", "hello")).await.expect("written");
        let header = written.into_inner().header.expect("a header");
        wait_for(&s3, header.revision);
        header
    };
    let original = write(start(&s3, &flags)).await;

    for expected in [1_000_000_003, 2_000_000_003] {
        let folder = tempfile::tempdir().expect("make a folder");
        let line =
            format!("restore {STORE} --data-dir data --from-cluster {:x}", original.cluster_id);
        let printed = snapshot(&s3, folder.path(), &line);
        assert!(printed.contains("revision 2, as of"), "{printed}");

        let member = Setup::new().folder(folder.path()).flags(flags).envs(s3.variables()).start();
        let old = pb::RangeRequest { key: "greeting".into(), revision: 3, ..Default::default() };
        let refusal = member.kv().await.range(old).await.expect_err("it never existed here");
        assert!(refusal.message().contains("compacted"), "{refusal}");

        assert_eq!(write(member).await.revision, expected);
    }
}

#[tokio::test]
async fn nothing_is_lost_while_the_bucket_is_full_or_damages_backups() {
    let s3 = S3::start();
    let store = format!("--backup-store={STORE}");
    let member = start(&s3, &[&store, "--backup-increment-interval=100ms"]);
    let mut kv = member.kv().await;
    let mut write = async |value: &str| {
        let written = kv.put(put("greeting", value)).await.expect("written").into_inner();
        let revision = written.header.expect("a header").revision;
        // Without the backups, nobody could restore an earlier value from now on.
        kv.compact(pb::CompactionRequest { revision, physical: false }).await.expect("compacted");
        revision
    };
    let first = write("hello").await;
    wait_for(&s3, first);
    let mut last = first;
    for fault in [Fault::Full, Fault::Damage] {
        s3.set_fault(Some(fault));
        for value in ["one", "two", "three"] {
            last = write(value).await;
        }
        wait_for_faults(&s3);
        s3.set_fault(None);
        last = last.max(write("after the fault").await);
        wait_for(&s3, last);
    }
    drop(member);

    let folder = tempfile::tempdir().expect("make a folder");
    for revision in first..=last {
        let words = format!("restore {STORE} --data-dir data --dry-run --revision {revision}");
        let planned = snapshot(&s3, folder.path(), &words);
        assert!(planned.contains(&format!("revision {revision}")), "{planned}");
    }
}

#[tokio::test]
async fn encrypted_backups_are_restored_with_the_keys_that_were_valid_then() {
    let s3 = S3::start();
    let keys = tempfile::tempdir().expect("make a folder");
    let file = keys.path().join("key");
    let write_keys = |pairs: &[&str]| {
        let lines: Vec<String> = pairs.iter().map(|pair| pair.repeat(32)).collect();
        std::fs::write(&file, lines.join("\n")).expect("write the keys");
    };
    let (store, key) =
        (format!("--backup-store={STORE}"), format!("--encryption-key-file={}", file.display()));
    write_keys(&["aa"]);
    let member = start(&s3, &[&store, &key, "--backup-increment-interval=100ms"]);
    let mut kv = member.kv().await;
    kv.put(put("greeting", "hello")).await.expect("written");
    wait_for(&s3, 2);
    write_keys(&["bb", "aa"]);
    member.process().lines_until("new encryption key");
    kv.put(put("greeting", "good evening")).await.expect("written");
    wait_for(&s3, 3);
    drop(member);

    let folder = tempfile::tempdir().expect("make a folder");
    let restore = |words: &str| {
        snapshot(&s3, folder.path(), &format!("restore {STORE} --data-dir data {words}"))
    };
    let refused = restore("--dry-run");
    let reason =
        "is encrypted: give its key with --encryption-key-file or --encryption-key-command\n";
    assert!(refused.ends_with(reason) && refused.lines().count() == 1, "{refused}");
    // The newest backup needs the new key. That key alone is enough only if the full backup that it has made due was finished.
    for pairs in [["cc"], ["aa"]] {
        write_keys(&pairs);
        let refused = restore(&key);
        assert!(refused.ends_with("is encrypted with another key\n"), "{pairs:?}: {refused}");
        assert_eq!(refused.lines().count(), 1, "{refused}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 0, "nothing is left");
    write_keys(&["cc", "bb", "aa"]);
    let planned = restore(&format!("{key} --dry-run"));
    assert!(planned.starts_with("would create data from a backup of MetaStore: "), "{planned}");
    let list = snapshot(&s3, folder.path(), &format!("list {STORE} {key}"));
    assert!(list.contains("  revisions 1 to 3\n"), "{list}");
    let left = folder.path().join("data.copied-backups");
    std::fs::create_dir(left).expect("as after a restore that was killed");
    restore(&format!("{key} --revision 2"));
    // The new directory has the first key.
    write_keys(&["cc"]);
    let member = Setup::new().folder(folder.path()).flags([key]).start();
    assert_eq!(greeting(&member).await, "hello");
}

#[test]
fn a_missing_folder_of_backups_is_named() {
    let folder = tempfile::tempdir().expect("make a folder");
    let mut list = bare(metastore(), folder.path());
    list.args(["snapshot", "list", "absent"]);
    assert_eq!(output(list), "Error: there is no folder absent\n");
}
