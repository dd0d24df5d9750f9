//! Measures what is left of the quotas, the memory and the disk, and frees the data of the holds that end for it.
//!
//! [`admission::holds`] decides which these are.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::Admission;
use admission::holds::{EndedHold, Held, Hold, Owner, Resource, Shortage, discard, ended_view};
use state::alarms::Quota;
use state::engine::EngineView;
use state::tenant::Tenant;
use state::view::{Reader, WeakReader};
use state::{KeyspaceId, State};
use telemetry::metrics::METRICS;

use crate::handle::MemberHandle;

/// The least time between two checks: that between two samples of the memory.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The quota and the memory are short when less than one of so many parts is free.
const SHORT_PARTS: u64 = 4;
/// The most memory that one [change](state::Totals) takes with the memory engine.
const CHANGE_BYTES: u64 = 256;
/// The disk is short with less room than this.
const DISK_SHORT_BYTES: u64 = 1 << 30;
/// That is urgent with less than this: RocksDB needs time and room to free what a hold has kept.
const DISK_URGENT_BYTES: u64 = 128 << 20;
/// The time that the streams of a deleted keyspace get to end by themselves.
const DELETED_KEPT_MIN: Duration = Duration::from_secs(5);

pub(super) struct Pressure {
    pub(super) admission: Arc<Admission>,
    /// That of `default`.
    reader: Reader,
    pub(super) quota: Quota,
    next_check: Instant,
    /// The part of [`Totals::removed_bytes`](state::Totals) that the holds know of.
    removed_bytes: u64,
    deleted: Vec<DeletedKeyspace>,
    /// How long these stay readable without a shortage. An increment of the backups saves their last state.
    deleted_kept: Duration,
}

struct DeletedKeyspace {
    id: KeyspaceId,
    since: Instant,
    last_state: Held<LastState>,
}

/// Dropping it takes the data of a deleted keyspace from all who still have a handle of it.
struct LastState(WeakReader);

impl Drop for LastState {
    fn drop(&mut self) {
        self.0.release(ended_view());
    }
}

impl Pressure {
    pub(super) fn new(handle: &MemberHandle, state: &State) -> Pressure {
        let config = handle.config();
        let increments = config.backup.as_ref().filter(|it| it.increment_interval.is_some());
        let backup_delay = increments.map_or(Duration::ZERO, |it| it.compaction_delay_max);
        Pressure {
            admission: Arc::clone(handle.admission()),
            reader: handle.reader().clone(),
            quota: Quota(config.limits.quota_bytes),
            next_check: Instant::now(),
            removed_bytes: state.totals().removed_bytes,
            deleted: Vec::new(),
            deleted_kept: backup_delay.max(DELETED_KEPT_MIN),
        }
    }

    /// The size of the published data of all keyspaces.
    fn data_bytes(&self) -> u64 {
        self.reader.inspect(|published| published.size.in_use_bytes)
    }

    /// Tells the holds what was removed since the last call, within turns or between them.
    pub(super) fn count_removed(&mut self, state: &State) {
        let total_bytes = state.totals().removed_bytes;
        let known_bytes = std::mem::replace(&mut self.removed_bytes, total_bytes);

        if total_bytes > known_bytes {
            self.admission.holds.count_removed(total_bytes - known_bytes);
        }
    }

    /// Makes a hold of the view that is sent to other members.
    pub(super) fn keep_for_peers(&self, view: Arc<dyn EngineView>) -> Arc<dyn EngineView> {
        self.admission.holds.keep_view(self.hold(Owner::Peer, KeyspaceId::DEFAULT), view)
    }

    /// Makes a hold of the last state of a deleted tenant.
    pub(super) fn keep_deleted(&mut self, tenant: &Tenant) {
        let hold = self.hold(Owner::DeletedKeyspace, tenant.id());
        let last_state = LastState(tenant.keyspace().reader().downgrade());
        let last_state = self.admission.holds.keep(hold, last_state);
        self.deleted.push(DeletedKeyspace { id: tenant.id(), since: Instant::now(), last_state });
    }

    fn hold(&self, owner: Owner, keyspace: KeyspaceId) -> Hold {
        Hold { owner, keyspace, revision: None, view_bytes: self.data_bytes() }
    }

    /// Ends the holds that are due. `disk_room_bytes` may still be written before the disk counts as full.
    pub(super) fn relieve(&mut self, now: Instant, disk_room_bytes: u64) {
        if now < self.next_check {
            return;
        }
        self.next_check = now + CHECK_INTERVAL;
        let is_over = |deleted: &mut DeletedKeyspace| {
            now.saturating_duration_since(deleted.since) >= self.deleted_kept
                || deleted.last_state.inspect(|state| state.0.is_used()) != Some(true)
        };
        let over = self.deleted.extract_if(.., is_over);
        free(over.map(|it| (self.admission.holds.end_clients_of(it.id), it)).collect());

        let shared =
            [self.of_quota(), self.of_files(), self.of_memory(), self.of_disk(disk_room_bytes)];
        let mut of_tenants = BTreeMap::new();
        let shortages = |id| {
            let own = *of_tenants.entry(id).or_insert_with(|| self.of_tenant(id));
            shared.into_iter().chain([own]).flatten().collect()
        };
        let compacted = |id| self.reader.keyspace(id)?.compacted();
        let ended = self.admission.holds.relieve(now, compacted, shortages);
        ended.iter().for_each(|ended| self.report(ended));
        free(ended);
    }

