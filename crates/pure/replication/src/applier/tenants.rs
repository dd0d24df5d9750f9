//! The watch hubs and lessors of the tenants, and the commands that the leader proposes for them.
//!
//! A turn visits a tenant only if it has changed, has got a keep-alive, or is due: a lease may have ended, or a command must be
//! proposed again.

use std::collections::{BTreeMap, BTreeSet};

use state::command::Operation;
use state::lease::Leases;
use state::tenant::{Deletion, Tenant, TenantChanges};
use state::{ClusterTime, KeyspaceId, LogIndex, Revision, State};
use watch::WatchHub;

use super::{Applier, ApplierOutputs, watchers};
use crate::lessor::{KeepAlive, Lessor};
use crate::limits::{OWN_COMMAND_PAUSE_MS, OWN_COMMAND_RETRY_MS};
use crate::messages::{ApplierOutput, DeletedTenants};

/// The shortest time until a tenant is due again, in milliseconds. A lease may outlive its deadline by seconds.
const VISIT_INTERVAL_MS: u64 = 50;

#[derive(Default)]
pub(super) struct Tenants {
    /// Created with the first watcher.
    hubs: BTreeMap<KeyspaceId, WatchHub>,
    /// Only a leader has them.
    duties: BTreeMap<KeyspaceId, Duties>,
    /// To be visited at the end of this turn.
    touched: BTreeSet<KeyspaceId>,
    /// The times of `Duties::due`, in order.
    due: BTreeSet<(ClusterTime, KeyspaceId)>,
    /// The log has refused a command of this member since the last visits.
    has_refusal: bool,
}

/// What a leader does for a tenant.
#[derive(Default)]
struct Duties {
    lessor: Lessor,
    step: Option<ProposedStep>,
    due: Option<ClusterTime>,
}

/// The step of a deletion that was proposed last, and the state of the deletion then.
#[derive(Clone, Copy)]
struct ProposedStep {
    begun: LogIndex,
    deleted: u32,
    retry: ClusterTime,
}

impl Tenants {
    /// The hub of a tenant that is at this revision.
    pub(super) fn hub(&mut self, id: KeyspaceId, revision: Revision) -> &mut WatchHub {
        self.hubs.entry(id).or_insert_with(|| WatchHub::new(revision))
    }

    pub(super) fn existing_hub(&mut self, id: KeyspaceId) -> Option<&mut WatchHub> {
        self.hubs.get_mut(&id)
    }

    /// The lessor of a tenant, which leads like that of `default`. The tenant is visited in this turn.
    pub(super) fn lessor(&mut self, id: KeyspaceId, default: &Lessor) -> &mut Lessor {
        self.touched.insert(id);
        let lessor = &mut self.duties.entry(id).or_default().lessor;
        lessor.lead_like(default);
        lessor
    }

    pub(super) fn refused(&mut self) {
        self.has_refusal = true;
    }

    /// Forgets the duties of the former term. All tenants are visited in this turn.
    pub(super) fn restart_duties(&mut self, state: &State) {
        (self.duties, self.due) = Default::default();
        self.touch_all(state);
    }

    fn touch_all(&mut self, state: &State) {
        self.touched.extend(state.tables().catalog.tenants().map(|tenant| tenant.keyspace_id()));
    }

    /// The state has been replaced by a snapshot.
    pub(super) fn replaced(&mut self, state: &State, outputs: &mut dyn ApplierOutputs) {
        for (id, hub) in &mut self.hubs {
            let Some(keyspace) = state.keyspace(*id) else { continue };
            for (stream, input) in hub.replaced(keyspace.revision()) {
                outputs.mark_lagging(stream, input);
            }
        }
        self.touch_all(state);
    }

    /// Gives the changes of a turn to the watchers.
    pub(super) fn publish(
        &mut self,
        state: &State,
        changes: Vec<TenantChanges>,
        deleted: Vec<Tenant>,
        outputs: &mut dyn ApplierOutputs,
    ) {
        for TenantChanges { id, revision, events, unlisted, has_new_permissions, alarms } in changes
        {
            self.touched.insert(id);
            if let Some(alarms) = alarms {
                outputs.emit(ApplierOutput::AlarmsChanged(alarms));
            }
            let Some(hub) = self.hubs.get_mut(&id) else { continue };
            if let (Some(events), Some(keyspace)) = (events, state.keyspace(id)) {
                watchers::inform(hub, keyspace, events, unlisted, outputs);
            } else {
                for (stream, input) in hub.replaced(revision) {
                    outputs.mark_lagging(stream, input);
                }
            }
            if has_new_permissions {
                outputs.emit(ApplierOutput::PermissionsChanged(id));
            }
        }
        if deleted.is_empty() {
            return;
        }
        for id in deleted.iter().map(Tenant::id) {
            self.hubs.remove(&id);
            self.touched.insert(id);
        }
        outputs.emit(ApplierOutput::Discard(DeletedTenants(deleted)));
    }

