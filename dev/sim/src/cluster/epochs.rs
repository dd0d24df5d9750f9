//! Follows the histories of a cluster across recoveries.
//!
//! ```text
//! lineage 0   1 … 97 98 99 100' 101'      the lost members may go on
//! lineage 3          98 99 recovery 101   becomes the present with its first entry after the recovery
//! ```
//!
//! Each member is compared with the history of its lineage. Clients use only the present one. When that changes, what they have
//! seen is checked against the former one, and they begin again. Watchers and leases continue.

use std::collections::BTreeMap;

use replication::identity::Superseded;
use replication::recovery::{Failed, Position};
use state::recovery::Recovery;
use state::{MemberId, Term};

use super::clients::Client;
use super::keyspaces::Observed;
use super::report::Rare;
use super::{Cluster, Event, Run};
use crate::checks::Violation;
use crate::checks::leases::Promise;

/// Every member gets the report of another one within this time, almost certainly.
const REPORTS_MS_MAX: u64 = 40_000;

/// The recoveries that the operator has planned, by lineage.
#[derive(Debug, Default)]
pub(super) struct Epochs(BTreeMap<u64, Attempt>);

#[derive(Debug)]
struct Attempt {
    recovery: Recovery,
    /// The highest commit index of a survivor in the plan.
    committed: u64,
    /// The history that this index is about.
    parent: u64,
    begun_ms: u64,
    is_confirmed: bool,
    /// What the command has reported, if it has failed.
    failure: Option<Failed>,
    /// The run of the source in which it has begun.
    run: Option<Run>,
}

impl Cluster {
    /// The operator has made this plan.
    pub(super) fn expect_recovery(&mut self, recovery: &Recovery, positions: &[Position]) {
        let survivors = positions.iter().filter(|it| recovery.survivors.contains_key(&it.member));
        let commits = survivors.filter_map(|it| {
            let lineage = it.term_at(it.committed)?.lineage();
            (lineage == self.committed.lineage_of(MemberId(it.member)))
                .then_some((lineage, it.committed))
        });
        let (parent, committed) = commits.max().unwrap_or_default();
        let (recovery, begun_ms) = (recovery.clone(), self.now_ms);
        let attempt = Attempt {
            recovery,
            committed,
            parent,
            begun_ms,
            is_confirmed: false,
            failure: None,
            run: None,
        };
        // A plan from a position that is out of date is rejected by its source.
        let lineage = Term(attempt.recovery.term).lineage();
        if !self.committed.has_lineage(lineage) {
            self.epochs.0.insert(lineage, attempt);
        }
    }

    /// What the command reports must be what has happened, and must stay so.
    pub(super) fn note_outcome(
        &mut self,
        recovery: &Recovery,
        outcome: Result<(), Failed>,
    ) -> Result<(), Violation> {
        let lineage = Term(recovery.term).lineage();
        let attempt = self.epochs.0.get_mut(&lineage).expect("it was planned");
        attempt.failure = outcome.err();
        if outcome.is_ok() && !attempt.is_confirmed {
            return Err(format!(
                "the recovery of lineage {lineage} is reported, but not confirmed"
            ));
        }
        self.check_failure(lineage)
    }

    /// Only the process that has begun a recovery may lead before it is confirmed. Any other could do so at any later time.
    pub(super) fn check_new_leader(&self, run: Run) -> Result<(), Violation> {
        let position =
            self.members[&run.member].running.as_ref().expect("it leads").consensus.position();
        match position.term_at(position.committed).filter(|term| term.is_of_recovery()) {
            Some(term) if self.epochs.0[&term.lineage()].run != Some(run) => {
                Err(format!("{} continues an interrupted recovery by itself", run.member))
            }
            _ => Ok(()),
        }
    }

    fn check_failure(&self, lineage: u64) -> Result<(), Violation> {
        let attempt = &self.epochs.0[&lineage];
        match attempt.failure {
            Some(Failed::Expired(_)) if attempt.is_confirmed => {
                Err(format!("the expired recovery of lineage {lineage} completes"))
            }
            Some(failed) if !failed.may_have_begun() && self.committed.has_lineage(lineage) => {
                Err(format!("lineage {lineage} begins, but the command says: {failed}"))
            }
            _ => Ok(()),
        }
    }

    /// The lineage that a running member has entered.
    pub(super) fn lineage_of(&self, id: MemberId) -> Option<u64> {
        Some(self.members[&id].running.as_ref()?.consensus.status().term.lineage())
    }

    pub(super) fn is_in_present(&self, id: MemberId) -> bool {
        self.committed.lineage_of(id) == self.committed.present()
    }

    /// Finds the history of a running member, before it applies anything.
    pub(super) fn follow_lineage(&mut self, id: MemberId) -> Result<(), Violation> {
        let Some(running) = &self.members[&id].running else { return Ok(()) };
        let lineage = running.consensus.status().term.lineage();
        if lineage == self.committed.lineage_of(id) {
            return Ok(());
        }
        if !self.committed.has_lineage(lineage) {
            if running.consensus.last_entry().term.lineage() != lineage {
                // It waits for a source that has applied nothing yet.
                return Ok(());
            }
            let run = self.run_of(id);
            let attempt = self.epochs.0.get_mut(&lineage).expect("it was planned");
            attempt.run = Some(run);
            self.committed.fork(attempt.parent, attempt.committed, id, lineage)?;
            self.check_failure(lineage)?;
        }
        self.committed.enter(id, lineage);
        self.forget_requests(id);
        self.move_watchers_of(id)
    }

