//! The end of a run: all faults end, and the cluster must recover by itself.
//!
//! It must find a leader, take writes at each member, respond to its clients, and bring all members to the same state. If the membership has changed during
//! the run, it must also take another member. If it lacks its keyspaces, it must take the upgrade and create them.

use state::command::{Operation, Range};
use state::{FormatLevel, MemberId};

use super::clients::Client;
use super::report::Fault;
use super::watchers::Watcher;
use super::{Cluster, Event, Member, Waiting};
use crate::checks::Violation;

/// How long a healed cluster may take until all is well, in milliseconds.
const RECOVERY_MS_MAX: u64 = 60_000;
/// Clients continue for so long after the faults, so that the healed cluster has something to do.
const HEALED_WORK_MS: u64 = 5_000;
/// The same in keyspaces that were created after the recovery.
const LATE_WORK_MS: u64 = 1_000;

impl Cluster {
    pub(super) fn recover(&mut self) -> Result<(), Violation> {
        self.is_healed = true;
        self.healed_ms = self.now_ms;
        self.clients_end_ms = self.now_ms + HEALED_WORK_MS;
        self.network.heal();
        let is_disaster = self.settings.faults.contains(&Fault::Disaster);
        if !is_disaster {
            self.down.clear();
        }
        for member in self.members.values_mut() {
            member.disk.full = false;
            member.resume(self.now_ms);
        }
        self.end_pauses();
        for id in self.members.keys().copied().collect::<Vec<_>>() {
            self.start(id)?;
        }
        if is_disaster {
            self.finish_recovery()?;
        }
        self.write_through_each_member()?;
        self.wait_until_calm("the healed cluster")?;
        if self.settings.changes_membership || is_disaster {
            self.new_voter();
            self.wait_until_calm("the cluster with another member")?;
        }
        if self.settings.has_keyspaces && !self.has_all_keyspaces() {
            self.create_keyspaces()?;
        }
        self.try_regions()?;
        self.try_thin_link()
    }

    fn create_keyspaces(&mut self) -> Result<(), Violation> {
        let begun_ms = self.now_ms;
        self.settings.upgrade_ms = begun_ms;
        while !self.has_all_keyspaces() {
            if self.now_ms > begun_ms + RECOVERY_MS_MAX {
                return Err(format!("the keyspaces are not created: {}", self.describe()));
            }
            self.run_until(self.now_ms + 500)?;
        }
        self.clients_end_ms = self.now_ms + LATE_WORK_MS;
        (0..self.clients.len()).for_each(|at| self.after(0, Event::Client(at)));
        self.run_until(self.clients_end_ms)?;
        self.wait_until_calm("the cluster with keyspaces")
    }

    /// The number of promised leases that have not ended.
    fn open_leases(&self) -> usize {
        let open = self.committed.keyspaces().serving().filter_map(|(id, model)| {
            Some(self.observed.get(&id)?.leases.open().filter(|it| model.has_lease(*it)).count())
        });
        open.sum()
    }

    /// Each member must take a write, whatever it has been told before.
    fn write_through_each_member(&mut self) -> Result<(), Violation> {
        let begun_ms = self.now_ms;
        self.unprobed = self.members.keys().copied().collect();
        while self.now_ms < begun_ms + RECOVERY_MS_MAX {
            let present: Vec<MemberId> = self.present_members().map(|member| member.id).collect();
            if self.leader().is_some() && !present.iter().any(|id| self.unprobed.contains(id)) {
                return Ok(());
            }
            for id in self.serving().into_iter().filter(|id| present.contains(id)) {
                if self.unprobed.contains(&id) && self.members[&id].running.is_some() {
                    self.propose(id, Operation::Range(Range::default()), Some(Waiting::Probe))?;
                }
            }
            self.run_until(self.now_ms + 500)?;
        }
        Err(format!(
            "{:?} take no writes in the healed cluster: {}",
            self.unprobed,
            self.describe()
        ))
    }

