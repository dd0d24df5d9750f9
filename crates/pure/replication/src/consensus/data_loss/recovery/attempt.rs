//! The limited time in which a member takes part in a recovery that is not confirmed.
//!
//! ```text
//! Rehearse ─▶ promised ── Begin, or a message of the source ──▶ begun ── the source commits as a leader ──▶ confirmed
//!                └▶ forgotten                                     └▶ expired
//! ```
//!
//! An attempt ends with its time, with a message of the old leader, and with the process: it is only in memory. Until the
//! confirmation only the source may lead, and only during its attempt. So nothing that starts or returns later completes it.

use std::sync::Arc;

use raft::StateRole;
use state::mutants::{self, Mutant};
use state::recovery::Recovery;
use state::{MemberId, Term};

use super::Recovering;
use crate::consensus::data_loss::log_view::{Action, LogView};
use crate::consensus::raft_adapter::admit;
use crate::consensus::raft_adapter::wire::{Message, MessageType};
use crate::recovery::{Limits, Stage, Step, plan_id};

/// The last plan that this member has accepted. Times count from its startup, and go on while the process is paused.
#[derive(Debug)]
pub(super) struct Attempt {
    recovery: Arc<Recovery>,
    plan: u32,
    stage: Stage,
    /// The log record of the rehearsal.
    record: u64,
    /// When this member has promised, or has begun.
    since_ms: u64,
    turn_ms: u64,
    /// The last lineage of this member that has had a confirmed leader.
    former_lineage: u64,
}

impl Attempt {
    fn is_promise(&self) -> bool {
        matches!(self.stage, Stage::Writing | Stage::Rehearsed)
    }
}

impl Recovering {
    /// The last plan that this member has accepted, and how far it is with it.
    pub(crate) fn stage(&self) -> Option<(u32, Stage)> {
        self.attempt.as_ref().map(|attempt| (attempt.plan, attempt.stage))
    }

    /// See [`ConsensusInput::RecoveryStep`](crate::messages::ConsensusInput::RecoveryStep).
    pub(crate) fn take_recovery_step(
        &mut self,
        log: LogView<'_>,
        step: Step,
        recovery: &Arc<Recovery>,
        next_record: u64,
    ) {
        if step == Step::Rehearse && self.may_begin(log, recovery) {
            self.end_attempt(log);
            self.actions.push(Action::Write);
            self.attempt = Some(Attempt {
                recovery: Arc::clone(recovery),
                plan: plan_id(recovery),
                stage: Stage::Writing,
                record: next_record,
                since_ms: log.running_ms(),
                turn_ms: log.running_ms(),
                former_lineage: self
                    .fork(log)
                    .map_or(Term(recovery.agreed_term).lineage(), |it| it.lineage),
            });
        }
        if step == Step::Begin {
            self.keep_promise(log, recovery);
        }
    }

    /// A message of the source makes a survivor begin, and one of the old leader ends its attempt.
    pub(crate) fn note_for_attempt(&mut self, log: LogView<'_>, message: &Message) {
        let Some(attempt) = &self.attempt else { return };
        let lineage = Term(message.term).lineage();
        let is_of_leader =
            matches!(message.get_msg_type(), MessageType::MsgHeartbeat | MessageType::MsgAppend);
        if attempt.is_promise()
            && message.from == attempt.recovery.source
            && lineage == Term(attempt.recovery.term).lineage()
        {
            self.keep_promise(log, &Arc::clone(&attempt.recovery));
        } else if is_of_leader && lineage == attempt.former_lineage {
            self.end_attempt(log);
        }
    }

    /// Begins, or takes the promise back for good.
    fn keep_promise(&mut self, log: LogView<'_>, recovery: &Arc<Recovery>) {
        let promise = self.attempt.take_if(|it| it.is_promise() && it.plan == plan_id(recovery));
        let Some(promise) = promise.filter(|_| self.may_begin(log, recovery)) else { return };
        self.attempt = Some(Attempt { stage: Stage::Begun, since_ms: log.running_ms(), ..promise });
        self.enter_lineage(log, Arc::clone(recovery));
    }

    fn may_begin(&self, log: LogView<'_>, recovery: &Recovery) -> bool {
        admit::is_valid_number(recovery.term)
            && self.is_survivor_of(log, recovery)
            && !log.hears_leader()
            && (recovery.source != log.member().0 || self.may_be_source(log))
    }

    /// Comes before the inputs of a turn: a vote that has waited for a paused process must find the attempt expired.
    pub(crate) fn advance_attempt(&mut self, log: LogView<'_>, synced_record: u64) {
        let Some(attempt) = &mut self.attempt else { return };
        if attempt.stage == Stage::Writing && synced_record >= attempt.record {
            attempt.stage = Stage::Rehearsed;
        }
        let limits = Limits::new(log.config.election_ticks as u64 * log.config.tick_ms);
        let now_ms = log.running_ms();
        // Raft notices a lost quorum only while it gets ticks.
        let was_paused =
            now_ms - std::mem::replace(&mut attempt.turn_ms, now_ms) > limits.promise_ms;
        let has_leader = log.leader() == Some(MemberId(attempt.recovery.source))
            && attempt.stage == Stage::Begun;
        let limit_ms =
            if has_leader && !was_paused { limits.catch_up_ms } else { limits.promise_ms };
        if now_ms > attempt.since_ms + limit_ms {
            self.end_attempt(log);
        }
    }

    fn end_attempt(&mut self, log: LogView<'_>) {
        let Some(attempt) =
            self.attempt.take().filter(|it| !it.is_promise() && self.is_unconfirmed(log))
        else {
            return;
        };
        if attempt.stage == Stage::Begun {
            tracing::warn!(
                epoch = attempt.recovery.epoch,
                "a recovery has expired: run `metastorectl recover` again, or replace this member if its cluster has returned"
            );
        }
        self.attempt = Some(Attempt { stage: Stage::Expired, ..attempt });
        if log.role() != StateRole::Follower && self.waits_for_confirmation(log) {
            self.actions.push(Action::Follow(log.term()));
        }
    }

    /// The source has no rival, so it needs no election timeout. That shortens the time in which a failure leaves a trace.
    pub(crate) fn campaign_as_source(&mut self, log: LogView<'_>) {
        let has_no_votes = matches!(log.role(), StateRole::Follower | StateRole::PreCandidate);
        if has_no_votes
            && self.is_source(log)
            && self.is_unconfirmed(log)
            && log.applied() >= log.committed()
        {
            self.actions.push(Action::Campaign);
        }
    }

    /// Whether this member must not lead, because that would confirm a recovery that nobody waits for.
    pub(crate) fn waits_for_confirmation(&self, log: LogView<'_>) -> bool {
        log.waits_for_recovery()
            || self.is_unconfirmed(log)
                && !self.is_source(log)
                && !mutants::is(Mutant::AttemptNeverExpires)
    }

    fn is_source(&self, log: LogView<'_>) -> bool {
        self.attempt
            .as_ref()
            .is_some_and(|it| it.stage == Stage::Begun && it.recovery.source == log.member().0)
    }

    /// Whether this member has entered a lineage, and has committed no entry of a leader of it.
    fn is_unconfirmed(&self, log: LogView<'_>) -> bool {
        let first = Term::first_of_lineage(log.lineage()).0;
        first > 0 && log.committed_term().is_some_and(|term| term <= first)
    }
}
