//! A follower with little memory writes or sends a snapshot, while the others replace all data.
//!
//! The snapshot keeps the old data in memory, and the new data does not fit beside it. Nobody reads
//! the snapshot, so it never ends by itself.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use bytes::Bytes;
use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};
use tonic::Request;

use crate::cluster::members::{Cluster, Settings};
use crate::cluster::mistakes::{get, put};

const LEADER: u16 = 1;
const FOLLOWER: u16 = 3;

const LIMIT_BYTES: u64 = 128 << 20;
const VALUES: u64 = 120;
const VALUE_BYTES: u64 = 600_000;
/// The log at which the snapshot begins, a few values before the last one.
const SNAPSHOT_LOG_BYTES: u64 = (VALUES - 2) * VALUE_BYTES;

#[test]
fn a_stalled_save_gives_up_compacted_data() {
    replace_during_save("default", delete_and_compact);
}

#[test]
fn a_stalled_save_gives_up_a_deleted_tenant() {
    replace_during_save("shop", |cluster| {
        cluster.ok(LEADER, "keyspace delete shop --yes");
    });
}

#[test]
fn a_stalled_save_gives_up_swept_data_for_a_large_deletion() {
    // A tombstone is as large as its key. The limit holds these keys twice, but not three times.
    const KEYS: u64 = 72;
    let mut cluster = start((KEYS - 2) * VALUE_BYTES);
    let mut pipe = redirect_snapshot(&mut cluster);

    fill_with_long_keys(&cluster, KEYS);
    until("a snapshot begins", async || pipe.read_exact(&mut [0]).ok());

    // A compaction keeps the tombstones of its own revision.
    delete_and_compact(&cluster);
    put(&cluster, LEADER, "between");
    delete_and_compact(&cluster);

    fill_with_long_keys(&cluster, KEYS);
    cluster.ok(LEADER, "del --prefix old/");
    assert_catches_up_within_limit(&mut cluster);
}

#[test]
fn an_unread_download_gives_up_what_a_catch_up_removes() {
    let mut cluster = start(10 * SNAPSHOT_LOG_BYTES);
    fill(&cluster, "default", "old", VALUES);
    assert_eq!(get(&cluster, FOLLOWER), None);

    let mut download = TcpStream::connect(cluster.client_address(FOLLOWER)).expect("it serves");
    let request =
        "POST /v3/maintenance/snapshot HTTP/1.1\r\nHost: m\r\nContent-Length: 2\r\n\r\n{}";
    download.write_all(request.as_bytes()).expect("send the request");
    download.set_read_timeout(Some(testkit::PATIENCE)).expect("set a timeout");
    download.read_exact(&mut [0; 4096]).expect("the download begins");

    // The compaction then shares a turn with the puts after it, which pay for the sweep.
    cluster.member(FOLLOWER).pause();
    fill(&cluster, "default", "old/more", 6);
    delete_and_compact(&cluster);
    fill(&cluster, "default", "new", VALUES);
    cluster.member(FOLLOWER).resume();

    assert_catches_up_within_limit(&mut cluster);
}

fn replace_during_save(keyspace: &str, remove: impl FnOnce(&Cluster)) {
    let mut cluster = start(SNAPSHOT_LOG_BYTES);
    let mut pipe = redirect_snapshot(&mut cluster);

    fill(&cluster, keyspace, "old", VALUES);
    until("a snapshot begins", async || pipe.read_exact(&mut [0]).ok());

    remove(&cluster);
    fill(&cluster, "default", "new", VALUES);
    assert_catches_up_within_limit(&mut cluster);

    // The save was stalled all the time.
    assert_eq!(cluster.member(FOLLOWER).process().count_lines("failed to save"), 0);
    drop(pipe);
    cluster.member(FOLLOWER).wait_for_line("failed to save a snapshot");
}

fn delete_and_compact(cluster: &Cluster) {
    cluster.ok(LEADER, "del --prefix old/");

    let revision = status(cluster).header.expect("a header").revision;
    cluster.ok(LEADER, &format!("compact {revision}"));
}

fn assert_catches_up_within_limit(cluster: &mut Cluster) {
    put(cluster, LEADER, "last");
    assert_eq!(get(cluster, FOLLOWER).as_deref(), Some("last"));

    let peak_bytes = cluster.member(FOLLOWER).process().peak_bytes().expect("it runs");
    assert!(peak_bytes < LIMIT_BYTES, "{} MiB at the peak", peak_bytes >> 20);
}

/// Only the follower has a limit, so the others never refuse a write.
fn start(snapshot_log_bytes: u64) -> Cluster {
    let mut cluster = Cluster::start(Settings {
        flags: vec!["--unsafe-no-fsync"],
        engine: Some("memory".to_owned()),
        ..Settings::with_stable_leader()
    });
    cluster.move_leader(LEADER);
    cluster.eventually(LEADER, "keyspace create shop", "created");

    let follower = cluster.member(FOLLOWER);
    follower.stop();
    follower.add_flag(format!("--max-memory-bytes={LIMIT_BYTES}"));
    follower.add_flag(format!("--snapshot-log-bytes={snapshot_log_bytes}"));

    cluster.start_again(&[FOLLOWER]);
    cluster
}

/// Gives the name of each snapshot that the next fill can cause to one pipe, and opens that.
fn redirect_snapshot(cluster: &mut Cluster) -> File {
    let path = cluster.folder().join("pipe");
    mkfifoat(CWD, &path, Mode::RWXU).expect("make a pipe");

    let pb::StatusResponse { raft_index, raft_term, .. } = status(cluster);
    let folder = cluster.member(FOLLOWER).data_dir().join(testkit::files::SNAPSHOTS);
    for index in raft_index..raft_index + 3 * VALUES / 2 {
        let name = format!("{index:016x}-{raft_term:016x}.snap.tmp");
        fs::hard_link(&path, folder.join(name)).expect("link the pipe");
    }

    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    open(&path, flags, Mode::empty()).expect("open the pipe").into()
}

fn fill(cluster: &Cluster, keyspace: &str, prefix: &str, count: u64) {
    let value = random_bytes();
    for number in 0..count {
        put_alone(cluster, keyspace, format!("{prefix}/{number}").into(), value.clone());
    }
}

fn fill_with_long_keys(cluster: &Cluster, count: u64) {
    let suffix = random_bytes();
    for number in 0..count {
        let key = [format!("old/{number}/").as_bytes(), &suffix].concat();
        put_alone(cluster, "default", key.into(), Bytes::new());
    }
}

fn random_bytes() -> Bytes {
    (0..VALUE_BYTES).map(|_| fastrand::u8(..)).collect()
}

/// Waits for the response, so that each turn of the applier is small.
fn put_alone(cluster: &Cluster, keyspace: &str, key: Bytes, value: Bytes) {
    let put = pb::PutRequest { key, value, ..Default::default() };

    until("a put", async || {
        let mut put = Request::new(put.clone());
        put.metadata_mut().insert("x-metastore-keyspace", keyspace.parse().expect("ASCII"));
        KvClient::new(cluster.channel(LEADER)).put(put).await.ok()
    });
}

fn status(cluster: &Cluster) -> pb::StatusResponse {
    let ask = async || {
        MaintenanceClient::new(cluster.channel(LEADER)).status(pb::StatusRequest {}).await.ok()
    };
    until("a status", ask).into_inner()
}
