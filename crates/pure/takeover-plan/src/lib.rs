//! How the members of an etcd cluster, swapped for MetaStore one after the other, agree on the log that continues.
//!
//! ```text
//! Waiting ── a majority has passed ──▶ Fenced ── a majority is fenced ──▶ Chose(best log) ─┬─ a majority has chosen it ─▶ convert
//!    ▲ │                                                                                   └─ another one runs ─────────▶ join
//!    │ ▼
//!   etcd
//! ```
//!
//! Each member shows its [`Status`], looks at those of the others, and carries out [`next_step`]. A [`Stage`] is durable before it is
//! shown, and what a member sees may be arbitrarily old. `docs/design/migration.md` has the argument.
//!
//! A waiting member rehearses the takeover, and [`Findings`] say whether it has passed. One objection holds all members back.

mod rehearsal;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use replication::roster::ClusterReport;
use state::members::Member;
use state::{ClusterId, EntryId, FormatLevel, LogIndex, MemberId, Term};

pub use rehearsal::{Comparison, Findings, Rehearsal, Span, UserHashes, Verdict};

/// What a swapped member says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// The members at the end of its log, in order of their ids.
    pub members: Vec<Member>,
    /// Whether the last change of the members is known to be committed.
    pub is_settled: bool,
    /// The last entry of etcd's log.
    pub last: EntryId,
    /// The highest term that etcd has seen.
    pub term: Term,
    pub stage: Stage,
    /// `None` until its rehearsal begins.
    pub rehearsal: Option<Rehearsal>,
}

/// How far a swapped member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It has changed none of etcd's files, and etcd may run again.
    Waiting,
    /// etcd cannot run again, so the log is final.
    Fenced,
    /// It is fenced, and votes for this member. A member that has chosen another one never converts.
    Chose(MemberId),
}

/// What a swapped member does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Wait(Wait),
    /// Makes this stage durable, and then shows it.
    Record(Stage),
    /// Makes its conversion final, and begins in this term. The others get its data as a snapshot.
    Convert(Term),
    /// Starts with an empty log.
    Join,
    /// Ends, and changes nothing.
    Removed,
}

/// What a swapped member waits for, in words for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Wait {
    #[error("rehearsing the takeover: {0}")]
    Rehearsal(String),
    #[error("{member} objects to the takeover: {line}")]
    Objection { member: String, line: String },
    #[error(
        "{member} objects to the takeover: {line}. {member} no longer responds. If it is down for good, restart the other swapped \
         members to go on without it"
    )]
    SilentObjection { member: String, line: String },
    #[error("waiting for {0} to pass the rehearsal, and to reach this member")]
    Consent(String),
    #[error(
        "waiting until MetaStore has replaced etcd on {needed} of {voters} voting members: not yet on {missing}"
    )]
    Majority { needed: usize, voters: usize, missing: String },
    #[error("waiting until a majority of the members has chosen the log to continue with")]
    Votes,
    #[error("waiting for {0}, which has the newest log, to convert it")]
    Conversion(String),
    #[error("waiting until the voting members have taken over the data: this member has no vote")]
    NoVote,
    #[error(
        "cannot take over etcd's data, because the members disagree about the membership: this one has {own}, and {other} has \
         {others}. Run etcd again on the one that is behind until it has caught up, or swap more members"
    )]
    Disagreement { own: String, other: String, others: String },
    #[error(
        "cannot take over etcd's data, because the log of {0} ends with a change of the membership that may not be committed, or its \
         .snap files are missing: run etcd there again until it has caught up, or swap more members"
    )]
    Unsettled(String),
    #[error(
        "cannot take over etcd's data, because other members run MetaStore with this cluster id, and do not expect this one with data \
         of etcd. For a restore, stop all of them. To join them, remove this member from the cluster, add it again, and remove its \
         directory member/"
    )]
    OtherHistory,
}

