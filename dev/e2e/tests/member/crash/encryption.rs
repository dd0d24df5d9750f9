//! Members with encrypted data directories.
//!
//! The name of a key and its value are searched in all files. The same search finds both in a member without
//! encryption, or it would prove nothing.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use metastore_proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest};
use testkit::{Member, ServeError, block_on};

use crate::crash::damage::{copy_folder, files};
use crate::crash::member::{Client, member_on};
use crate::crash::oracle::Oracle;
use crate::crash::steps::{put, revision};

/// A key without a file.
pub(crate) const ENCRYPTION: &str = "--encryption-key-command=printf %064d 7";
/// Encryption with small files, so that all kinds of them are written soon.
pub(crate) const ENCRYPTED: [&str; 5] =
    [ENCRYPTION, "--log-segment-bytes", "1048576", "--snapshot-log-bytes", "1048576"];

const KEY: &str = "zq8-Vx1-name-of-a-key-Jw5";
const VALUE: &str = "Hk2-pD9-value-of-a-key-Ym7";

/// Writes the key and enough for snapshots, flushes and recycled log files, and reads it after a restart and after a kill.
/// Returns the files that contain the name or the value.
fn files_with_clear_text(flags: &[&str]) -> Vec<PathBuf> {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let data = folder.path().join("data");
    let mut member = member_on(&data, flags);
    member.serve();
    block_on(async {
        let mut client = Client::of(&member).await;
        let mut oracle = Oracle::default();
        for at in 0..100 {
            let (key, value) = (Bytes::from(KEY), Bytes::from(format!("{VALUE}{at}")));
            let request = PutRequest { key, value, ..PutRequest::default() };
            client.kv.put(request).await.expect("put");
            put(&mut client, &mut oracle, "k", at, 64 << 10).await.expect("put");
        }
        let revision = revision(&mut client).await - 50;
        let request = CompactionRequest { revision, physical: true };
        client.kv.compact(request).await.expect("compact");
    });
    let mut found = search(&data);
    member.stop();
    found.extend(search(&data));
    member.serve();
    member.kill();
    member.serve();
    block_on(async {
        let mut client = Client::of(&member).await;
        let request = RangeRequest { key: Bytes::from(KEY), ..RangeRequest::default() };
        let answer = client.kv.range(request).await.expect("range").into_inner();
        assert_eq!(answer.kvs[0].value, Bytes::from(format!("{VALUE}99")));
    });
    member.kill();
    found.extend(search(&data));
    let relative = found.iter().map(|path| path.strip_prefix(&data).expect("below").to_owned());
    let mut relative: Vec<PathBuf> = relative.collect();
    relative.sort_unstable();
    relative.dedup();
    relative
}

/// The files below a folder that contain the name or the value.
fn search(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in files(folder, "") {
        if path.is_dir() {
            found.extend(search(&path));
            continue;
        }
        // It may have been removed just now.
        let bytes = fs::read(&path).unwrap_or_default();
        let has = |text: &str| bytes.windows(text.len()).any(|part| part == text.as_bytes());
        if has(KEY) || has(VALUE) {
            found.push(path);
        }
    }
    found
}

fn assert_encrypted(flags: &[&str], folders: [&str; 2]) {
    let found = files_with_clear_text(&ENCRYPTED.iter().chain(flags).copied().collect::<Vec<_>>());
    assert_eq!(found, Vec::<PathBuf>::new());
    let found =
        files_with_clear_text(&ENCRYPTED[1..].iter().chain(flags).copied().collect::<Vec<_>>());
    for folder in folders {
        assert!(found.iter().any(|path| path.starts_with(folder)), "{folder}: {found:?}");
    }
}

#[test]
fn no_file_of_an_encrypted_member_contains_a_name_or_a_value() {
    assert_encrypted(&[], [testkit::files::LOG, testkit::files::SNAPSHOTS]);
}

