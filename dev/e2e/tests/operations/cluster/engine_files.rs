//! Members with RocksDB get the files of their leader.

use std::path::Path;

use e2e::until;
use testkit::files::{ROCKSDB, SNAPSHOTS};

use crate::cluster::catch_up::write_much;
use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, Settings};

const SENDING: &str = "sending the files of the engine";

fn settings() -> Settings {
    let engine = Some("rocksdb".to_owned());
    let mut settings = Settings { engine, ..Settings::with_stable_leader() };
    settings.flags.push("--rocksdb-write-buffer-bytes=1048576");
    settings
}

fn has_directory(parent: &Path) -> bool {
    parent.read_dir().is_ok_and(|entries| entries.flatten().any(|entry| entry.path().is_dir()))
}

#[test]
fn files_arrive_despite_broken_connections_and_kills_of_both_sides_and_leave_nothing_behind() {
    let mut settings = Settings { has_network: true, ..settings() };
    settings.flags.extend(["--follower-log-bytes=0", "--snapshot-bytes-per-second=8000000"]);
    let mut cluster = Cluster::start(settings);
    cluster.member(3).kill();
    write_much(&cluster);
    let (leader, received) =
        (cluster.wait_for_leader(), cluster.member(3).data_dir().join(SNAPSHOTS));
    cluster.spawn(3);
    cluster.member(leader).wait_for_line(SENDING);
    cluster.member(3).kill();
    cluster.member(leader).kill();
    cluster.start_again(&[leader]);
    let load = Load::start(&cluster, 11);
    cluster.network().break_connections(3, 4);
    cluster.start_again(&[3]);
    let links = [1, 2].map(|number| cluster.member(number).data_dir().join(ROCKSDB));
    until("no leftovers", async || {
        (!links.iter().chain([&received]).any(|path| has_directory(path))).then_some(())
    });
    // The files are its own now.
    cluster.member(3).kill();
    cluster.start_again(&[3]);
    load.judge(&cluster);
}

#[test]
fn a_new_member_gets_files_instead_of_a_long_log() {
    let mut settings = settings();
    settings.flags.retain(|flag| !flag.starts_with("--snapshot-log-bytes"));
    let mut cluster = Cluster::start_small(settings, &[1]);
    write_much(&cluster);
    write_much(&cluster);
    cluster.add(2, true);
    cluster.member(1).wait_for_line(SENDING);
    assert_eq!(cluster.member(1).process().count_lines("failed to send a snapshot"), 0);
}
