//! Carries out a [`Recovery`] in running members. [`crate::recovery`] plans it.
//!
//! ```text
//! source      … 98 99 │ 100 recovery     appends it in a term of a new lineage, commits it alone, and asks for votes
//! survivor    … 98    │                  enters that lineage, votes, and gets 99 and 100 from the new leader
//! lost member … 98 99 100' 101'          stops when a report shows that the survivors have elected a leader
//! ```
//!
//! # Why it is safe
//!
//! - The two sides never mix. The lineage is part of the term, so it is durable before a member votes or acknowledges in it, and
//!   messages of another lineage are dropped.
//! - A survivor enters the lineage only if its commit index has not passed what the plan has compared with the log of the source.
//! - A survivor whose log is not proved to be of the source's history sets its files aside, and returns with an empty one.
//! - A survivor begins no election until it has the entry, because its voters are still the old ones. The entry is committed in
//!   every message that carries it.
//! - Nothing new is acknowledged before a majority of the survivors has it.
//! - A recovery that has not got so far stops nobody: the operator may have given it up, and recovered without its source.
//!   It does not get further once its [`attempt`] has expired.

mod attempt;

use std::sync::Arc;

use state::mutants::{self, Mutant};
use state::recovery::{Recoveries, Recovery};
use state::repair::{DirectoryId, Registration};
use state::{MemberId, Term};

use super::log_view::{Action, LogView};
use crate::consensus::elections::timeouts;
use crate::consensus::raft_adapter::admit;
use crate::consensus::raft_adapter::wire::Message;
use crate::identity::Superseded;
use crate::messages::Fatal;
use crate::recovery::Fork;
use attempt::Attempt;

/// Decides how this member takes part in a recovery. It sees the consensus only through a [`LogView`].
#[derive(Debug, Default)]
pub(crate) struct Recovering {
    attempt: Option<Attempt>,
    /// What the consensus has not carried out yet.
    actions: Vec<Action>,
    /// The directory with which a recovery has included this member.
    next_directory: Option<DirectoryId>,
}

impl Recovering {
    pub(crate) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    /// # Errors
    /// This member takes part in a recovery without its log.
    pub(crate) fn check_start_over(&self) -> Result<(), Fatal> {
        self.next_directory.map(Fatal::StartOver).map_or(Ok(()), Err)
    }

    /// See [`ConsensusInput::Recoveries`](crate::messages::ConsensusInput::Recoveries).
    pub(crate) fn take_recoveries(
        &mut self,
        log: LogView<'_>,
        from: MemberId,
        reported: &Recoveries,
    ) -> Result<(), Superseded> {
        let member = log.member();
        let recovery = reported.concerning(member).filter(|it| admit::is_valid_number(it.term));
        let Some(recovery) = recovery else { return Ok(()) };

        let is_survivor = self.is_survivor_of(log, recovery) && recovery.source != member.0;
        if is_survivor && (recovery.is_confirmed || mutants::is(Mutant::AttemptNeverExpires)) {
            self.enter_lineage(log, Arc::new(recovery.clone()));
        } else if recovery.is_confirmed
            && log.is_member(from)
            && self.is_superseded_by(log, recovery, reported)
        {
            return Err(Superseded { member, recovery: Arc::new(recovery.clone()) });
        }
        Ok(())
    }

    pub(crate) fn fork(&self, log: LogView<'_>) -> Option<Fork> {
        Fork::of(&log.tables()?.recoveries)
    }

    fn enter_lineage(&mut self, log: LogView<'_>, recovery: Arc<Recovery>) {
        let verb = if recovery.source == log.member().0 { "begins" } else { "takes part in" };
        tracing::warn!(epoch = recovery.epoch, "this member {verb} a recovery");
        match starts_over(log, &recovery) {
            true => self.next_directory = Some(DirectoryId(spare_directory(log).directory)),
            false => self.actions.push(Action::EnterLineage(recovery)),
        }
    }

    /// Whether this member may still enter the lineage of a recovery.
    fn is_survivor_of(&self, log: LogView<'_>, recovery: &Recovery) -> bool {
        Term(recovery.term).lineage() > log.lineage() && self.agrees_with(log, recovery)
    }

    /// Whether this member is a survivor, and has committed nothing that the plan has not seen.
    fn agrees_with(&self, log: LogView<'_>, recovery: &Recovery) -> bool {
        // Another recovery may have committed other entries at lower indexes.
        let has_later_term = log.committed_term().is_some_and(|term| term > recovery.agreed_term);
        recovery.agreed_index(log.member()).is_some_and(|agreed| {
            log.committed() <= agreed.0 && !has_later_term
                || starts_over(log, recovery)
                || mutants::is(Mutant::DivergedSurvivorFollows)
        })
    }

    /// Whether a confirmed recovery, which is one of `reported`, ends the history of this member.
    fn is_superseded_by(
        &self,
        log: LogView<'_>,
        recovery: &Recovery,
        reported: &Recoveries,
    ) -> bool {
        let lineage = Term(recovery.term).lineage();
        if lineage == log.lineage() {
            // The source has forgotten its first attempt in a crash, and has made the second without this member.
            return recovery.has_lost(log.member());
        }
        let recoveries = log.tables().map(|tables| &tables.recoveries);
        match recoveries.and_then(|recoveries| Some((recoveries, recoveries.all.last()?))) {
            Some((all, own)) if all.term().lineage() == log.lineage() => {
                let follows_own = reported.has_lineage(log.lineage());
                !all.has_lineage(lineage) && (follows_own || recovery.outranks(own))
            }
            // The applier is behind, and will tell which recovery this member is of.
            _ if log.lineage() > 0 && !log.waits_for_recovery() => false,
            _ => lineage > log.lineage(),
        }
    }

    fn may_be_source(&self, log: LogView<'_>) -> bool {
        let is_installing = log.lacks_state() || log.has_new_snapshot();
        log.is_member(log.member()) && !(is_installing || log.has_own_removal())
    }

    /// A request for a read has no term; its response has. A member without entries takes any later lineage.
    pub(crate) fn is_of_other_lineage(&self, log: LogView<'_>, message: &Message) -> bool {
        let is_new = log.last_index() == 0 && message.term > log.term();
        let is_other = message.term != 0 && Term(message.term).lineage() != log.lineage();
        // A term that is out of range counts as an invalid message instead.
        is_other
            && admit::is_valid_number(message.term)
            && !is_new
            && !mutants::is(Mutant::LineagesMix)
    }
}

/// See [`Position::spare_directory`](crate::recovery::Position::spare_directory). Only this run of the member knows it.
pub(crate) fn spare_directory(log: LogView<'_>) -> Registration {
    let directory = timeouts::mix(!log.config.seed).clamp(1, u64::MAX - 1);
    Registration { directory, index: 0, is_encrypted: log.config.has_encrypted_log }
}

fn starts_over(log: LogView<'_>, recovery: &Recovery) -> bool {
    recovery.directories.get(&log.member().0) == Some(&spare_directory(log))
}
