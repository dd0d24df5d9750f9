//! A running member finds damage in its files, and replaces them.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use metastore_proto::etcdserverpb as pb;
use testkit::client::put;
use testkit::files::{HOME, LOG, SNAPSHOTS};
use testkit::metrics::count;
use testkit::{Member, eventually};

use crate::process::outvoted::ENCRYPTION;

const ENGINES: &[&str] = if cfg!(feature = "rocksdb") {
    &["--engine=memory", "--engine=rocksdb"]
} else {
    &["--engine=memory"]
};
const FLAGS: [&str; 2] = ["--corrupt-check-time=10ms", "--log-segment-bytes=1048576"];
const FOUND: &str = "found a damaged file";
const REPLACED: &str = "replaced a damaged file";
/// In the first record of a segment, and in the first block of other files.
const EARLY_BYTE: u64 = 70;

/// Oldest first.
fn files(member: &Member, folder: &str, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(member.data_dir().join(folder)).expect("a directory");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    paths
}

/// Fills the open segment, and returns its path.
async fn closed_segment(member: &Member) -> PathBuf {
    let open = files(member, LOG, "wal").pop().expect("the open segment");
    for _ in 0..2 {
        member.kv().await.put(put("large", &"x".repeat(600_000))).await.expect("it is written");
    }
    open
}

fn flip(path: &Path, offset: u64) {
    let (file, mut byte) =
        (OpenOptions::new().read(true).write(true).open(path).expect("a file"), [0]);
    file.read_exact_at(&mut byte, offset).expect("it is long enough");
    file.write_all_at(&[!byte[0]], offset).expect("it is written");
}

/// The numbers of damaged files that were found and replaced.
fn counts(member: &Member) -> [u64; 2] {
    ["damaged", "rewritten"]
        .map(|name| count(member.client_port, &format!("metastore_{name}_files_total")))
}

async fn wait_for_bytes_read(member: &Member, bytes: u64) {
    let read = || count(member.client_port, "metastore_read_back_bytes_total");
    let before = read();
    eventually("files are read back", async || read() > before + bytes).await;
}

#[tokio::test]
async fn a_single_member_writes_its_damaged_files_again() {
    for engine in ENGINES {
        // With syncs, the end of the log could replace the damaged `DIRECTORY` before it is found.
        let flags = [engine, ENCRYPTION, "--unsafe-no-fsync"];
        let mut member = Member::start(&[&FLAGS[..], &flags].concat());
        member.kv().await.put(put("key", "value")).await.expect("it is written");
        let newest = |folder, extension| files(&member, folder, extension).pop();
        let mut replaced = 0;
        let mut wait_for_replacement = || {
            replaced += 1;
            member.process().wait_for_lines(REPLACED, replaced);
            assert_eq!(counts(&member), [replaced as u64; 2]);
        };
        flip(&newest(LOG, "wal").expect("the open segment"), EARLY_BYTE);
        wait_for_replacement();
        fs::remove_file(closed_segment(&member).await).expect("it is removed");
        wait_for_replacement();
        flip(&member.data_dir().join(HOME).join("DIRECTORY"), 3);
        wait_for_replacement();
        if engine.ends_with("memory") {
            flip(&newest(SNAPSHOTS, "snap").expect("the only copy of the key"), EARLY_BYTE);
            wait_for_replacement();
        }
        member.kill();
        member.serve();
        let get = pb::RangeRequest { key: "key".into(), ..pb::RangeRequest::default() };
        let found = member.kv().await.range(get).await.expect("it serves").into_inner();
        assert_eq!(found.kvs[0].value, "value");
    }
}

#[tokio::test]
async fn files_that_are_written_recycled_and_deleted_are_not_damaged() {
    for engine in ENGINES {
        let member =
            Member::start(&[&FLAGS[..], &[engine, "--snapshot-log-bytes=1048576"]].concat());
        let (mut kv, value) = (member.kv().await, "x".repeat(200_000));
        for revision in 2..80 {
            kv.put(put("key", &value)).await.expect("it is written");
            kv.compact(pb::CompactionRequest { revision, physical: true })
                .await
                .expect("it is compacted");
        }
        wait_for_bytes_read(&member, 1 << 20).await;
        assert_eq!(counts(&member), [0, 0], "{}", member.log());
    }
}

#[tokio::test]
async fn without_automatic_repair_damage_is_reported_once() {
    let member = Member::start(&[&FLAGS[..], &["--auto-repair=false"]].concat());
    let closed = &closed_segment(&member).await;
    flip(closed, EARLY_BYTE);
    let name = closed.file_name().expect("a name").to_string_lossy();
    assert!(member.wait_for_line(FOUND).contains(&*name));
    wait_for_bytes_read(&member, 4 << 20).await;
    assert_eq!((counts(&member), closed.exists()), ([1, 0], true));
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn damaged_files_of_rocksdb_are_replaced_by_the_state_of_the_leader() {
    for is_read_back in [true, false] {
        let interval =
            if is_read_back { "--corrupt-check-time=300ms" } else { "--corrupt-check-time=0s" };
        let mut cluster = testkit::Cluster::with_short_times(&["--engine=rocksdb", interval]);
        let value: String = std::iter::repeat_with(fastrand::alphanumeric).take(30_000).collect();
        cluster.put(2, "key", &value).await;
        cluster[2].stop();
        // Otherwise a compaction after the startup may rewrite the file, or be the first to find the damage.
        super::outvoted::command(&cluster[2], "defrag --data-dir m2", &[])
            .expect("it is compacted");
        cluster.serve(2, &[]);
        if is_read_back {
            // The caches must not hide the damage.
            cluster.read(2, "key").await;
            cluster.lead(2).await;
        }
        let tables = files(&cluster[2], testkit::files::ROCKSDB, "sst").into_iter();
        let largest = tables.max_by_key(|path| path.metadata().map_or(0, |file| file.len()));
        flip(&largest.expect("the file with the value"), EARLY_BYTE);
        if !is_read_back {
            cluster.local_value(2, "key").await.expect_err("its block is damaged");
        }
        cluster[2].wait_for_line(REPLACED);
        assert_eq!(counts(&cluster[2]), [1, 1]);
        cluster[2].kill();
        cluster.serve(2, &[]);
        assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), value);
    }
}
