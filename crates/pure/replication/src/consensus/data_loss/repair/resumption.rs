//! Continues from the newest log when too many members are fenced to elect a leader, as after a restore of all volumes.
//!
//! ```text
//! a  … 97            fenced ─┐
//! b  … 97 98         fenced ─┼─ every member responds ─▶ c asks for their votes, and registers their directories
//! c  … 97 98 99 100 ─────────┘
//! ```
//!
//! No member has an entry that this loses. One silent member, one lost log or one newer learner leaves the decision to a person.

use std::collections::BTreeMap;

use state::MemberId;
use state::mutants::{self, Mutant};
use state::repair::{Cause, DirectoryId};

use super::Repair;
use super::conditions::Heard;
use crate::consensus::data_loss::log_view::{Action, LogView};

/// Election timeouts in which the voter with the longest log begins an election. It may be unable to win one.
const YIELD_ELECTIONS_MAX: usize = 3;

impl Repair {
    /// Decides once a tick whether all members continue from this log. A leader keeps its decision until that is applied.
    pub(super) fn plan_resumption(&mut self, log: LogView<'_>) {
        if log.is_leader() {
            return;
        }
        let was_resuming = !std::mem::take(&mut self.resumed).is_empty();
        if !log.config.auto_repair || log.hears_leader() || log.may_add_member() {
            return;
        }
        let Some(all) = self.conditions_of_all(log).filter(|all| self.should_resume(log, all))
        else {
            return;
        };
        self.resumed = all.iter().map(|(id, heard)| (*id, heard.evidence.sender)).collect();
        if !was_resuming {
            tracing::warn!(
                "most members have older copies of their data: all continue from this one, which is the newest; writes after \
                 it was made are lost"
            );
        }
        // A fenced member may have forgotten its vote in any term that another one knows.
        let term = all.values().map(|heard| heard.condition.term).max().unwrap_or(0);
        if term > log.term() {
            self.actions.push(Action::Follow(term));
        }
    }

    /// Whether this member has had no leader since its startup, and hears a voter with a longer log. If all have started from
    /// copies, the end of that log may be acknowledged, although no copy says that it is committed.
    pub(super) fn yields_first_election(&self, log: LogView<'_>) -> bool {
        let own = log.last_entry();
        let is_longer = |Heard { condition, evidence }: &Heard| {
            !evidence.is_fenced && (condition.last_term, condition.last) > (own.term.0, own.index.0)
        };
        !log.liveness.has_had_leader()
            && self.yielded_ticks < YIELD_ELECTIONS_MAX * log.config.election_ticks
            && log
                .voters()
                .iter()
                .any(|voter| self.heard_from(MemberId(*voter)).is_some_and(is_longer))
    }

    /// `None` if a member is silent.
    fn conditions_of_all(&self, log: LogView<'_>) -> Option<BTreeMap<MemberId, Heard>> {
        let members = log.members().map(|(id, _)| id);
        let conditions = members.map(|id| match id == log.member() {
            true => Some((id, self.own_condition(log, id))),
            false => Some((id, self.heard_from(id)?.clone())),
        });
        conditions.filter(|it| it.is_some() || !mutants::is(Mutant::ResumesWithoutAll)).collect()
    }

    fn should_resume(&self, log: LogView<'_>, all: &BTreeMap<MemberId, Heard>) -> bool {
        let is_sound = |heard: &Heard| {
            let has_log = !heard.evidence.is_fenced || heard.cause() == Some(Cause::Outdated);
            let has_id = heard.evidence.sender.directory != DirectoryId::MISSING.0;
            has_log
                && has_id
                && !heard.condition.hears_leader
                && self.has_history_of(log, &heard.evidence)
        };
        let voters = log.voters();
        let newest = all.iter().max_by_key(|(id, Heard { condition, evidence })| {
            (condition.last_term, condition.last, voters.contains(&id.0), !evidence.is_fenced)
        });
        let committed = all.values().map(|heard| heard.evidence.committed.index.0).max();
        let voting =
            || all.iter().filter(|(id, it)| voters.contains(&id.0) && !it.evidence.is_fenced);
        let can_elect = voting().count() * 2 > voters.len()
            && voting().any(|(_, heard)| Some(heard.condition.last) >= committed);
        // Only a member that this log does not know can have fenced one that is alone.
        let knows_all = all.len() > 1 && self.callers(log).all(|id| all.contains_key(&id));
        !can_elect
            && knows_all
            && all.values().all(is_sound)
            && newest.is_some_and(|(id, _)| *id == log.member() && voters.contains(&id.0))
    }
}