    /// Ends all holds and frees their data, which a snapshot replaces.
    pub(super) fn end_all(&self) {
        self.admission.holds.end_all().iter().for_each(|ended| self.report(ended));
    }

    /// It becomes urgent only at the limit, because writes wait there for the sweep.
    fn of_quota(&self) -> Option<Shortage> {
        let is_wanted = self.admission.holds.take_quota_wanted();
        let quota_bytes = self.quota.0?;
        let free_bytes = if is_wanted { 0 } else { quota_bytes.saturating_sub(self.data_bytes()) };
        (free_bytes <= quota_bytes / SHORT_PARTS).then(|| Shortage {
            resource: Resource::Quota,
            free_bytes,
            is_urgent: free_bytes == 0 || self.reader.inspect(|it| it.tables.is_out_of_space()),
            counts_views: false,
        })
    }

    /// Garbage in the files of the engine rejects no write, but operators compare their size with the quota.
    fn of_files(&self) -> Option<Shortage> {
        let (quota_bytes, size) = (self.quota.0?, self.reader.inspect(|it| it.size));
        let free_bytes = quota_bytes.saturating_sub(size.total_bytes);
        let is_short =
            size.total_bytes > size.in_use_bytes && free_bytes <= quota_bytes / SHORT_PARTS;
        let resource = Resource::Quota;
        is_short.then_some(Shortage { resource, free_bytes, is_urgent: false, counts_views: true })
    }

    /// The quota of a tenant rejects no write for garbage either, but the tenant takes more than it was given.
    fn of_tenant(&self, id: KeyspaceId) -> Option<Shortage> {
        let reader = self.reader.keyspace(id)?;
        let quota_bytes =
            reader.inspect(|it| Some(it.definition.as_ref()?.settings.quota_bytes))?;
        let stored_bytes = reader.engine_view().content_size().data_bytes();
        (quota_bytes != 0 && stored_bytes > quota_bytes).then_some(Shortage {
            resource: Resource::KeyspaceQuota,
            free_bytes: 0,
            is_urgent: false,
            counts_views: false,
        })
    }

    pub(super) fn is_memory_short(&self) -> bool {
        self.admission.free_memory_bytes() < self.admission.shares().reserve
    }

    /// Whether the next entry needs the memory of removed changes that a view keeps. The member
    /// that has admitted it had freed them.
    pub(super) fn needs_kept_memory(&self, kept_changes: u64, next_changes: u64) -> bool {
        self.reader.keeps_values_resident()
            && kept_changes * CHANGE_BYTES > self.admission.shares().reserve / SHORT_PARTS
            && next_changes * CHANGE_BYTES >= self.admission.free_memory_bytes()
    }

    fn of_memory(&self) -> Option<Shortage> {
        let (shares, free_bytes) = (self.admission.shares(), self.admission.free_memory_bytes());
        let is_urgent = free_bytes < shares.reserve;
        (is_urgent || free_bytes < shares.limit? / SHORT_PARTS).then(|| Shortage {
            resource: Resource::Memory,
            free_bytes,
            is_urgent,
            counts_views: self.reader.keeps_values_resident(),
        })
    }

    fn of_disk(&self, free_bytes: u64) -> Option<Shortage> {
        // A small volume is not short as long as it has room for the data once more.
        let data_bytes = self.reader.inspect(|it| it.size.total_bytes);
        (free_bytes < DISK_SHORT_BYTES.min(data_bytes)).then(|| Shortage {
            resource: Resource::Disk,
            free_bytes,
            is_urgent: free_bytes < DISK_URGENT_BYTES.min(data_bytes / SHORT_PARTS),
            counts_views: !self.reader.keeps_values_resident(),
        })
    }

    fn report(&self, ended: &EndedHold) {
        let (owner, cause) =
            (ended.hold.owner.name(), ended.resource.map_or("snapshot", Resource::name));
        let catalog = self.reader.inspect(|it| Arc::clone(&it.tables.catalog));
        let keyspace = catalog.get(ended.hold.keyspace).map(|it| it.name.clone());
        METRICS.holds_ended.with_label_values(&[owner, cause]).inc();
        tracing::warn!(
            keyspace,
            owner,
            cause,
            "ended a read or a backup to free the old data that it kept"
        );
    }
}

/// Drops on another thread.
pub(super) fn free<T: Send + 'static>(ended: Vec<T>) {
    if !ended.is_empty() {
        discard(ended);
    }
}
