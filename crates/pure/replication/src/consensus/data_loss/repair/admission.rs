//! The leader's decisions: it registers directories, admits repairs, and logs their end.
//!
//! It decides only while its tables have every note of its log, so each decision knows all earlier ones.

use state::MemberId;
use state::members::Member;
use state::mutants::{self, Mutant};
use state::repair::{Cause, DirectoryId, LeaderNote, Registration, Repair as LoggedRepair};
use state::view::Tables;

use super::Repair;
use super::conditions::Heard;
use crate::consensus::data_loss::log_view::LogView;
use crate::consensus::elections::timeouts;
use crate::repair::{Verdict, Wait};

impl Repair {
    /// Returns the note that the leader must log.
    pub(crate) fn decide_repairs(&mut self, log: LogView<'_>) -> Option<LeaderNote> {
        let tables = self.leader_tables(log)?;
        let (mut note, mut verdicts) = (LeaderNote::default(), Vec::new());
        for member in tables.members.iter() {
            let id = member.member_id();
            self.register(log, tables, member, &mut note);
            let has_ended = match tables.repairs.under_way(id) {
                Some(_) => self.is_whole_again(log, id),
                None => {
                    tables.repairs.allowed.contains(&member.id) && self.needs_no_repair(log, id)
                }
            };
            if has_ended {
                note.completed.push(member.id);
            }
            if self.resumed.is_empty()
                && let Some(heard) = self.heard_from(id)
                && let Some(cause) = heard.cause()
            {
                let wait = self.decide(log, tables, member, heard, cause, &mut note);
                let directory = heard.evidence.sender.directory;
                let kept = if wait == Wait::CatchUp
                    && (!member.is_learner || mutants::is(Mutant::StandbyDeletesState))
                {
                    self.kept_by_sound_quorum(log, tables)
                } else {
                    0
                };
                let (kept_by_others, has_source) =
                    (if cause == Cause::NoRoom { kept } else { 0 }, kept > 0);
                let (wait, challenge) = (wait.into(), self.challenge(log, directory));
                verdicts
                    .push((id, Verdict { directory, wait, challenge, kept_by_others, has_source }));
            }
        }
        for (member, verdict) in verdicts {
            self.peers.entry(member).or_default().to_send.set(verdict);
        }
        if note != LeaderNote::default() {
            return Some(note);
        }
        if !self.is_fenced() {
            // The tables have all directories of a resumption.
            self.resumed.clear();
        }
        None
    }

    pub(super) fn heard_from(&self, member: MemberId) -> Option<&Heard> {
        self.peers.get(&member)?.heard.get()
    }

    /// Whether another member has lately said that it has no state, or installs one.
    pub(crate) fn lacks_data(&self, member: MemberId) -> bool {
        self.heard_from(member).is_some_and(|heard| heard.condition.lacks_data)
    }

    /// The directory that speaks for a member, if it has done so within an election timeout.
    fn live_directory(&self, log: LogView<'_>, member: MemberId) -> Option<Registration> {
        if member == log.member() {
            return self.own_registration(log);
        }
        self.peers.get(&member)?.directory.get().copied()
    }

    /// Registers the first directory of a member, or the one with which it resumes.
    fn register(&self, log: LogView<'_>, tables: &Tables, member: &Member, note: &mut LeaderNote) {
        let id = member.member_id();
        let registered = tables.repairs.registration(id).map(|it| it.directory);
        let new = match self.resumed.get(&id) {
            Some(resumed) if registered != Some(resumed.directory) => {
                note.repairs.push(LoggedRepair {
                    is_exempt: true,
                    ..self.new_repair(log, member, Cause::Outdated)
                });
                Some(*resumed)
            }
            None if registered.is_none() => self.live_directory(log, id),
            _ => None,
        };
        if let Some(new) = new.filter(|it| it.directory != DirectoryId::MISSING.0) {
            note.registrations.insert(member.id, Registration { index: 0, ..new });
        }
    }

    fn is_whole_again(&self, log: LogView<'_>, member: MemberId) -> bool {
        if member == log.member() {
            return self.repair_cause(log).is_none();
        }
        self.heard_from(member).is_some_and(|heard| {
            heard.cause().is_none()
                && !heard.condition.lacks_data
                && self.is_registered(log, member, &heard.evidence)
        })
    }

    /// Whether a member runs with its registered directory, and asks for nothing.
    pub(super) fn needs_no_repair(&self, log: LogView<'_>, member: MemberId) -> bool {
        if member == log.member() {
            return self.repair_cause(log).is_none();
        }
        log.liveness.is_established_leader()
            && self.live_directory(log, member).is_some()
            && self.heard_from(member).and_then(Heard::cause).is_none()
    }

