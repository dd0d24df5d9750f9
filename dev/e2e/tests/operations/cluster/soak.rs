//! A mixed load with faults all the time, for as long as `cargo xtask soak --minutes N` says.
//!
//! ```text
//! each minute:  delete all keys ─▶ clients, watchers and leases, one step after another ─▶ judge what they have seen
//! first half:   all steps          second half: those that leave the processes alive, so that their memory must not grow
//! ```
//!
//! The judge knows one minute at a time, so the memory of the test does not grow either. Without `SOAK_MINUTES`, the test
//! takes each step once.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::{Duration, Instant};

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use sim::checks::history::Outcome;
use tonic::Code;
use tonic::transport::Channel;

use crate::cluster::clients::{Pace, delete_keys};
use crate::cluster::judge::Load;
use crate::cluster::leases::Leases;
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::memory::Memory;
use crate::cluster::partitions::Cut;
use testkit::network::Fault;

const ROUND: Duration = Duration::from_mins(1);

/// What happens to the cluster under the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// The leadership moves to another member.
    Transfer,
    /// A member does nothing for a while, but keeps its connections.
    Pause,
    /// Members do not reach each other.
    Partition,
    Compaction,
    /// A client saves a snapshot.
    Snapshot,
    /// `kill -9`.
    Kill,
    /// One member after the other.
    RollingRestart,
}

impl Step {
    const ALL: [Step; 7] = [
        Step::Transfer,
        Step::Pause,
        Step::Partition,
        Step::Compaction,
        Step::Snapshot,
        Step::Kill,
        Step::RollingRestart,
    ];

    fn ends_processes(self) -> bool {
        matches!(self, Step::Kill | Step::RollingRestart)
    }
}

struct Soak {
    cluster: Cluster,
    rng: fastrand::Rng,
    pace: Pace,
    /// The most writes between two steps.
    writes_max: u64,
    memory: Memory,
    rounds: u64,
    operations: usize,
}

#[test]
fn a_mixed_load_with_all_faults_breaks_no_promise() {
    let Some(minutes) = std::env::var_os("SOAK_MINUTES") else {
        let settings = Settings { has_network: true, ..Settings::quick() };
        return Soak::start(settings, Pace::Fast, 50).run_round(Step::ALL.into_iter());
    };
    let minutes = minutes.to_str().and_then(|minutes| minutes.parse().ok());
    let minutes: u32 = minutes.expect("SOAK_MINUTES is a number");
    let engine = std::env::var("SOAK_ENGINE").ok();
    let mut settings = Settings { has_network: true, engine, ..Settings::with_syncs() };
    settings.election_ms = 1000;
    // Small limits are reached soon. After that, growth is a leak.
    settings.flags.extend(["--follower-log-bytes=1048576", "--rocksdb-cache-bytes=16777216"]);
    settings.flags.push("--rocksdb-write-buffer-bytes=4194304");
    let mut soak = Soak::start(settings, Pace::Moderate, 400);
    let begun = Instant::now();
    for minute in 1..=minutes {
        let is_second_half = minute > minutes / 2;
        if minute == minutes / 2 + 1 {
            soak.memory = Memory::default();
        }
        let mut steps = Step::ALL.to_vec();
        steps.retain(|step| !is_second_half || !step.ends_processes());
        let mut rng = soak.rng.fork();
        let end = begun + minute * ROUND;
        soak.run_round(std::iter::from_fn(|| {
            (Instant::now() < end).then(|| steps[rng.usize(..steps.len())])
        }));
    }
    let Soak { memory, operations, .. } = &soak;
    say(&format!(
        "{minutes} minutes, {operations} operations; memory of the second half: {memory}"
    ));
    memory.check().unwrap_or_else(|violation| panic!("{violation}"));
    say("every promise was kept");
}

impl Soak {
    fn start(settings: Settings, pace: Pace, writes_max: u64) -> Soak {
        let cluster = Cluster::start(settings);
        let rng = fastrand::Rng::with_seed(15);
        let memory = Memory::default();
        Soak { cluster, rng, pace, writes_max, memory, rounds: 0, operations: 0 }
    }

