//! Connections between members that are cut.

use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use testkit::network::{Direction, Fault};

/// With etcd's default, because the reconnection of members does not depend on it.
const ELECTION_MS: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    /// Nobody reaches the leader, and it reaches nobody.
    Leader,
    /// The others do not hear the leader.
    FromLeader,
    /// The leader does not hear the others.
    ToLeader,
    /// The leader and one follower do not reach each other. The other follower reaches both.
    OneLink,
}

impl Cut {
    pub(crate) const ALL: [Cut; 4] = [Cut::Leader, Cut::FromLeader, Cut::ToLeader, Cut::OneLink];

    pub(crate) fn directions(self, leader: u16) -> Vec<Direction> {
        let others = FOUNDERS.into_iter().filter(|number| *number != leader);
        let from = others.clone().map(|to| Direction { from: leader, to });
        let to = others.map(|from| Direction { from, to: leader });
        match self {
            Cut::Leader => from.chain(to).collect(),
            Cut::FromLeader => from.collect(),
            Cut::ToLeader => to.collect(),
            Cut::OneLink => from.take(1).chain(to.take(1)).collect(),
        }
    }
}

#[test]
fn the_majority_goes_on_in_every_partition_and_nobody_reads_old_data() {
    let settings = Settings { has_network: true, ..Settings::quick() };
    let cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 6);
    for fault in [Fault::Silence, Fault::Reset] {
        for cut in Cut::ALL {
            load.clients.wait_for_writes(50);
            let leader = cluster.wait_for_leader();
            cluster.network().set_faults(fault, cut.directions(leader));
            load.clients.wait_for_writes(200);
            cluster.network().heal();
            cluster.wait_for_leader();
        }
    }
    load.judge(&cluster);
}

#[test]
fn a_leader_is_back_after_members_reach_each_other_again() {
    let settings = Settings { has_network: true, election_ms: ELECTION_MS, ..Settings::quick() };
    let cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 7);
    let all = FOUNDERS.into_iter().flat_map(|from| {
        let others = FOUNDERS.into_iter().filter(move |to| *to != from);
        others.map(move |to| Direction { from, to })
    });
    for fault in [Fault::Silence, Fault::Reset, Fault::Silence, Fault::Reset] {
        load.clients.wait_for_writes(50);
        cluster.network().set_faults(fault, all.clone());
        cluster.wait_for_no_leader();
        cluster.network().heal();
        cluster.wait_for_leader();
    }
    load.judge(&cluster);
}