    /// Adds the repair to the note if it may begin. Returns what the member waits for.
    fn decide(
        &self,
        log: LogView<'_>,
        tables: &Tables,
        member: &Member,
        heard: &Heard,
        cause: Cause,
        note: &mut LeaderNote,
    ) -> Wait {
        let (id, evidence, repairs) = (member.member_id(), &heard.evidence, &tables.repairs);
        match (self.is_registered(log, id, evidence), evidence.is_fenced) {
            (true, _) if self.is_needed(log, tables, id) => return Wait::Quorum,
            (true, is_fenced) if is_fenced || repairs.under_way(id).is_some() => {
                return Wait::CatchUp;
            }
            (true, _) if cause == Cause::Requested || self.has_history_of(log, evidence) => {}
            (true, _) => return Wait::Unproved,
            (false, false) => return Wait::Replaced,
            (false, true) => {
                if let Err(wait) = self.check_new_directory(log, tables, id, heard) {
                    return wait;
                }
            }
        }
        if cause == Cause::NoRoom && member.is_learner && !mutants::is(Mutant::StandbyDeletesState)
        {
            return Wait::Room;
        }
        if cause == Cause::NoRoom && self.kept_by_sound_quorum(log, tables) == 0 {
            return Wait::Quorum;
        }
        let is_urgent = matches!(cause, Cause::Requested | Cause::NoRoom);
        let is_exempt =
            is_urgent || evidence.is_fenced && has_acknowledged_nothing(log, tables, member);
        if !is_urgent && !mutants::is(Mutant::RepairBudgetIgnored) {
            if !is_exempt && !repairs.has_budget(member, &tables.members, log.now()) {
                if !repairs.over_budget.contains_key(&member.id) {
                    note.over_budget.insert(member.id, cause.into());
                }
                return Wait::Budget;
            }
            if !note.repairs.is_empty() || self.repairs_other_than(log, tables, member) {
                return Wait::OtherRepair;
            }
        }
        note.repairs.push(LoggedRepair { is_exempt, ..self.new_repair(log, member, cause) });
        if evidence.is_fenced {
            note.registrations.insert(member.id, evidence.sender);
        }
        Wait::Admission
    }

    /// Checks that a fenced directory may take the place of the registered one.
    fn check_new_directory(
        &self,
        log: LogView<'_>,
        tables: &Tables,
        member: MemberId,
        heard: &Heard,
    ) -> Result<(), Wait> {
        let require = |holds: bool, wait| if holds { Ok(()) } else { Err(wait) };
        let Heard { condition, evidence } = heard;
        require(self.has_history_of(log, evidence), Wait::Unproved)?;
        let registered = tables.repairs.registration(member);
        let was_encrypted = registered.map_or(log.config.has_encrypted_log, |it| it.is_encrypted);
        require(evidence.sender.is_encrypted || !was_encrypted, Wait::Encryption)?;
        // A new leader has had no time to hear from the old directory.
        let is_silent =
            log.liveness.is_established_leader() && self.live_directory(log, member).is_none();
        require(is_silent, Wait::OldDirectory)?;
        require(condition.echo == self.challenge(log, evidence.sender.directory), Wait::PeerUrl)?;
        let voters = log.voters();
        let alive =
            voters.iter().filter(|voter| self.live_directory(log, MemberId(**voter)).is_some());
        require(alive.count() * 2 > voters.len(), Wait::Quorum)
    }

    /// Whether another member is catching up. One that has gone down meanwhile still counts against the budget, but blocks nobody.
    /// Neither does a learner block a voter.
    fn repairs_other_than(&self, log: LogView<'_>, tables: &Tables, member: &Member) -> bool {
        let blocks =
            |other: &&Member| other.id != member.id && (member.is_learner || !other.is_learner);
        tables.members.iter().filter(blocks).map(Member::member_id).any(|other| {
            let may_run = self.live_directory(log, other).is_some()
                || self
                    .heard_from(other)
                    .is_some_and(|it| self.is_registered(log, other, &it.evidence))
                || !log.liveness.is_established_leader();
            // The wait for room may never end, and the wait for a quorum may be for this member.
            tables.repairs.under_way(other).is_some_and(|it| it.cause() != Cause::NoRoom)
                && may_run
                && !self.is_needed(log, tables, other)
        })
    }

    fn new_repair(&self, log: LogView<'_>, member: &Member, cause: Cause) -> LoggedRepair {
        let (time_ms, is_of_voter) = (log.now().0, !member.is_learner);
        LoggedRepair {
            member: member.id,
            cause: cause.into(),
            time_ms,
            is_of_voter,
            ..LoggedRepair::default()
        }
    }

    /// A number that only the receiver of this leader's messages learns. A clone at another address can send, but receives nothing.
    pub(super) fn challenge(&self, log: LogView<'_>, directory: u64) -> u64 {
        timeouts::mix(log.config.seed ^ directory) | 1
    }
}

/// Whether the last admitted directory of a member has not taken an entry, as far as this leader knows.
fn has_acknowledged_nothing(log: LogView<'_>, tables: &Tables, member: &Member) -> bool {
    let repair = tables.repairs.under_way(member.member_id());
    repair.is_some_and(|it| it.cause().begins_empty())
        && member.applied == 0
        && log.members().any(|(id, matched)| id == member.member_id() && matched == 0)
}