    /// Takes these steps under load, and judges what the clients have seen meanwhile.
    fn run_round(&mut self, steps: impl Iterator<Item = Step>) {
        self.rounds += 1;
        let begun = until("a deletion of all keys", async || {
            delete_keys(self.cluster.channel(FOUNDERS[0])).await
        });
        let load = Load::start_at(&self.cluster, self.rounds, begun + 1, self.pace);
        let leases = Leases::start(&self.cluster.endpoints, self.rounds);
        load.clients.wait_for_writes(1);
        let mut counts: BTreeMap<Step, u32> = BTreeMap::new();
        for step in steps {
            self.take(step, &load, begun);
            self.wait_for_writes(&load);
            self.memory.sample(&mut self.cluster);
            *counts.entry(step).or_default() += 1;
        }
        self.cluster.wait_for_leader();
        let ended = leases.stop().unwrap_or_else(|violation| panic!("{violation}"));
        let observations = load.observe(&self.cluster);
        observations.must_hold(&self.cluster);
        self.cluster.members().for_each(|(_, member)| member.shorten_log());
        self.operations += observations.operations.len();
        let (round, memory) = (self.rounds, &self.memory);
        say(&format!("{round}: {observations}; {ended} leases; {counts:?}; memory {memory}"));
    }

    fn wait_for_writes(&mut self, load: &Load) {
        load.clients.wait_for_writes(self.rng.u64(1..=self.writes_max));
    }

    /// The cluster is whole again when it returns. History after the revision `begun` must remain for the judge.
    fn take(&mut self, step: Step, load: &Load, begun: i64) {
        let number = FOUNDERS[self.rng.usize(..FOUNDERS.len())];
        match step {
            Step::Transfer => self.cluster.move_leader(number),
            Step::Pause => {
                self.cluster.member(number).pause();
                self.wait_for_writes(load);
                self.cluster.member(number).resume();
            }
            Step::Partition => {
                let leader = self.cluster.wait_for_leader();
                let cut = Cut::ALL[self.rng.usize(..Cut::ALL.len())];
                let fault = if self.rng.bool() { Fault::Silence } else { Fault::Reset };
                self.cluster.network().set_faults(fault, cut.directions(leader));
                self.wait_for_writes(load);
                self.cluster.network().heal();
            }
            Step::Compaction => {
                until("a compaction", async || compact(self.cluster.channel(number), begun).await);
            }
            Step::Snapshot => {
                until("a snapshot", async || save_snapshot(self.cluster.channel(number)).await);
            }
            Step::Kill => {
                self.cluster.member(number).kill();
                self.wait_for_writes(load);
                self.cluster.start_again(&[number]);
            }
            Step::RollingRestart => {
                for number in FOUNDERS {
                    self.cluster.member(number).stop();
                    self.cluster.start_again(&[number]);
                    self.cluster.wait_for_leader();
                }
            }
        }
    }
}

async fn compact(channel: Channel, revision: i64) -> Option<()> {
    let compaction = pb::CompactionRequest { revision, physical: true };
    match KvClient::new(channel).compact(compaction).await {
        Ok(_) => Some(()),
        // Each round compacts the same revision several times.
        Err(status) => (status.code() == Code::OutOfRange).then_some(()),
    }
}

async fn save_snapshot(channel: Channel) -> Option<()> {
    let mut client = MaintenanceClient::new(channel).max_decoding_message_size(usize::MAX);
    let mut parts = client.snapshot(pb::SnapshotRequest {}).await.ok()?.into_inner();
    let mut bytes = 0;
    while let Some(part) = parts.message().await.ok()? {
        bytes += part.blob.len();
    }
    (bytes > 0).then_some(())
}

/// Prints a line at once, also if the test passes.
fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[test]
fn a_wrong_answer_and_a_lost_write_are_found() {
    let cluster = Cluster::start(Settings::quick());
    let load = Load::start(&cluster, 16);
    load.clients.wait_for_writes(100);
    let mut observations = load.observe(&cluster);
    assert_eq!(observations.check(), Ok(()));
    let is_read =
        |outcome: &Outcome| matches!(outcome, Outcome::Read { keys, .. } if !keys.is_empty());
    let read = observations.operations.iter_mut().find(|operation| is_read(&operation.outcome));
    let outcome = &mut read.expect("clients read").outcome;
    let right = outcome.clone();
    if let Outcome::Read { keys, .. } = outcome {
        keys[0].1 = "wrong".into();
    }
    observations.check().expect_err("a value that nobody has written");
    let read = observations.operations.iter_mut().find(|operation| is_read(&operation.outcome));
    read.expect("the same one").outcome = right;
    assert_eq!(observations.check(), Ok(()));

    let is_write =
        |outcome: &Outcome| matches!(outcome, Outcome::Written { has_changed: true, .. });
    let mut writes = observations.operations.iter_mut().filter(|one| is_write(&one.outcome));
    writes.next().expect("clients write").outcome = Outcome::Refused;
    observations.check().expect_err("a refused write that has happened");
}
