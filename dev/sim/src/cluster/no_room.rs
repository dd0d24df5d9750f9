//! Disks that stay full for longer than the random faults last.

use fastrand::Rng;
use state::MemberId;

use super::{Cluster, Event, Fault, Settings};
use crate::checks::Violation;

/// Fills the disks of `count` followers, and then lets other faults follow. Returns how many have given up their states.
fn fill_followers(seed: u64, members: u64, count: usize) -> Result<usize, Violation> {
    let mut rng = Rng::with_seed(seed);
    let mut settings = Settings::new(&mut rng);
    for part in ["network", "membership", "regions", "clients", "leases"] {
        settings.switch_off(part);
    }
    settings.faults.clear();
    (settings.members, settings.election_ticks, settings.fault_ms) = (members, 5, 500);
    (settings.has_keyspaces, settings.upgrade_ms) = (true, 0);
    (settings.disk_ms, settings.think_ms) = (3, 100);
    let mut cluster = Cluster::new(settings, rng)?;
    cluster.run_until(6_000)?;
    let leader = cluster.leader().ok_or("there is no leader")?;
    for id in (1..=members).map(MemberId).filter(|id| *id != leader).take(count) {
        let member = cluster.member(id);
        (member.disk.full, member.pauses.disk) = (true, 20_000);
        cluster.after(14_000, Event::DiskHasRoom(id));
    }
    let mut given_up = 0;
    while cluster.now_ms < 19_900 {
        cluster.run_until(cluster.now_ms + 100)?;
        given_up = cluster.members.values().filter(|it| it.lost.is_some()).count().max(given_up);
    }
    cluster.settings.faults.extend([
        Fault::Kill,
        Fault::PowerCut,
        Fault::CrashInDiskCall,
        Fault::Partition,
    ]);
    cluster.crash(leader, true);
    cluster.run_until(26_000)?;
    cluster.recover()?;
    cluster.judge().map(|_| given_up)
}

#[test]
fn a_minority_without_room_gives_up_its_states_and_returns_despite_crashes() {
    for seed in 0..12 {
        let (members, count) = if seed < 8 { (3, 1) } else { (5, 2) };
        assert_eq!(fill_followers(seed, members, count), Ok(count), "seed {seed}");
    }
}

#[test]
fn members_that_the_quorum_needs_keep_their_states() {
    for (members, count) in [(2, 1), (3, 2), (5, 3)] {
        assert_eq!(fill_followers(members, members, count), Ok(0), "{members} members");
    }
}
