//! The archivers of all keyspaces, which begin and end with the catalog.
//!
//! One full backup and a bounded number of increments are written at a time, and five timers serve
//! any number of keyspaces. The turn of an idle keyspace reads a few values in memory.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use futures_util::{StreamExt as _, stream};
use state::KeyspaceId;
use state::catalog::Catalog;
use telemetry::metrics::METRICS;
use telemetry::metrics::backup_times::BackupTime;

use super::store::BackupStore;
use super::writer_metric::WriterMetric;
use super::{Archiver, BACKUP_POLL, now_ms};

/// An increment takes three requests. At 100 ms each, 500 tenants are saved in five seconds.
const INCREMENTS_IN_FLIGHT: usize = 32;

pub(super) struct Archivers {
    store: BackupStore,
    default: Rc<Archiver>,
    tenants: RefCell<BTreeMap<KeyspaceId, Rc<Archiver>>>,
    /// Each of its serving tenants has got an archiver.
    catalog: RefCell<Arc<Catalog>>,
    writer_metric: WriterMetric,
}

impl Archivers {
    pub(super) fn new(default: Archiver, store: BackupStore) -> Archivers {
        let (tenants, catalog) = Default::default();
        let writer_metric = WriterMetric::new(&default.settings.store);
        Archivers { store, default: Rc::new(default), tenants, catalog, writer_metric }
    }

    /// Writes backups until the member stops.
    pub(super) async fn run(&self) {
        tokio::join!(
            self.write_fulls(),
            self.write_increments(),
            self.limit_delays(),
            self.publish_ages(),
            self.writer_metric.follow_id(&self.store)
        );
    }

    async fn write_fulls(&self) {
        loop {
            tokio::time::sleep(BACKUP_POLL).await;
            self.poll_fulls().await;
        }
    }

    async fn write_increments(&self) {
        let Some(interval) = self.default.settings.increment_interval else { return };
        loop {
            tokio::time::sleep(BACKUP_POLL.min(interval)).await;
            self.poll_increments().await;
        }
    }

    /// Lets no compaction wait for too long, even while a store does not answer.
    async fn limit_delays(&self) {
        let Some(interval) = self.default.settings.increment_interval else { return };
        loop {
            tokio::time::sleep(BACKUP_POLL.min(interval)).await;
            self.default.limit_delay();
            self.tenants.borrow().values().for_each(|tenant| tenant.limit_delay());
        }
    }

    /// Continues while a store does not respond.
    async fn publish_ages(&self) {
        loop {
            self.writer_metric.publish(self.default.is_writer());
            tokio::time::sleep(BACKUP_POLL).await;
            METRICS.keyspace_backups.set(self.backup_times(now_ms()));
        }
    }

    /// The most overdue keyspace first, and those that are on schedule by their ids. It also counts those in trouble, for the metrics.
    pub(super) fn backup_times(&self, now_ms: u64) -> Vec<BackupTime> {
        let mut ages: Vec<_> = self
            .all()
            .filter_map(|archiver| Some((archiver.measure_age(now_ms)?, archiver)))
            .collect();
        ages.sort_by_key(|(age, _)| Reverse(age.delay));
        METRICS.backups_failing.set(ages.iter().map(|(age, _)| i64::from(age.is_failing)).sum());
        METRICS.backups_overdue.set(ages.iter().map(|(age, _)| i64::from(age.is_overdue)).sum());
        let times = ages.iter().map(|(age, archiver)| BackupTime {
            keyspace: archiver.keyspace_name().to_owned(),
            seconds: age.current_ms / 1000,
        });
        times.collect()
    }

    pub(super) async fn poll_fulls(&self) {
        self.default.poll_full().await;
        if self.default.fulls.was_first.take() {
            // The store may have been emptied, which an idle tenant would never notice.
            self.tenants.borrow().values().for_each(|tenant| tenant.fulls.forget());
        }
        let mut begun = Instant::now();
        for id in self.tenant_ids() {
            if begun.elapsed() >= BACKUP_POLL {
                self.write_missing_fulls().await;
                begun = Instant::now();
            }

            if let Some(tenant) = self.tenant(id) {
                tenant.poll_full().await;
            }
        }
        if self.default.settings.increment_interval.is_none() {
            self.tenants.borrow_mut().retain(|_, tenant| !tenant.is_deleted());
        }
    }

    /// The checks after a takeover can take long. A keyspace whose increments wait for a full backup
    /// must not wait for all of them.
    async fn write_missing_fulls(&self) {
        for archiver in self.all().filter(|archiver| archiver.needs_full_backup()) {
            archiver.poll_full().await;
        }
    }

    pub(super) async fn poll_increments(&self) {
        let Some(interval) = self.default.settings.increment_interval else { return };
        self.default.poll_increment(interval).await;

        let poll = async |id| {
            let Some(tenant) = self.tenant(id) else { return };
            // One more increment saves its last state. It is not repeated: the archiver keeps the deleted data alive.
            let is_deleted = tenant.is_deleted();
            tenant.poll_increment(interval).await;
            if is_deleted {
                self.tenants.borrow_mut().remove(&id);
            }
        };
        stream::iter(self.tenant_ids()).for_each_concurrent(INCREMENTS_IN_FLIGHT, poll).await;
    }

    /// The archiver of `default`, and then those of the tenants.
    fn all(&self) -> impl Iterator<Item = Rc<Archiver>> {
        let tenants = self.tenant_ids().into_iter().filter_map(|id| self.tenant(id));
        [Rc::clone(&self.default)].into_iter().chain(tenants)
    }

    fn tenant(&self, id: KeyspaceId) -> Option<Rc<Archiver>> {
        self.tenants.borrow().get(&id).cloned()
    }

    /// The tenants that have an archiver, after those that are new have got one.
    pub(super) fn tenant_ids(&self) -> Vec<KeyspaceId> {
        let Archiver { settings, handle, data_dir, .. } = &*self.default;
        let (catalog, mut tenants) = (handle.catalog(), self.tenants.borrow_mut());
        if !Arc::ptr_eq(&catalog, &self.catalog.replace(Arc::clone(&catalog))) {
            let serving = catalog.tenants().filter(|tenant| !tenant.is_restoring);
            for id in serving.map(|tenant| tenant.keyspace_id()) {
                if !tenants.contains_key(&id)
                    && let Some(handle) = handle.in_keyspace(id)
                {
                    let (settings, data_dir) = (settings.clone(), Arc::clone(data_dir));
                    let archiver = Archiver::new(settings, handle, data_dir, &self.store);
                    let increment_memory = Rc::clone(&self.default.increment_memory);
                    tenants.insert(id, Rc::new(Archiver { increment_memory, ..archiver }));
                }
            }
        }
        tenants.keys().copied().collect()
    }
}