#[cfg(feature = "rocksdb")]
#[test]
fn no_file_of_an_encrypted_member_with_rocksdb_contains_a_name_or_a_value() {
    assert_encrypted(&["--engine=rocksdb"], [testkit::files::LOG, testkit::files::ROCKSDB]);
}

#[test]
fn a_missing_or_wrong_key_is_refused_with_one_line() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let start = |name: &str, flags: &[&str]| {
        let mut member = member_on(&folder.path().join(name), flags);
        let started = member.try_serve();
        member.kill();
        started.map_err(|ServeError { code, log, .. }| {
            assert_eq!(code, Some(1), "{log}");
            log
        })
    };
    start("encrypted", &[ENCRYPTION]).expect("a new directory");
    start("plain", &[]).expect("a new directory");
    let file = folder.path().join("key");
    fs::write(&file, "0123").expect("write the key");
    let file = format!("--encryption-key-file={}", file.display());
    for (name, flags, reason) in [
        ("encrypted", &[][..], "is encrypted: start with --encryption-key-file"),
        (
            "encrypted",
            &["--encryption-key-command=printf %064d 8"],
            "is encrypted with another key",
        ),
        (
            "encrypted",
            &["--encryption-key-command=exit 3"],
            "the command has failed: exit status: 3",
        ),
        ("encrypted", &[&file], "line 1 is not a key"),
        ("encrypted", &["--encryption-key-file=/absent"], "read the encryption key in /absent"),
        ("encrypted", &[ENCRYPTION, "--encryption-key-file=x"], "are both set"),
        ("plain", &[ENCRYPTION], "was created without encryption"),
        ("new", &[&file], "line 1 is not a key"),
    ] {
        let log = start(name, flags).expect_err(reason);
        let lines = log.lines().filter(|line| line.contains(reason)).count();
        assert_eq!(lines, 1, "{reason}:\n{log}");
    }
    assert!(!folder.path().join("new").exists(), "a wrong key creates no directory");
    start("encrypted", &[ENCRYPTION]).expect("nothing was changed");
}

#[test]
fn a_key_is_replaced_while_the_member_runs_and_when_it_was_killed_before() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let (data, file) = (folder.path().join("data"), folder.path().join("key"));
    let keys = |keys: &[&str]| {
        let lines: Vec<String> = keys.iter().map(|pair| pair.repeat(32)).collect();
        fs::write(&file, lines.join("\n")).expect("write the key");
    };
    let flag = format!("--encryption-key-file={}", file.display());
    let mut member = member_on(&data, &[&flag]);
    let mut oracle = Oracle::default();
    let mut write = |member: &Member, at: usize| {
        block_on(async {
            let mut client = Client::of(member).await;
            put(&mut client, &mut oracle, "k", at, 100).await.expect("put");
            assert_eq!(revision(&mut client).await, i64::try_from(at).expect("few") + 2);
        });
    };
    keys(&["aa"]);
    member.serve();
    write(&member, 0);
    keys(&["bb", "aa"]);
    member.process().wait_for_lines("has a new encryption key", 1);
    write(&member, 1);
    member.kill();
    keys(&["bb"]);
    member.serve();
    write(&member, 2);
    member.kill();
    // The member is down when the key changes, as if it had been killed before it saw the new one.
    keys(&["cc", "bb"]);
    member.serve();
    write(&member, 3);
    member.kill();
    // A crash has left a manifest that was not finished.
    fs::write(data.join(testkit::files::HOME).join("MANIFEST.tmp"), "{\"magic\": ").expect("write");
    keys(&["cc"]);
    member.serve();
    write(&member, 4);
    member.kill();
    let copy = folder.path().join("copy");
    copy_folder(&data, &copy);
    keys(&["aa", "bb"]);
    let mut old = member_on(&copy, &[&flag]);
    let refused = old.try_serve().expect_err("these keys were replaced").log;
    assert!(refused.contains("is encrypted with another key"), "{refused}");
}
