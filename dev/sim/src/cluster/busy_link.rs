//! All members share one link, and clients fill it. That must cost no lease, and what protects the
//! leases must cost no throughput.

use fastrand::Rng;
use replication::messages::Query;
use state::command::{Operation, Put};
use state::{KeyspaceId, LeaseId, MemberId};

use super::bandwidth::Link;
use super::thin_link::large_command;
use super::{Cluster, Event, LeaseHolder, Planted, Settings, Waiting};
use crate::checks::Violation;

const TTL_MS: u64 = 10_000;
const LEASE: LeaseId = LeaseId(1);
/// The time between two looks at the lease.
const STEP_MS: u64 = 10;
/// About 1 Mbit/s.
const THIN_BYTES_PER_MS: u64 = 125;

/// Where a client is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
}

impl Cluster {
    /// Three members with the limits of a server, without faults or clients.
    fn undisturbed(seed: u64, planted: Planted) -> Result<Cluster, Violation> {
        let mut rng = Rng::with_seed(seed);
        let mut settings = Settings {
            planted,
            members: 3,
            election_ticks: replication::limits::ELECTION_TICKS,
            disk_ms: 1,
            apply_ms: 0,
            has_keyspaces: true,
            upgrade_ms: 0,
            has_server_limits: true,
            ..Settings::new(&mut rng)
        };
        for part in Settings::parts().filter(|part| *part != "keyspaces") {
            settings.switch_off(part);
        }
        settings.clients = 0;

        // The operator raises the format level, and then stops writing.
        let mut cluster = Cluster::new(settings, rng)?;
        cluster.run_until(5_000)?;
        cluster.events.retain(|_, event| !matches!(event, Event::Keyspaces));
        cluster.run_until(7_000)?;
        Ok(cluster)
    }

    fn member_in(&self, role: Role) -> MemberId {
        let leader = self.leader().expect("nothing fails");
        let has_role = |id: &MemberId| (*id == leader) == (role == Role::Leader);
        self.running().into_iter().find(has_role).expect("all members run")
    }

    fn with_lease(seed: u64, planted: Planted) -> Result<Cluster, Violation> {
        let mut cluster = Cluster::undisturbed(seed, planted)?;
        cluster.lease_holders.push(LeaseHolder::default());
        let ttl_s = (TTL_MS / 1_000).cast_signed();
        cluster.grant_lease_of(0, cluster.member_in(Role::Leader), KeyspaceId::DEFAULT, ttl_s)?;
        cluster.run_until(cluster.now_ms + 100)?;
        Ok(cluster)
    }

    fn propose_many(&mut self, role: Role, count: usize, bytes: usize) -> Result<(), Violation> {
        let member = self.member_in(role);
        for _ in 0..count {
            self.propose(member, large_command(bytes), Some(Waiting::Probe))?;
        }
        Ok(())
    }

    fn waiting(&self, kind: Waiting) -> usize {
        self.requests.values().filter(|it| **it == kind).count()
    }

    /// Renews the lease as etcd's client does, which gives up after a TTL without a response.
    /// `write` is called in each step. Returns the longest wait for a response.
    fn keep_lease(
        &mut self,
        role: Role,
        renewals: usize,
        mut write: impl FnMut(&mut Cluster) -> Result<(), Violation>,
    ) -> Result<u64, Violation> {
        let member = self.member_in(role);
        let elected_ms = self.elected_ms;
        let mut wait_ms_max = 0;
        let mut step = |cluster: &mut Cluster| {
            write(cluster)?;
            cluster.run_until(cluster.now_ms + STEP_MS)
        };

        for _ in 0..renewals {
            let deadline_ms = self.now_ms + TTL_MS;
            (0..TTL_MS / 3 / STEP_MS).try_for_each(|_| step(self))?;

            let asked_ms = self.now_ms;
            self.renew_lease(0, member);
            while self.has_waiting_renewal() {
                if self.now_ms >= deadline_ms {
                    return Err(format!("the holder of {LEASE} gives up: {}", self.describe()));
                }
                step(self)?;
            }
            wait_ms_max = wait_ms_max.max(self.now_ms - asked_ms);
        }

        if !self.committed.keyspaces().model(KeyspaceId::DEFAULT).has_lease(LEASE) {
            return Err(format!("{LEASE} has expired"));
        }
        if self.elected_ms != elected_ms {
            return Err("a busy link causes an election".to_owned());
        }
        Ok(wait_ms_max)
    }
}

/// Writers send four times what the link can replicate. Returns the longest wait for a renewal.
fn renew_behind_writes(
    holder: Role,
    writers: Role,
    command_bytes: usize,
    planted: Planted,
) -> Result<u64, Violation> {
    let mut cluster = Cluster::with_lease(command_bytes as u64, planted)?;

    // The link has been fast until a moment ago.
    cluster.propose_many(Role::Leader, 1, 100_000)?;
    cluster.keep_lease(holder, 1, |_| Ok(()))?;
    cluster.network.link = Some(Link::new(THIN_BYTES_PER_MS, 5));

    let mut due_ms = cluster.now_ms;
    cluster.keep_lease(holder, 4, |cluster| {
        if cluster.now_ms < due_ms {
            return Ok(());
        }
        due_ms += 2_000;
        cluster.propose_many(writers, 500_000 / command_bytes, command_bytes)
    })
}

#[test]
fn a_renewal_waits_for_about_a_second_of_writes_and_one_command() {
    for holder in [Role::Leader, Role::Follower] {
        for writers in [Role::Leader, Role::Follower] {
            for command_bytes in [5_000, 125_000] {
                let wait_ms = renew_behind_writes(holder, writers, command_bytes, Planted::Nothing);
                assert!(
                    wait_ms.as_ref().is_ok_and(|ms| *ms < TTL_MS / 2),
                    "{holder:?}, {writers:?}, {command_bytes} bytes: {wait_ms:?}"
                );
            }
        }
    }
}

