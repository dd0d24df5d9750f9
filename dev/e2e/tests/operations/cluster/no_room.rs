//! A member gives up its old data when its disk has no room to catch up.

use e2e::small_disk::SmallDisk;
use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;

use crate::cluster::members::{Cluster, Settings};

/// The member with the small disk.
const SMALL: u16 = 3;
const VALUES_PER_MIB: usize = 8;
const DELETED: &str = "deleted the old data to make room";

fn start(disk: &SmallDisk, engine: &str) -> Cluster {
    let (data_dirs, engine) = ([(SMALL, disk.path().join("data"))].into(), Some(engine.to_owned()));
    let mut settings = Settings { data_dirs, engine, election_ms: 400, ..Settings::quick() };
    settings.flags.push("--follower-log-bytes=0");
    if cfg!(feature = "rocksdb") {
        settings.flags.push("--rocksdb-write-buffer-bytes=1048576");
    }
    let cluster = Cluster::start(settings);
    cluster.move_leader(1);
    cluster
}

fn write(cluster: &Cluster, mebibytes: std::ops::Range<usize>) {
    for at in mebibytes.start * VALUES_PER_MIB..mebibytes.end * VALUES_PER_MIB {
        let mut value = vec![0; (1 << 20) / VALUES_PER_MIB];
        fastrand::fill(&mut value);
        let put = pb::PutRequest {
            key: format!("k{at:04}").into(),
            value: value.into(),
            ..Default::default()
        };
        until("a put", async || KvClient::new(cluster.channel(1)).put(put.clone()).await.ok());
    }
}

/// Waits until the small member has caught up, without ever having lost its vote. Returns how often it has deleted its data.
fn expect_data(cluster: &mut Cluster, mebibytes: usize) -> usize {
    let all = pb::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        count_only: true,
        ..Default::default()
    };
    let read = until("a read", async || {
        KvClient::new(cluster.channel(SMALL)).range(all.clone()).await.ok()
    });
    assert_eq!(usize::try_from(read.into_inner().count), Ok(mebibytes * VALUES_PER_MIB));
    let log = cluster.member(SMALL).whole_log();
    assert!(!log.contains("is fenced"), "{log}");
    log.matches(DELETED).count()
}

fn returns_after_a_deletion(engine: &str) {
    let Some(disk) = SmallDisk::mount(32 << 20, 0) else { return };
    let mut cluster = start(&disk, engine);
    write(&cluster, 0..40);
    cluster.member(SMALL).wait_for_line("the data of the leader does not fit");
    cluster.member(SMALL).kill();

    cluster.spawn(SMALL);
    let key = format!("k{VALUES_PER_MIB:04}").into();
    let most = pb::DeleteRangeRequest { key, range_end: "l".into(), prev_kv: false };
    until("a deletion and a compaction", async || {
        let mut client = KvClient::new(cluster.channel(1));
        client.delete_range(most.clone()).await.ok()?;
        // Each attempt needs a new revision.
        let put = pb::PutRequest { key: "other".into(), ..Default::default() };
        let revision = client.put(put).await.ok()?.into_inner().header?.revision;
        client.compact(pb::CompactionRequest { revision, physical: true }).await.ok()
    });
    // The rest may fit beside its old data.
    assert!(expect_data(&mut cluster, 1) <= 1);
}

#[test]
fn a_member_whose_smaller_disk_has_filled_returns_after_a_deletion() {
    returns_after_a_deletion("memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_member_with_rocksdb_whose_smaller_disk_has_filled_returns_after_a_deletion() {
    returns_after_a_deletion("rocksdb");
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_returning_member_takes_a_snapshot_that_fits_only_without_its_old_data() {
    let Some(disk) = SmallDisk::mount(64 << 20, 0) else { return };
    let mut cluster = start(&disk, "rocksdb");
    write(&cluster, 0..28);
    let one = pb::RangeRequest { key: "k".into(), ..Default::default() };
    until("a read", async || KvClient::new(cluster.channel(SMALL)).range(one.clone()).await.ok());
    cluster.member(SMALL).stop();
    write(&cluster, 28..38);
    cluster.spawn(SMALL);
    assert_eq!(expect_data(&mut cluster, 38), 1);
    cluster.member(1).wait_for_line("repaired a member: its disk had no room");
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_member_without_room_to_replay_its_log_runs_and_applies_it_later() {
    let Some(disk) = SmallDisk::mount(64 << 20, 0) else { return };
    let mut settings =
        Settings { engine: Some("rocksdb".to_owned()), ..Settings::with_stable_leader() };
    // All write buffers are full by the time that a flush fails.
    let folder = tempfile::tempdir().expect("a folder");
    let library = settings.preload.insert(folder.path().join("late_full_disk.so"));
    super::disks::build_preload(library, &["late_full_disk.c"]);
    // Only the log has the data.
    settings.flags.push("--snapshot-log-bytes=1073741824");
    let mut cluster = Cluster::start(settings);
    write(&cluster, 0..16);
    expect_data(&mut cluster, 16);
    let member = cluster.member(SMALL);
    member.kill();
    let (old, new) = (member.data_dir(), disk.path().join("data"));
    let moved = std::process::Command::new("mv").args([&old, &new]).status().expect("run mv");
    assert!(moved.success());
    std::os::unix::fs::symlink(new, old).expect("a link");
    disk.fill();

    member.spawn();
    member.wait_for_line("no room on the disk to replay the log");
    member.wait_for_line("this member applies nothing until there is some");
    assert_eq!(testkit::http1::get(member.client_port, "/livez").0, 200);
    disk.remove_other_file();
    expect_data(&mut cluster, 16);
}

#[test]
fn a_member_keeps_its_data_if_that_of_the_leader_would_not_fit_either() {
    let Some(disk) = SmallDisk::mount(16 << 20, 0) else { return };
    let mut cluster = start(&disk, "memory");
    write(&cluster, 0..1);
    cluster.member(SMALL).stop();
    write(&cluster, 1..24);
    cluster.spawn(SMALL);
    cluster.member(SMALL).wait_for_line("the data of the leader does not fit");
    let log = cluster.member(SMALL).whole_log();
    assert!(!log.contains(DELETED), "{log}");
}
