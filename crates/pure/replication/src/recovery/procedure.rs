//! Carries out a plan in rounds of requests, and decides what the operator is told.
//!
//! ```text
//! all survivors rehearse ─▶ the source begins ─▶ it is elected, and commits an entry ─▶ the survivors apply that
//! ───── nothing has changed ─────┤├───────── it expires unless it gets here ───────┤├───── it is confirmed ─────
//! ```
//!
//! The caller sends the requests and reads the clock. It may vanish at any time, because the members keep their own deadlines.

use prost::Message as _;
use state::recovery::Recovery;
use state::{MemberId, Term};

use super::{Position, Stage};

/// One attempt to carry out a plan.
#[derive(Debug)]
pub struct Procedure {
    recovery: Recovery,
    plan: u32,
    limits: Limits,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Planned,
    Rehearsing {
        since_ms: u64,
    },
    /// The source was last known to work on the plan at `heard_ms`.
    Electing {
        heard_ms: u64,
        has_begun: bool,
    },
    Applying {
        since_ms: u64,
    },
}

/// What a survivor is asked to do with a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Check the plan, write to the log, and promise to take part for a limited time.
    Rehearse,
    /// Enter the new lineage, if that promise still holds.
    Begin,
}

/// Why an attempt has not succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failed {
    #[error(
        "{0} has failed the rehearsal, and nothing was changed: it has stopped, cannot write its log, or has heard a leader. Run the \
         command again"
    )]
    Rehearsal(MemberId),
    #[error("the plan has become too old, and nothing was changed: run the command again")]
    TooLate,
    #[error("{0} has not begun it: run the command again")]
    NotBegun(MemberId),
    #[error(
        "{0} has begun it, but it has expired and will not complete: a survivor has failed, or a leader has returned. Run the command \
         again, or see \"A recovery fails\" in docs/operations/regions.md"
    )]
    Expired(MemberId),
    #[error(
        "{0} has not told whether it has completed it: keep the lost members switched off, and if `metastorectl region status` shows no \
         leader, run the command again"
    )]
    Unknown(MemberId),
}

/// How long the parts of an attempt may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// From the beginning of the survey to the end of the rehearsal.
    plan_ms: u64,
    /// For a write to the log. It is shorter than a promise, so that the promises of the faster members still hold.
    rehearsal_ms: u64,
    /// From a rehearsal to the beginning, and from there to an election.
    pub(crate) promise_ms: u64,
    /// From the beginning to the confirmation, while the source leads. An emptied survivor must first get all data.
    pub(crate) catch_up_ms: u64,
}

impl Limits {
    pub(crate) fn new(election_ms: u64) -> Limits {
        // A short election timeout makes neither disks nor new connections faster.
        let unit_ms = election_ms.max(1_000);
        Limits {
            plan_ms: 20 * unit_ms,
            rehearsal_ms: 5 * unit_ms,
            promise_ms: 10 * unit_ms,
            catch_up_ms: 90 * unit_ms,
        }
    }
}

/// Equal plans have the same id, so two commands that run at the same time do not disturb each other.
pub fn plan_id(recovery: &Recovery) -> u32 {
    crc32c::crc32c(&Recovery { kept_revisions: [].into(), ..recovery.clone() }.encode_to_vec())
}

impl Failed {
    /// Whether a survivor may have left the epoch that it was in.
    pub fn may_have_begun(self) -> bool {
        matches!(self, Failed::Expired(_) | Failed::Unknown(_))
    }
}

impl Procedure {
    pub fn new(recovery: &Recovery, election_ms: u64) -> Procedure {
        Procedure {
            recovery: recovery.clone(),
            plan: plan_id(recovery),
            limits: Limits::new(election_ms),
            phase: Phase::Planned,
        }
    }

    /// Whether the next round still changes nothing.
    pub fn is_rehearsing(&self) -> bool {
        matches!(self.phase, Phase::Planned | Phase::Rehearsing { .. })
    }

