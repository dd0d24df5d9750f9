//! Decides whether a swapped member has passed its rehearsal of the takeover.
//!
//! ```text
//! the conversion, its own URL, the hashes of etcd ─▶ Findings ─▶ Rehearsal, a part of its status
//!                the statuses of swapped members ──▶┘
//! ```
//!
//! Two swapped members compare their data without a request: each shows its hash of the revisions that both have. The shell
//! converts, dials and hashes.

use std::collections::BTreeMap;

use state::members::Member;
use state::{LogIndex, MemberId};

use super::{Seen, Stage, Status};

const REPLACE: &str = "run etcd again on the swapped members, replace the member that differs in `etcdctl endpoint hashkv \
    --cluster`, and swap again";

/// What a member shows of its rehearsal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rehearsal {
    pub verdict: Verdict,
    /// Its committed revisions; `None` until it can hash them.
    pub span: Option<Span>,
    /// The hashes of the revisions that it shares with each swapped member.
    pub hashes: BTreeMap<Span, u32>,
    /// The swapped members that it reaches, and whose revisions its verdict takes into account.
    pub reached: Vec<MemberId>,
    pub users: Option<UserHashes>,
}

/// The users and roles in etcd's database, which has only committed changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserHashes {
    /// The revision of the auth store.
    pub revision: u64,
    /// All but the passwords.
    pub rights: u32,
    /// etcd 3.4 salts a password on each member, and upgrades keep the results.
    pub salts: u32,
    pub passwords: u32,
}

impl UserHashes {
    /// `None` if they cannot be compared.
    fn matches(self, other: UserHashes) -> Option<bool> {
        let has_other_password = self.salts == other.salts && self.passwords != other.passwords;
        (self.revision == other.revision)
            .then_some(self.rights == other.rights && !has_other_password)
    }
}

/// The result of a check, or of all checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// What the member does or waits for.
    Pending(String),
    Passed,
    /// One line with the remedy.
    Objects(String),
}

/// The history up to `revision`, after a compaction at `compacted`, which is -1 if there was none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub compacted: i64,
    pub revision: i64,
}

impl Span {
    /// `None` if one has compacted all revisions of the other.
    fn shared_with(self, other: Span) -> Option<Span> {
        let compacted = self.compacted.max(other.compacted);
        let revision = self.revision.min(other.revision);
        (compacted <= revision).then_some(Span { compacted, revision })
    }
}

/// What the data of another member says about that of this one, from the weakest evidence to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Comparison {
    /// This member has compacted all revisions of the other one.
    OtherIsOutdated,
    /// The other member has compacted all revisions of this one, whose data therefore does not continue. Or it serves no hashes.
    Impossible,
    /// The other member lacks the newest revisions.
    SameInPart,
    Same,
    OtherUsers,
    Different,
    /// The other member has committed revisions that this one lacks, although its log is no newer.
    LostRevisions,
}

/// What a member has found since its startup.
#[derive(Clone, Debug)]
pub struct Findings {
    /// Memory, disk, alarms, keys of API v2, and the conversion itself.
    pub conversion: Verdict,
    /// Whether it reaches itself as the others will.
    pub own_url: Verdict,
    /// See [`Rehearsal::span`].
    pub span: Option<Span>,
    /// The revision at the end of its log, committed or not.
    pub last_revision: Option<i64>,
    /// The last entry that it knows to be committed.
    pub commit: LogIndex,
    pub users: Option<UserHashes>,
    has_confirmed_users: bool,
    hashes: BTreeMap<Span, u32>,
    comparisons: BTreeMap<MemberId, Comparison>,
    /// Those of other members. Silence withdraws none.
    objections: BTreeMap<MemberId, String>,
}

impl Default for Findings {
    fn default() -> Findings {
        Findings {
            conversion: Verdict::Pending("converting etcd's data".to_owned()),
            own_url: Verdict::Pending("connecting to the peer URL of this member".to_owned()),
            span: None,
            last_revision: None,
            commit: LogIndex(0),
            users: None,
            has_confirmed_users: false,
            hashes: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            objections: BTreeMap::new(),
        }
    }
}

