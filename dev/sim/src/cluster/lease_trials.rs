//! Leaders that are cut off while clients go on renewing a lease at them. Random runs seldom make such a renewal the last one.

use fastrand::Rng;
use state::MemberId;

use super::{Cluster, LeaseHolder, Settings, Waiting};
use crate::checks::Violation;

const SEEDS: u64 = 24;

/// What happens to the leader when it is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    Nothing,
    Pause,
    Suspension,
    UnnoticedSuspension,
}

impl Cluster {
    /// Three members without faults, and their leader. Its lease has been renewed until just now.
    fn with_renewed_lease(seed: u64) -> Result<(Cluster, MemberId), Violation> {
        let mut rng = Rng::with_seed(seed);
        let mut settings = Settings::new(&mut rng);
        for part in ["network", "membership", "regions", "clients", "leases", "watchers", "clocks"]
        {
            settings.switch_off(part);
        }
        settings.faults.clear();
        (settings.members, settings.election_ticks) = (3, rng.usize(3..=10));
        (settings.has_keyspaces, settings.upgrade_ms) = (true, 0);
        (settings.disk_ms, settings.apply_ms, settings.think_ms) = (3, 1, 2_000);
        let mut cluster = Cluster::new(settings, rng)?;
        cluster.run_until(6_000)?;
        let leader = cluster.leader().ok_or("there is no leader")?;
        cluster.lease_holders.push(LeaseHolder::default());
        cluster.grant_lease(0, leader)?;
        cluster.renew_for(leader, 2_000, 300)?;
        Ok((cluster, leader))
    }

    fn renew_for(&mut self, member: MemberId, ms: u64, pause_ms: u64) -> Result<(), Violation> {
        for _ in 0..ms / pause_ms {
            self.run_until(self.now_ms + pause_ms)?;
            self.renew_lease(0, member);
        }
        self.run_until(self.now_ms + 20)
    }

    pub(super) fn has_waiting_renewal(&self) -> bool {
        self.requests.values().any(|waiting| matches!(waiting, Waiting::Lease(_)))
    }
}

fn cut_off(seed: u64, mishap: Mishap) -> Result<(), Violation> {
    let (mut cluster, leader) = Cluster::with_renewed_lease(seed)?;
    let others: Vec<_> = cluster.running().into_iter().filter(|id| *id != leader).collect();
    cluster.network.separate(leader, &others);
    let now_ms = cluster.now_ms;
    let until_ms = now_ms + if mishap == Mishap::Nothing { 0 } else { cluster.rng.u64(500..3_500) };
    let member = cluster.member(leader);
    member.pauses.process = until_ms;
    if matches!(mishap, Mishap::Suspension | Mishap::UnnoticedSuspension) {
        member.clock.sleep(now_ms, until_ms);
    }
    if mishap == Mishap::UnnoticedSuspension {
        assert!(member.clock.has_resumed(until_ms));
    }
    cluster.run_until(until_ms)?;
    cluster.renew_for(leader, 3_000, 50)?;
    // The lease must end before the keep-alives that still wait can reach the new leader.
    cluster.run_until(cluster.now_ms + 12_000)?;
    cluster.recover()?;
    cluster.judge().map(drop)
}

#[test]
fn a_deposed_leader_promises_nothing_that_its_successor_does_not_honor() {
    for seed in 0..SEEDS {
        for mishap in [Mishap::Nothing, Mishap::Pause, Mishap::Suspension] {
            assert_eq!(cut_off(seed, mishap), Ok(()), "seed {seed}, {mishap:?}");
        }
    }
}

#[test]
fn a_leader_that_misses_its_suspension_is_found() {
    let mut violations =
        (0..SEEDS).filter_map(|seed| cut_off(seed, Mishap::UnnoticedSuspension).err());
    assert!(violations.any(|violation| violation.contains("promised until")));
}

#[test]
fn renewals_at_any_member_get_their_responses_while_no_disk_responds() {
    for seed in 0..SEEDS {
        let (mut cluster, _) = Cluster::with_renewed_lease(seed).expect("nothing fails");
        let until_ms = cluster.now_ms + 1_000;
        cluster.members.values_mut().for_each(|member| member.pauses.disk = until_ms);
        for member in cluster.running() {
            cluster.renew_for(member, 10, 10).expect("nothing fails");
            assert!(!cluster.has_waiting_renewal(), "seed {seed}, {member}");
        }
    }
}
