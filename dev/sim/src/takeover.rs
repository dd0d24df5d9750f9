//! The members of an etcd cluster are swapped for MetaStore, which runs [`next_step`].
//!
//! ```text
//! etcd: elects, appends, commits, changes members ◀── swap, go back ──▶ MetaStore: looks, steps, converts, is killed
//! ```
//!
//! Every event is random, so a member is killed between any two steps, and acts on what it saw long ago. The promises:
//!
//! 1. At most one log is converted.
//! 2. That log has every entry that etcd ever commits, also after the conversion.
//! 3. Once all members are swapped and see each other, they all run, unless the membership was changed or one has a defect.
//! 4. A member with a defect fences etcd only to join a cluster that runs, so damaged data is never converted.
//! 5. The same holds for a member that has heard an objection, until the objecting member responds without it.

mod etcd;

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use replication::roster::ClusterReport;
use state::members::Member;
use state::{ClusterId, EntryId, FormatLevel, LogIndex, MemberId, Term};
use takeover_plan::{
    Comparison, Findings, Rehearsal, Seen, Span, Stage, Status, Step, Verdict, next_step,
    not_yet_swapped,
};

use etcd::{Entry, Etcd};

const CLUSTER: ClusterId = ClusterId(0xc1);
const EVENTS_COUNT: usize = 600;
/// Rounds in which every member sees all others and takes a step. Each round can move a vote.
const QUIET_ROUNDS: usize = 20;
/// The machine that may have a defect. It wins ties between logs.
const DEFECTIVE: usize = 0;
/// Revisions between two compactions.
const COMPACTION_INTERVAL: i64 = 4;

/// What a run covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Members pass at once. The messages of a rehearsal would make races between fences, votes and etcd rare.
    Election,
    /// They rehearse before the election, and one may have a defect.
    Rehearsal,
}

/// A fault that the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// etcd starts with a fenced directory.
    FenceIgnored,
    /// The longest log wins, whatever its term.
    TermsIgnored,
    /// The best of any fenced majority converts.
    VotesIgnored,
    /// A kill loses the vote.
    VoteForgotten,
    /// All members count with the first membership.
    MembershipIgnored,
    /// Swapped members do not compare their data with each other.
    HashesIgnored,
    /// An objection ends when its member is silent.
    ObjectionForgotten,
}

/// What is wrong with the machine [`DEFECTIVE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    DamagedData,
    FailedConversion,
}

/// What has happened in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    pub is_converted: bool,
    pub has_defect: bool,
    pub kills_count: usize,
    /// Waiting members that went back to etcd.
    pub returns_count: usize,
    pub changes_count: usize,
    /// Entries that etcd has committed while a member was fenced.
    pub late_commits_count: usize,
}

/// What MetaStore does on a machine.
#[derive(Clone, Debug, Default)]
enum Process {
    /// etcd runs instead.
    #[default]
    None,
    Deciding(Heard),
    /// It has decided, and nothing is durable yet.
    Writing(Step, Option<Rehearsal>),
    Converted,
    Joined,
}

#[derive(Clone, Debug, Default)]
struct Heard {
    swapped: BTreeMap<usize, Status>,
    running: Vec<ClusterReport>,
    findings: Findings,
    /// `None` while the process starts.
    shown: Option<Rehearsal>,
    /// The members whose objection stands, as the check counts them.
    objecting: BTreeSet<usize>,
}

impl Heard {
    fn seen(&self) -> Seen {
        Seen {
            swapped: self.swapped.values().cloned().collect(),
            running: self.running.clone(),
            objections: self.findings.objections().clone(),
            ..Seen::default()
        }
    }
}

struct World {
    etcd: Etcd,
    processes: Vec<Process>,
    stages: Vec<Stage>,
    converted: Option<Vec<Entry>>,
    planted: Option<Planted>,
    defect: Option<Defect>,
    rehearses: bool,
    report: Report,
}

