//! Renewals that get their responses before they are logged.

use state::ClusterId;
use state::checkpoint::{CheckpointWriter, restore};
use state::members::MembershipEntry;
use state::recovery::Recovery;

use super::*;

/// The first renewal of the lease.
const RENEWED_MS: u64 = 20_000;
const WINDOW_END_MS: u64 = RENEWED_MS + TTL_MS / 2 + 1000;

impl World {
    /// A leader with peers that has just logged the first renewal of its lease.
    fn with_window(format_level: FormatLevel) -> World {
        let mut world = World::new();
        world.log = AppliedLog { has_peers: true, format_level, ..world.log };
        world.commit_at(RENEWED_MS);
        assert_eq!(world.keep_alive(), KeepAlive::Logging);
        assert_eq!((world.due(), world.logged(RENEWED_MS)), (1, KeepAlive::Logging));
        world.commit();
        assert_eq!(world.logged(RENEWED_MS), RENEWED);
        world
    }

    fn commit_at(&mut self, now: u64) {
        self.now = now;
        self.commit();
    }

    /// Another member leads from this time on, and has committed a batch. It has the state from a checkpoint.
    fn elect(&mut self, now: u64) {
        let view = self.state.reader().engine_view();
        let mut writer = CheckpointWriter::new(view, ClusterId(7)).expect("a state");
        let mut engine = MemoryEngine::new();
        let mut next = || writer.next_chunk().map_err(std::io::Error::other);
        restore(&mut next, &mut engine).expect("it is whole");
        self.state = State::open(Box::new(engine), Quota(None)).expect("it is sound");
        self.crash();
        self.lessor = Lessor::default();
        self.lessor.set_leadership(Some(self.term), ClusterTime(now));
        self.commit_at(now);
    }
}

#[test]
fn a_renewal_needs_the_window_of_its_lease_and_a_batch_of_the_last_second() {
    for (level, batch_ms, asked_ms, expected) in [
        (FormatLevel::REPAIR, 40_000, 41_000, RENEWED),
        (FormatLevel::REPAIR, 40_000, 41_001, KeepAlive::Logging),
        (FormatLevel::REPAIR, WINDOW_END_MS, WINDOW_END_MS, RENEWED),
        (FormatLevel::REPAIR, WINDOW_END_MS, WINDOW_END_MS + 1, KeepAlive::Logging),
        (FormatLevel::REGIONS, 21_000, 21_000, RENEWED),
        (FormatLevel::REGIONS, 21_000, 21_001, KeepAlive::Logging),
    ] {
        let mut world = World::with_window(level);
        world.commit_at(batch_ms);
        world.now = asked_ms;
        assert_eq!(world.keep_alive(), expected, "level {level} at {asked_ms}");
        world.now += LEASE_RENEWAL_INTERVAL_MS;
        world.due();
        assert!(world.proposed.iter().all(|operation| operation.level() <= level));
    }
}

#[test]
fn a_member_without_peers_needs_no_recent_batch() {
    let mut world = World::with_window(FormatLevel::REPAIR);
    world.log.has_peers = false;
    world.commit();
    world.now = WINDOW_END_MS;
    assert_eq!(world.keep_alive(), RENEWED);
    world.elect(RENEWED_MS + 1);
    assert!(world.ends() >= world.now + TTL_MS);
}

#[test]
fn renewals_of_many_leases_share_one_command_in_each_interval() {
    const LEASES: i64 = 2000;
    let mut world = World::with_window(FormatLevel::REPAIR);
    let grant = |id| Operation::LeaseGrant(LeaseGrant { id, ttl_s: 9, ttl_min_s: 1 });
    let (mut commands, begun) = (0, world.now);
    // Each is granted in the first round, and renewed at once and in each round.
    for step in 0..4 * LEASES {
        let id = 1000 + step % LEASES;
        world.now = begun + step.unsigned_abs() * 3000 / LEASES.unsigned_abs();
        if step < LEASES {
            world.apply(vec![grant(id)]);
        }
        let now = world.now();
        let kept = world.lessor.keep_alive(world.state.leases(), LeaseId(id), now);
        assert_eq!(kept, KeepAlive::Renewed { ttl_s: 9 }, "step {step}");
        if world.due() > 0 {
            commands += 1;
            world.commit();
        }
    }
    assert_eq!(commands, (world.now - begun) / LEASE_RENEWAL_INTERVAL_MS);
}

#[test]
fn a_new_leader_counts_from_the_end_of_the_window_or_a_second_after_its_election() {
    let mut world = World::with_window(FormatLevel::REPAIR);
    for (elected_ms, counted_from_ms) in
        [(25_000, 26_000), (40_000, 41_000), (60_000, WINDOW_END_MS), (70_000, WINDOW_END_MS)]
    {
        world.elect(elected_ms);
        assert_eq!(world.ends(), counted_from_ms + TTL_MS, "elected at {elected_ms}");
    }
}

#[test]
fn a_renewal_at_the_new_leader_does_not_undo_a_later_one_at_the_deposed_leader() {
    let mut world = World::with_window(FormatLevel::REPAIR);
    world.elect(30_000);
    assert_eq!(world.keep_alive(), RENEWED);
    world.now += LEASE_RENEWAL_INTERVAL_MS;
    assert_eq!(world.due(), 1);
    world.commit_at(35_000);
    assert_eq!((world.due(), world.ends()), (0, 31_000 + TTL_MS));
}

#[test]
fn inherited_windows_do_not_delay_the_end_of_a_lease_that_nobody_has_renewed() {
    let mut world = World::with_window(FormatLevel::REPAIR);
    let ids: Vec<i64> = (1000..).take(3 * EXPIRY_CANDIDATES_PER_TURN).collect();
    let grant = |id, ttl_s| Operation::LeaseGrant(LeaseGrant { id, ttl_s, ttl_min_s: 1 });
    let renew = LeaseRenew { at_ms: vec![RENEWED_MS; ids.len()], ids, opens_windows: true };
    world.apply(renew.ids.iter().map(|id| grant(*id, 60)).chain([grant(8, 61)]).collect());
    world.apply(vec![Operation::LeaseRenew(renew)]);
    world.elect(40_000);
    for (now, lease_count) in [(82_000, 3001), (100_999, 3001), (101_000, 0)] {
        world.now = now;
        while world.due() > 0 {
            world.commit();
        }
        assert_eq!(world.state.leases().len(), lease_count, "at {now}");
    }
}

#[test]
fn a_recovery_counts_as_a_grant() {
    let mut world = World::with_window(FormatLevel::REPAIR);
    let recovery = Some(Recovery { term: world.term.0, ..Recovery::default() });
    let context = MembershipEntry { recovery, ..MembershipEntry::default() }.encode_to_vec().into();
    let payload = Payload::Membership { context, conf_state: Bytes::new() };
    let index = LogIndex(world.state.applied().0 + 1);
    world.state.apply_entry(CommittedEntry { index, term: world.term, payload }).expect("applied");
    world.state.publish();
    world.elect(40_000);
    assert_eq!(world.ends(), RENEWED_MS + LEASE_RENEWAL_GRACE_MS + TTL_MS);
}
