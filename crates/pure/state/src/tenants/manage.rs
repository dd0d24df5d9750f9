//! Applies the commands that create, change, restore and delete keyspaces.

use std::sync::Arc;

use super::{Removal, Tenants};
use crate::catalog::{Catalog, Definition, Settings};
use crate::command::keyspace::{
    BeginRestore, Configure, FinishRestore, KeyspaceOperation, RestorePart,
};
use crate::engine::memory::MemoryEngine;
use crate::engine::{Engine, EngineError, Write};
use crate::format_level::FormatLevel;
use crate::keyspace::{Keyspace, Opening};
use crate::mutants::{self, Mutant};
use crate::outcome::{CommandResult, Outcome, Refusal};
use crate::tenant::Tenant;
use crate::types::{EntryId, KeyspaceId};

type Managed = Result<Arc<Definition>, Refusal>;

impl Tenants {
    pub(crate) fn manage(
        &mut self,
        default: &mut Keyspace,
        engine: &dyn Engine,
        operation: KeyspaceOperation,
    ) -> Result<CommandResult, EngineError> {
        let catalog = Arc::clone(&default.tables.catalog);
        let managed = match operation {
            KeyspaceOperation::Create(configure) => self.create(default, &configure),
            KeyspaceOperation::Update(configure) => self.update(default, &configure),
            KeyspaceOperation::Delete(name) => {
                let serving = catalog.id_of(&name).and_then(|id| self.delete(default, id));
                let restoring = self.cancel_restore(default, &name);
                serving.or(restoring).ok_or(Refusal::KeyspaceNotFound)
            }
            KeyspaceOperation::BeginRestore(begin) => self.begin_restore(default, &begin),
            KeyspaceOperation::RestorePart(part) => self.restore_part(default, &part),
            KeyspaceOperation::FinishRestore(finish) => {
                self.finish_restore(default, engine, &finish)?
            }
            KeyspaceOperation::CancelRestore(name) => {
                self.cancel_restore(default, &name).ok_or(Refusal::KeyspaceNotFound)
            }
        };
        Ok(managed.map(Outcome::Keyspace))
    }

    fn create(&mut self, default: &mut Keyspace, configure: &Configure) -> Managed {
        let catalog = &default.tables.catalog;
        if catalog.id_of(&configure.name).is_some() || catalog.restoring(&configure.name).is_some()
        {
            return Err(Refusal::KeyspaceExists);
        }
        let definition = self.define(default, configure, &Settings::default())?;
        Ok(self.add(default, definition))
    }

    fn update(&mut self, default: &mut Keyspace, configure: &Configure) -> Managed {
        let catalog = &default.tables.catalog;
        let old = catalog.id_of(&configure.name).and_then(|id| catalog.get(id));
        let old = old.ok_or(Refusal::KeyspaceNotFound)?;
        let settings = old.settings.changed(configure);
        check_routes(catalog, &old.name, &settings)?;
        // Otherwise the end of a restore would bring the old settings back.
        if let Some(next) = catalog.restoring(&old.name).cloned() {
            let settings = next.settings.changed(configure);
            self.redefine(default, Definition { settings, ..Definition::clone(&next) });
        }
        let updated = self.redefine(default, Definition { settings, ..Definition::clone(&old) });
        let quota = |it: &Definition| it.settings.quota_bytes.checked_sub(1).unwrap_or(u64::MAX);
        // Below format level 4, the alarm stays.
        if default.tables.format_level >= FormatLevel::REPAIR
            && quota(&updated) > quota(&old)
            && let Some(tenant) = self.begin_change(updated.keyspace_id(), default)
        {
            tenant.quota_raised();
        }
        Ok(updated)
    }

    fn begin_restore(&mut self, default: &mut Keyspace, begin: &BeginRestore) -> Managed {
        let (catalog, name) = (&default.tables.catalog, &begin.configure.name);
        let settings = match catalog.id_of(name).and_then(|id| catalog.get(id)) {
            None => Settings::default(),
            Some(old) if begin.replaces && !old.keyspace_id().is_default() => old.settings.clone(),
            Some(_) => return Err(Refusal::KeyspaceExists),
        };
        let definition = self.define(default, &begin.configure, &settings)?;
        self.cancel_restore(default, name);
        Ok(self.add(default, Definition { is_restoring: true, ..definition }))
    }

    fn restore_part(&mut self, default: &Keyspace, part: &RestorePart) -> Managed {
        let tenant = self.begin_change(KeyspaceId(part.keyspace), default);
        let tenant = tenant.filter(|tenant| tenant.definition.is_restoring);
        let tenant = tenant.ok_or(Refusal::KeyspaceNotFound)?;
        tenant.restore_part(part)?;
        Ok(Arc::clone(&tenant.definition))
    }

