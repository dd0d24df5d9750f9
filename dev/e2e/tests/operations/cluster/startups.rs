//! Startups after a bad night, with real files and processes. The simulator has all combinations; these show that the shell does its part.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use e2e::until;
use testkit::files::{HOME, LOG};
use testkit::http1;
use testkit::ports::PortBlock;
use testkit::programs::metastore;

use crate::cluster::lost_files::{damage_value, has_data, votes_again, with_data, write_data};
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::mistakes::{get, put, replace_directory};

pub(super) const WAITS_FOR_QUORUM: &str = "waits for a leader that has a quorum without it";

fn kill_all(cluster: &mut Cluster) {
    FOUNDERS.into_iter().for_each(|number| cluster.member(number).kill());
}

fn until_registered(cluster: &mut Cluster) {
    let port = cluster.member(1).peer_port;
    until("a registered directory", async || {
        http1::get(port, "/members").1.contains("directory").then_some(())
    });
}

/// Runs `metastore repair` on the data directory of a member, and returns its output.
pub(super) fn salvage(cluster: &mut Cluster, number: u16) -> String {
    let mut salvage = Command::new(metastore());
    salvage
        .args(["repair", "--data-dir"])
        .arg(cluster.member(number).data_dir())
        .arg(cluster.folder().join("saved.db"));
    let output = salvage.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn members_whose_logs_are_not_mounted_wait_and_continue_when_they_return() {
    let mut cluster = with_data(Settings::quick());
    kill_all(&mut cluster);
    let logs = FOUNDERS.map(|number| {
        (
            cluster.member(number).data_dir().join(LOG),
            cluster.folder().join(format!("unmounted-{number}")),
        )
    });
    for (number, (log, away)) in FOUNDERS.into_iter().zip(&logs) {
        fs::rename(log, away).and_then(|()| fs::create_dir(log)).expect("an empty mount point");
        cluster.spawn(number);
    }
    for (number, (log, away)) in FOUNDERS.into_iter().zip(&logs) {
        let member = cluster.member(number);
        member.wait_for_line(WAITS_FOR_QUORUM);
        assert!(http1::get(member.client_port, "/readyz").1.contains(WAITS_FOR_QUORUM));
        assert!(
            http1::get(member.client_port, "/metrics").1.contains("\netcd_server_has_leader 0")
        );
        assert!(http1::get(member.client_port, "/health").1.contains("REPAIR: "));
        assert_eq!(
            http1::get(member.client_port, "/readyz?exclude=repair&exclude=linearizable_read").0,
            200
        );
        assert_eq!(http1::get(member.peer_port, "/version").0, 200);
        fs::rename(away, log).expect("the mount point is still empty");
        if number == 1 {
            member.wait_for_line("last entry of the log");
        }
        // Two members would admit the third.
        member.pause();
    }
    FOUNDERS.into_iter().for_each(|number| cluster.member(number).resume());
    votes_again(&mut cluster, 3);
}

#[test]
fn a_waiting_member_has_the_gauges_and_variables_of_a_running_one() {
    let mut cluster = with_data(Settings::quick());
    let port = cluster.member(1).client_port;
    let gauges = || -> BTreeSet<String> {
        let text = http1::get(port, "/metrics").1;
        text.lines().filter_map(|line| line.strip_suffix(" gauge")).map(str::to_owned).collect()
    };
    kill_all(&mut cluster);
    cluster.spawn(1);
    cluster.member(1).wait_for_line("last entry of the log");
    let running = until("metrics", async || {
        std::net::TcpStream::connect(("127.0.0.1", port)).ok().map(|_| gauges())
    });
    damage_value(cluster.member(1), "precious");
    cluster.spawn(1);
    cluster.member(1).wait_for_line(WAITS_FOR_QUORUM);
    let missing: Vec<_> = running.difference(&gauges()).cloned().collect();
    assert!(running.len() > 30 && missing.is_empty(), "{missing:?}");
    assert!(http1::get(port, "/debug/vars").1.contains("StateFollower"));
}

#[test]
fn damaged_logs_can_be_salvaged_while_their_members_wait() {
    let mut cluster = with_data(Settings::quick());
    let set_aside = FOUNDERS.map(|number| damage_value(cluster.member(number), "precious"));
    FOUNDERS.into_iter().for_each(|number| cluster.spawn(number));
    FOUNDERS
        .into_iter()
        .for_each(|number| drop(cluster.member(number).wait_for_line(WAITS_FOR_QUORUM)));
    let printed = salvage(&mut cluster, 1);
    assert!(printed.contains("saved revision 2"), "{printed}");
    assert!(set_aside.iter().all(|it| !it.exists()));
}

#[test]
fn a_survivor_is_forced_beside_emptied_members_but_not_beside_its_quorum() {
    let mut cluster = with_data(Settings::quick());
    cluster.member(3).kill();
    cluster.member(1).stop();
    let plain = cluster.member(1).setup.clone();
    let refused = cluster
        .member(1)
        .add_flag("--force-new-cluster")
        .try_serve()
        .expect_err("m2 makes a quorum with it");
    assert!(refused.log.contains("other members of this cluster still run"), "{}", refused.log);

    let forced = std::mem::replace(&mut cluster.member(1).setup, plain);
    cluster.start_again(&[1]);
    for number in [2, 3] {
        replace_directory(cluster.member(number), None);
    }
    for number in [2, 3] {
        cluster.spawn(number);
        cluster.member(number).wait_for_line(WAITS_FOR_QUORUM);
    }
    cluster.member(1).stop();
    cluster.member(1).setup = forced;
    cluster.member(1).serve();
    has_data(&cluster, 1);
}

#[test]
fn members_that_are_all_emptied_in_turn_form_a_new_cluster() {
    let mut cluster = with_data(Settings::quick());
    for number in [2, 3] {
        replace_directory(cluster.member(number), None);
    }
    for number in [2, 3] {
        cluster.spawn(number);
        cluster.member(number).wait_for_line(WAITS_FOR_QUORUM);
    }
    replace_directory(cluster.member(1), None);
    cluster.spawn(1);
    FOUNDERS.into_iter().for_each(|number| cluster.member(number).wait_until_ready());
    assert_eq!(get(&cluster, 2), None);
}

#[test]
fn a_new_cluster_gets_the_highest_level_although_its_first_members_restart() {
    let mut cluster = Cluster::start_small(Settings::quick(), &FOUNDERS);
    FOUNDERS.into_iter().for_each(|number| replace_directory(cluster.member(number), None));
    cluster.start_again(&[1, 2]);
    [1, 2].into_iter().for_each(|number| cluster.member(number).stop());
    cluster.start_again(&[1, 2]);
    put(&cluster, 1, "early");
    cluster.start_again(&[3]);
    let active = format!("Format level {} is active", state::FormatLevel::HIGHEST);
    until("the highest level", async || {
        cluster.ctl(1, "upgrade status").ok().filter(|it| it.contains(&active))
    });
    assert_eq!(get(&cluster, 3).as_deref(), Some("early"));
}

#[test]
fn a_restart_in_place_keeps_the_name_of_the_process() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    [2, 3].into_iter().for_each(|number| cluster.add(number, false));
    write_data(&mut cluster);
    let link = cluster.folder().join("etcd");
    std::os::unix::fs::symlink(metastore(), &link).expect("a link");
    replace_directory(cluster.member(1), None);
    cluster.member(1).setup.program = link;
    let process = cluster.member(1).spawn();
    cluster.member(1).wait_for_line("has lost its data");
    votes_again(&mut cluster, 1);
    assert_eq!(fs::read_to_string(format!("/proc/{process}/comm")).expect("it runs"), "etcd\n");
}

