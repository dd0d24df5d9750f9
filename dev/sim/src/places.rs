//! Pods bootstrap a cluster, lose their volumes, and are added and removed. [`start_plan`] decides for each one that is no member.
//!
//! The consensus is a model in which an entry reaches its quorum in one step, and a quorum admits everybody. The responses that a pod gets arrive one by one, so they
//! may be old when it decides. Two promises are checked: there is never a second history, and no place takes a volume that has an entry
//! which the cluster lacks.

use fastrand::Rng;
use replication::places::{LeftOver, MemberResponse, Response, Responses, proves_removal};
use replication::roster::Roster;
use replication::wal::LogEnd;
use start_plan::{Files, Flags, Found, Founder, InitialState, Listed, Purpose, Round, Step};
use state::members::Member;
use state::repair::DirectoryId;
use state::view::Tables;
use state::{ClusterId, FormatLevel, MemberId};

use crate::checks::Violation;

/// The first pods are in every list, and one of them keeps the newest entry. Data that nobody lists cannot object.
const PODS_MIN: usize = 3;
const PODS_MAX: usize = 5;
const STEPS: u64 = 2_000;

/// The directory with which every pod applies.
const DIRECTORY: DirectoryId = DirectoryId(1);

/// A wrong response, which must break a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    SilenceMeansEmpty,
    QuorumAssumed,
    HistoryIgnored,
}

/// How often the pods of a run have started in each way.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    pub bootstraps_count: usize,
    pub joins_count: usize,
    pub repairs_count: usize,
    pub left_overs_count: usize,
}

#[derive(Clone, Default)]
struct Pod {
    is_down: bool,
    /// The length of its `--initial-cluster`, which is also the id of the cluster that it would bootstrap.
    listed: usize,
    disk: Option<Disk>,
    responses: Responses,
}

#[derive(Clone, Default)]
struct Disk {
    cluster: u64,
    member: u64,
    /// The step that has written each entry.
    log: Vec<u64>,
    members: Vec<Member>,
    removed: Vec<u64>,
    is_fenced: bool,
    is_removed: bool,
}

struct Release {
    pods: Vec<Pod>,
    replicas: usize,
    history: Vec<u64>,
    planted: Option<Planted>,
    report: Report,
}

/// # Errors
/// A promise is broken.
pub fn run(seed: u64, planted: Option<Planted>) -> Result<Report, Violation> {
    let mut rng = Rng::with_seed(seed);
    let replicas = rng.usize(PODS_MIN..=PODS_MAX);
    let mut pods = vec![Pod { listed: replicas, ..Pod::default() }; PODS_MAX];
    let foreign = Disk { log: vec![u64::MAX], is_removed: true, ..Disk::default() };
    pods[PODS_MAX - 1].disk = (rng.u8(..4) == 0).then_some(foreign);
    let mut release =
        Release { pods, replicas, history: Vec::new(), planted, report: Report::default() };
    // With frequent losses, most runs soon lack a quorum for good.
    let loss_odds = if rng.bool() { 1 } else { 32 };
    for step in 1..=STEPS {
        let at = rng.usize(..PODS_MAX);
        match rng.u8(..100) {
            0 | 1 => release.replicas = rng.usize(PODS_MIN..=PODS_MAX),
            2..6 if rng.u8(..loss_odds) == 0 => release.lose_volume(at),
            6..20 => release.restart(at, rng.u8(..3) == 0),
            _ if release.pods[at].is_down => {}
            20..40 => release.commit(at, step)?,
            _ => release.ask(at)?,
        }
    }
    Ok(release.report)
}

impl Release {
    fn restart(&mut self, at: usize, stays_down: bool) {
        let (is_down, disk) = (stays_down || at >= self.replicas, self.pods[at].disk.take());
        self.pods[at] = Pod { is_down, listed: self.replicas, disk, responses: Responses::new() };
    }