/// Runs one seed.
///
/// # Errors
/// The promise that is broken.
pub fn run(seed: u64, scope: Scope, planted: Option<Planted>) -> Result<Report, String> {
    let mut rng = Rng::with_seed(seed);
    let (voters_count, has_changes) = (rng.usize(2..=5), rng.bool());
    let machines_count = voters_count + if has_changes { 2 } else { 0 };
    let defects = [Defect::DamagedData, Defect::FailedConversion];
    let rehearses = scope == Scope::Rehearsal;
    let defect = if rehearses && !has_changes && rng.bool() { rng.choice(defects) } else { None };
    let mut world = World {
        etcd: Etcd::new(voters_count, machines_count),
        processes: vec![Process::None; machines_count],
        stages: vec![Stage::Waiting; machines_count],
        converted: None,
        planted,
        defect,
        rehearses,
        report: Report { has_defect: defect.is_some(), ..Report::default() },
    };
    // A slow operator leaves etcd more time.
    let swap_odds = rng.usize(1..20);
    for _ in 0..EVENTS_COUNT {
        let (at, other) = (rng.usize(..machines_count), rng.usize(..machines_count));
        match rng.u8(..20) {
            0 if rng.usize(..swap_odds) == 0 => world.swap(at),
            1 if rng.u8(..3) == 0 => world.go_back(at),
            2 if !rehearses || rng.bool() => world.kill(at),
            2 => world.miss(at, other),
            3..=6 => world.look(at, other),
            7..=10 => world.step(at)?,
            _ => world.run_etcd(&mut rng, has_changes),
        }
        world.check_log()?;
    }
    world.finish()
}

impl World {
    fn run_etcd(&mut self, rng: &mut Rng, has_changes: bool) {
        let before = self.etcd.committed.len();
        self.etcd.act(rng, has_changes);
        if self.stages.iter().any(|stage| *stage != Stage::Waiting) {
            self.report.late_commits_count += self.etcd.committed.len() - before;
        }
    }

    fn swap(&mut self, at: usize) {
        if matches!(self.processes[at], Process::None) {
            self.etcd.stop(at);
            self.processes[at] = Process::Deciding(Heard::default());
        }
    }

    fn go_back(&mut self, at: usize) {
        let starts =
            self.stages[at] == Stage::Waiting || self.planted == Some(Planted::FenceIgnored);
        if starts && matches!(self.processes[at], Process::Deciding(_) | Process::Writing(..)) {
            self.processes[at] = Process::None;
            self.etcd.start(at);
            self.report.returns_count += 1;
        }
    }

    fn kill(&mut self, at: usize) {
        if matches!(self.processes[at], Process::Deciding(_) | Process::Writing(..)) {
            self.processes[at] = Process::Deciding(Heard::default());
            self.report.kills_count += 1;
            if self.planted == Some(Planted::VoteForgotten) && self.stages[at] != Stage::Waiting {
                self.stages[at] = Stage::Fenced;
            }
        }
    }

    /// A request gets no response.
    fn miss(&mut self, at: usize, other: usize) {
        let Process::Deciding(heard) = &mut self.processes[at] else { return };
        heard.swapped.remove(&other);
        if self.planted == Some(Planted::ObjectionForgotten) {
            heard.findings.withdraw_objection(id(other));
        }
    }

    fn look(&mut self, at: usize, other: usize) {
        let Process::Deciding(seen) = &mut self.processes[at] else { return };
        let mut seen = std::mem::take(seen);
        seen.swapped.remove(&other);
        match &self.processes[other] {
            Process::Deciding(_) | Process::Writing(..) if !self.rehearses && at != other => {
                seen.swapped.insert(other, self.status(other));
            }
            Process::Deciding(Heard { shown: Some(shown), .. })
            | Process::Writing(_, Some(shown)) => {
                match shown.verdict {
                    Verdict::Objects(_) => seen.objecting.extend([other]),
                    Verdict::Passed => seen.objecting.retain(|it| *it != other),
                    Verdict::Pending(_) => {}
                }
                let rehearsal = Some(shown.clone());
                seen.swapped.insert(other, Status { rehearsal, ..self.status(other) });
            }
            Process::None => {
                seen.objecting.remove(&other);
                seen.findings.withdraw_objection(id(other));
                let is_same = self.is_damaged(at) == self.is_damaged(other);
                let comparison = if is_same { Comparison::Same } else { Comparison::Different };
                seen.findings.note(id(other), comparison);
            }
            Process::Converted => {
                let (active_level, highest_level) = (FormatLevel::HIGHEST, FormatLevel::HIGHEST);
                let members = self.status(other).members.iter().map(not_yet_swapped).collect();
                seen.running = vec![ClusterReport {
                    cluster: CLUSTER,
                    members,
                    active_level,
                    highest_level,
                    recoveries: Default::default(),
                    directories: Default::default(),
                }];
            }
            _ => {}
        }
        if self.rehearses {
            self.rehearse(at, &mut seen);
        }
        self.processes[at] = Process::Deciding(seen);
    }

