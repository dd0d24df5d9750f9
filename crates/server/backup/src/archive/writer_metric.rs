//! `metastore_backup_writer`: which store this member has, and whether it writes to it.
//!
//! ```text
//! {store="9d2f31c0",store_id="5c09e1a7d2b4f688"} 1     the hash of the address, the id in the store
//! {store="9d2f31c0",store_id=""} 0                     the store has not responded yet
//! {store="",store_id=""} 0                             the configuration file misspells the store
//! ```
//!
//! A member cannot tell by itself that nobody writes to its store. The diagnosis and an alert
//! compare the series of all members.

use std::cell::Cell;
use std::time::Duration;

use config::{Loaded, Notice};
use telemetry::metrics::METRICS;

use super::BACKUP_POLL;
use super::store::BackupStore;

/// The id is read again and again, because a disk can be mounted or lost at any time. The pauses
/// begin short, so that members which have each written an id soon agree.
const ID_PAUSE_MAX: Duration = Duration::from_secs(60);

pub(super) struct WriterMetric {
    /// The address itself may say more than a reader of the metrics should know.
    address_hash: String,
    store_id: Cell<Option<u64>>,
    is_writer: Cell<bool>,
}

/// Reports a member whose file was meant to give it a store. Without a series, it would look like a
/// member that needs no backups.
pub fn report_misspelled_store(loaded: &Loaded) {
    let is_about_backups = |notice: &Notice| match notice {
        Notice::UnknownKey(key) => key.to_lowercase().starts_with("backup"),
        _ => false,
    };

    if loaded.config.backup.is_none() && loaded.notices.iter().any(is_about_backups) {
        METRICS.backup_writer.with_label_values(&["", ""]).set(0);
    }
}

impl WriterMetric {
    pub(super) fn new(address: &str) -> WriterMetric {
        let hash = crc32c::crc32c(address.trim_end_matches('/').as_bytes());

        WriterMetric {
            address_hash: format!("{hash:08x}"),
            store_id: Cell::default(),
            is_writer: Cell::default(),
        }
    }

    pub(super) fn publish(&self, is_writer: bool) {
        self.is_writer.set(is_writer);

        let labels = self.labels(self.store_id.get());
        METRICS.backup_writer.with_label_values(&labels).set(is_writer.into());
    }

    /// Keeps the id current until the member stops.
    pub(super) async fn follow_id(&self, store: &BackupStore) {
        let mut pause = BACKUP_POLL;
        loop {
            match store.id().await {
                Ok(id) => self.set_id(id),
                // The writer reports a store that fails.
                Err(error) => tracing::debug!("failed to read the id of the store: {error:#}"),
            }

            tokio::time::sleep(pause).await;
            pause = ID_PAUSE_MAX.min(2 * pause);
        }
    }

    /// The new series comes first, because a member without one seems to have no store.
    fn set_id(&self, id: u64) {
        let former = self.store_id.replace(Some(id));
        self.publish(self.is_writer.get());

        if former != Some(id) {
            // An error means that it was never published.
            let _ = METRICS.backup_writer.remove_label_values(&self.labels(former));
        }
    }

    fn labels(&self, store_id: Option<u64>) -> [String; 2] {
        [self.address_hash.clone(), store_id.map(|id| format!("{id:016x}")).unwrap_or_default()]
    }
}