    fn finish_restore(
        &mut self,
        default: &mut Keyspace,
        engine: &dyn Engine,
        finish: &FinishRestore,
    ) -> Result<Managed, EngineError> {
        let (id, catalog) = (KeyspaceId(finish.keyspace), Arc::clone(&default.tables.catalog));
        let replaced = self.all.get(&id).and_then(|tenant| catalog.id_of(&tenant.definition.name));
        let old = replaced.and_then(|id| self.all.get(&id));
        let loses_data = old.is_some_and(|it| !it.is_unused());
        let replaced_revision = old
            .filter(|_| default.tables.format_level >= FormatLevel::REPAIR)
            .map_or(0, |it| it.keyspace.revision.0.max(it.definition.replaced_revision));
        let Some(tenant) = self.begin_change(id, default) else {
            return Ok(Err(Refusal::KeyspaceNotFound));
        };
        let definition = Arc::clone(&tenant.definition);
        if !definition.is_restoring {
            return Ok(Ok(definition));
        }
        if finish.only_if_unused && loses_data {
            return Ok(Err(Refusal::KeyspaceExists));
        }
        if !tenant.can_finish_restore(finish) {
            return Ok(Err(Refusal::BadRestore));
        }
        if let Err(refusal) = check_routes(&catalog, &definition.name, &definition.settings) {
            return Ok(Err(refusal));
        }
        tenant.finish_restore(&*engine.view().keyspace(id), finish.follows)?;
        self.restored.push(id);
        if let Some(replaced) = replaced {
            self.delete(default, replaced);
        }
        Ok(Ok(self.redefine(
            default,
            Definition { is_restoring: false, replaced_revision, ..Definition::clone(&definition) },
        )))
    }

    fn cancel_restore(&mut self, default: &mut Keyspace, name: &str) -> Option<Arc<Definition>> {
        let id = default.tables.catalog.restoring(name)?.keyspace_id();
        self.delete(default, id)
    }

    /// The definition of a new tenant.
    fn define(
        &self,
        default: &Keyspace,
        configure: &Configure,
        settings: &Settings,
    ) -> Result<Definition, Refusal> {
        let (catalog, settings) = (&default.tables.catalog, settings.changed(configure));
        check_routes(catalog, &configure.name, &settings)?;
        let id = match mutants::is(Mutant::KeyspaceIdReused) {
            true => self.all.last_key_value().map_or(0, |(id, _)| id.0) + 1,
            false => catalog.next_id()?.0,
        };
        // Within one term, `id` does not repeat. So the id of the term is all the randomness that it needs.
        let random_id = match mutants::is(Mutant::KeyspaceWithoutRandomId) {
            true => 0,
            false => default.tables.terms.id_at(default.entry.index).0,
        };
        Ok(Definition {
            id,
            name: configure.name.clone(),
            settings,
            is_restoring: false,
            random_id,
            replaced_revision: 0,
        })
    }

    fn add(&mut self, default: &mut Keyspace, definition: Definition) -> Arc<Definition> {
        let opening = Opening {
            // Not the present one, so that `begin_change` notes the tenant.
            entry: EntryId::default(),
            time: default.time,
            is_resident: default.is_resident,
            cluster: Arc::clone(&default.published),
        };
        let tenant =
            Tenant::open(definition.clone().into(), &*MemoryEngine::new().view(), &opening);
        self.all.insert(
            definition.keyspace_id(),
            Box::new(tenant.expect("an empty view has no errors")),
        );
        self.are_readers_published = false;
        self.redefine(default, definition)
    }

    fn redefine(&mut self, default: &mut Keyspace, definition: Definition) -> Arc<Definition> {
        let definition = Arc::new(definition);
        if let Some(tenant) = self.begin_change(definition.keyspace_id(), default) {
            tenant.definition = Arc::clone(&definition);
        }
        change_catalog(default, |catalog, writes| catalog.put(Arc::clone(&definition), writes));
        definition
    }

    /// Returns `None` for `default`. The writes of the tenant that are not committed yet are dropped.
    fn delete(&mut self, default: &mut Keyspace, id: KeyspaceId) -> Option<Arc<Definition>> {
        let definition = Arc::clone(&self.begin_change(id, default)?.definition);
        self.deleted.extend(self.all.remove(&id).map(|tenant| *tenant));
        self.unswept.remove(&id);
        self.removals.push_back(Removal::new(id));
        self.are_readers_published = false;
        change_catalog(default, |catalog, writes| catalog.remove(id, writes));
        Some(definition)
    }
}

fn check_routes(catalog: &Catalog, name: &str, settings: &Settings) -> Result<(), Refusal> {
    catalog.taken_route(name, settings).map_or(Ok(()), |_| Err(Refusal::RouteTaken))
}

fn change_catalog(default: &mut Keyspace, change: impl FnOnce(&mut Catalog, &mut Vec<Write>)) {
    let catalog = &mut Arc::make_mut(&mut default.tables).catalog;
    change(Arc::make_mut(catalog), &mut default.writes);
}