    /// Appends the commands that are due, each wrapped for its tenant.
    fn visit(
        &mut self,
        state: &State,
        default: &Lessor,
        now: ClusterTime,
        commands: &mut Vec<Operation>,
    ) {
        if std::mem::take(&mut self.has_refusal) {
            // It is not known whose command it was.
            for (id, duties) in &mut self.duties {
                duties.refused(now);
                self.touched.insert(*id);
            }
        }
        self.touched.extend(self.due.iter().take_while(|(due, _)| *due <= now).map(|(_, id)| id));
        while let Some(id) = self.touched.pop_first() {
            if let Some(due) = self.duties.get(&id).and_then(|duties| duties.due) {
                self.due.remove(&(due, id));
            }
            let has_duties =
                |it: &&Tenant| !it.keyspace().leases().is_empty() || it.deletion().is_some();
            let Some(tenant) = state.tenant(id).filter(has_duties).filter(|_| default.is_leader())
            else {
                self.duties.remove(&id);
                continue;
            };
            let duties = self.duties.entry(id).or_default();
            duties.lessor.lead_like(default);
            duties.visit(tenant, now, |operation| commands.push(operation.in_keyspace(id)));
            self.due.extend(duties.due.map(|due| (due, id)));
        }
    }
}

impl Duties {
    fn visit(&mut self, tenant: &Tenant, now: ClusterTime, mut propose: impl FnMut(Operation)) {
        let leases = tenant.keyspace().leases();
        if self.step.is_some_and(|step| Some(step.begun) != tenant.deletion().map(Deletion::begun))
        {
            // A deletion has ended, during which expiries were refused.
            self.lessor.repeat_expiry(now);
        }
        self.lessor.due(leases, now, &mut propose);
        self.step = tenant.deletion().map(|deletion| self.next_step(deletion, now, propose));
        let due =
            self.lessor.next_due(leases).into_iter().chain(self.step.map(|step| step.retry)).min();
        self.due = due.map(|due| due.max(ClusterTime(now.0.saturating_add(VISIT_INTERVAL_MS))));
    }

    /// Proposes a step, unless one is on its way.
    fn next_step(
        &self,
        deletion: &Deletion,
        now: ClusterTime,
        mut propose: impl FnMut(Operation),
    ) -> ProposedStep {
        let (begun, deleted) = (deletion.begun(), deletion.deleted());
        let is_pending = |step: &ProposedStep| {
            (step.begun, step.deleted) == (begun, deleted) && now < step.retry
        };
        self.step.filter(is_pending).unwrap_or_else(|| {
            propose(Operation::DeleteStep(begun.0));
            ProposedStep {
                begun,
                deleted,
                retry: ClusterTime(now.0.saturating_add(OWN_COMMAND_RETRY_MS)),
            }
        })
    }

    fn refused(&mut self, now: ClusterTime) {
        self.lessor.refused(now);
        if let Some(step) = &mut self.step {
            step.retry = step.retry.min(ClusterTime(now.0.saturating_add(OWN_COMMAND_PAUSE_MS)));
        }
    }
}

impl Applier {
    /// Appends the commands of tenants that are due.
    pub(super) fn due_in_tenants(&mut self, now: ClusterTime, commands: &mut Vec<Operation>) {
        self.tenants.visit(&self.state, &self.lessor, now, commands);
    }

    /// The answer to a keep-alive for a keyspace that this member does not have. Only a leader knows that it is not behind.
    pub(super) fn keep_alive_without_keyspace(&self) -> KeepAlive {
        if self.lessor.is_leader() { KeepAlive::Unknown } else { KeepAlive::NotLeader }
    }

    /// The lessor and the leases of a keyspace, if it serves clients.
    pub(super) fn lessor_of(&mut self, id: KeyspaceId) -> Option<(&mut Lessor, &Leases)> {
        let leases = self.state.keyspace(id)?.leases();
        let lessor =
            if id.is_default() { &mut self.lessor } else { self.tenants.lessor(id, &self.lessor) };
        Some((lessor, leases))
    }
}