impl Wait {
    /// Whether the operator must look at it.
    pub fn is_obstacle(&self) -> bool {
        matches!(
            self,
            Wait::Disagreement { .. }
                | Wait::Unsettled(_)
                | Wait::OtherHistory
                | Wait::Objection { .. }
                | Wait::SilentObjection { .. }
        )
    }

    /// Whether this member has passed its rehearsal, and knows of no obstacle.
    pub fn lets_others_follow(&self) -> bool {
        !self.is_obstacle() && !matches!(self, Wait::Rehearsal(_))
    }
}

/// What a member has last heard from the others.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The members that are swapped, and do not run yet.
    pub swapped: Vec<Status>,
    /// The members that run MetaStore.
    pub running: Vec<ClusterReport>,
    /// The members that still run etcd.
    pub etcd: Vec<ClusterReport>,
    /// The members of etcd whose hash is still to come.
    pub hashing: Vec<MemberId>,
    /// The members that are being swapped, and will soon show a status.
    pub starting: Vec<MemberId>,
    /// The members that do not respond, but may only be slow to restart.
    pub away: Vec<MemberId>,
    /// The objections that other members have not withdrawn.
    pub objections: BTreeMap<MemberId, String>,
}

pub fn next_step(own: &Status, seen: &Seen) -> Step {
    let Seen { swapped, running, etcd, .. } = seen;
    if is_removed(own, running.iter().chain(etcd)) {
        return Step::Removed;
    }
    if let Some(step) = join(own, running) {
        return step;
    }
    // The argument does not need this. It guards against files that mislead us about the members.
    let differs = |report: &&ClusterReport| {
        report.cluster == own.cluster
            && !report.members.is_empty()
            && !roles(&report.members).eq(roles(&own.members))
    };
    if let (Stage::Waiting, Some(report)) = (own.stage, etcd.iter().find(differs)) {
        let others = Status { members: report.members.clone(), ..own.clone() }.membership();
        let (own, other) = (own.membership(), "a member of etcd".to_owned());
        return Step::Wait(Wait::Disagreement { own, other, others });
    }
    if let (Stage::Waiting, Some(wait)) = (own.stage, why_not_passed(own, seen)) {
        return Step::Wait(wait);
    }
    if !own.voters().any(|voter| voter.member_id() == own.member) {
        return Step::Wait(Wait::NoVote);
    }
    let status_of = |voter: &Member| {
        std::iter::once(own).chain(swapped).find(|status| status.member == voter.member_id())
    };
    let agreeing: Vec<&Status> =
        own.voters().filter_map(status_of).filter(|status| own.agrees_with(status)).collect();
    if !own.is_majority(agreeing.len()) {
        return Step::Wait(why_no_majority(own, swapped));
    }
    if own.stage == Stage::Waiting {
        return fence(own, &agreeing);
    }
    let fenced: Vec<&Status> =
        agreeing.into_iter().filter(|status| status.stage != Stage::Waiting).collect();
    if own.is_majority(fenced.len()) { elect(own, &fenced) } else { Step::Wait(Wait::Votes) }
}

fn why_not_passed(own: &Status, seen: &Seen) -> Option<Wait> {
    let verdict = own.rehearsal.as_ref().map(|rehearsal| &rehearsal.verdict);
    Some(match (verdict, seen.objections.first_key_value()) {
        (Some(Verdict::Objects(line)), _) => {
            Wait::Objection { member: own.name_of(own.member), line: line.clone() }
        }
        (_, Some((id, line))) => {
            let (member, line) = (own.name_of(*id), line.clone());
            match seen.swapped.iter().any(|status| status.member == *id) {
                true => Wait::Objection { member, line },
                false => Wait::SilentObjection { member, line },
            }
        }
        (Some(Verdict::Pending(activity)), None) => Wait::Rehearsal(activity.clone()),
        (Some(Verdict::Passed) | None, None) => return None,
    })
}

