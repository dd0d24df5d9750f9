//! What a run looks like: everything is drawn from its seed, so that many runs together meet many combinations.
//!
//! Each run has only some kinds of faults: with all of them at once, some situations would never last long enough.

use std::collections::BTreeSet;

use fastrand::Rng;
use replication::consensus::Config;
use replication::consensus::queues::QueueLimits;
use replication::limits::ELECTION_TICKS;
use state::limits::Bounds;
use state::testing::forgetful::Values;
use state::{ClusterId, MemberId};

use super::planted::Planted;
use super::regions::Regions;
use super::report::Fault;
use super::scenarios;

pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);
pub(super) const LEARNERS_MAX: usize = 2;
/// Time between two heartbeats.
pub(super) const HEARTBEAT_MS: u64 = 100;

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Members at the beginning.
    pub members: u64,
    /// How long faults are injected.
    pub faulty_ms: u64,
    pub clients: usize,
    /// The longest pause of a client between two requests.
    pub think_ms: u64,
    pub keys: u64,
    pub watchers: usize,
    /// Whether each shares its stream with a watcher of a key that nobody writes.
    pub has_quiet_watchers: bool,
    /// A startup confirms a larger end of its log in its place.
    pub repeated_bytes_max: u64,
    pub leases: usize,
    pub network: NetworkFaults,
    /// The longest time that a write to the log takes.
    pub disk_ms: u64,
    /// The longest time that the applier takes to look at its inbox.
    pub apply_ms: u64,
    /// What goes wrong besides the network.
    pub faults: BTreeSet<Fault>,
    /// The average pause between two faults.
    pub fault_ms: u64,
    /// How many of a million operations of a disk end with a crash.
    pub disk_crashes: u32,
    /// How many of a thousand members crash right after their start or their election.
    pub early_crashes: u32,
    /// Heartbeats that a follower misses before it asks for votes, at least.
    pub election_ticks: usize,
    /// How much faster or slower a clock runs at most, in thousandths.
    pub clock_drift: u64,
    /// Whether members are added and removed.
    pub changes_membership: bool,
    /// The longest pause between two such changes.
    pub admin_ms: u64,
    /// Whether learners become voters. Otherwise a voter may stay alone with them.
    pub promotes: bool,
    /// Whether old revisions are removed.
    pub compacts: bool,
    /// Whether the operator creates other keyspaces than `default`.
    pub has_keyspaces: bool,
    /// When the operator begins to upgrade all members, if their releases are mixed. It does so after the recovery at the latest.
    pub upgrade_ms: u64,
    /// The first quota of the keyspace that has one.
    pub quota_bytes: u64,
    /// Whether clients of tenants delete ranges in steps.
    pub deletes_in_steps: bool,
    /// Whether clients of all keyspaces delete ranges in one entry.
    pub deletes_ranges: bool,
    /// Whether a follower returns over a thin link at the end. Then all queues are large.
    pub has_thin_link: bool,
    /// Whether members have the limits of a server instead of tiny ones.
    pub has_server_limits: bool,
    /// Entries after which a member saves its state.
    pub checkpoint_entries: u64,
    /// Bytes of a snapshot that arrive at once.
    pub snapshot_part_bytes: usize,
    pub regions: Option<Regions>,
    pub planted: Planted,
}

/// What happens to messages, in thousandths of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkFaults {
    pub lost: u32,
    pub repeated: u32,
    /// The longest time between a message and its copy.
    pub repeated_ms: u64,
    /// The longest way of most messages.
    pub delay_ms: u64,
    /// Messages that take up to `late_ms`.
    pub late: u32,
    pub late_ms: u64,
    /// Whether a link that is cut still delivers what is on its way to the member with the lower id.
    pub drains_after_cut: bool,
}

/// Parts of the settings that can be switched off, besides the kinds of faults.
const PARTS: &[&str] = &[
    "network",
    "clocks",
    "membership",
    "compaction",
    "leases",
    "watchers",
    "clients",
    "keyspaces",
    "regions",
];