#[test]
fn a_renewal_behind_all_writes_is_found() {
    for planted in [Planted::UncommittedUnlimited, Planted::RenewalsDoNotPass] {
        let outcome = renew_behind_writes(Role::Leader, Role::Leader, 125_000, planted);
        assert!(outcome.is_err_and(|it| it.contains("gives up")), "{planted:?}");
    }
}

/// A follower is asked for the keys of the lease, which are 12 s of the link. The other follower is
/// cut off, so that every renewal needs this one.
fn renew_beside_a_large_reply(holder: Role, planted: Planted) -> Result<(), Violation> {
    const KEYS: u8 = 30;
    const KEY_BYTES: usize = 4_000;
    let reply_bytes = u64::from(KEYS) * KEY_BYTES as u64;

    let mut cluster = Cluster::with_lease(1, planted)?;
    let leader = cluster.member_in(Role::Leader);
    let follower = cluster.member_in(Role::Follower);
    for number in 0..KEYS {
        let put = Put { key: vec![number; KEY_BYTES].into(), lease: LEASE.0, ..Put::default() };
        cluster.propose(leader, Operation::Put(put), None)?;
    }
    cluster.keep_lease(holder, 1, |_| Ok(()))?;

    for other in cluster.running().into_iter().filter(|id| ![leader, follower].contains(id)) {
        cluster.network.separate(other, &[leader, follower]);
    }
    cluster.network.link = Some(Link::new(reply_bytes / 12_000, 5));
    cluster.query(follower, Query::TimeToLive { lease: LEASE, with_keys: true }, Waiting::Admin);
    cluster.keep_lease(holder, 7, |_| Ok(()))?;

    if cluster.waiting(Waiting::Admin) > 0 {
        return Err("the reply does not arrive".to_owned());
    }
    match cluster.remove_link() {
        bytes if (reply_bytes..2 * reply_bytes).contains(&bytes) => Ok(()),
        bytes => Err(format!("{bytes} bytes cross the link for a reply of {reply_bytes}")),
    }
}

#[test]
fn a_large_reply_crosses_the_link_once_and_costs_no_lease() {
    for holder in [Role::Leader, Role::Follower] {
        assert_eq!(renew_beside_a_large_reply(holder, Planted::Nothing), Ok(()), "{holder:?}");
    }
}

#[test]
fn a_large_reply_in_front_of_heartbeats_or_entries_is_found() {
    for planted in [Planted::RepliesWithHeartbeats, Planted::RepliesWithEntries] {
        let outcome = renew_beside_a_large_reply(Role::Follower, planted);
        assert!(outcome.is_err_and(|it| it.contains("gives up")), "{planted:?}");
    }
}

/// Clients that each send their next command when the last one has its response.
#[derive(Clone, Copy, Debug)]
struct Load {
    clients: usize,
    command_bytes: usize,
    /// The commands of each client.
    rounds: usize,
    /// The disks complete their writes at the multiples of this time.
    sync_ms: u64,
    /// In one direction.
    delay_ms: u64,
}

/// Runs a load on an idle cluster, over a link of 8 Gbit/s. Returns its simulated time in ms.
fn time_load(load: Load, planted: Planted) -> Result<u64, Violation> {
    let mut cluster = Cluster::undisturbed(1, planted)?;
    cluster.settings.disk_ms = 0;
    cluster.run_until(cluster.now_ms.next_multiple_of(load.sync_ms))?;
    cluster.network.link = Some(Link::new(1_000_000, load.delay_ms));
    let begun_ms = cluster.now_ms;

    let mut unsent = load.clients * load.rounds;
    while unsent > 0 || cluster.waiting(Waiting::Probe) > 0 {
        if cluster.now_ms > begun_ms + 60_000 {
            return Err(format!("the load does not end: {}", cluster.describe()));
        }

        let synced_ms = (cluster.now_ms + 1).next_multiple_of(load.sync_ms);
        cluster.members.values_mut().for_each(|member| member.pauses.disk = synced_ms);

        let count = unsent.min(load.clients - cluster.waiting(Waiting::Probe));
        cluster.propose_many(Role::Leader, count, load.command_bytes)?;
        unsent -= count;
        cluster.run_until(cluster.now_ms + 1)?;
    }
    Ok(cluster.now_ms - begun_ms)
}

#[test]
fn the_limit_costs_a_fast_link_only_the_first_commits_after_a_pause() {
    let small = Load { clients: 64, command_bytes: 300, rounds: 20, sync_ms: 1, delay_ms: 0 };
    let burst = Load { clients: 200, command_bytes: 10_000, rounds: 1, ..small };
    let large = Load { clients: 4, command_bytes: 500_000, rounds: 6, ..small };
    let steady = Load { clients: 64, command_bytes: 10_000, rounds: 12, ..small };
    let slow_disks = Load { sync_ms: 300, ..steady };
    let long_link = Load { delay_ms: 75, ..steady };

    for load in [small, burst, large, steady, slow_disks, long_link] {
        let limited_ms = time_load(load, Planted::Nothing).expect("nothing fails");
        let unlimited_ms = time_load(load, Planted::UncommittedUnlimited).expect("nothing fails");

        let commit_ms = 2 * (load.delay_ms + 1) + load.sync_ms;
        assert!(
            limited_ms <= unlimited_ms + 2 * commit_ms,
            "{load:?}: {limited_ms} ms instead of {unlimited_ms} ms"
        );
    }
}
