//! A keyspace other than `default`, with what only such a keyspace has: a replicated quota, deletions in steps, and a restore.
//!
//! Unlike the quota of a member, that of a tenant is compared with a size that all members agree on. So a command that
//! exceeds it is not applied, and raises the alarm in the same step.

mod deletion;
mod restore;
mod usage;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use crate::alarms::{self, Quota};
use crate::catalog::{Catalog, Definition};
use crate::command::auth::AuthOperation;
use crate::command::{Alarm, Operation, Principal};
use crate::engine::{EngineError, EngineSize, EngineView};
use crate::keyspace::{Keyspace, Opening};
use crate::limits::LEASE_OVERHEAD_BYTES;
use crate::mutants::{self, Mutant};
use crate::mvcc::write::Steps;
use crate::outcome::{AlarmMember, AlarmType, CommandResult, Event, Refusal, UnlistedKeys};
use crate::recovery::Recovery;
use crate::schema::{Table, meta};
use crate::types::{KeyspaceId, RequestId, Revision};
use crate::unread::UnreadValues;
use crate::view::{Published, Tables};

pub use deletion::Deletion;
use restore::RestoreProgress;
pub(crate) use usage::Usage;

/// The size of an empty tenant. Tools divide by the size.
pub const BASE_BYTES: u64 = 4096;
/// Clients can raise alarms with any member id, and the quota does not count them.
const ALARMS_MAX: usize = 64;
/// The length of a hash of bcrypt. A full tenant can still change its passwords, but clients may send longer texts.
const FREE_HASH_BYTES: usize = 60;
/// The action of a command that raises an alarm.
const RAISE: i32 = 1;

pub struct Tenant {
    pub(crate) keyspace: Keyspace,
    pub(crate) definition: Arc<Definition>,
    deletion: Option<Deletion>,
    /// The start of that deletion's range. `None` if it began before this tenant was loaded.
    deleted_from: Option<Bytes>,
    restore: RestoreProgress,
    /// The bytes of the rows of users and roles, as of the last committed entry.
    auth_bytes: u64,
    /// Revisions have been added whose events were not kept.
    skips_events: bool,
    /// Whether authentication was on, and its revision, at the last [`Tenant::take_changes`].
    reported_auth: (bool, u64),
    /// The alarms at that time.
    reported_alarms: Vec<AlarmMember>,
}

/// What a turn has changed in a tenant.
pub struct TenantChanges {
    pub id: KeyspaceId,
    pub revision: Revision,
    /// In order. `None` if watchers must read them from the history.
    pub events: Option<Vec<Event>>,
    pub unlisted: Option<UnlistedKeys>,
    /// Users or roles have changed.
    pub has_new_permissions: bool,
    pub alarms: Option<AlarmChange>,
}

/// The alarms of a tenant before and after a turn, which differ.
#[derive(Debug)]
pub struct AlarmChange {
    pub keyspace: String,
    pub old: Vec<AlarmMember>,
    pub new: Vec<AlarmMember>,
}

/// Who has sent a command.
pub(crate) struct Request {
    pub(crate) id: RequestId,
    pub(crate) principal: Principal,
}

/// The reply to a request.
pub(crate) struct Applied {
    pub(crate) request: RequestId,
    /// That of the keyspace.
    pub(crate) revision: Revision,
    pub(crate) result: CommandResult,
    pub(crate) unread: Option<Box<UnreadValues>>,
}

impl Tenant {
    /// Loads a tenant from the view of its keyspace. Its readers see it at once.
    pub(crate) fn open(
        definition: Arc<Definition>,
        view: &dyn EngineView,
        opening: &Opening,
    ) -> Result<Tenant, EngineError> {
        let deletion = Deletion::read(view)?;
        let mut keyspace = Keyspace::open(definition.keyspace_id(), view, opening)?;
        let partial = deletion.as_ref().filter(|_| !mutants::is(Mutant::PartialDeletionVisible));
        let partial = partial.map_or(Revision::MAX, Deletion::revision);
        keyspace.revision =
            keyspace.revision.max(keyspace.load_history(view, Revision(0)..partial)?);
        let auth = &keyspace.tables.auth;
        let mut tenant = Tenant {
            reported_auth: (auth.is_enabled, auth.revision),
            reported_alarms: keyspace.tables.alarms.iter().collect(),
            keyspace,
            definition,
            deletion: None,
            deleted_from: None,
            restore: view
                .meta(meta::RESTORE, |row| RestoreProgress::decode(row).ok())?
                .unwrap_or_default(),
            auth_bytes: 0,
            skips_events: false,
        };
        tenant.measure_auth(view);
        tenant.publish_tables();
        tenant.publish_index();
        if deletion.is_some() {
            tenant.deletion = deletion;
            // It is not known where its steps have begun.
            UnlistedKeys::add(&mut tenant.keyspace.unlisted, b"");
            tenant.keyspace.load_history(view, partial..Revision::MAX)?;
            tenant.publish_tables();
        }
        tenant.keyspace.attach_keys();
        Ok(tenant)
    }

