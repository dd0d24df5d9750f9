//! Members whose disks are full, slow or damaged.

use std::path::Path;
use std::process::Command;

use e2e::small_disk::SmallDisk;
use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::Code;

#[cfg(feature = "rocksdb")]
use crate::cluster::catch_up::WITH_ROCKSDB;
use crate::cluster::catch_up::write_much;
use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, FOUNDERS, Settings};

const DISK_BYTES: usize = 24 << 20;
/// The size of another file on the disk, which is removed later.
const OTHER_FILE_BYTES: usize = 8 << 20;
const VALUE_BYTES: usize = 32 << 10;
/// Two snapshots with all of them fit on the disk, and a third one only without the other file.
const LARGE_VALUES: usize = 200;
/// So long takes each sync of a slow disk.
const SLOW_SYNC_MS: u64 = 100;
/// Longer than the time between two writes of the clients.
const BUSY_SYNC_MS: u64 = 20;
/// etcd's default: a busy machine does not cause an election, so the disk is the reason for each new leader.
const ELECTION_MS: u64 = 1000;
/// Longer than any test.
pub(crate) const HANGING_SYNC_MS: u64 = 3_600_000;

#[test]
fn a_member_with_a_full_disk_loses_the_leadership_and_catches_up_later() {
    let Some(disk) = SmallDisk::mount(DISK_BYTES, OTHER_FILE_BYTES) else { return };
    let data_dirs = [(1, disk.path().join("data"))].into();
    let cluster = Cluster::start(Settings { data_dirs, ..Settings::with_syncs() });
    let load = Load::start(&cluster, 10);
    load.clients.wait_for_writes(100);
    cluster.move_leader(1);
    write_until_another_leads(&cluster, 1);
    load.clients.wait_for_writes(300);
    disk.remove_other_file();
    load.judge(&cluster);
}

#[test]
fn the_alarm_of_a_full_disk_ends_when_its_member_is_removed() {
    let Some(disk) = SmallDisk::mount(DISK_BYTES, 0) else { return };
    let data_dirs = [(3, disk.path().join("data"))].into();
    let mut cluster = Cluster::start(Settings { data_dirs, ..Settings::with_stable_leader() });
    let wait_for_alarms = |cluster: &Cluster, count: usize| {
        until("the number of alarms changes", async || {
            let mut client = MaintenanceClient::new(cluster.channel(1));
            let listed = client.alarm(pb::AlarmRequest::default()).await.ok()?;
            (listed.into_inner().alarms.len() == count).then_some(())
        });
    };
    cluster.move_leader(1);
    disk.fill();
    wait_for_alarms(&cluster, 1);
    cluster.remove(3);
    wait_for_alarms(&cluster, 0);
}

/// Writes large values. None may be refused for lack of space: two members have room.
fn write_until_another_leads(cluster: &Cluster, full: u16) {
    let mut random = fastrand::Rng::with_seed(10);
    // The bound is a number of writes, because a busy machine fills the disk slowly.
    for _ in 0..10 * DISK_BYTES / VALUE_BYTES {
        let leader = until("a write or another leader", async || {
            let mut client = KvClient::new(cluster.channel(2));
            let key = format!("large/{}", random.usize(..LARGE_VALUES)).into();
            let mut value = vec![0; VALUE_BYTES];
            random.fill(&mut value);
            let put = pb::PutRequest { key, value: value.into(), ..pb::PutRequest::default() };
            let code = client.put(put).await.err().map(|refused| refused.code());
            assert_ne!(code, Some(Code::ResourceExhausted));
            cluster.leader().await.filter(|leader| code.is_none() || *leader != full)
        });
        if leader != full {
            return;
        }
    }
    panic!("member {full} still leads");
}

#[test]
fn the_leadership_leaves_a_member_whose_disk_hangs_or_is_slow() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let library = folder.path().join("sync_delay.so");
    build_sync_delay(&library);
    let settings =
        Settings { preload: Some(library), election_ms: ELECTION_MS, ..Settings::with_syncs() };
    let cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 11);
    for delay_ms in [HANGING_SYNC_MS, SLOW_SYNC_MS, HANGING_SYNC_MS] {
        load.clients.wait_for_writes(50);
        let leader = cluster.wait_for_leader();
        cluster.delay_syncs(leader, delay_ms);
        cluster.wait_for_leader_other_than(leader);
        load.clients.wait_for_writes(100);
        cluster.delay_syncs(leader, 0);
    }
    load.judge(&cluster);
}

#[test]
fn a_member_whose_disk_hangs_at_a_snapshot_still_notices_the_loss_of_its_leader() {
    const BEHIND: u16 = 2;
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let library = folder.path().join("snapshot_hang.so");
    build_preload(&library, &["snapshot_hang.c"]);
    let mut settings = Settings { preload: Some(library), ..Settings::with_stable_leader() };
    settings.flags.push("--follower-log-bytes=0");
    let mut cluster = Cluster::start(settings);
    cluster.member(BEHIND).kill();
    write_much(&cluster);
    cluster.spawn(BEHIND);
    cluster.member(BEHIND).wait_for_line("the disk hangs");
    [1, 3].into_iter().for_each(|number| cluster.member(number).kill());
    let port = cluster.member(BEHIND).client_port;
    until("no leader", async || {
        (testkit::metrics::count(port, "etcd_server_has_leader") == 0).then_some(())
    });
    cluster.member(BEHIND).discard();
}