#[test]
fn a_directory_that_overrides_the_initial_cluster_gets_a_warning() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    cluster.member(1).stop();
    let listed = format!("--initial-cluster=m1={},m2={}", cluster.peer_url(1), cluster.peer_url(2));
    cluster.member(1).add_flag(listed).serve();
    cluster.member(1).wait_for_line("the data directory overrides --initial-cluster");
}

#[test]
fn a_running_member_writes_nothing_into_a_directory_that_takes_its_path() {
    let filler: &str = "x".repeat(256 << 10).leak();
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    until_registered(&mut cluster);
    put(&cluster, 1, "earlier");
    let (path, moved) = (cluster.member(1).data_dir(), cluster.folder().join("moved"));
    fs::rename(&path, &moved).expect("rename");
    [LOG, HOME]
        .iter()
        .for_each(|folder| fs::create_dir_all(path.join(folder)).expect("a new directory"));
    (0..12).for_each(|_| put(&cluster, 1, filler));
    put(&cluster, 1, "precious");
    cluster.member(1).stop();
    assert_eq!(
        [LOG, HOME].map(|folder| fs::read_dir(path.join(folder)).expect("a folder").count()),
        [0, 0]
    );
    fs::remove_dir_all(&path).and_then(|()| fs::rename(&moved, &path)).expect("put it back");
    cluster.start_again(&[1]);
    has_data(&cluster, 1);
}