    /// The local checks end after the member has shown its first status.
    fn rehearse(&self, at: usize, heard: &mut Heard) {
        let log = self.etcd.log(at);
        if heard.shown.is_some() && heard.findings.span.is_none() {
            let committed = log.iter().zip(&self.etcd.committed).take_while(|(a, b)| a == b);
            let revision = committed.count() as i64;
            // A compaction may leave damaged data without any witness.
            let compacted = if self.is_damaged(DEFECTIVE) {
                -1
            } else {
                revision - revision % COMPACTION_INTERVAL
            };
            heard.findings.span = Some(Span { compacted, revision });
            heard.findings.own_url = Verdict::Passed;
            heard.findings.conversion = match (at, self.defect) {
                (DEFECTIVE, Some(Defect::FailedConversion)) => Verdict::Objects("full".to_owned()),
                _ => Verdict::Passed,
            };
        }
        let differs = self.is_damaged(at) && self.planted != Some(Planted::HashesIgnored);
        let hash = |Span { compacted, revision }| {
            let seed = (compacted << 32 | revision << 1 | i64::from(differs)).unsigned_abs();
            Rng::with_seed(seed).u32(..)
        };
        let seen = heard.seen();
        heard.shown = Some(heard.findings.update(&self.status(at), &seen, hash));
    }

    fn is_damaged(&self, at: usize) -> bool {
        at == DEFECTIVE && self.defect == Some(Defect::DamagedData)
    }

    fn check_fence(&self, at: usize, heard: &Heard) -> Result<(), String> {
        if self.stages[at] != Stage::Waiting || !heard.running.is_empty() {
            Ok(())
        } else if at == DEFECTIVE && self.defect.is_some() {
            Err("a member with a defect has fenced etcd".to_owned())
        } else if !heard.objecting.is_empty() {
            Err("a member has fenced etcd despite an objection".to_owned())
        } else {
            Ok(())
        }
    }

    fn step(&mut self, at: usize) -> Result<(), String> {
        self.processes[at] = match &self.processes[at] {
            Process::Deciding(heard) if heard.shown.is_some() || !self.rehearses => {
                let own = Status { rehearsal: heard.shown.clone(), ..self.status(at) };
                match next_step(&own, &heard.seen()) {
                    Step::Wait(_) | Step::Removed => return Ok(()),
                    Step::Record(Stage::Chose(chosen))
                        if chosen == id(at) && self.planted == Some(Planted::VotesIgnored) =>
                    {
                        Process::Writing(Step::Convert(Term(0)), own.rehearsal)
                    }
                    Step::Record(stage) => {
                        self.check_fence(at, heard)?;
                        self.stages[at] = stage;
                        return Ok(());
                    }
                    step => Process::Writing(step, own.rehearsal),
                }
            }
            Process::Writing(Step::Join, _) => Process::Joined,
            Process::Writing(..) => {
                if self.converted.replace(self.etcd.log(at).to_vec()).is_some() {
                    return Err("two logs were converted".to_owned());
                }
                Process::Converted
            }
            _ => return Ok(()),
        };
        Ok(())
    }

    fn status(&self, at: usize) -> Status {
        let log = self.etcd.log(at);
        let (mut voters, mut is_settled) = self.etcd.membership(at);
        if self.planted == Some(Planted::MembershipIgnored) {
            (voters, is_settled) = (self.etcd.voters_after(&[]), true);
        }
        let has_terms = self.planted != Some(Planted::TermsIgnored);
        let term = log.last().filter(|_| has_terms).map_or(0, |entry| entry.term);
        let row = |at| Member { id: id(at).0, name: format!("m{at}"), ..Member::default() };
        Status {
            cluster: CLUSTER,
            member: id(at),
            members: voters.into_iter().map(row).collect(),
            is_settled,
            last: EntryId { index: LogIndex(log.len() as u64), term: Term(term) },
            term: Term(term),
            stage: self.stages[at],
            rehearsal: None,
        }
    }

    fn check_log(&self) -> Result<(), String> {
        match &self.converted {
            Some(log) if !log.starts_with(&self.etcd.committed) => {
                Err("the converted log lacks a committed entry".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn finish(mut self) -> Result<Report, String> {
        let all = 0..self.processes.len();
        all.clone().for_each(|at| self.swap(at));
        for at in std::iter::repeat_n(all.clone(), QUIET_ROUNDS).flatten() {
            all.clone().for_each(|other| self.look(at, other));
            self.step(at)?;
        }
        self.check_log()?;
        let changes_count = self.etcd.changes_count;
        let runs = |at: &usize| matches!(self.processes[*at], Process::Converted | Process::Joined);
        if changes_count == 0
            && self.defect.is_none()
            && !self.etcd.voters_after(&[]).iter().all(runs)
        {
            return Err("a member waits for ever".to_owned());
        }
        Ok(Report { is_converted: self.converted.is_some(), changes_count, ..self.report })
    }
}

fn id(at: usize) -> MemberId {
    MemberId(at as u64 + 1)
}