    pub fn id(&self) -> KeyspaceId {
        self.definition.keyspace_id()
    }

    pub fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// The deletion that is under way.
    pub fn deletion(&self) -> Option<&Deletion> {
        self.deletion.as_ref()
    }

    /// What the quota is compared with.
    pub fn size_bytes(&self) -> u64 {
        let history = self.keyspace.usage.as_ref().map_or(0, Usage::bytes);
        let leases = self.keyspace.leases.len() as u64 * LEASE_OVERHEAD_BYTES;
        BASE_BYTES + history + leases + self.auth_bytes
    }

    /// Whether replacing it loses nothing. Commands of the entry being applied count.
    pub(crate) fn is_unused(&self) -> bool {
        let Keyspace { revision, leases, tables, .. } = &self.keyspace;
        *revision <= Revision::FIRST
            && leases.is_empty()
            && tables.auth.user_names().chain(tables.auth.role_names()).next().is_none()
            && tables.alarms.iter().next().is_none()
    }

    /// Applies a command. Returns no reply if a later command brings it.
    pub(crate) fn apply(
        &mut self,
        cluster: &Tables,
        request: &Request,
        operation: Operation,
        steps: &mut Steps<'_>,
    ) -> Result<Option<Applied>, EngineError> {
        let reply = match (self.admit(cluster, request, &operation), operation) {
            (Err(refusal), _) => Some((request.id, Err(refusal))),
            (Ok(()), Operation::DeleteInSteps(delete)) => self.begin_deletion(request.id, delete),
            (Ok(()), Operation::DeleteStep(begun)) => self.continue_deletion(begun, steps)?,
            (Ok(()), operation) => {
                let term = self.keyspace.entry.term;
                Some((request.id, self.keyspace.apply_operation(term, operation, steps)?))
            }
        };
        let revision = self.keyspace.revision;
        let unread = self.keyspace.take_unread();
        Ok(reply.map(|(request, result)| Applied { request, revision, result, unread }))
    }

    /// See [`Keyspace::begin_epoch`]. A deletion ends first, because its revision must come before.
    pub(crate) fn begin_epoch(
        &mut self,
        recovery: &Recovery,
        steps: &mut Steps<'_>,
    ) -> Result<(), EngineError> {
        while let Some(begun) = self.deletion.as_ref().map(Deletion::begun) {
            self.continue_deletion(begun.0, steps)?;
        }
        // Nobody gets the reply.
        self.keyspace.take_unread();
        self.keyspace.begin_epoch(recovery);
        self.skips_events = true;
        Ok(())
    }

    /// Raises the alarm if the operation exceeds the quota.
    fn admit(
        &mut self,
        cluster: &Tables,
        request: &Request,
        operation: &Operation,
    ) -> Result<(), Refusal> {
        if operation.is_for_cluster() {
            return Err(Refusal::PermissionDenied);
        }
        cluster.check_alarms(operation)?;
        self.keyspace.admit(cluster, &request.principal, operation)?;
        let is_step = matches!(operation, Operation::DeleteStep(_));
        if self.deletion.is_some() && !is_step && alarms::changes_data(operation) {
            return Err(Refusal::Deleting);
        }
        let leases_max = self.definition.settings.leases_max;
        let has_all_leases = leases_max != 0 && self.keyspace.leases.len() as u64 >= leases_max;
        if has_all_leases && matches!(operation, Operation::LeaseGrant(_)) {
            return Err(Refusal::TooManyLeases);
        }
        if matches!(operation, Operation::Alarm(Alarm { action: RAISE, .. }))
            && self.keyspace.tables.alarms.iter().count() >= ALARMS_MAX
        {
            return Err(Refusal::NoSpace);
        }
        if self.fits(cost(operation)) {
            return Ok(());
        }
        // As in etcd, the alarm names the member that has received the request.
        let member = cluster.members.iter().find(|member| request.id.is_of(member.member_id()));
        let (member, alarm) = (member.map_or(0, |member| member.id), AlarmType::NO_SPACE.number());
        self.keyspace.apply_alarm(&Alarm {
            action: RAISE,
            member,
            alarm,
            is_member_full: false,
        })?;
        Err(Refusal::NoSpace)
    }