#[test]
fn a_member_without_a_log_finds_others_that_it_does_not_know() {
    let mut cluster = with_data(Settings::quick());
    damage_value(cluster.member(3), "precious");
    // Each takes the place of one that the stopped member knows.
    for (old, new) in [(1, 4), (2, 5)] {
        cluster.add(new, true);
        cluster.move_leader(new);
        cluster.remove(old);
    }
    cluster.start_again(&[3]);
    has_data(&cluster, 3);
}

#[test]
fn a_member_without_a_log_is_admitted_only_at_its_peer_url() {
    let mut cluster = with_data(Settings::with_stable_leader());
    let set_aside = damage_value(cluster.member(3), "precious");
    let (elsewhere, member) = (PortBlock::of(1), cluster.member(3));
    member.add_flag(format!("--listen-peer-urls=http://{}", elsewhere.address(0))).spawn();
    member.wait_for_line("until the leader finds it at the peer URL");
    assert!(!set_aside.exists());
    member.kill();
    member.setup.flags.pop();
    cluster.spawn(3);
    votes_again(&mut cluster, 3);
}

#[test]
fn a_log_of_an_earlier_life_is_not_replayed_onto_the_state() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    let (log, away) = (cluster.member(1).data_dir().join(LOG), cluster.folder().join("unmounted"));
    put(&cluster, 1, "earlier");
    cluster.member(1).stop();
    fs::rename(&log, &away).expect("rename");
    replace_directory(cluster.member(1), None);
    cluster.start_again(&[1]);
    until_registered(&mut cluster);
    cluster.member(1).stop();
    fs::remove_dir_all(&log).and_then(|()| fs::rename(&away, &log)).expect("the mount returns");
    let refused = cluster.member(1).try_serve().expect_err("the log is of another history");
    assert!(refused.log.contains("was last used with another log"), "{}", refused.log);
}

#[test]
fn recover_is_rejected_at_a_member_without_a_log_and_beside_a_missing_mount() {
    let mut cluster = with_data(Settings::quick());
    replace_directory(cluster.member(2), None);
    cluster.member(2).add_flag("--wal-dir=wal").serve();
    cluster.member(2).kill();
    replace_directory(cluster.member(3), None);
    fs::rename(cluster.folder().join("wal"), cluster.folder().join("unmounted")).expect("rename");
    [2, 3].into_iter().for_each(|number| cluster.spawn(number));
    cluster.member(3).wait_for_line(WAITS_FOR_QUORUM);
    for (number, expected) in
        [(3, "use the endpoint of a member that has the data"), (1, "waits for its --wal-dir")]
    {
        until(expected, async || {
            cluster.ctl(number, "recover --dry-run").err().filter(|it| it.contains(expected))
        });
    }
}
