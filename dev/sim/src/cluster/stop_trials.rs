//! `member ok-to-stop` in a cluster with faults: after a yes, writes go on without that member.
//!
//! ```text
//! a healthy cluster ─▶ faults that last ─▶ ask ─▶ yes: stop the member ─▶ writes must succeed
//! ```
//!
//! The random faults are off, because the answer says nothing about a fault that follows it.

use fastrand::Rng;
use plans::health::{self, LAG_MS_MAX, Report};
use plans::members::{Member, Role};
use replication::messages::ConsensusInput;
use state::MemberId;
use state::command::{Operation, Range};
use state::members::{Member as MemberRow, MemberChange};
use state::repair::Cause;

use super::{Cluster, Event, Settings, Waiting};
use crate::checks::Violation;

const SEEDS: u64 = 150;
/// The time between two writes.
const STEP_MS: u64 = 250;
/// A fault is this old when the lag is measured, so a member that it stops has fallen behind.
const SETTLE_MS: u64 = 1_500;
/// Several elections fit into this time.
const WRITES_MS_MAX: u64 = 15_000;
/// So many steps in a row must have a successful write. A small log segment fills meanwhile.
const WRITES_IN_A_ROW: usize = 12;
/// Longer than a trial.
const FOREVER_MS: u64 = 1_000_000;

/// What the members report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reports {
    Whole,
    /// A planted fault: only the leader says whom it hears.
    WithoutLinks,
    /// A planted fault: a member that responds and keeps up counts, although it cannot store.
    WithoutDisks,
}

/// Returns whether a member was allowed to stop.
fn trial(seed: u64, reports: Reports) -> Result<bool, Violation> {
    let mut cluster = Cluster::healthy(seed)?;
    let founders = cluster.running();
    for id in &founders {
        if !cluster.is_ok_to_stop(founders[0], *id, 0, reports) {
            return Err(format!("{id} may not stop in a healthy cluster: {}", cluster.describe()));
        }
    }

    if cluster.rng.u8(..4) == 0 {
        cluster.add_learner()?;
    }
    for _ in 0..cluster.rng.usize(1..founders.len()) {
        cluster.add_lasting_fault(&founders);
    }
    cluster.write_for(SETTLE_MS)?;

    let old_index = cluster.committed.last();
    cluster.write_for(LAG_MS_MAX)?;
    if cluster.rng.u8(..4) == 0 {
        cluster.begin_repair(&founders)?;
    }

    // The leader comes first, because its end changes the most.
    let mut running = cluster.running();
    cluster.rng.shuffle(&mut running);
    let leader = cluster.leader().filter(|_| cluster.rng.u8(..4) > 0);
    let mut questions =
        leader.iter().chain(&running).flat_map(|id| running.iter().map(move |asked| (*asked, *id)));
    let Some((asked, stopped)) =
        questions.find(|(asked, id)| cluster.is_ok_to_stop(*asked, *id, old_index, reports))
    else {
        return Ok(false);
    };

    let faults = cluster.describe_faults();
    cluster.stop_for_good(stopped)?;
    if cluster.takes_writes()? {
        return Ok(true);
    }

    Err(format!("{asked} lets {stopped} stop, and writes end. {faults}: {}", cluster.describe()))
}

impl Cluster {
    fn healthy(seed: u64) -> Result<Cluster, Violation> {
        let mut rng = Rng::with_seed(seed);
        let mut settings = Settings::new(&mut rng);
        for part in ["network", "membership", "regions", "clients", "leases", "watchers"] {
            settings.switch_off(part);
        }

        settings.faults.clear();
        settings.members = [3, 3, 4, 5, 5][rng.usize(..5)];
        settings.election_ticks = 5;
        settings.has_keyspaces = true;
        settings.upgrade_ms = 0;
        settings.disk_ms = 3;
        settings.apply_ms = 1;
        settings.think_ms = 1_000;

        let mut cluster = Cluster::new(settings, rng)?;
        cluster.after(1, Event::Repairs);
        cluster.run_until(4_000)?;
        Ok(cluster)
    }

    fn add_learner(&mut self) -> Result<(), Violation> {
        let leader = self.leader().ok_or("there is no leader")?;
        let row = self.new_row(true);

        self.create(row.member_id());
        self.ask_for_change(leader, MemberChange::Add(row));
        self.run_until(self.now_ms + 3_000)
    }

    fn add_lasting_fault(&mut self, members: &[MemberId]) {
        let one = members[self.rng.usize(..members.len())];
        let others: Vec<MemberId> = members.iter().copied().filter(|it| *it != one).collect();
        let other = others[self.rng.usize(..others.len())];
        let until_ms = self.now_ms + FOREVER_MS;

        match self.rng.u8(..12) {
            0..=2 => self.network.cut(one, other),
            3 | 4 => self.network.separate(one, &[other]),
            5 => self.network.partition(members, &mut self.rng),
            6 | 7 => self.member(one).disk.full = true,
            8 => self.member(one).pauses.disk = until_ms,
            9 => self.member(one).pauses.applier = until_ms,
            10 => self.member(one).pauses.process = until_ms,
            _ => {
                self.down.insert(one);
                self.crash(one, true);
            }
        }
    }