    pub(super) fn wait_until_calm(&mut self, what: &str) -> Result<(), Violation> {
        let begun_ms = self.now_ms;
        while self.now_ms < begun_ms + RECOVERY_MS_MAX {
            self.run_until(self.now_ms + 500)?;
            if self.now_ms > begun_ms + RECOVERY_MS_MAX / 2 {
                self.stop_uninformed_members();
            }
            if self.leader().is_some() && self.is_calm() {
                return Ok(());
            }
        }
        Err(format!("{what} does not recover: {}", self.describe()))
    }

    /// The operator stops removed members that cannot learn of their removal: they do not know the leader, or its release shows no record.
    fn stop_uninformed_members(&mut self) {
        let Some(leader) = self.leader() else { return };
        let is_older = self.members[&leader].highest_level == FormatLevel::FIRST;
        let present: Vec<MemberId> = self.present_members().map(|member| member.id).collect();
        for id in self.running().into_iter().filter(|id| !present.contains(id)) {
            let report = self.members[&id].report().expect("it runs");
            if is_older || report.member(leader).is_none() {
                self.member(id).is_retired = true;
                self.stopped(id);
            }
        }
    }

    pub(super) fn describe(&self) -> String {
        let states = self.members.values().filter(|member| !member.is_retired).map(|member| {
            let running = member.running.as_ref().map(|running| {
                let applied = running.applier.state().applied();
                (
                    running.status,
                    applied,
                    running.consensus.last_entry().index,
                    running.consensus.repair_status().wait,
                )
            });
            format!("{}: {running:?}", member.id)
        });
        let states: Vec<String> = states.collect();
        let pending = self.clients.iter().filter(|client| !client.is_idle()).count();
        let next: Vec<i64> = self.watchers.iter().map(Watcher::next).collect();
        let keyspaces = self.committed.keyspaces().serving();
        let revisions: Vec<_> = keyspaces.map(|(id, model)| (id.0, model.revision())).collect();
        let leases = self.open_leases();
        format!(
            "{} entries, revisions {revisions:?}, {pending} clients wait, watchers at {next:?}, {leases} leases, {:?} to be replaced: {}",
            self.committed.last(),
            self.damaged,
            states.join("; ")
        )
    }

    /// Those that the newest membership names.
    pub(super) fn present_members(&self) -> impl Iterator<Item = &Member> + Clone {
        let leader = self.leader().and_then(|leader| self.members[&leader].running.as_ref());
        let tables = leader.map(|leader| leader.applier.state().tables());
        self.members.values().filter(move |member| {
            tables.is_none_or(|tables| tables.members.get(member.id).is_some())
        })
    }

    /// Whether nothing is left to do: all members have applied everything, clients and watchers have their answers.
    fn is_calm(&self) -> bool {
        let last = self.committed.last();
        let members = self.present_members();
        let have_applied = members.clone().all(|member| {
            let running = member.running.as_ref();
            let state = running.map(|running| running.applier.state());
            state.is_some_and(|state| state.applied().0 == last && !state.is_unloaded())
        });
        let is_present = |id: MemberId| members.clone().any(|member| member.id == id);
        let keyspaces = self.committed.keyspaces();
        let are_answered = self.clients.iter().all(Client::is_idle);
        let have_seen = self.watchers.iter().all(|watcher| watcher.has_seen_all(&self.committed));
        // A sole voter has nobody to get a state from.
        let is_replacing = members.clone().filter_map(|it| it.running.as_ref()).any(|it| {
            it.consensus.repair_status().cause.is_some() && it.consensus.position().voters.len() > 1
        });
        have_applied
            && !is_replacing
            && self.damaged.is_none()
            && self.impostor.is_none()
            && self.are_repairs_complete()
            && self.newcomer.is_none_or(is_present)
            && are_answered
            && have_seen
            && self.open_leases() == 0
            && keyspaces.serving().all(|(_, model)| !model.is_deleting())
    }
}