    /// The next round: each member takes its step, if it has one, and responds with its position.
    pub fn requests(&self) -> Vec<(MemberId, Option<Step>)> {
        let step = |id: u64| match self.phase {
            Phase::Planned => Some(Step::Rehearse),
            // The other survivors begin when the source asks for their votes.
            Phase::Electing { has_begun: false, .. } if id == self.recovery.source => {
                Some(Step::Begin)
            }
            _ => None,
        };
        self.recovery.survivors.keys().map(|id| (MemberId(*id), step(*id))).collect()
    }

    /// Takes the responses of a round, `now_ms` after the survey has begun. Returns `None` if it needs another round.
    pub fn take(&mut self, now_ms: u64, responses: &[Position]) -> Option<Result<(), Failed>> {
        let next = match self.phase {
            Phase::Planned => self.after_rehearsal(now_ms, now_ms, responses),
            Phase::Rehearsing { since_ms } => self.after_rehearsal(since_ms, now_ms, responses),
            Phase::Electing { heard_ms, has_begun } => {
                self.after_election(heard_ms, has_begun, now_ms, responses)
            }
            applying @ Phase::Applying { .. } => Ok(applying),
        };
        self.phase = match next {
            Ok(phase) => phase,
            Err(failed) => return Some(Err(failed)),
        };
        let Phase::Applying { since_ms } = self.phase else { return None };
        // The operator's next request may go to any of them.
        let have_all_applied = responses.iter().all(|it| self.has_applied(it));
        (have_all_applied || now_ms > since_ms + self.limits.promise_ms).then_some(Ok(()))
    }

    fn after_rehearsal(
        &self,
        since_ms: u64,
        now_ms: u64,
        responses: &[Position],
    ) -> Result<Phase, Failed> {
        let mut next = Phase::Electing { heard_ms: now_ms, has_begun: false };
        for id in self.recovery.survivors.keys() {
            let failed = Failed::Rehearsal(MemberId(*id));
            let position = responses.iter().find(|it| it.member == *id).ok_or(failed)?;
            match self.stage_of(position) {
                Some(Stage::Rehearsed | Stage::Begun) => {}
                _ if position.hears_leader => return Err(failed),
                _ if now_ms > since_ms + self.limits.rehearsal_ms => return Err(failed),
                // A member that has just started takes the request only after its first write.
                _ => next = Phase::Rehearsing { since_ms },
            }
        }
        if now_ms > self.limits.plan_ms { Err(Failed::TooLate) } else { Ok(next) }
    }

    fn after_election(
        &self,
        heard_ms: u64,
        has_begun: bool,
        now_ms: u64,
        responses: &[Position],
    ) -> Result<Phase, Failed> {
        if responses.iter().any(|it| self.has_applied(it)) {
            return Ok(Phase::Applying { since_ms: now_ms });
        }
        let id = MemberId(self.recovery.source);
        let source = responses.iter().find(|it| it.member == id.0);
        let has_begun = has_begun || source.is_some_and(|it| it.term >= self.recovery.term);
        match source.map(|it| self.stage_of(it)) {
            Some(Some(Stage::Expired)) => Err(Failed::Expired(id)),
            // Without its promise, it also rejects a request that is still on its way.
            Some(None) if !has_begun => Err(Failed::NotBegun(id)),
            _ if now_ms > self.limits.plan_ms + self.limits.catch_up_ms => Err(Failed::Unknown(id)),
            Some(Some(Stage::Begun)) => Ok(Phase::Electing { heard_ms: now_ms, has_begun }),
            _ if now_ms > heard_ms + self.limits.promise_ms => Err(Failed::Unknown(id)),
            _ => Ok(Phase::Electing { heard_ms, has_begun }),
        }
    }

    fn stage_of(&self, position: &Position) -> Option<Stage> {
        (position.plan == Some(self.plan)).then(|| position.stage())
    }

    /// Whether a member has applied the confirmation, which no crash takes back.
    fn has_applied(&self, position: &Position) -> bool {
        position.has_confirmed(Term(self.recovery.term).lineage())
            && position.epoch >= self.recovery.epoch
            && position.fork.is_none()
    }
}