/// `agreeing` is a majority, with this member, which has passed.
fn fence(own: &Status, agreeing: &[&Status]) -> Step {
    let others = agreeing.iter().filter(|other| other.member != own.member);
    let lacking: Vec<MemberId> =
        others.filter(|other| !rehearsal::consents(own, other)).map(|other| other.member).collect();
    match own.is_majority(agreeing.len() - lacking.len()) {
        true => Step::Record(Stage::Fenced),
        false => Step::Wait(Wait::Consent(own.names_of(lacking))),
    }
}

/// Whether the member was removed while it was down. One report may be that of a member that has not heard of it yet.
fn is_removed<'a>(own: &Status, reports: impl Iterator<Item = &'a ClusterReport>) -> bool {
    let is_informed =
        |report: &&ClusterReport| report.cluster == own.cluster && !report.members.is_empty();
    let without = reports.filter(is_informed).filter(|report| report.member(own.member).is_none());
    let others = own.voters().filter(|voter| voter.member_id() != own.member);
    without.count() > others.count() / 2
}

/// The step if members of this cluster run already.
fn join(own: &Status, running: &[ClusterReport]) -> Option<Step> {
    // A member that has joined knows no members until it has the data.
    let mut reports =
        running.iter().filter(|report| report.cluster == own.cluster && !report.members.is_empty());
    reports.clone().next()?;
    Some(match own.stage {
        _ if !reports.all(|report| expects(report, own.member)) => Step::Wait(Wait::OtherHistory),
        Stage::Waiting => Step::Record(Stage::Fenced),
        Stage::Fenced | Stage::Chose(_) => Step::Join,
    })
}

/// Whether a running cluster has taken over, and `member` has not joined it yet.
pub fn expects(report: &ClusterReport, member: MemberId) -> bool {
    // A cluster that was bootstrapped with the same ids stays at the first level until this member has run in it.
    report.active_level > FormatLevel::FIRST
        && report.member(member).is_some_and(|row| *row == not_yet_swapped(row))
}

/// The row of a member in the converted state. It has no client URLs until it runs MetaStore, so clients are not sent to an etcd
/// without a quorum.
pub fn not_yet_swapped(row: &Member) -> Member {
    Member { client_urls: Vec::new(), applied: 0, ..row.clone() }
}

/// `fenced` is a majority, with this member.
fn elect(own: &Status, fenced: &[&Status]) -> Step {
    let wait_for = |member| Step::Wait(Wait::Conversion(own.name_of(member)));
    let votes = fenced.iter().filter(|status| status.stage == Stage::Chose(own.member));
    if own.stage == Stage::Chose(own.member) && own.is_majority(votes.count()) {
        let newest = fenced.iter().map(|status| status.term).max().unwrap_or(own.term);
        return Step::Convert(Term(newest.0.saturating_add(1)));
    }
    if let Stage::Chose(chosen) = own.stage
        && chosen != own.member
        && !fenced.iter().any(|status| status.member == chosen && status.has_withdrawn())
    {
        // It may count on this vote.
        return wait_for(chosen);
    }
    let candidates = fenced.iter().filter(|status| !status.has_withdrawn());
    match candidates.max_by_key(|status| status.rank()) {
        Some(best) if best.rank() >= own.rank() && own.stage != Stage::Chose(best.member) => {
            Step::Record(Stage::Chose(best.member))
        }
        _ => Step::Wait(Wait::Votes),
    }
}

fn why_no_majority(own: &Status, swapped: &[Status]) -> Wait {
    let is_listed = |status: &&Status| own.members.iter().any(|row| row.id == status.member.0);
    let mut listed = std::iter::once(own).chain(swapped.iter().filter(is_listed));
    if let Some(unsettled) = listed.clone().find(|status| !status.is_settled) {
        return Wait::Unsettled(own.name_of(unsettled.member));
    }
    if let Some(other) = listed.find(|status| !own.agrees_with(status)) {
        let (other, others) = (own.name_of(other.member), other.membership());
        return Wait::Disagreement { own: own.membership(), other, others };
    }
    let is_swapped = |id| id == own.member || swapped.iter().any(|status| status.member == id);
    let missing = own.voters().map(Member::member_id).filter(|id| !is_swapped(*id));
    let missing = own.names_of(missing);
    let voters = own.voters().count();
    Wait::Majority { needed: voters / 2 + 1, voters, missing }
}