impl Settings {
    pub fn new(rng: &mut Rng) -> Settings {
        // A quarter of the runs. It draws no number, because that would change what each recorded seed finds.
        let is_varied = matches!(rng.get_seed() % 8, 2 | 3);
        let members = pick(rng, &[1, 1, 2, 2, 3, 3, 3, 5]);
        let network = NetworkFaults {
            lost: pick(rng, &[0, 0, 10, 100]),
            repeated: pick(rng, &[0, 10, 100]),
            delay_ms: pick(rng, &[1, 2, 20]),
            late: pick(rng, &[0, 0, 20]),
            late_ms: pick(rng, &[500, 4_000]),
            repeated_ms: 300,
            drains_after_cut: false,
        };
        // A lone voter with learners is a special case.
        let changes_membership = rng.u8(..3) == 0 || members == 1 && rng.bool();
        let mut faults: BTreeSet<Fault> = Fault::ALL.iter().copied().collect();
        let share = pick(rng, &[2, 4, 6]);
        faults.retain(|_| rng.u8(..8) < share);
        // These have scenarios of their own.
        faults.remove(&Fault::LostVolume);
        faults.remove(&Fault::Disaster);
        if changes_membership || members < 3 {
            // The member must be replaced, and the others must have everything meanwhile.
            faults.remove(&Fault::BitFlip);
        }
        let mut settings = Settings {
            planted: Planted::Nothing,
            members,
            faulty_ms: rng.u64(3_000..20_000),
            clients: pick(rng, &[1, 2, 4, 8]),
            think_ms: pick(rng, &[10, 100, 300]),
            keys: pick(rng, &[1, 3, 10]),
            watchers: pick(rng, &[0, 2, 4, 4]),
            leases: pick(rng, &[0, 1, 3, 10]),
            network,
            disk_ms: pick(rng, &[1, 3, 30, 200]),
            apply_ms: pick(rng, &[0, 2, 20]),
            faults,
            fault_ms: pick(rng, &[200, 1_000, 4_000]),
            disk_crashes: pick(rng, &[30, 300, 3_000]),
            early_crashes: 125,
            election_ticks: ELECTION_TICKS,
            clock_drift: pick(rng, &[0, 5, 100]),
            changes_membership,
            admin_ms: 5_000,
            promotes: rng.u8(..3) > 0,
            compacts: rng.bool(),
            has_keyspaces: true,
            upgrade_ms: pick(rng, &[2_000, 2_000, 8_000, u64::MAX]),
            quota_bytes: pick(rng, &[4_500, 5_000, 8_000]),
            has_quiet_watchers: is_varied,
            repeated_bytes_max: if is_varied { 100 } else { u64::MAX },
            deletes_in_steps: rng.u8(..3) > 0,
            // From a copy, so that the seeds of scripts keep their other choices.
            deletes_ranges: rng.clone().u8(..3) == 0,
            has_thin_link: rng.clone().u64(..).is_multiple_of(8),
            has_server_limits: false,
            checkpoint_entries: pick(rng, &[5, 30, 200]),
            snapshot_part_bytes: pick(rng, &[200, 3_000, 100_000]),
            regions: None,
        };
        scenarios::choose(&mut settings, rng);
        let may_lose_members =
            settings.changes_membership && settings.promotes || settings.regions.is_some();
        if may_lose_members || settings.faults.contains(&Fault::BitFlip) {
            // The members that have the data must stay until it has been sent again.
            settings.faults.remove(&Fault::DamagedSnapshotFile);
        }
        settings
    }

    /// The names of everything that [`Settings::switch_off`] knows.
    pub fn parts() -> impl Iterator<Item = &'static str> {
        Fault::ALL.iter().map(|fault| fault.text()).chain(PARTS.iter().copied())
    }

    /// Makes the run simpler; `false` if there is no such part.
    pub fn switch_off(&mut self, part: &str) -> bool {
        match part {
            "network" => self.network = NetworkFaults { delay_ms: 1, ..NetworkFaults::default() },
            "clocks" => self.clock_drift = 0,
            "membership" => self.changes_membership = false,
            "compaction" => self.compacts = false,
            "leases" => self.leases = 0,
            "watchers" => self.watchers = 0,
            "keyspaces" => self.has_keyspaces = false,
            "regions" => self.regions = None,
            "clients" => self.clients = 1,
            _ => {
                let fault = Fault::ALL.iter().find(|fault| fault.text() == part);
                self.faults.retain(|other| Some(other) != fault);
                return fault.is_some();
            }
        }
        true
    }
}

/// The settings of one member: small, so that everything overflows often.
pub(super) fn config(cluster: ClusterId, member: MemberId, rng: &mut Rng) -> Config {
    let mut config = Config::new(cluster, member, rng.u64(..));
    config.sole_voter_wait_ms = pick(rng, &[0, 200]);
    config.writes_in_flight_max = rng.usize(1..=3);
    config.second_write_bytes_min = pick(rng, &[0, 100, 1 << 20]);
    config.segment_bytes = rng.u64(500..6_000);
    config.rewrite_bytes = pick(rng, &[0, 1 << 20]);
    config.cached_log_bytes = pick(rng, &[0, 300, 1 << 20]);
    config.follower_log_bytes_max = pick(rng, &[0, 5_000, 1 << 20]);
    config.backlog_bytes_max = pick(rng, &[500, 5_000, 1 << 20]);
    config.queues = QueueLimits {
        waiting_bytes: pick(rng, &[100, 1 << 20, 1 << 20]),
        unconfirmed_bytes: pick(rng, &[100, 1 << 20, 1 << 20]),
        uncommitted_bytes: pick(rng, &[200, 1 << 20, 1 << 20]),
        uncommitted_bytes_min: if config.seed.is_multiple_of(4) { 100 } else { 1 << 20 },
        unapplied_bytes: pick(rng, &[200, 1 << 20, 1 << 20]),
        reads: pick(rng, &[2, 100]),
    };
    config
}

/// The bounds of one run of a member. Most let a few keys overflow its buffers.
pub(super) fn bounds(config: &Config) -> Bounds {
    let mut rng = Rng::with_seed(config.seed);
    let small = Bounds {
        turn_changes: rng.u64(2..=3),
        listed_deletions: rng.u64(1..=2),
        ..Bounds::default()
    };
    pick(&mut rng, &[small, small, Bounds::default()])
}

/// The kind of engine of a member; members may differ.
pub(super) fn values(rng: &mut Rng) -> Values {
    if rng.bool() { Values::Resident } else { Values::OnDisk }
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
