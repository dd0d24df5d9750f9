//! Starts with lost, damaged or foreign files of RocksDB and an intact log.
//!
//! The log only contains what the engine has not flushed. A member that has lost its engine therefore refuses
//! to start, unless its log was never cut. Checksums detect damage when the engine is opened or when the file
//! is read; in both cases the error names the file.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use metastore_proto::etcdserverpb::{DefragmentRequest, RangeRequest};
use testkit::{Member, ServeError, block_on};

use crate::crash::damage::{copy_folder, files};
use crate::crash::kills::ROCKSDB;
use crate::crash::member::{Client, member_on};
use crate::crash::oracle::Oracle;
use crate::crash::steps::{put, revision};

const VALUES: usize = 200;
const VALUE_BYTES: usize = 30 << 10;

/// Most of the log is deleted: the engine flushes after each MiB.
const CUT: [&str; 2] = ["--log-segment-bytes=1048576", "--snapshot-log-bytes=1048576"];

/// The data directory of a stopped member, and its newest revision.
struct Original {
    folder: tempfile::TempDir,
    flags: Vec<&'static str>,
    last: i64,
}

impl Original {
    fn new(sizes: &[&'static str]) -> Original {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        let flags = [ROCKSDB.flags, sizes].concat();
        let mut member = member_on(&folder.path().join("data"), &flags);
        member.serve();
        let last = block_on(async {
            let mut client = Client::of(&member).await;
            let mut oracle = Oracle::default();
            for at in 0..VALUES {
                let key = format!("k{at}");
                put(&mut client, &mut oracle, &key, at, VALUE_BYTES).await.expect("put");
            }
            revision(&mut client).await
        });
        member.stop();
        Original { folder, flags, last }
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Damages a copy and starts it.
    fn start(&self, damage: impl FnOnce(&Path)) -> (Member, Result<(), String>, tempfile::TempDir) {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        let data = folder.path().join("data");
        copy_folder(&self.data(), &data);
        damage(&data.join(testkit::files::ROCKSDB));
        let mut member = member_on(&data, &self.flags);
        let started = member.try_serve().map_err(|ServeError { code, log, .. }| {
            assert_eq!(code, Some(1), "exit code of a failed start; the log:\n{log}");
            assert!(!log.contains("panicked"), "the member panicked:\n{log}");
            log
        });
        (member, started, folder)
    }

    /// The log of a start that must fail.
    fn refused(&self, damage: impl FnOnce(&Path)) -> String {
        let (_, started, _folder) = self.start(damage);
        started.expect_err("the damage was not detected")
    }
}

fn largest_file(engine: &Path) -> PathBuf {
    let size = |file: &PathBuf| fs::metadata(file).expect("a file").len();
    files(engine, ".sst").into_iter().max_by_key(size).expect("there is one")
}

/// The total size of all values, or the first error.
async fn read_all(client: &mut Client) -> Result<usize, tonic::Status> {
    let mut bytes = 0;
    for at in 0..VALUES {
        let key = Bytes::from(format!("k{at}"));
        let answer = client.kv.range(RangeRequest { key, ..RangeRequest::default() }).await?;
        bytes += answer.into_inner().kvs.iter().map(|kv| kv.value.len()).sum::<usize>();
    }
    Ok(bytes)
}

#[test]
fn a_start_with_lost_or_foreign_files_is_refused_with_their_names() {
    let original = Original::new(&CUT);
    let (mut member, started, _folder) = original.start(|_| ());
    started.expect("nothing is damaged");
    let bytes = block_on(async { read_all(&mut Client::of(&member).await).await }).expect("read");
    assert!(bytes >= VALUES * VALUE_BYTES, "{bytes}");
    member.kill();

    let log = original.refused(|engine| fs::remove_dir_all(engine).expect("a folder"));
    assert!(log.contains("do not fit together"), "{log}");

    let log = original.refused(|engine| fs::remove_file(engine.join("CURRENT")).expect("a file"));
    assert!(log.contains("no CURRENT"), "{log}");

    let mut lost = String::new();
    let log = original.refused(|engine| {
        let file = files(engine, ".sst").pop().expect("there is one");
        lost = file.file_name().expect("a name").to_string_lossy().into_owned();
        fs::remove_file(file).expect("a file");
    });
    assert!(log.contains(&lost), "{lost} is missing: {log}");

    let log = original.refused(|engine| {
        let other = tempfile::tempdir().expect("make a temporary folder");
        let mut flags = ROCKSDB.flags.to_vec();
        flags.push("--initial-cluster-token=other");
        let mut member = member_on(&other.path().join("data"), &flags);
        member.serve();
        member.stop();
        fs::remove_dir_all(engine).expect("a folder");
        copy_folder(&other.path().join("data").join(testkit::files::ROCKSDB), engine);
    });
    assert!(log.contains("belongs to"), "{log}");
}

#[test]
fn a_damaged_value_is_never_returned() {
    let original = Original::new(&CUT);
    let mut name = String::new();
    let (member, started, _folder) = original.start(|engine| {
        let file = largest_file(engine);
        name = file.file_name().expect("a name").to_string_lossy().into_owned();
        let mut bytes = fs::read(&file).expect("a file");
        bytes[200] ^= 0x04;
        fs::write(&file, bytes).expect("a file");
    });
    let log = match started {
        Err(log) => log,
        Ok(()) => {
            let read = block_on(async { read_all(&mut Client::of(&member).await).await });
            let status = read.expect_err("a damaged block");
            member.process().wait_for_lines("failed to read from the engine", 1);
            format!("{status}\n{}", member.log())
        }
    };
    assert!(log.contains(&name), "{name} is damaged: {log}");
}

#[test]
fn a_defragmentation_fails_once_the_member_has_found_a_damaged_value() {
    let original = Original::new(&CUT);
    let (member, started, _folder) = original.start(|engine| {
        let file = largest_file(engine);
        let mut bytes = fs::read(&file).expect("a file");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x04;
        fs::write(&file, bytes).expect("a file");
    });
    started.expect("a startup reads no value");

    let status = block_on(async {
        let mut client = Client::of(&member).await;
        read_all(&mut client).await.expect_err("a damaged block");
        member.process().wait_for_lines("found a damaged file", 1);

        client.maintenance.defragment(DefragmentRequest {}).await.expect_err("it frees nothing")
    });

    assert!(status.message().ends_with("a file of the storage engine is damaged"), "{status}");
}

#[test]
fn a_lost_engine_is_restored_from_a_log_that_was_never_cut() {
    let original = Original::new(&[]);
    let (member, started, _folder) =
        original.start(|engine| fs::remove_dir_all(engine).expect("a folder"));
    started.expect("the log is complete");
    let (last, bytes) = block_on(async {
        let mut client = Client::of(&member).await;
        (revision(&mut client).await, read_all(&mut client).await.expect("read"))
    });
    assert_eq!(last, original.last);
    assert!(bytes >= VALUES * VALUE_BYTES, "{bytes}");
}