    fn lose_volume(&mut self, at: usize) {
        let is_newest = |pod: &Pod| pod.disk.as_ref().is_some_and(|it| it.log == self.history);
        let is_kept = (0..PODS_MIN).any(|other| other != at && is_newest(&self.pods[other]));
        // A pod is assumed to decide in less time than the data takes to move from volume to volume.
        if is_kept || self.history.is_empty() {
            self.pods.iter_mut().for_each(|pod| pod.responses.clear());
            self.pods[at].disk = None;
        }
    }

    fn running(&self, at: usize) -> Option<&Disk> {
        self.pods[at].disk.as_ref().filter(|it| !it.is_removed && !self.pods[at].is_down)
    }

    /// The pods that would take an entry of this one, if they are a quorum.
    fn quorum_of(&self, leader: usize) -> Option<Vec<usize>> {
        let own = self.running(leader).filter(|it| !it.is_fenced)?;
        let row = |disk: &Disk| own.members.iter().find(|it| it.id == disk.member);
        let follows = |it: &Disk| {
            it.cluster == own.cluster && row(it).is_some() && own.log.starts_with(&it.log)
        };
        let votes = |it: &Disk| !it.is_fenced && row(it).is_some_and(|row| !row.is_learner);
        let reached: Vec<_> =
            (0..PODS_MAX).filter(|at| self.running(*at).is_some_and(follows)).collect();
        let count = reached.iter().filter(|at| self.running(**at).is_some_and(votes)).count();
        let voters = own.members.iter().filter(|it| !it.is_learner).count();
        (votes(own) && count * 2 > voters).then_some(reached)
    }

    /// Commits an entry, which takes the membership one step towards the wanted size.
    fn commit(&mut self, leader: usize, step: u64) -> Result<(), Violation> {
        let Some(reached) = self.quorum_of(leader) else { return Ok(()) };
        let mut new = self.running(leader).expect("it has a quorum").clone();
        if new.log != self.history {
            return Err(format!("pod {leader} begins a second history"));
        }
        self.history.push(step);
        new.log.push(step);
        let is_reached = |member: &Member| reached.iter().any(|at| member.peer_urls == [url(*at)]);
        for member in new.members.iter_mut().filter(|it| is_reached(it)) {
            member.client_urls.clone_from(&member.peer_urls);
        }
        let count = new.members.len();
        if count < self.replicas {
            new.members.push(Member { is_learner: true, ..new_row(count, 100 + step) });
        } else if count > self.replicas {
            new.removed.extend(new.members.pop().map(|it| it.id));
        } else if let Some(place) =
            new.members.iter_mut().find(|it| it.is_learner && is_reached(it))
        {
            place.is_learner = false;
        }
        for at in reached {
            let disk = self.pods[at].disk.as_mut().expect("it runs");
            *disk = Disk { member: disk.member, ..new.clone() };
        }
        Ok(())
    }

    /// A pod gets its next response, or acts on all of them.
    fn ask(&mut self, at: usize) -> Result<(), Violation> {
        let pod = &self.pods[at];
        let is_due = |other: &usize| *other != at && !pod.responses.contains_key(&url(*other));
        if let Some(other) = (0..pod.listed).find(is_due) {
            let response = self.respond(other, pod);
            self.pods[at].responses.insert(url(other), response);
            return Ok(());
        }
        let pod = &mut self.pods[at];
        let responses = std::mem::take(&mut pod.responses);
        if let Some(disk) = pod.disk.as_mut().filter(|it| !it.is_removed) {
            disk.is_removed = proves_removal(ClusterId(disk.cluster), &responses);
        } else if at < pod.listed {
            self.decide(at, &responses)?;
        }
        Ok(())
    }