/// etcd lists its members by id too.
fn roles(members: &[Member]) -> impl Iterator<Item = (u64, bool)> {
    members.iter().map(|member| (member.id, member.is_learner))
}

impl Status {
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    pub fn is_majority(&self, count: usize) -> bool {
        count > self.voters().count() / 2
    }

    /// Whether both know the same committed membership, and no change of it.
    fn agrees_with(&self, other: &Status) -> bool {
        self.cluster == other.cluster
            && self.is_settled
            && other.is_settled
            && roles(&self.members).eq(roles(&other.members))
    }

    /// Whether `other` is another member of this cluster. An outdated URL may lead anywhere.
    fn is_peer(&self, other: &Status) -> bool {
        self.cluster == other.cluster
            && self.member != other.member
            && self.members.iter().any(|row| row.member_id() == other.member)
    }

    fn has_withdrawn(&self) -> bool {
        matches!(self.stage, Stage::Chose(chosen) if chosen != self.member)
    }

    /// Raft's order of logs. The id breaks ties.
    fn rank(&self) -> (Term, LogIndex, Reverse<MemberId>) {
        (self.last.term, self.last.index, Reverse(self.member))
    }

    fn name_of(&self, member: MemberId) -> String {
        let row = self.members.iter().find(|row| row.id == member.0 && row.has_started());
        row.map_or_else(|| format!("{:x}", member.0), |row| row.name.clone())
    }

    fn names_of(&self, members: impl IntoIterator<Item = MemberId>) -> String {
        members.into_iter().map(|id| self.name_of(id)).collect::<Vec<_>>().join(", ")
    }

