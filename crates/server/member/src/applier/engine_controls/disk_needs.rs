//! How much free disk space an engine needs. [`super::Upkeep`] frees some.

use std::sync::Arc;

use storage::volume::Reserve;

use crate::capacity::DataSize;

pub(crate) trait DiskNeeds: Send + Sync {
    /// About how much a save writes, with `data_bytes` of data and `log_bytes` of log since the
    /// last one.
    fn save_bytes(&self, data_bytes: u64, log_bytes: u64) -> u64;

    /// Whether a save outside the schedule can be risked: a failed one may stop the engine.
    fn save_fits(&self) -> bool {
        true
    }

    /// Whether a save would free space on the disk.
    fn save_frees_space(&self) -> bool {
        false
    }

    /// See [`replication::disk_space::DiskUsage::working_bytes`].
    fn working_bytes(&self) -> u64 {
        0
    }

    /// See [`replication::disk_space::DiskUsage::is_rewriting`].
    fn is_rewriting(&self) -> bool {
        false
    }

    /// About how much the deletion of `key_count` keys of `data` writes, before a compaction can
    /// free anything.
    fn tombstone_bytes(&self, _key_count: u64, _data: DataSize) -> u64 {
        0
    }

    /// The space that the engine needs to recover from a disk that others have filled.
    fn reserve_bytes(&self) -> u64 {
        0
    }

    /// Gives the engine that space.
    fn set_reserve(&self, _reserve: Arc<Reserve>) {}
}
