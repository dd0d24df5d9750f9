//! All tenants of a state. Only those that an entry names, or that have garbage, cost time.

mod manage;
mod removal;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::catalog::Catalog;
use crate::command::Operation;
use crate::engine::{Engine, EngineError, EngineView, Write};
use crate::keyspace::{Keyspace, Opening, SweepProgress, Totals};
use crate::mutants::{self, Mutant};
use crate::mvcc::index::UnusedTrees;
use crate::mvcc::write::Steps;
use crate::outcome::Refusal;
use crate::recovery::Recovery;
use crate::tenant::{Applied, Request, Tenant, TenantChanges};
use crate::types::{KeyspaceId, Revision};
use removal::Removal;

#[derive(Default)]
pub(crate) struct Tenants {
    /// Boxed: a tenant is large, and a map moves its values.
    all: BTreeMap<KeyspaceId, Box<Tenant>>,
    /// Those that the entry being applied has named. Their leases are not in `lease_count` meanwhile.
    uncommitted: Vec<KeyspaceId>,
    unpublished: BTreeSet<KeyspaceId>,
    /// Those whose restore has finished since the last publish.
    restored: Vec<KeyspaceId>,
    /// Deleted since the last publish.
    deleted: Vec<Tenant>,
    /// Whether the readers know all of `all`.
    are_readers_published: bool,
    /// Those that have garbage, and the one that was swept last: they take turns.
    unswept: BTreeSet<KeyspaceId>,
    swept_last: KeyspaceId,
    /// Those whose index has old trees to free.
    with_retired_trees: BTreeSet<KeyspaceId>,
    /// Deleted tenants that the engine still has.
    removals: VecDeque<Removal>,
    lease_count: usize,
}

impl Tenants {
    pub(crate) fn open(
        view: &dyn EngineView,
        catalog: &Catalog,
        opening: &Opening,
    ) -> Result<Tenants, EngineError> {
        let mut tenants = Tenants::default();
        for definition in catalog.tenants() {
            let id = definition.keyspace_id();
            let tenant = Tenant::open(definition.clone(), &*view.keyspace(id), opening)?;
            tenants.all.insert(id, Box::new(tenant));
            tenants.count(id);
        }
        let deleted = view.keyspaces().into_iter().filter(|id| !tenants.all.contains_key(id));
        tenants.removals = deleted.map(Removal::new).collect();
        Ok(tenants)
    }

    /// Lets the readers of the `old` tenants see these. Those that no longer exist count as deleted.
    pub(crate) fn take_readers(&mut self, old: Tenants, default: &Keyspace) {
        self.deleted = old.deleted;
        for (id, old) in old.all {
            match self.all.get_mut(&id) {
                Some(_) if mutants::is(Mutant::TenantsNotReplaced) => {}
                Some(new) => {
                    old.keyspace.reader.follow(&new.keyspace.reader);
                    new.keyspace.reader = old.keyspace.reader;
                }
                None => self.deleted.push(*old),
            }
        }
        self.are_readers_published = false;
        self.publish_tables(default);
    }

    pub(crate) fn serving(&self, id: KeyspaceId) -> Option<&Tenant> {
        self.all.get(&id).map(|tenant| &**tenant).filter(|tenant| !tenant.definition.is_restoring)
    }

    pub(crate) fn keyspaces_mut(&mut self) -> impl Iterator<Item = (KeyspaceId, &mut Keyspace)> {
        self.all.iter_mut().map(|(id, tenant)| (*id, &mut tenant.keyspace))
    }