    fn respond(&self, at: usize, asking: &Pod) -> Response {
        let (pod, is_planted) = (&self.pods[at], |planted| self.planted == Some(planted));
        let disk = match &pod.disk {
            _ if pod.is_down && is_planted(Planted::SilenceMeansEmpty) => {
                return Response::NoData(ClusterId(asking.listed as u64));
            }
            _ if pod.is_down => return Response::Silent(String::new()),
            None => return Response::NoData(ClusterId(pod.listed as u64)),
            Some(it) if it.is_removed => return Response::Waiting,
            Some(it) if it.log.is_empty() && !it.is_fenced => {
                return Response::NoData(ClusterId(it.cluster));
            }
            Some(disk) => disk,
        };
        let (members, format_level) = (disk.members.iter().cloned().collect(), FormatLevel::REPAIR);
        let roster =
            Roster::new(ClusterId(disk.cluster), MemberId(disk.member), FormatLevel::HIGHEST);
        let mut report = roster.report(&Tables { members, format_level, ..Tables::default() });

        let has_quorum = self.quorum_of(at).is_some() || is_planted(Planted::QuorumAssumed);
        if has_quorum {
            // A registration would make a member that has never run count as one that has.
            let served = disk.members.iter().filter(|it| !it.client_urls.is_empty());
            report.directories = served.map(|it| (it.member_id(), DIRECTORY)).collect();
        }

        let theirs = asking.disk.as_ref();
        Response::Member(Box::new(MemberResponse {
            has_quorum,
            has_entry: theirs.is_some_and(|it| disk.log.starts_with(&it.log))
                || is_planted(Planted::HistoryIgnored),
            has_removal: theirs.is_some_and(|it| disk.removed.contains(&it.member)),
            ..MemberResponse::of(report)
        }))
    }

    fn decide(&mut self, at: usize, responses: &Responses) -> Result<(), Violation> {
        let (pod, report) = (&mut self.pods[at], &mut self.report);
        let cluster = pod.listed as u64;
        let files = pod.disk.as_ref().map(|it| {
            let last =
                LogEnd { index: it.log.len() as u64, term_id: it.log.last().copied().unwrap_or(0) };
            Files {
                left_over: Some(LeftOver { committed: last, last }),
                ..Files::new(ClusterId(it.cluster), MemberId(it.member))
            }
        });
        let flags = flags(at, pod.listed);
        let round = Round::new(Purpose::Place, responses.clone(), &flags.peer_urls);
        let new =
            match start_plan::decide(&Found { files, ..Found::default() }, &flags, Some(&round)) {
                Step::Bootstrap => {
                    report.bootstraps_count += 1;
                    let members = (0..pod.listed).map(|at| new_row(at, at as u64 + 1)).collect();
                    Disk { cluster, member: at as u64 + 1, members, ..Disk::default() }
                }
                Step::Enter(entry) => {
                    let is_fenced = entry.admission.is_some();
                    report.repairs_count += usize::from(is_fenced);
                    report.joins_count += usize::from(!is_fenced);
                    Disk {
                        cluster: entry.cluster.0,
                        member: entry.member.0,
                        is_fenced,
                        ..Disk::default()
                    }
                }
                _ => return Ok(()),
            };
        let Some(old) = pod.disk.replace(new) else { return Ok(()) };
        report.left_overs_count += 1;
        match self.history.starts_with(&old.log) {
            true => Ok(()),
            false => Err(format!("the volume of pod {at} was not behind")),
        }
    }
}

fn flags(at: usize, listed: usize) -> Flags {
    let other = |at| (url(at), Listed { name: url(at), member: MemberId(at as u64 + 1) });
    let founder = Founder { cluster: ClusterId(listed as u64), member: MemberId(at as u64 + 1) };
    Flags {
        state: InitialState::Auto,
        peer_urls: vec![url(at)],
        others: (0..listed).filter(|other| *other != at).map(other).collect(),
        ..Flags::new(founder, DIRECTORY)
    }
}

fn new_row(at: usize, id: u64) -> Member {
    Member { id, peer_urls: vec![url(at)], ..Member::default() }
}

fn url(at: usize) -> String {
    format!("http://{at}")
}
