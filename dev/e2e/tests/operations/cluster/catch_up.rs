//! Members that were away for so long that they need a snapshot: its transfer breaks, its file is damaged, or its sender has another engine.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;

use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, Settings};
use crate::cluster::mistakes::{get, put};

/// More than the leader keeps in memory for followers, in values that cannot be compressed.
const VALUES: usize = 100;
const VALUE_BYTES: usize = 128 << 10;
/// The member with RocksDB, if the build has it.
pub(crate) const WITH_ROCKSDB: u16 = 2;
const BEHIND: u16 = WITH_ROCKSDB;
/// Connections that are closed while bytes are on their way.
const BREAKS: usize = 8;

#[test]
fn a_snapshot_arrives_although_its_transfer_breaks_again_and_again() {
    let mut settings = Settings { has_network: true, ..Settings::quick() };
    settings.flags.push("--follower-log-bytes=0");
    let mut cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 9);
    load.clients.wait_for_writes(20);
    cluster.member(BEHIND).kill();
    write_much(&cluster);
    cluster.network().break_connections(BEHIND, BREAKS);
    cluster.spawn(BEHIND);
    until("half of the breaks", async || {
        (cluster.network().breaks_left(BEHIND) <= BREAKS / 2).then_some(())
    });
    // A crash in the middle of a transfer does no harm either.
    cluster.member(BEHIND).kill();
    cluster.network().break_connections(BEHIND, BREAKS);
    cluster.spawn(BEHIND);
    let member = cluster.member(BEHIND);
    member.wait_for_line("installed the snapshot of another member");
    member.wait_until_ready();
    // The receiver notices only some of the breaks, the sender each of them.
    let failed = |member| cluster.member(member).process().count_lines("failed to send a snapshot");
    assert!([1, 3].map(failed).into_iter().sum::<usize>() > 0, "no transfer was cut");
    load.judge(&cluster);
}

/// Each engine can read what the other has written.
#[cfg(feature = "rocksdb")]
#[test]
fn members_with_different_engines_send_each_other_snapshots() {
    const MEMORY: u16 = 1;
    const ROCKSDB: u16 = 2;
    let mut settings = Settings::with_stable_leader();
    // The leader prepares files, which the other engine does not take.
    settings.flags.push("--rocksdb-write-buffer-bytes=1048576");
    settings.flags.push("--follower-log-bytes=0");
    let mut cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 10);
    for (leader, behind) in [(MEMORY, ROCKSDB), (ROCKSDB, MEMORY)] {
        load.clients.wait_for_writes(20);
        cluster.member(behind).kill();
        write_much(&cluster);
        cluster.move_leader(leader);
        cluster.spawn(behind);
        cluster.member(behind).wait_for_line("installed the snapshot of another member");
        cluster.member(leader).wait_for_line("sent a snapshot");
        cluster.member(behind).wait_until_ready();
    }
    load.judge(&cluster);
}

/// Overwrites four bytes in the snapshot file of a member that has this suffix, once it has them.
pub(crate) fn damage_snapshot(data_dir: &Path, suffix: &str) {
    const AT: u64 = 50_000;
    until("a snapshot file", async || {
        let files = std::fs::read_dir(data_dir.join(testkit::files::SNAPSHOTS))
            .ok()?
            .flatten()
            .map(|file| file.path());
        let path = files.filter(|path| path.to_string_lossy().ends_with(suffix)).max()?;
        let file = File::options().write(true).open(path).ok()?;
        (file.metadata().ok()?.len() > 2 * AT).then(|| file.write_all_at(b"XXXX", AT).ok())?
    });
}

/// A cluster whose member `behind` is down, and lacks a value that it can only get with a snapshot.
fn leave_behind(behind: u16, flag: &'static str) -> Cluster {
    let mut settings = Settings::with_stable_leader();
    settings.flags.extend(["--follower-log-bytes=0", flag]);
    let mut cluster = Cluster::start(settings);
    cluster.member(behind).kill();
    put(&cluster, 1, "precious");
    write_much(&cluster);
    cluster
}

#[test]
fn a_snapshot_that_is_damaged_on_the_disk_of_its_receiver_is_sent_again() {
    for behind in [WITH_ROCKSDB, 3] {
        // The transfer takes some seconds.
        let mut cluster = leave_behind(behind, "--snapshot-bytes-per-second=4000000");
        cluster.spawn(behind);
        let member = cluster.member(behind);
        damage_snapshot(&member.data_dir(), ".part");
        member.wait_for_line("asking the leader for another snapshot");
        member.wait_until_ready();
        assert_eq!(get(&cluster, behind).as_deref(), Some("precious"));
    }
}

#[test]
fn a_member_whose_installed_snapshot_is_damaged_at_its_restart_asks_for_another() {
    let mut cluster = leave_behind(3, "--corrupt-check-time=0s");
    cluster.start_again(&[3]);
    let member = cluster.member(3);
    member.wait_for_line("installed the snapshot of another member");
    member.stop();
    damage_snapshot(&member.data_dir(), ".snap");
    cluster.start_again(&[3]);
    cluster.member(3).wait_for_line("asking the leader for another snapshot");
    assert_eq!(get(&cluster, 3).as_deref(), Some("precious"));
}

pub(crate) fn write_much(cluster: &Cluster) {
    let mut rng = fastrand::Rng::with_seed(9);
    for at in 0..VALUES {
        let value: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(VALUE_BYTES).collect();
        let key = format!("large/{}", at % 10);
        let put =
            pb::PutRequest { key: key.into(), value: value.into(), ..pb::PutRequest::default() };
        until("a put", async || {
            let mut client = KvClient::new(cluster.channel(*cluster.serving().first()?));
            client.put(cluster.request(put.clone())).await.ok()
        });
    }
}
