//! Members that are killed, paused or restarted, and a leadership that moves.

use std::time::Duration;

use testkit::block_on;
use tokio::time::interval;

use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, FOUNDERS, Settings};

/// Clients get a response to each request, and none is an error.
fn must_be_unnoticed(load: &Load) {
    let errors = load.clients.errors();
    assert!(errors.is_empty(), "clients got errors:\n{}", errors.join("\n"));
}

/// A member that does not lead.
fn follower(leader: u16) -> u16 {
    leader % 3 + 1
}

#[test]
fn killed_leaders_and_followers_lose_no_acknowledged_write() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut cluster = Cluster::start(Settings::quick());
    let load = Load::start(&cluster, 1);
    for round in 0..16 {
        load.clients.wait_for_writes(rng.u64(1..150));
        let leader = cluster.wait_for_leader();
        let victim = if round % 3 == 0 { follower(leader) } else { leader };
        cluster.member(victim).kill();
        // The others go on without it.
        load.clients.wait_for_writes(rng.u64(1..50));
        cluster.start_again(&[victim]);
    }
    load.judge(&cluster);
}

#[test]
fn a_cluster_whose_members_are_all_killed_continues_with_everything_acknowledged() {
    let mut rng = fastrand::Rng::with_seed(2);
    let mut cluster = Cluster::start(Settings::quick());
    let load = Load::start(&cluster, 2);
    for _ in 0..8 {
        load.clients.wait_for_writes(rng.u64(1..200));
        let mut order = FOUNDERS;
        rng.shuffle(&mut order);
        order.iter().for_each(|number| cluster.member(*number).kill());
        cluster.start_again(&order);
    }
    load.judge(&cluster);
}

#[test]
fn a_paused_member_does_no_harm_when_it_continues() {
    let mut rng = fastrand::Rng::with_seed(3);
    let mut cluster = Cluster::start(Settings::quick());
    let load = Load::start(&cluster, 3);
    for round in 0..10 {
        load.clients.wait_for_writes(rng.u64(1..100));
        let leader = cluster.wait_for_leader();
        // A paused leader believes that it leads when it continues.
        let paused = if round % 3 == 0 { follower(leader) } else { leader };
        cluster.member(paused).pause();
        cluster.wait_for_leader_other_than(paused);
        load.clients.wait_for_writes(rng.u64(1..100));
        cluster.member(paused).resume();
    }
    load.judge(&cluster);
}

#[test]
fn clients_do_not_notice_a_leadership_that_moves_each_second() {
    let cluster = Cluster::start(Settings::with_stable_leader());
    let load = Load::start(&cluster, 4);
    load.clients.wait_for_every_response();
    let mut leader = cluster.wait_for_leader();
    for _ in 0..10 {
        block_on(async {
            let mut seconds = interval(Duration::from_secs(1));
            seconds.tick().await;
            seconds.tick().await;
        });
        leader = follower(leader);
        cluster.move_leader(leader);
    }
    must_be_unnoticed(&load);
    load.judge(&cluster);
}

#[test]
fn clients_do_not_notice_a_rolling_restart() {
    let mut cluster = Cluster::start(Settings::with_stable_leader());
    let load = Load::start(&cluster, 5);
    load.clients.wait_for_every_response();
    for _ in 0..2 {
        for number in FOUNDERS {
            load.clients.wait_for_writes(100);
            cluster.member(number).stop();
            cluster.start_again(&[number]);
            cluster.wait_for_leader();
        }
    }
    must_be_unnoticed(&load);
    load.judge(&cluster);
}