    /// A history becomes the present one when a majority of its survivors has committed an entry.
    pub(super) fn note_new_epoch(&mut self, id: MemberId) -> Result<(), Violation> {
        let (lineage, present) = (self.committed.lineage_of(id), self.committed.present());
        let present_ms = self.epochs.0.get(&present).map_or(0, |it| it.begun_ms);
        let Some(attempt) = self.epochs.0.get_mut(&lineage) else { return Ok(()) };
        if attempt.is_confirmed || self.committed.last_term_of(lineage) <= attempt.recovery.term {
            return Ok(());
        }
        attempt.is_confirmed = true;
        let begun_ms = attempt.begun_ms;
        self.check_failure(lineage)?;
        if begun_ms > present_ms {
            self.report.rare.add(if present == 0 { Rare::Recovered } else { Rare::RecoveredAgain });
            self.begin_epoch(lineage, begun_ms)?;
        }
        self.fence_rivals();
        Ok(())
    }

    fn begin_epoch(&mut self, lineage: u64, begun_ms: u64) -> Result<(), Violation> {
        self.running().into_iter().for_each(|id| self.forget_requests(id));
        self.check_operations()?;
        self.clients.fill_with(Client::default);
        let last_lease = self.observed.values().map(|it| it.last_lease).max().unwrap_or(0);
        self.observed.clear();
        self.committed.make_present(lineage);
        self.committed.keyspaces_mut().take_expired();
        for (keyspace, model) in self.committed.keyspaces().models() {
            let mut observed = Observed { last_lease, ..Observed::default() };
            for (lease, ttl_ms) in model.lifetimes() {
                let drift_ms = ttl_ms * self.settings.clock_drift / 1_000;
                let promise =
                    Promise { called_ms: begun_ms, answered_ms: self.now_ms, ttl_ms, drift_ms };
                observed.leases.promised(lease, promise);
            }
            self.observed.insert(keyspace, observed);
        }
        Ok(())
    }

    /// If two recoveries have lost each other's source, no member can tell which was the later one. The operator must stop the other.
    fn fence_rivals(&mut self) {
        let present = self.committed.present();
        let source = self.epochs.0[&present].recovery.source;
        for (lineage, attempt) in &self.epochs.0 {
            let is_rival = attempt.is_confirmed
                && !self.committed.descends(present, *lineage)
                && !attempt.recovery.survivors.contains_key(&source);
            if is_rival {
                let members = self.members.keys().copied();
                self.fenced.extend(members.filter(|id| self.committed.lineage_of(*id) == *lineage));
            }
        }
        if !self.fenced.is_empty() {
            self.after(0, Event::Fence);
        }
    }

    /// A member stops, or does not start, because of a recovery.
    pub(super) fn superseded(&mut self, proof: &Superseded) -> Result<(), Violation> {
        let (id, lineage) = (proof.member, Term(proof.recovery.term).lineage());
        let confirms = |(later, attempt): (&u64, &Attempt)| {
            attempt.is_confirmed && self.committed.descends(*later, lineage)
        };
        if !self.epochs.0.iter().any(confirms) {
            return Err(format!("{id} stops for the failed recovery of lineage {lineage}"));
        }
        let present = self.committed.present();
        let is_lost = lineage == present && proof.recovery.has_lost(id);
        if self.lineage_of(id) == Some(present) && !is_lost {
            return Err(format!("{id} of the present epoch stops for lineage {lineage}"));
        }
        self.report.rare.add(Rare::Superseded);
        self.switch_off(id);
        Ok(())
    }

    /// It does not start again.
    pub(super) fn switch_off(&mut self, id: MemberId) {
        self.member(id).is_retired = true;
        self.stopped(id);
    }

    /// A member that a recovery has lost must stop once it reaches a member that it knows. The operator stops the others.
    pub(super) fn check_lost_members_stop(&mut self) -> Result<(), Violation> {
        let end_ms = self.now_ms + REPORTS_MS_MAX;
        while let Some(id) = self.running().into_iter().find(|id| self.can_learn_of_loss(*id)) {
            if self.now_ms > end_ms {
                return Err(format!("the lost {id} does not stop: {}", self.describe()));
            }
            self.run_until(self.now_ms + 500)?;
        }
        let present = Some(self.committed.present());
        let Some(leader) = self.leader() else { return Ok(()) };
        for id in self.running() {
            let is_listed = self.tables_of(leader).is_some_and(|it| it.members.get(id).is_some());
            if !is_listed && self.lineage_of(id) != present {
                self.switch_off(id);
            }
        }
        Ok(())
    }

    fn can_learn_of_loss(&self, id: MemberId) -> bool {
        let own = self.members[&id].running.as_ref().expect("it runs").consensus.position();
        let lineage = Term(own.term).lineage();
        // One that waits for another recovery cannot compare the two.
        let waits = own.last_term().lineage() < lineage;
        let mut known = own.voters.iter().chain(&own.learners).copied().map(MemberId);
        !waits
            && !self.is_in_present(id)
            && known.any(|other| {
                let tables = self.tables_of(other).filter(|_| self.is_in_present(other));
                tables.is_some_and(|tables| tables.recoveries.loss_of(id).is_some())
            })
    }
}