    /// The question comes at any stage of the repair.
    fn begin_repair(&mut self, members: &[MemberId]) -> Result<(), Violation> {
        let one = members[self.rng.usize(..members.len())];
        if self.members[&one].running.is_none() {
            return Ok(());
        }

        match self.rng.bool() {
            true => self.change_volume(one)?,
            false => self.consensus(one, ConsensusInput::ReplaceState(Cause::Requested))?,
        }
        self.start(one)?;

        let delay_ms = self.delay(STEP_MS);
        self.run_until(self.now_ms + delay_ms)
    }

    /// Asks a member as the command does. A member lags if it has not applied `old_index`.
    fn is_ok_to_stop(
        &self,
        asked: MemberId,
        id: MemberId,
        old_index: u64,
        reports: Reports,
    ) -> bool {
        let Some(tables) = self.tables_of(asked).filter(|_| !self.is_paused(asked)) else {
            return false;
        };

        // The command begins with a linearizable read.
        let alive = self.leader_position(asked).map(|it| it.alive).unwrap_or_default();
        if !alive.contains_key(&asked.0) {
            return false;
        }

        let member = |row: &MemberRow| {
            let id = row.member_id();
            let report =
                self.health_report(id, old_index, reports).filter(|_| self.responds(asked, id));
            let reached = self.members.keys().filter(|to| self.responds(id, **to)).map(|to| to.0);

            Member {
                id: row.id,
                role: if row.is_learner { Role::Learner } else { Role::Voter },
                fault: health::fault(report, Some(alive.contains_key(&row.id))),
                reached: (report.is_some() && reports != Reports::WithoutLinks)
                    .then(|| reached.collect()),
                ..Member::default()
            }
        };

        let members = tables.members.iter().map(member).collect();
        plans::stops::without(&plans::members::Cluster { members, leader: 0 }, &[id.0]).is_safe()
    }

    fn responds(&self, asking: MemberId, id: MemberId) -> bool {
        self.report_of(asking, id).is_some()
    }

    fn health_report(&self, id: MemberId, old_index: u64, reports: Reports) -> Option<Report> {
        let running = self.members[&id].running.as_ref()?;
        let position = running.consensus.position();

        Some(Report {
            waits_for_repair: running.consensus.repair_status().wait.is_some(),
            is_catching_up: position.is_installing,
            lag_ms: (running.applier.state().applied().0 >= old_index).then_some(0),
            can_store: position.can_store.filter(|_| reports != Reports::WithoutDisks),
        })
    }

    fn describe_faults(&self) -> String {
        let members = self.members.values().map(|it| (it.id.0, it.disk.full, it.pauses));
        format!("{:?} led, {:?}, {:?}", self.leader(), self.network, Vec::from_iter(members))
    }

    /// A leader that stops in good order first hands over.
    fn stop_for_good(&mut self, id: MemberId) -> Result<(), Violation> {
        if self.rng.bool() {
            self.consensus(id, ConsensusInput::Transfer(None))?;
            self.run_until(self.now_ms + STEP_MS)?;
        }

        let is_power_cut = self.rng.bool();
        self.down.insert(id);
        self.crash(id, is_power_cut);
        Ok(())
    }

    fn takes_writes(&mut self) -> Result<bool, Violation> {
        let end_ms = self.now_ms + WRITES_MS_MAX;
        let mut in_a_row = 0;
        while in_a_row < WRITES_IN_A_ROW && self.now_ms < end_ms {
            in_a_row = if self.write()? { in_a_row + 1 } else { 0 };
        }

        Ok(in_a_row == WRITES_IN_A_ROW)
    }

    fn write_for(&mut self, ms: u64) -> Result<(), Violation> {
        (0..ms / STEP_MS).try_for_each(|_| self.write().map(drop))
    }

    /// Writes through each member, and returns whether one of them has responded within a step.
    fn write(&mut self) -> Result<bool, Violation> {
        // The server does that when its disk is full.
        if let Some(leader) = self.leader().filter(|it| self.members[it].disk.full) {
            self.consensus(leader, ConsensusInput::Transfer(None))?;
        }

        let serving = self.serving();
        self.requests.retain(|_, waiting| *waiting != Waiting::Probe);
        self.unprobed = serving.iter().copied().collect();
        for id in &serving {
            self.propose(*id, Operation::Range(Range::default()), Some(Waiting::Probe))?;
        }

        self.run_until(self.now_ms + STEP_MS)?;
        Ok(self.unprobed.len() < serving.len())
    }
}

#[test]
fn writes_go_on_without_a_member_that_may_stop() {
    let seeds = 0..SEEDS * u64::from(state::testing::search_scale());
    let answer = |seed| trial(seed, Reports::Whole).map_err(|why| format!("seed {seed}: {why}"));
    let answers: Vec<_> = seeds.map(answer).collect();

    let broken: Vec<_> = answers.iter().filter_map(|it| it.as_ref().err()).collect();
    assert!(broken.is_empty(), "{broken:#?}");

    let yes_count = answers.iter().filter(|it| **it == Ok(true)).count();
    assert!((answers.len() / 3..answers.len()).contains(&yes_count), "{yes_count} say yes");
}

#[test]
fn an_answer_that_ignores_links_or_disks_is_found() {
    for reports in [Reports::WithoutLinks, Reports::WithoutDisks] {
        let is_found = |seed| trial(seed, reports).is_err_and(|why| why.contains("writes end"));
        assert!((0..10 * SEEDS).any(is_found), "{reports:?} was not found");
    }
}
