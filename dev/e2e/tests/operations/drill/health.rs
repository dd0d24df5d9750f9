//! Waits for full health: every member is ready, has its id, name and role, takes writes, and reports no alarm.
//!
//! The only help is `repair allow`, for a member that names this command after the budget is used up. Nobody restarts a process.

use std::collections::{BTreeMap, BTreeSet};

use super::client::{Client, DEFAULT};
use super::run::{Drill, Role, until};
use super::verdicts::Verdict;

/// What `/readyz` names when the budget is used up.
pub(super) const ALLOW: &str = "repair allow";

impl Drill {
    pub(super) fn wait_for_health(&mut self) {
        let mut allowed = BTreeSet::new();
        until("full health", || {
            let mut unready = Vec::new();
            for number in self.members() {
                self.must_run(number);
                let Err(reason) = self.machines.probe(number, "/readyz") else { continue };
                if reason.contains(ALLOW) && allowed.insert(number) {
                    let (budget, id) = (&self.budget, self.ids[&number]);
                    assert!(budget.may_need_person(id), "within {budget:?}: {reason}");
                    self.insist(&format!("{ALLOW} m{number}"), &[]);
                }
                unready.push(reason);
            }
            if unready.is_empty() { self.check_members() } else { Err(unready.join("; ")) }
        });
        self.journal.note("healthy");
    }

    pub(super) fn must_run(&self, number: u16) {
        if self.machines.has_ended(number) {
            let log = self.machines.log(number);
            panic!("m{number} has ended: {}", log.lines().last().unwrap_or_default());
        }
    }

    pub(super) fn check_members(&mut self) -> Verdict {
        for number in self.members() {
            let client = self.machines.client(number);
            let role = |is_learner| if is_learner { Role::Standby } else { Role::Voter };
            let listed: BTreeMap<String, Role> =
                client.members()?.into_iter().map(|it| (it.name, role(it.is_learner))).collect();
            if listed != self.roles.iter().map(|(it, role)| (format!("m{it}"), *role)).collect() {
                return Err(format!("m{number} lists {listed:?} instead of {:?}", self.roles));
            }
            let status = client.status()?;
            let id = status.header.expect("a header").member_id;
            if *self.ids.entry(number).or_insert(id) != id {
                return Err(format!("m{number} has another id than before: {id:x}"));
            }
            if !status.errors.is_empty() {
                return Err(format!("m{number} reports {:?}", status.errors));
            }
            self.load.write(client, DEFAULT)?;
        }
        Ok(())
    }

    /// Waits until the cluster has acknowledged a write in each keyspace, despite the faults that last.
    pub(super) fn wait_for_writes(&self) {
        for keyspace in self.load.keyspaces() {
            self.ask("a write", |client| self.load.write(client, &keyspace));
        }
    }

    /// Sends a request to the reachable members in turn, until it succeeds.
    pub(super) fn ask<T>(&self, what: &str, send: impl Fn(&Client) -> Result<T, String>) -> T {
        let mut members = self.reachable().into_iter().cycle();
        until(what, || send(self.machines.client(members.next().expect("a member runs"))))
    }

    /// Notes a fault after which this member may need a repair.
    pub(super) fn charge(&mut self, number: u16) {
        self.budget.charge(self.ids[&number], self.roles[&number], self.voters().len());
    }
}