#[test]
fn a_member_stops_although_the_others_go_on_writing() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let library = folder.path().join("sync_delay.so");
    build_sync_delay(&library);
    let mut settings = Settings { preload: Some(library), ..Settings::with_syncs() };
    // A member that waited for the end of the writes would never stop.
    settings.flags.push("--stop-timeout=1h");
    let mut cluster = Cluster::start(settings);
    FOUNDERS.iter().for_each(|number| cluster.delay_syncs(*number, BUSY_SYNC_MS));
    let load = Load::start(&cluster, 14);
    load.clients.wait_for_writes(50);
    let follower = cluster.wait_for_leader() % 3 + 1;
    cluster.member(follower).stop();
    cluster.start_again(&[follower]);
    load.judge(&cluster);
}

/// Compiles the library that delays syncs.
pub(crate) fn build_sync_delay(library: &Path) {
    build_preload(library, &["sync_delay.c"]);
}

/// Compiles files of this folder to a library for `LD_PRELOAD`. Rust needs a C compiler as well.
pub(crate) fn build_preload(library: &Path, sources: &[&str]) {
    let mut compiler = Command::new("cc");
    compiler.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operations/cluster"));
    compiler.args(["-shared", "-fPIC", "-O", "-o"]).arg(library).args(sources).arg("-ldl");
    assert!(compiler.status().expect("start the C compiler").success(), "compile {sources:?}");
}

#[test]
fn a_member_with_a_damaged_log_stops_or_is_repaired_as_its_flag_says() {
    let mut cluster = Cluster::start(Settings::quick());
    let load = Load::start(&cluster, 12);
    load.clients.wait_for_writes(200);
    let damaged = cluster.wait_for_leader();
    cluster.member(damaged).stop();
    damage(&cluster.member(damaged).data_dir().join(testkit::files::LOG));
    cluster.member(damaged).add_flag("--auto-repair=false").spawn();
    let member = cluster.member(damaged);
    assert_eq!(member.wait_for_end(), Some(1), "{}", member.log());
    let log = member.log();
    assert!(log.contains("damaged") && log.contains(".wal"), "it says what is wrong:\n{log}");
    // The others have not waited for it.
    load.clients.wait_for_writes(100);
    cluster.member(damaged).setup.flags.pop();
    cluster.start_again(&[damaged]);
    load.clients.wait_for_writes(50);
    load.judge(&cluster);
}

/// Changes a byte of a command in the newest segment.
fn damage(log: &Path) {
    let segments =
        std::fs::read_dir(log).expect("a log").map(|entry| entry.expect("a file").path());
    let segments = segments.filter(|path| path.extension().is_some_and(|kind| kind == "wal"));
    let newest = segments.max().expect("a segment");
    let mut bytes = std::fs::read(&newest).expect("read a segment");
    let at = bytes.windows(4).position(|window| window == b"key/").expect("a command");
    bytes[at] ^= 1;
    std::fs::write(newest, bytes).expect("write a segment");
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_leader_that_cannot_read_its_data_for_another_member_starts_again_and_is_repaired() {
    const BEHIND: u16 = 3;
    let mut settings = Settings::with_stable_leader();
    settings.flags.push("--follower-log-bytes=0");
    let mut cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 13);
    cluster.member(BEHIND).kill();
    write_much(&cluster);
    cluster.move_leader(WITH_ROCKSDB);
    let damaged = cluster.member(WITH_ROCKSDB);
    damage_values(&damaged.data_dir());
    cluster.spawn(BEHIND);
    let damaged = cluster.member(WITH_ROCKSDB);
    let log = damaged.wait_for_line("must start again to repair itself");
    assert!(log.contains("storage engine failed"), "it says what is wrong:\n{log}");
    // Another leader has sent its own state.
    cluster.member(BEHIND).wait_until_ready();
    cluster.member(WITH_ROCKSDB).wait_for_line("removed old files");
    load.clients.wait_for_writes(50);
    load.judge(&cluster);
}

/// Changes bytes in the middle of each large file of RocksDB. The index is at its end.
#[cfg(feature = "rocksdb")]
fn damage_values(data_dir: &Path) {
    use std::os::unix::fs::FileExt as _;

    const LARGE_FILE_BYTES: u64 = 1 << 20;
    let mut damaged = 0;
    let mut folders = vec![data_dir.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|kind| kind == "sst") {
                let file = std::fs::OpenOptions::new().write(true).open(path).expect("open it");
                let bytes = file.metadata().expect("its size").len();
                if bytes > LARGE_FILE_BYTES {
                    file.write_all_at(&[0x55; 4096], bytes / 2).expect("write to it");
                    damaged += 1;
                }
            }
        }
    }
    assert!(damaged > 0, "no values have been written to files");
}