    /// Clears the alarm of the quota, if there is space now.
    pub(crate) fn quota_raised(&mut self) {
        if !self.fits(1) {
            return;
        }
        let alarms = self.keyspace.tables.alarms.iter();
        for alarm in alarms.filter(|it| it.alarm == AlarmType::NO_SPACE).collect::<Vec<_>>() {
            self.keyspace.clear_alarm(alarm);
        }
    }

    fn fits(&self, cost_bytes: u64) -> bool {
        let quota_bytes = Some(self.definition.settings.quota_bytes).filter(|bytes| *bytes != 0);
        Quota(quota_bytes).admits(self.size_bytes(), cost_bytes)
    }

    pub(crate) fn measure_auth(&mut self, view: &dyn EngineView) {
        let tables = view.content_size().tables;
        self.auth_bytes =
            tables[Table::User.position()].bytes + tables[Table::Role.position()].bytes;
    }

    /// Whether the index has changes that readers must not see yet.
    fn is_incomplete(&self) -> bool {
        self.definition.is_restoring
            || self.deletion.as_ref().is_some_and(Deletion::has_changed_keys)
    }

    /// Publishes everything except the index.
    pub(crate) fn publish_tables(&mut self) {
        let size_bytes = self.size_bytes();
        let mut published = Published {
            size: EngineSize { total_bytes: size_bytes, in_use_bytes: size_bytes },
            definition: Some(Arc::clone(&self.definition)),
            is_deleting: self.deletion.is_some(),
            ..self.keyspace.to_publish()
        };
        if self.is_incomplete() {
            published.hashes = self.keyspace.published.load().hashes.clone();
        }
        self.keyspace.published.store(Arc::new(published));
    }

    pub(crate) fn publish_index(&mut self) {
        self.keyspace.forget_appended();
        if !self.is_incomplete() {
            self.keyspace.publish_index();
        }
    }

    /// Tells its readers that it no longer exists. They keep its last published state, while the engine removes it.
    pub(crate) fn publish_end(&self, catalog: &Catalog) {
        let is_replaced = catalog.id_of(&self.definition.name).is_some();
        let engine = Some(self.keyspace.reader.engine_view());
        let last = Published::clone(&self.keyspace.published.load());
        self.keyspace.published.store(Arc::new(Published {
            engine,
            is_deleted: true,
            is_replaced,
            ..last
        }));
    }

    pub(crate) fn take_changes(&mut self) -> TenantChanges {
        let events = std::mem::take(&mut self.keyspace.events);
        let auth = &self.keyspace.tables.auth;
        let auth = (auth.is_enabled, auth.revision);
        TenantChanges {
            id: self.id(),
            revision: self.keyspace.revision,
            events: (!std::mem::take(&mut self.skips_events)).then_some(events),
            // The steps of a deletion count in the turn that ends it.
            unlisted: match self.deletion {
                Some(_) => self.keyspace.unlisted.clone(),
                None => self.keyspace.unlisted.take(),
            },
            has_new_permissions: std::mem::replace(&mut self.reported_auth, auth) != auth,
            alarms: self.take_alarm_change(),
        }
    }

    fn take_alarm_change(&mut self) -> Option<AlarmChange> {
        let new: Vec<AlarmMember> = self.keyspace.tables.alarms.iter().collect();
        (new != self.reported_alarms).then(|| AlarmChange {
            keyspace: self.definition.name.clone(),
            old: std::mem::replace(&mut self.reported_alarms, new.clone()),
            new,
        })
    }
}

/// Unlike in `default`, users and roles count: otherwise a tenant could fill the cluster with them.
fn cost(operation: &Operation) -> u64 {
    let Operation::Auth(change) = operation else { return alarms::cost(operation) };
    match change.operation {
        Some(
            AuthOperation::AddUser(_)
            | AuthOperation::AddRole(_)
            | AuthOperation::GrantRole(_)
            | AuthOperation::GrantPermission(_),
        ) => change.encoded_len() as u64,
        Some(AuthOperation::ChangePassword(ref new)) => {
            new.password_hash.len().saturating_sub(FREE_HASH_BYTES) as u64
        }
        _ => 0,
    }
}
