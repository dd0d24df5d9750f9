//! Sends and receives each [`Condition`]: how members talk while raft has nothing to say between them.
//!
//! Nothing here is acknowledged. A condition is repeated once a tick while it matters, and its receiver forgets it after an election
//! timeout. A healthy cluster sends none.

use std::collections::BTreeMap;

use state::repair::{Cause, Registration};
use state::{MemberId, Term};

use super::Repair;
use super::evidence::Evidence;

use crate::consensus::data_loss::log_view::{Action, LogView};
use crate::consensus::raft_adapter::admit;
use crate::identity::Outdated;

use crate::repair::{Application, Condition, Verdict, Wait};

/// What this member has lately heard from another one, and has to tell it.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) heard: Recent<Heard>,
    /// The directory that speaks for it, while messages come from that.
    pub(super) directory: Recent<Registration>,
    /// Its directory, while that is known to have another history.
    other_history: Recent<u64>,
    /// About this member's directory.
    pub(super) received: Recent<Verdict>,
    /// About its directory.
    pub(super) to_send: Recent<Verdict>,
    is_due: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Heard {
    pub(super) condition: Condition,
    pub(super) evidence: Evidence,
}

impl Heard {
    /// `None` if the condition is invalid.
    pub(crate) fn read(mut condition: Condition) -> Option<Heard> {
        let evidence = Evidence::take(&mut condition.evidence)?;
        admit::is_valid_number(condition.term).then_some(Heard { condition, evidence })
    }

    pub(super) fn cause(&self) -> Option<Cause> {
        Cause::of(self.condition.cause)
    }
}

/// A value that is forgotten unless it is set again.
#[derive(Debug)]
pub(super) struct Recent<T> {
    value: Option<T>,
    age_ticks: usize,
}

impl<T> Default for Recent<T> {
    fn default() -> Recent<T> {
        Recent { value: None, age_ticks: 0 }
    }
}

impl<T> Recent<T> {
    pub(super) fn get(&self) -> Option<&T> {
        self.value.as_ref()
    }

    pub(super) fn set(&mut self, value: T) {
        (self.value, self.age_ticks) = (Some(value), 0);
    }

    fn tick(&mut self, ticks_max: usize) {
        self.age_ticks = self.age_ticks.saturating_add(1);
        self.value.take_if(|_| self.age_ticks > ticks_max);
    }
}

impl Peer {
    /// What it lets this member wait for.
    pub(super) fn verdict(&self) -> Option<Wait> {
        self.received.get().map(Verdict::wait).filter(|wait| *wait != Wait::OtherHistory)
    }

    pub(super) fn forget_verdict(&mut self) {
        self.received = Recent::default();
    }
}

impl Repair {
    /// `has_work` says that the log or the applier has something to complete.
    pub(crate) fn tick(&mut self, log: LogView<'_>, has_work: bool) {
        self.tick_stall(log, has_work);
        self.log_ends.tick(log);
        let (ticks, is_troubled) = (log.config.election_ticks, self.is_troubled(log));
        for peer in self.peers.values_mut() {
            peer.heard.tick(ticks);
            peer.directory.tick(ticks);
            peer.other_history.tick(ticks);
            peer.received.tick(ticks);
            peer.to_send.tick(ticks);
            peer.is_due =
                is_troubled || peer.to_send.get().is_some() || peer.other_history.get().is_some();
        }
        self.yielded_ticks += usize::from(self.yields_first_election(log));
        self.plan_resumption(log);
    }

    /// Another member has connected. It must learn how far this one is before it wins an election.
    pub(crate) fn introduce_to(&mut self, log: LogView<'_>, member: MemberId) {
        let is_troubled = self.is_troubled(log);
        self.peers.entry(member).or_default().is_due |= is_troubled;
    }

    pub(super) fn respond_to(&mut self, member: MemberId) {
        self.peers.entry(member).or_default().is_due = true;
    }

    /// Whether all others need the condition of this member.
    fn is_troubled(&self, log: LogView<'_>) -> bool {
        let repair = log.tables().and_then(|it| it.repairs.under_way(log.member()));
        let is_leaderless = !log.hears_leader() && self.has_repair_level(log);
        // A verdict is repeated only while its sender hears from this member.
        let has_verdict = self.peers.values().any(|peer| peer.verdict() == Some(Wait::Replaced));
        self.repair_cause(log).is_some() || repair.is_some() || is_leaderless || has_verdict
    }

    /// The conditions that are due, with their receivers.
    pub(crate) fn take_conditions(&mut self, log: LogView<'_>) -> Vec<(MemberId, Condition)> {
        let due = self.peers.iter().filter(|(_, peer)| peer.is_due);
        let conditions = due.map(|(&to, peer)| {
            let echo = peer.received.get().map_or(0, |verdict| verdict.challenge);
            let verdict = peer.to_send.get().copied();
            (to, Condition { echo, verdict, ..self.own_condition(log, to).condition })
        });
        let conditions = conditions.collect();
        self.peers.values_mut().for_each(|peer| peer.is_due = false);
        conditions
    }

    pub(super) fn own_condition(&self, log: LogView<'_>, to: MemberId) -> Heard {
        let (evidence, last, mut encoded) =
            (self.evidence_for(log, to), log.last_entry(), Vec::new());
        evidence.encode(&mut encoded);
        let condition = Condition {
            evidence: encoded.into(),
            term: log.term(),
            last: last.index.0,
            last_term: last.term.0,
            hears_leader: log.hears_leader(),
            cause: self.repair_cause(log).map(Into::into),
            lacks_data: log.is_installing() || log.current_tables().is_none(),
            ..Condition::default()
        };
        Heard { condition, evidence }
    }