impl Findings {
    /// Takes in what the others show, and returns what this member shows. `hash` is called once for each span.
    pub fn update(&mut self, own: &Status, seen: &Seen, hash: impl Fn(Span) -> u32) -> Rehearsal {
        let (mut hashes, mut reached) = (BTreeMap::new(), Vec::new());
        for other in seen.swapped.iter().filter(|other| own.is_peer(other)) {
            if other.rehearsal.as_ref().is_none_or(|it| it.span.is_some()) {
                reached.push(other.member);
            }
            let Some(rehearsal) = &other.rehearsal else {
                self.note(other.member, Comparison::Impossible);
                continue;
            };
            match &rehearsal.verdict {
                Verdict::Objects(line) => drop(self.objections.insert(other.member, line.clone())),
                Verdict::Passed => self.withdraw_objection(other.member),
                Verdict::Pending(_) => {}
            }
            if let Some(span) = self.span.zip(rehearsal.span).and_then(|(a, b)| a.shared_with(b)) {
                hashes.insert(span, self.hashes.get(&span).copied().unwrap_or_else(|| hash(span)));
            }
            let same_users = self.users.zip(rehearsal.users).and_then(|(a, b)| a.matches(b));
            self.has_confirmed_users |= same_users == Some(true);
            // An etcd that has stopped applying its log has the right hash for all revisions that it has.
            let revisions = self.last_revision.zip(rehearsal.span);
            if revisions.is_some_and(|(last, others)| last < others.revision)
                && (own.last.term, own.last.index) >= (other.last.term, other.last.index)
            {
                self.note(other.member, Comparison::LostRevisions);
            } else if same_users == Some(false) {
                self.note(other.member, Comparison::OtherUsers);
            } else if let Some(comparison) = compare(self.span, &hashes, rehearsal) {
                self.note(other.member, comparison);
            }
        }
        self.hashes.clone_from(&hashes);
        Rehearsal {
            verdict: self.verdict(own, seen),
            span: self.span,
            hashes,
            reached,
            users: self.users,
        }
    }

    /// Keeps the strongest evidence. Only a comparison of all revisions disproves a difference: a compaction must not hide it.
    pub fn note(&mut self, other: MemberId, comparison: Comparison) {
        let known = self.comparisons.entry(other).or_insert(comparison);
        if comparison > *known || comparison == Comparison::Same {
            *known = comparison;
        }
    }

    /// The member has passed, or runs etcd again.
    pub fn withdraw_objection(&mut self, member: MemberId) {
        self.objections.remove(&member);
    }

    /// For [`Seen::objections`].
    pub fn objections(&self) -> &BTreeMap<MemberId, String> {
        &self.objections
    }

    /// The parts of its data that no other member has confirmed.
    pub fn unconfirmed(&self) -> impl Iterator<Item = &'static str> {
        let has_same = self.comparisons.values().any(|it| *it == Comparison::Same);
        [(has_same, "newest revisions"), (self.has_confirmed_users, "users and roles")]
            .into_iter()
            .filter_map(|(is_confirmed, part)| (!is_confirmed).then_some(part))
    }

    fn verdict(&self, own: &Status, seen: &Seen) -> Verdict {
        let data = self.verdict_on_data(own, seen);
        let checks = [&self.conversion, &self.own_url, &data];
        let objection = checks.into_iter().find(|check| matches!(check, Verdict::Objects(_)));
        let pending = checks.into_iter().find(|check| **check != Verdict::Passed);
        objection.or(pending).cloned().unwrap_or(Verdict::Passed)
    }

    fn verdict_on_data(&self, own: &Status, seen: &Seen) -> Verdict {
        let best = self.comparisons.values().max().copied();
        if best == Some(Comparison::LostRevisions) {
            return Verdict::Objects(format!(
                "it lacks revisions that another member has, although its log is not behind: {REPLACE}"
            ));
        }
        if best == Some(Comparison::Different) {
            return Verdict::Objects(self.difference(own));
        }
        if best == Some(Comparison::OtherUsers) {
            return Verdict::Objects(format!(
                "its users or roles differ from those of {}: run etcd again on the swapped members, replace the member that differs in \
                 `etcdctl user get`, `etcdctl role get` or a login, and swap again",
                self.names_with(own, Comparison::OtherUsers)
            ));
        }
        let voters = own.voters().map(Member::member_id).filter(|id| *id != own.member);
        let missing: Vec<MemberId> =
            voters.filter(|id| !self.comparisons.contains_key(id)).collect();
        let mut awaited = seen.hashing.clone();
        if best != Some(Comparison::Same) {
            // Any of them may have the newest revisions of this member.
            let is_swapped =
                |id: &MemberId| seen.swapped.iter().any(|it| it.member == *id && own.is_peer(it));
            let has_witness = self.has_witness_among(&missing, own, seen);
            awaited.extend(missing.iter().filter(|id| {
                is_swapped(id)
                    || seen.starting.contains(id)
                    || (has_witness && seen.away.contains(id))
            }));
        }
        if !awaited.is_empty() {
            return Verdict::Pending(format!("comparing the data with {}", own.names_of(awaited)));
        }
        if best > Some(Comparison::OtherIsOutdated) || missing.is_empty() {
            return Verdict::Passed;
        }
        Verdict::Pending(format!(
            "no other member has confirmed the data of this one: start {}. If that is impossible, run etcd again on the swapped \
             members until they have caught up, and swap them again",
            own.names_of(missing)
        ))
    }

    /// Whether one of these voters must have committed entries that swapped members lack, because the rest is no majority.
    fn has_witness_among(&self, missing: &[MemberId], own: &Status, seen: &Seen) -> bool {
        let behind =
            seen.swapped.iter().filter(|it| own.is_peer(it) && it.last.index < self.commit);
        let behind: Vec<MemberId> = behind.map(|it| it.member).collect();
        let voters = own.voters().map(Member::member_id);
        let rest = voters.filter(|id| !missing.contains(id) && !behind.contains(id));
        !behind.is_empty() && !own.is_majority(rest.count())
    }

    fn names_with(&self, own: &Status, wanted: Comparison) -> String {
        let found = self.comparisons.iter().filter(|(_, it)| **it == wanted);
        own.names_of(found.map(|(member, _)| *member))
    }

    fn difference(&self, own: &Status) -> String {
        let same = self.names_with(own, Comparison::Same);
        let same = if same.is_empty() { same } else { format!(", and equals that of {same}") };
        format!(
            "the hash of its data differs from that of {}{same}: {REPLACE}",
            self.names_with(own, Comparison::Different)
        )
    }
}