    pub(crate) fn lease_count(&self) -> usize {
        self.lease_count
    }

    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        self.all.values().map(|tenant| &tenant.keyspace)
    }

    /// Applies a command to a tenant. Returns no reply if a later command brings it.
    pub(crate) fn apply(
        &mut self,
        id: KeyspaceId,
        default: &Keyspace,
        request: &Request,
        operation: Operation,
        steps: &mut Steps<'_>,
    ) -> Result<Option<Applied>, EngineError> {
        match self.begin_change(id, default).filter(|tenant| !tenant.definition.is_restoring) {
            Some(tenant) => tenant.apply(&default.tables, request, operation, steps),
            None => {
                let result = Err(Refusal::KeyspaceNotFound);
                Ok(Some(Applied {
                    request: request.id,
                    revision: Revision(0),
                    result,
                    unread: None,
                }))
            }
        }
    }

    /// See [`Keyspace::begin_epoch`]. A tenant that is being restored has had no client.
    pub(crate) fn begin_epoch(
        &mut self,
        default: &Keyspace,
        recovery: &Recovery,
        steps: &mut Steps<'_>,
    ) -> Result<(), EngineError> {
        let serving = default.tables.catalog.tenants().filter(|tenant| !tenant.is_restoring);
        for id in serving.map(|tenant| tenant.keyspace_id()) {
            if let Some(tenant) = self.begin_change(id, default) {
                tenant.begin_epoch(recovery, steps)?;
            }
        }
        Ok(())
    }

    /// Returns a tenant for a change by the entry that `default` applies.
    fn begin_change(&mut self, id: KeyspaceId, default: &Keyspace) -> Option<&mut Tenant> {
        let tenant = self.all.get_mut(&id)?;
        let keyspace = &mut tenant.keyspace;
        if keyspace.entry != default.entry {
            (keyspace.entry, keyspace.time) = (default.entry, default.time);
            self.lease_count -= keyspace.leases.len();
            self.uncommitted.push(id);
            self.unpublished.insert(id);
            // Not before: an idle tenant must cost nothing. Members check the deadline of a token when it is used.
            keyspace.remove_ended_tokens();
        }
        Some(tenant)
    }

    /// Moves the writes of the entry being applied into its batch.
    pub(crate) fn take_writes(&mut self, batch: &mut Vec<Write>) {
        for id in &self.uncommitted {
            let writes =
                self.all.get_mut(id).map(|tenant| std::mem::take(&mut tenant.keyspace.writes));
            batch.extend(
                writes.filter(|writes| !writes.is_empty()).map(|writes| Write::In(*id, writes)),
            );
        }
    }

    /// The engine has the entry. Returns whether it has begun a deletion in steps.
    pub(crate) fn committed(&mut self, engine: &dyn Engine, totals: &mut Totals) -> bool {
        let mut has_begun_deletion = false;
        while let Some(id) = self.uncommitted.pop() {
            let Some(tenant) = self.all.get_mut(&id) else { continue };
            totals.take(&mut tenant.keyspace.totals);
            if tenant.keyspace.last_changes.users_and_roles == tenant.keyspace.entry.index {
                tenant.measure_auth(&*engine.view().keyspace(id));
            }
            has_begun_deletion |= tenant.has_begun_deletion();
            self.count(id);
        }
        has_begun_deletion
    }

    /// Adds a tenant to the summaries.
    fn count(&mut self, id: KeyspaceId) {
        let Tenant { keyspace, definition, .. } = &*self.all[&id];
        self.lease_count += keyspace.leases.len();
        if !keyspace.is_swept() && !definition.is_restoring {
            self.unswept.insert(id);
        }
    }

    /// The part of a publish that precedes that of `default`, whose catalog leads clients to the tenants.
    pub(crate) fn publish_tables(&mut self, default: &Keyspace) {
        self.deleted.iter().for_each(|tenant| tenant.publish_end(&default.tables.catalog));
        for id in &self.unpublished {
            self.all.get_mut(id).into_iter().for_each(|tenant| tenant.publish_tables());
        }
        // Their first readers must not see them empty. Nobody reads their values before the catalog has them.
        for id in self.restored.drain(..) {
            self.all.get_mut(&id).into_iter().for_each(|tenant| tenant.publish_index());
        }
        if !std::mem::replace(&mut self.are_readers_published, true) {
            let readers = self.all.iter().map(|(id, tenant)| (*id, tenant.keyspace.reader.clone()));
            default.reader.set_tenants(readers.collect());
        }
    }

    /// The part of a publish that follows the view of the engine.
    pub(crate) fn publish_indexes(&mut self, ring_bytes: u64) {
        for id in &self.unpublished {
            let Some(tenant) = self.all.get_mut(id) else { continue };
            tenant.keyspace.index.limit_ring(ring_bytes);
            tenant.publish_index();
            if tenant.keyspace.index.has_retired_trees() {
                self.with_retired_trees.insert(*id);
            }
        }
    }

    pub(crate) fn take_unused_trees(&mut self) -> Vec<UnusedTrees> {
        let mut unused = Vec::new();
        self.with_retired_trees.retain(|id| {
            let Some(tenant) = self.all.get_mut(id) else { return false };
            unused.extend(tenant.keyspace.index.take_unused_trees());
            tenant.keyspace.index.has_retired_trees()
        });
        unused
    }

    /// Returns the changes since the last call, and the deleted tenants.
    pub(crate) fn take_changes(&mut self) -> (Vec<TenantChanges>, Vec<Tenant>) {
        let unpublished = std::mem::take(&mut self.unpublished).into_iter();
        let changes = unpublished.filter_map(|id| Some(self.all.get_mut(&id)?.take_changes()));
        (changes.collect(), std::mem::take(&mut self.deleted))
    }

    pub(crate) fn is_swept(&self) -> bool {
        self.unswept.is_empty() && self.removals.is_empty()
    }

    /// Appends the writes of one step of a removal, and of the sweep of one tenant.
    pub(crate) fn sweep(
        &mut self,
        engine: &dyn Engine,
        writes: &mut Vec<Write>,
        totals: &mut Totals,
    ) -> Result<SweepProgress, EngineError> {
        // The readers of a deleted tenant get their own view with the next publish.
        if let Some(removal) = self.removals.front_mut().filter(|_| self.deleted.is_empty()) {
            match removal.step(&*engine.view(), totals)? {
                Some(write) => writes.push(write),
                None => drop(self.removals.pop_front()),
            }
        }
        let mut is_blocked = true;
        for _ in 0..self.unswept.len() {
            if self.sweep_next(writes, totals) != SweepProgress::Blocked {
                is_blocked = false;
                break;
            }
        }
        Ok(match self.is_swept() {
            true => SweepProgress::Done,
            false if is_blocked && self.removals.is_empty() => SweepProgress::Blocked,
            false => SweepProgress::More,
        })
    }

    fn sweep_next(&mut self, writes: &mut Vec<Write>, totals: &mut Totals) -> SweepProgress {
        let later = self.unswept.range(self.swept_last..).find(|id| **id != self.swept_last);
        let Some(&id) = later.or(self.unswept.first()) else { return SweepProgress::Done };
        self.swept_last = id;
        let keyspace = &mut self.all.get_mut(&id).expect("a deleted tenant is not swept").keyspace;
        let (progress, forgotten) = keyspace.sweep();
        totals.take(&mut keyspace.totals);
        if !forgotten.is_empty() {
            writes.push(Write::In(id, forgotten));
        }
        if progress != SweepProgress::Blocked {
            self.unpublished.insert(id);
        }
        if progress == SweepProgress::Done && keyspace.is_swept() {
            self.unswept.remove(&id);
        }
        progress
    }
}