    /// # Errors
    /// Another directory has replaced this one, and no repair is possible.
    pub(crate) fn take_condition(
        &mut self,
        log: LogView<'_>,
        from: MemberId,
        Heard { condition, evidence }: Heard,
    ) -> Result<(), Outdated> {
        // The sides of a recovery differ on purpose. An empty log is on neither side.
        let is_either_empty = condition.last == 0 || log.last_entry().index.0 == 0;
        if log.was_removed(from)
            || Term(condition.term).lineage() != log.lineage() && !is_either_empty
        {
            return Ok(());
        }
        let verdict = condition.verdict.filter(|it| it.directory == self.directory.id.0);
        let wait = verdict.as_ref().map(Verdict::wait);
        if wait == Some(Wait::OtherHistory) {
            self.keep_apart(from, &evidence);
        }
        let has_same_history = self.examine(log, from, Some(condition.term), &evidence);
        let peer = self.peers.entry(from).or_default();
        (peer.heard, peer.received) = Default::default();
        if !has_same_history {
            return Ok(());
        }
        peer.heard.set(Heard { condition, evidence });
        verdict.into_iter().for_each(|verdict| peer.received.set(verdict));
        match wait {
            Some(Wait::CatchUp) if !self.is_fenced() => self.actions.push(Action::BeginReplacement),
            Some(Wait::Replaced)
                if self.is_replaced_by(log, &evidence) && !self.is_just_restored(log) =>
            {
                return self.fence(log, Outdated::Replaced { member: log.member() }, true);
            }
            _ => {}
        }
        Ok(())
    }

    /// The application counts as the condition of a fenced member with an empty log. The shell has done the work of the challenge.
    pub(crate) fn take_application(&mut self, log: LogView<'_>, application: Application) {
        let Application { member, directory, .. } = application;
        let is_other = log.is_member(MemberId(member)) && member != log.member().0;
        if log.is_leader()
            && is_other
            && application.cause().begins_empty()
            && directory.directory != 0
        {
            let (cause, echo) =
                (Some(application.cause().into()), self.challenge(log, directory.directory));
            let condition = Condition { cause, echo, lacks_data: true, ..Condition::default() };
            let heard = Heard { condition, evidence: Evidence::of_applicant(directory) };
            self.peers.entry(MemberId(member)).or_default().heard.set(heard);
        }
    }

    /// What this member lets each directory wait for.
    pub(crate) fn verdicts(&self) -> BTreeMap<u64, i32> {
        self.peers
            .values()
            .filter_map(|peer| peer.to_send.get())
            .map(|it| (it.directory, it.wait))
            .collect()
    }

    /// The members whose last conditions prove that this log has all their committed entries.
    pub(crate) fn proved_members(&self, log: LogView<'_>) -> Vec<u64> {
        let is_proved =
            |peer: &Peer| peer.heard.get().is_some_and(|it| self.has_history_of(log, &it.evidence));
        self.peers.iter().filter(|(_, peer)| is_proved(peer)).map(|(id, _)| id.0).collect()
    }

    /// Tells a member why raft does not see its messages.
    pub(super) fn object(&mut self, member: MemberId, evidence: &Evidence, wait: Wait) {
        let verdict = Verdict {
            directory: evidence.sender.directory,
            wait: wait.into(),
            ..Verdict::default()
        };
        let peer = self.peers.entry(member).or_default();
        peer.is_due |= peer.to_send.get().is_none();
        peer.to_send.set(verdict);
        if wait == Wait::OtherHistory {
            self.keep_apart(member, evidence);
        }
    }

    fn keep_apart(&mut self, member: MemberId, evidence: &Evidence) {
        self.peers.entry(member).or_default().other_history.set(evidence.sender.directory);
        self.actions.push(Action::ForgetLeader(member));
    }

    pub(super) fn has_other_history(&self, member: MemberId, evidence: &Evidence) -> bool {
        let known = self.peers.get(&member).and_then(|peer| peer.other_history.get());
        known == Some(&evidence.sender.directory)
    }

    /// The members whose logs differ from this one in a committed entry.
    pub(crate) fn other_histories(&self, log: LogView<'_>) -> Vec<MemberId> {
        let others = self.peers.iter().filter(|(_, peer)| peer.other_history.get().is_some());
        others.map(|(member, _)| *member).filter(|member| !log.was_removed(*member)).collect()
    }

    /// The members that have connected during this run, unless their removal is recorded.
    pub(super) fn callers(&self, log: LogView<'_>) -> impl Iterator<Item = MemberId> {
        self.peers.keys().copied().filter(move |member| !log.was_removed(*member))
    }

    /// The directory that speaks for a member has sent a message.
    pub(super) fn note_directory(&mut self, member: MemberId, evidence: &Evidence) {
        self.peers.entry(member).or_default().directory.set(evidence.sender);
    }

    /// The members that have committed entries beyond this log. Unless a majority has lost entries, raft would not elect this
    /// member anyway.
    pub(super) fn newer_members(&self, log: LogView<'_>) -> impl Iterator<Item = MemberId> {
        let last = log.last_index();
        let is_newer = move |peer: &Peer| {
            peer.heard.get().is_some_and(|it| it.evidence.committed.index.0 > last)
        };
        let newer = self.peers.iter().filter(move |(_, peer)| is_newer(peer));
        newer.map(|(member, _)| *member).filter(move |member| log.is_member(*member))
    }

    /// Whether only members that cannot be elected are known to have more.
    pub(crate) fn lacks_commits_of_learner(&self, log: LogView<'_>) -> bool {
        let mut newer = self.newer_members(log).peekable();
        newer.peek().is_some() && newer.all(|member| !log.voters().contains(&member.0))
    }
}