/// `None` until both members show the hash.
fn compare(
    own: Option<Span>,
    hashes: &BTreeMap<Span, u32>,
    other: &Rehearsal,
) -> Option<Comparison> {
    let (own, others) = own.zip(other.span)?;
    let is_newer = own.revision > others.revision;
    Some(match own.shared_with(others) {
        None if is_newer => Comparison::OtherIsOutdated,
        None => Comparison::Impossible,
        Some(span) if hashes.get(&span)? != other.hashes.get(&span)? => Comparison::Different,
        Some(_) if is_newer => Comparison::SameInPart,
        Some(_) => Comparison::Same,
    })
}

/// Whether `own` may count on `other` when it fences etcd: that member has passed, reaches a majority with `own`, and their hashes
/// do not differ.
pub(super) fn consents(own: &Status, other: &Status) -> bool {
    // The simulation of the election alone has no rehearsals.
    let Some(ours) = &own.rehearsal else { return true };
    let Some(theirs) = &other.rehearsal else { return false };

    let reached = own.voters().filter(|voter| theirs.reached.contains(&voter.member_id()));
    (theirs.verdict == Verdict::Passed || other.stage != Stage::Waiting)
        && theirs.reached.contains(&own.member)
        && own.is_majority(1 + reached.count())
        && compare(ours.span, &ours.hashes, theirs).is_some_and(|it| it != Comparison::Different)
}

#[cfg(test)]
mod tests {
    use super::super::tests::status;
    use super::super::{Step, next_step};
    use super::*;

    /// One of three members, which has passed its local checks.
    struct Swapped {
        own: Status,
        findings: Findings,
        hash: u32,
    }

    fn swapped(id: u64, compacted: i64, revision: i64) -> Swapped {
        let findings = Findings {
            conversion: Verdict::Passed,
            own_url: Verdict::Passed,
            span: Some(Span { compacted, revision }),
            ..Findings::default()
        };
        let mut member = Swapped { own: status(id, (2, 5), Stage::Waiting), findings, hash: 7 };
        member.step(Seen::default());
        member
    }

    const FENCES: &str = "Record(Fenced)";

    impl Swapped {
        fn step(&mut self, mut seen: Seen) -> String {
            self.own.rehearsal = Some(self.findings.update(&self.own, &seen, |_| self.hash));
            seen.objections.clone_from(self.findings.objections());
            match next_step(&self.own, &seen) {
                Step::Wait(wait) => wait.to_string(),
                step => format!("{step:?}"),
            }
        }

        fn seen(&self) -> Seen {
            Seen { swapped: vec![self.own.clone()], ..Seen::default() }
        }

        /// The step of this member after both have seen each other.
        fn meet(&mut self, other: &mut Swapped) -> String {
            self.step(other.seen());
            other.step(self.seen());
            self.step(other.seen())
        }
    }

    #[test]
    fn members_compare_the_revisions_that_both_have() {
        assert_eq!(swapped(2, 8, 20).meet(&mut swapped(1, -1, 10)), FENCES);
        let mut damaged = Swapped { hash: 8, ..swapped(2, 8, 20) };
        let line = damaged.meet(&mut swapped(1, -1, 10));
        assert!(line.starts_with("m2 objects") && line.contains("from that of m1:"), "{line}");
        damaged.findings.note(MemberId(1), Comparison::Impossible);
        assert_eq!(damaged.step(Seen::default()), line);
    }