    fn membership(&self) -> String {
        let show = |row: &Member| {
            let role = if row.is_learner { " as a learner" } else { "" };
            format!("{}{role}", self.name_of(row.member_id()))
        };
        let members: Vec<String> = self.members.iter().map(show).collect();
        format!("[{}] in {}", members.join(", "), self.cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u64) -> Member {
        let client_urls = vec![format!("http://m{id}")];
        Member { id, name: format!("m{id}"), client_urls, ..Member::default() }
    }

    /// One of three members.
    pub(super) fn status(id: u64, (term, index): (u64, u64), stage: Stage) -> Status {
        Status {
            cluster: ClusterId(0xc1),
            member: MemberId(id),
            members: (1..=3).map(row).collect(),
            is_settled: true,
            last: EntryId { index: LogIndex(index), term: Term(term) },
            term: Term(term + id),
            stage,
            rehearsal: None,
        }
    }

    fn step_with(own: &Status, swapped: &[Status], running: &[ClusterReport]) -> Step {
        next_step(
            own,
            &Seen { swapped: swapped.to_vec(), running: running.to_vec(), ..Seen::default() },
        )
    }

    #[test]
    fn a_member_that_takes_itself_for_the_sole_voter_believes_etcd() {
        let learner = |id| Member { is_learner: true, ..row(id) };
        let own = Status { members: vec![row(1), learner(2)], ..status(1, (2, 5), Stage::Waiting) };
        let step =
            |members| next_step(&own, &Seen { etcd: vec![report(members)], ..Seen::default() });
        assert_eq!(step(own.members.clone()), Step::Record(Stage::Fenced));
        assert!(matches!(step(vec![row(1), row(2)]), Step::Wait(Wait::Disagreement { .. })));
    }

    fn chose(id: u64) -> Stage {
        Stage::Chose(MemberId(id))
    }

    fn reason(step: Step) -> String {
        let Step::Wait(wait) = step else { panic!("{step:?}") };
        wait.to_string()
    }

    #[test]
    fn the_newer_term_wins_over_the_longer_log() {
        let (long, new) = ((2, 90), (3, 80));
        let step = |own, other| step_with(&status(1, long, own), &[status(2, new, other)], &[]);
        assert_eq!(step(Stage::Waiting, Stage::Waiting), Step::Record(Stage::Fenced));
        assert_eq!(step(Stage::Fenced, Stage::Waiting), Step::Wait(Wait::Votes));
        assert_eq!(step(Stage::Fenced, Stage::Fenced), Step::Record(chose(2)));
        let winner = step_with(&status(2, new, chose(2)), &[status(1, long, chose(2))], &[]);
        assert_eq!(winner, Step::Convert(Term(6)));
    }

    #[test]
    fn a_vote_moves_only_after_the_chosen_member_has_withdrawn() {
        let (own, best) = (status(1, (2, 5), chose(2)), status(3, (2, 7), chose(3)));
        let step = |second| step_with(&own, &[status(2, (2, 6), second), best.clone()], &[]);
        assert_eq!(
            reason(step(chose(2))),
            "waiting for m2, which has the newest log, to convert it"
        );
        assert_eq!(step(chose(3)), Step::Record(chose(3)));
    }

    #[test]
    fn a_member_says_what_it_waits_for() {
        let own = status(1, (2, 5), Stage::Waiting);
        let other = status(2, (2, 5), Stage::Waiting);
        let alone =
            "waiting until MetaStore has replaced etcd on 2 of 3 voting members: not yet on m2, m3";
        assert_eq!(reason(step_with(&own, &[], &[])), alone);
        let unsettled = Status { is_settled: false, ..other.clone() };
        assert_eq!(step_with(&own, &[unsettled], &[]), Step::Wait(Wait::Unsettled("m2".into())));
        let smaller = Status { members: vec![row(1), row(2)], ..other };
        let text = reason(step_with(&own, &[smaller], &[]));
        let lists = "this one has [m1, m2, m3] in cluster c1, and m2 has [m1, m2] in cluster c1";
        assert!(text.contains(lists), "{text}");
    }

    fn report(members: Vec<Member>) -> ClusterReport {
        let (active_level, highest_level) = (FormatLevel::HIGHEST, FormatLevel::HIGHEST);
        ClusterReport {
            directories: Default::default(),
            cluster: ClusterId(0xc1),
            members,
            active_level,
            highest_level,
            recoveries: Default::default(),
        }
    }

    #[test]
    fn a_member_is_removed_if_most_others_do_not_list_it() {
        let own = status(1, (2, 5), Stage::Waiting);
        let (without, joined) = (report(vec![row(2), row(3)]), report(Vec::new()));
        assert!(is_removed(&own, [&without, &without].into_iter()));
        assert!(!is_removed(&own, [&without, &joined].into_iter()));
    }

    #[test]
    fn a_member_joins_only_a_cluster_that_expects_it() {
        let step = |stage, members| step_with(&status(1, (2, 5), stage), &[], &[report(members)]);
        let expected = vec![not_yet_swapped(&row(1)), row(2)];
        assert_eq!(step(Stage::Waiting, expected.clone()), Step::Record(Stage::Fenced));
        assert_eq!(step(Stage::Fenced, expected), Step::Join);
        let nameless = report(vec![Member { id: 1, ..Member::default() }, row(2)]);
        let bootstrapped = ClusterReport { active_level: FormatLevel::FIRST, ..nameless.clone() };
        let own = status(1, (2, 5), Stage::Fenced);
        assert_eq!(step_with(&own, &[], &[nameless]), Step::Join);
        assert_eq!(step_with(&own, &[], &[bootstrapped]), Step::Wait(Wait::OtherHistory));
        for members in [vec![row(1), row(2)], vec![row(2)]] {
            assert_eq!(step(Stage::Fenced, members), Step::Wait(Wait::OtherHistory));
        }
        assert!(matches!(step(Stage::Fenced, Vec::new()), Step::Wait(Wait::Majority { .. })));
    }
}
