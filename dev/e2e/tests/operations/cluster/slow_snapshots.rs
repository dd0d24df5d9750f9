//! A follower with little memory writes a snapshot, while the others replace all data.
//!
//! The snapshot keeps the old data in memory, and the new data does not fit beside it. Its file is
//! a pipe, so it takes as long as the test wants.

use std::fs::{self, File};
use std::io::Read as _;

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
const VALUES: u64 = 1200;
const VALUE_BYTES: u64 = 60_000;
/// The snapshot begins so many values before the last one.
const VALUES_AFTER_SNAPSHOT: u64 = 20;

#[test]
fn compacted_data_and_its_replacement_do_not_exceed_the_memory() {
    replace_during_snapshot("default", |cluster| {
        cluster.ok(LEADER, "del --prefix old/");

        let revision = status(cluster).header.expect("a header").revision;
        cluster.ok(LEADER, &format!("compact {revision}"));
    });
}

#[test]
fn a_deleted_tenant_and_its_replacement_do_not_exceed_the_memory() {
    replace_during_snapshot("shop", |cluster| {
        cluster.ok(LEADER, "keyspace delete shop --yes");
    });
}

fn replace_during_snapshot(keyspace: &str, remove: impl FnOnce(&Cluster)) {
    let mut cluster = start();
    let mut pipe = redirect_snapshot(&mut cluster);

    fill(&cluster, keyspace, "old");
    until("a snapshot begins", async || pipe.read_exact(&mut [0]).ok());

    remove(&cluster);
    fill(&cluster, "default", "new");
    put(&cluster, LEADER, "last");

    drop(pipe);
    cluster.member(FOLLOWER).wait_for_line("failed to save a snapshot");
    assert_eq!(get(&cluster, FOLLOWER).as_deref(), Some("last"));

    let peak_bytes = cluster.member(FOLLOWER).process().peak_bytes().expect("it runs");
    assert!(peak_bytes < LIMIT_BYTES, "{} MiB at the peak", peak_bytes >> 20);
}

/// Only the follower has a limit, so the others never refuse a write.
fn start() -> Cluster {
    let mut cluster = Cluster::start(Settings {
        flags: vec!["--unsafe-no-fsync"],
        engine: Some("memory".to_owned()),
        ..Settings::with_stable_leader()
    });
    cluster.move_leader(LEADER);
    cluster.eventually(LEADER, "keyspace create shop", "created");

    let log_bytes = (VALUES - VALUES_AFTER_SNAPSHOT) * VALUE_BYTES;
    let follower = cluster.member(FOLLOWER);
    follower.stop();
    follower.add_flag(format!("--max-memory-bytes={LIMIT_BYTES}"));
    follower.add_flag(format!("--snapshot-log-bytes={log_bytes}"));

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

/// Puts one value after the other, so that each turn of the applier is small.
fn fill(cluster: &Cluster, keyspace: &str, prefix: &str) {
    let value: Bytes = (0..VALUE_BYTES).map(|_| fastrand::u8(..)).collect();

    for number in 0..VALUES {
        let key = format!("{prefix}/{number}").into();
        let put = pb::PutRequest { key, value: value.clone(), ..Default::default() };

        until("a put", async || {
            let mut put = Request::new(put.clone());
            put.metadata_mut().insert("x-metastore-keyspace", keyspace.parse().expect("ASCII"));
            KvClient::new(cluster.channel(LEADER)).put(put).await.ok()
        });
    }
}

fn status(cluster: &Cluster) -> pb::StatusResponse {
    let ask = async || {
        MaintenanceClient::new(cluster.channel(LEADER)).status(pb::StatusRequest {}).await.ok()
    };
    until("a status", ask).into_inner()
}