    #[test]
    fn a_member_objects_if_it_lacks_revisions_and_its_log_is_not_behind() {
        for (compacted, index, last_revision, objects) in
            [(-1, 5, 10, true), (15, 6, 10, true), (-1, 4, 10, false), (-1, 5, 20, false)]
        {
            let mut own = swapped(2, -1, 10);
            own.own.last.index = LogIndex(index);
            own.findings.last_revision = Some(last_revision);
            let line = swapped(1, compacted, 20).meet(&mut own);
            let expected =
                if objects { "m2 objects to the takeover: it lacks revisions" } else { FENCES };
            assert!(line.starts_with(expected), "{line}");
        }
    }

    #[test]
    fn users_are_compared_at_the_same_revision_and_passwords_with_the_same_salts() {
        let users = UserHashes { revision: 1, rights: 1, salts: 1, passwords: 1 };
        for (others, fences) in [
            (users, true),
            (UserHashes { rights: 2, ..users }, false),
            (UserHashes { rights: 2, revision: 2, ..users }, true),
            (UserHashes { passwords: 2, ..users }, false),
            (UserHashes { passwords: 2, salts: 2, ..users }, true),
        ] {
            let [mut own, mut other] = [1, 2].map(|id| swapped(id, -1, 10));
            (own.findings.users, other.findings.users) = (Some(users), Some(others));
            assert_eq!(own.meet(&mut other) == FENCES, fences, "{others:?}");
        }
    }

    #[test]
    fn after_a_compaction_the_newest_data_needs_another_witness() {
        let (mut old, mut new) = (swapped(1, -1, 10), swapped(2, 15, 20));
        assert!(new.meet(&mut old).contains("start m3. If that is impossible"));
        assert_ne!(old.meet(&mut new), FENCES);
        new.findings.note(MemberId(3), Comparison::Same);
        assert_eq!([new.meet(&mut old), old.meet(&mut new)], [FENCES; 2]);
    }

    #[test]
    fn only_unconfirmed_revisions_wait_for_a_member_that_starts() {
        for (revision, fences) in [(10, true), (11, false)] {
            let (mut own, mut other) = (swapped(2, -1, revision), swapped(1, -1, 10));
            own.meet(&mut other);
            let step = own.step(Seen { starting: vec![MemberId(3)], ..other.seen() });
            assert_eq!(step == FENCES, fences, "{step}");
        }
    }

    #[test]
    fn a_silent_voter_is_awaited_for_a_while_if_it_must_have_the_unconfirmed_revisions() {
        for (revision, commit, waits) in [(11, 6, true), (11, 5, false), (10, 6, false)] {
            let (mut own, mut other) = (swapped(2, -1, revision), swapped(1, -1, 10));
            (own.own.last.index, own.findings.commit) = (LogIndex(6), LogIndex(commit));
            own.meet(&mut other);
            let step = own.step(Seen { away: vec![MemberId(3)], ..other.seen() });
            assert_eq!(step != FENCES, waits, "{step}");
            assert_eq!(own.step(other.seen()), FENCES);
            let warns = own.findings.unconfirmed().any(|part| part == "newest revisions");
            assert_eq!(warns, revision == 11);
        }
    }

    #[test]
    fn an_objection_holds_a_majority_back_until_its_member_responds_without_it() {
        let [mut own, mut second, mut third] = [1, 2, 3].map(|id| swapped(id, -1, 10));
        third.findings.conversion = Verdict::Objects("no room".to_owned());
        own.meet(&mut third);
        assert!(own.meet(&mut second).contains("If it is down for good, restart"));
        third.findings = Findings::default();
        assert_eq!(own.meet(&mut third), "m3 objects to the takeover: no room");
        assert_eq!(own.meet(&mut swapped(3, -1, 10)), FENCES);
    }

    #[test]
    fn a_member_that_does_not_reach_this_one_does_not_count() {
        let [mut own, mut second, mut third] = [1, 2, 3].map(|id| swapped(id, -1, 10));
        assert_eq!(second.meet(&mut third), FENCES);
        assert!(own.step(second.seen()).starts_with("waiting for m2 to pass"));
    }

    #[test]
    fn a_member_that_shows_no_rehearsal_does_not_count() {
        let seen = Seen { swapped: vec![status(2, (2, 5), Stage::Fenced)], ..Seen::default() };
        assert!(swapped(1, -1, 10).step(seen).starts_with("waiting for m2 to pass"));
    }
}
