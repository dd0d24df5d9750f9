//! How each situation comes about.

use std::fs;

use e2e::small_disk::SmallDisk;
use e2e::until;
use testkit::Authority;
use testkit::network::Fault;

use super::{Case, TIMEOUTS, explain, send};
use crate::cluster::disks::build_sync_delay;
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::repair_reports::{exceed_budget, spawn_emptied};

const SMALL_QUOTA: &str = "--quota-backend-bytes=1MB";
const IN_SHOP: &str = "x-metastore-keyspace: shop\r\n";

fn three(case: Case) -> Cluster {
    case.start(Settings::with_stable_leader(), &FOUNDERS)
}

fn single(case: Case, flags: &[&'static str]) -> Cluster {
    let mut settings = Settings::with_stable_leader();
    settings.flags.extend(flags);
    case.start(settings, &[1])
}

/// Writes this many values of 50 kB, whether or not they are accepted.
fn write(cluster: &Cluster, headers: &str, count: usize) {
    for _ in 0..count {
        send(cluster, "PUT /kv/key", headers, &"x".repeat(50_000));
    }
}

#[track_caller]
fn assert_symptom(said: &str, part: &str) {
    let mut below = said.lines().skip(2).take_while(|line| line.starts_with("  - "));
    assert!(below.any(|line| line.contains(part)), "{said}");
}

pub(super) fn an_idle_cluster_with_a_learner(case: Case) {
    let mut cluster = single(case, &[]);
    cluster.announce(2, true);
    cluster.start_again(&[2]);

    case.check(&cluster);
    explain(&cluster, &case.as_root("explain --cluster"), "* has no problem");
}

pub(super) fn contended_locks_and_many_writes(case: Case) {
    let cluster = single(case, &[]);
    assert_eq!(send(&cluster, "POST /locks/job?ttl=600", "", "").0, 201);

    for _ in 0..4 {
        assert_ne!(send(&cluster, "POST /locks/job?wait=1", "", "").0, 201);
    }
    cluster.ok(1, &case.as_root("bench put --time=1s --clients=8"));
    case.check(&cluster);
}

pub(super) fn a_killed_leader(case: Case) {
    let mut cluster = three(case);
    cluster.member(3).kill();
    cluster.wait_for_leader_other_than(3);

    case.check(&cluster);
}

pub(super) fn a_frozen_follower(case: Case) {
    let mut cluster = three(case);
    cluster.move_leader(1);
    cluster.member(3).pause();

    case.check(&cluster);
}

pub(super) fn a_member_that_has_never_started(case: Case) {
    let mut cluster = single(case, &[]);
    cluster.announce(2, true);

    assert!(case.check(&cluster).contains("`member remove`"));
}

pub(super) fn a_lost_quorum(case: Case) {
    let mut cluster = three(case);
    [2, 3].into_iter().for_each(|number| cluster.member(number).kill());
    write(&cluster, "", 1);

    let said = case.check(&cluster);
    assert_symptom(&said, "calls of ");

    let json = cluster.json(1, &case.as_root(&format!("explain {TIMEOUTS}")));
    let (cause, symptoms) =
        json["findings"].as_array().and_then(|it| it.split_first()).expect("a list");
    assert!(
        symptoms.len() >= 3 && symptoms.iter().all(|it| it["cause"] == cause["what"]),
        "{json}"
    );
}

pub(super) fn a_restart_without_a_quorum(case: Case) {
    let mut cluster = three(case);
    [2, 3].into_iter().for_each(|number| cluster.member(number).kill());
    cluster.member(1).stop();
    cluster.spawn(1);
    cluster.member(1).wait_for_line("now serving peer/client/metrics");

    case.check(&cluster);
}

/// A tenant gets neither metrics nor the members.
pub(super) fn a_lost_quorum_in_a_tenant(case: Case) {
    let mut cluster = case.start(Settings::with_stable_leader(), &[1, 2]);
    cluster.ok(1, &case.as_root("keyspace create shop"));
    cluster.member(2).kill();

    explain(&cluster, &case.as_root("explain --keyspace=shop"), case.first);
}

pub(super) fn a_follower_without_its_leader(case: Case) {
    let settings = Settings { has_network: true, election_ms: 2000, ..Settings::quick() };
    let cluster = case.start(settings, &[1, 3, 2]);
    cluster.cut(Fault::Reset, &[2], &[3]);

    case.check(&cluster);

    // Only the command can ask the others on their client ports.
    cluster.cut(Fault::Reset, &[1], &[2, 3]);
    explain(&cluster, &case.as_root("explain"), "m1 runs, but has no contact with the leader");
}

pub(super) fn a_repair_beyond_the_budget(case: Case) {
    let mut cluster = three(case);
    cluster.member(3).stop();
    spawn_emptied(&mut cluster, 3);
    cluster.member(1).wait_for_line("repaired a member: its data directory was empty");
    exceed_budget(&mut cluster, 2);

    assert!(case.check(&cluster).contains("repair allow m2"));
}

pub(super) fn a_store_near_its_quota(case: Case) {
    let cluster = single(case, &[SMALL_QUOTA]);
    write(&cluster, "", 17);

    case.check(&cluster);
}

pub(super) fn a_full_store(case: Case) {
    let cluster = single(case, &[SMALL_QUOTA]);
    write(&cluster, "", 25);

    assert_symptom(&case.check(&cluster), "ResourceExhausted");
}

pub(super) fn a_tenant_that_fills_the_store(case: Case) {
    let cluster = single(case, &[SMALL_QUOTA]);
    cluster.ok(1, &case.as_root("keyspace create shop"));
    write(&cluster, IN_SHOP, 25);

    case.check(&cluster);
}

pub(super) fn a_full_tenant(case: Case) {
    let cluster = single(case, &[]);
    cluster.ok(1, &case.as_root("keyspace create shop --quota=80kB"));
    write(&cluster, IN_SHOP, 3);

    assert_symptom(&case.check(&cluster), "ResourceExhausted");
}

pub(super) fn a_full_disk(case: Case) {
    let Some(disk) = SmallDisk::mount(24 << 20, 0) else { return };
    let data_dirs = [(3, disk.path().join("data"))].into();
    let cluster = case.start(Settings { data_dirs, ..Settings::with_stable_leader() }, &[2, 3, 1]);
    disk.fill();

    case.check(&cluster);
}

pub(super) fn a_cutover(case: Case) {
    let cluster = single(case, &[]);
    send(&cluster, "POST /v3/maintenance/alarm", "", r#"{"action": 1, "alarm": 2}"#);
    write(&cluster, "", 1);

    assert_symptom(&case.check(&cluster), "DataLoss");
}

pub(super) fn a_slow_disk(case: Case) {
    let folder = tempfile::tempdir().expect("make a folder");
    let library = folder.path().join("sync_delay.so");
    build_sync_delay(&library);

    let cluster = case.start(Settings { preload: Some(library), ..Settings::with_syncs() }, &[1]);
    cluster.delay_syncs(1, 600);
    write(&cluster, "", 4);

    assert_symptom(&case.check(&cluster), "is slow");
}

pub(super) fn a_damaged_file(case: Case) {
    let mut cluster = single(case, &["--corrupt-check-time=100ms"]);
    let path = cluster.member(1).data_dir().join(testkit::files::HOME).join("DIRECTORY");
    fs::write(path, "damaged").expect("write a file");

    case.check(&cluster);
}

pub(super) fn failing_backups(case: Case) {
    let cluster = single(case, &["--backup-store=store", "--backup-increment-interval=200ms"]);
    let store = cluster.folder().join("store");
    until("a file in the place of the store", async || {
        fs::remove_dir_all(&store).and_then(|()| fs::write(&store, "")).ok()
    });
    write(&cluster, "", 1);

    case.check(&cluster);
}

pub(super) fn an_expired_certificate(case: Case) {
    let mut cluster = single(case, &[]);
    Authority::new(cluster.folder(), "ca").sign_expired("server");
    cluster.member(1).stop();
    cluster.member(1).add_flag("--cert-file=server.pem").add_flag("--key-file=server.key");
    cluster.start_again(&[1]);

    case.check(&cluster);
}

pub(super) fn a_failed_renewal(case: Case) {
    let mut cluster = single(case, &[]);
    Authority::new(cluster.folder(), "ca").sign("server");
    cluster.member(1).stop();
    cluster.member(1).add_flag("--cert-file=server.pem").add_flag("--key-file=server.key");
    cluster.start_again(&[1]);
    fs::write(cluster.folder().join("server.key"), "not a key").expect("write a file");

    case.check(&cluster);
}

pub(super) fn a_founder_that_lists_only_itself(case: Case) {
    let mut cluster = single(case, &[]);
    cluster.add(2, true);

    case.check(&cluster);
    cluster.eventually(2, &case.as_root("explain"), ") would form a cluster of its own");

    let list = format!("--initial-cluster=m1={},m2={}", cluster.peer_url(1), cluster.peer_url(2));
    cluster.member(1).stop();
    cluster.member(1).add_flag(list);
    cluster.start_again(&[1]);
    explain(&cluster, &case.as_root("explain --cluster"), "* has no problem");
}

pub(super) fn a_reached_limit(case: Case) {
    let cluster = single(case, &["--max-leases=1"]);
    cluster.ok(1, &case.as_root("lease grant 10m"));
    cluster.fails(1, &case.as_root("lease grant 10m"), "too many leases");

    assert_symptom(&case.check(&cluster), "ResourceExhausted");
}
