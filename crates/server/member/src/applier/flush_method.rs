//! Saves the state of RocksDB by flushing it, and says how much free space RocksDB needs.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::Result;
use config::Config;
use replication::save_schedule::SaveKind;
use state::LogIndex;
use state::engine::EngineError;
use storage::read_back::{Damage, Throttle};
use storage::rocks::{Flusher, RocksOptions};
use storage::volume::{Reserve, Volume};
use telemetry::metrics::METRICS;
use telemetry::metrics::data::{EngineMetrics, MeasuredEngine, signed};

use super::engine_controls::{AppliedState, DiskNeeds, MemoryUse, SaveMethod, Upkeep};
use crate::capacity::DataSize;
use crate::requests::messages::SavedState;

/// Free disk space that RocksDB needs apart from a flush and a compaction, in write buffers: one that fills meanwhile, and
/// one for writes before the next check.
const FREE_SPACE_BUFFERS: u64 = 2;

/// Flushes the engine: its data is then in its own files.
pub(crate) struct FlushMethod {
    flusher: Flusher,
    log_bytes_min: u64,
    path: PathBuf,
    /// The size of a write buffer. A flush is due with this much garbage in files, even if the log does not grow.
    buffer_bytes: u64,
    /// Each compaction that runs needs free space for its output.
    compactions_max: u64,
    reserve_bytes: u64,
    settings: config::RocksSettings,
}

impl FlushMethod {
    /// For the engine in `path`.
    pub(crate) fn new(flusher: Flusher, config: &Config, path: PathBuf) -> FlushMethod {
        FlushMethod {
            flusher,
            log_bytes_min: config.log.snapshot_after_bytes,
            path,
            buffer_bytes: config.rocksdb.write_buffer_bytes,
            compactions_max: config.rocksdb.compactions_max().into(),
            reserve_bytes: reserve_bytes(config),
            settings: config.rocksdb,
        }
    }
}

/// RocksDB repeats a failed flush only with free space for a write buffer, and the log may take
/// its two spares first.
pub(super) fn reserve_bytes(config: &Config) -> u64 {
    config.rocksdb.write_buffer_bytes + 2 * config.log.segment_bytes
}

impl SaveMethod for FlushMethod {
    fn kind(&self) -> SaveKind {
        SaveKind::Flush {
            log_bytes_min: self.log_bytes_min,
            unflushed_deletions: self.flusher.unflushed_deletions(),
            garbage_bytes: self.flusher.unflushed_garbage_bytes(),
            garbage_bytes_max: self.buffer_bytes,
        }
    }

    fn save(&self, state: AppliedState, _is_cancelled: &AtomicBool) -> Result<SavedState> {
        // The flush may write deletions that are newer than this view. The compaction that they cause would keep their values.
        drop(state);
        let index = self.flusher.flush()?;
        Ok(SavedState { index, log_kept_after: index })
    }

    fn export(&self, size: state::engine::EngineSize) -> Option<storage::file_set::Export> {
        self.flusher.export(size)
    }

    /// Without a flush, the next startup replays the log since the last one.
    fn close(&self) {
        if self.save_fits()
            && let Err(error) = self.flusher.flush()
        {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to flush RocksDB at shutdown"
            );
        }
    }

    fn discard(&self) {
        self.flusher.discard();
    }
}

impl DiskNeeds for FlushMethod {
    /// A change and its deletion cancel each other in a flush.
    fn save_bytes(&self, data_bytes: u64, _log_bytes: u64) -> u64 {
        self.flusher.unflushed_bytes().min(data_bytes)
    }

    fn save_fits(&self) -> bool {
        Volume::of(&self.path).free_bytes >= self.flusher.unflushed_bytes()
    }

    /// RocksDB removes old versions from its files after their deletion has been flushed.
    fn save_frees_space(&self) -> bool {
        self.flusher.unflushed_deletions() > 0
    }

    fn working_bytes(&self) -> u64 {
        let compaction_bytes =
            self.compactions_max * RocksOptions::COMPACTION_BUFFERS * self.buffer_bytes;
        FREE_SPACE_BUFFERS * self.buffer_bytes + self.flusher.file_bytes().min(compaction_bytes)
    }

    /// A compaction that finds no space counts as running, and frees nothing.
    fn is_rewriting(&self) -> bool {
        let activity = self.flusher.activity();
        activity.compactions + activity.flushes > 0 && activity.failures == 0
    }

    /// A tombstone is about as large as a change without its value, and two column families store it. One deletion makes one
    /// file in each, however large, and RocksDB rewrites these one at a time.
    fn tombstone_bytes(&self, key_count: u64, data: DataSize) -> u64 {
        // The files may still contain versions that the data has lost.
        let change_bytes = self.flusher.change_file_bytes().min(2 * data.bytes);
        3 * key_count.min(data.versions) * change_bytes.div_ceil(data.versions.max(1))
    }

    fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }

    fn set_reserve(&self, reserve: Arc<Reserve>) {
        self.flusher.outlast_full_disk(reserve);
    }
}

impl Upkeep for FlushMethod {
    fn read_back(&self, throttle: Throttle<'_>) -> Result<Vec<Damage>> {
        if self.damage().is_none() {
            self.flusher.read_back(throttle)?;
        }
        Ok(Vec::new())
    }

    fn damage(&self) -> Option<&Damage> {
        self.flusher.damage()
    }

    fn shrink(&self, _applied: LogIndex, is_cancelled: &AtomicBool) -> Result<LogIndex> {
        self.flusher.compact_deletions(is_cancelled)?;
        Ok(LogIndex(0))
    }

    fn is_cleaning_due(&self, data_bytes: u64) -> bool {
        self.flusher.is_cleaning_due(data_bytes)
    }

    fn request_cleaning(&self) {
        self.flusher.request_cleaning();
    }

    fn clean(&self) -> Result<(), EngineError> {
        self.flusher.clean_slice()
    }

    fn defragment(&self) -> Result<(), EngineError> {
        if !self.save_fits() {
            let source = std::io::ErrorKind::StorageFull.into();
            return Err(EngineError::Storage { operation: "compact", source });
        }
        self.flusher.compact()
    }
}

impl MemoryUse for FlushMethod {
    /// The write buffers never grow beyond their size at the startup.
    fn fit_into(&self, limit_bytes: u64) {
        let mut settings = self.settings;
        settings.fit_into(limit_bytes);
        self.flusher.resize(settings.cache_bytes, settings.write_buffer_bytes);
    }
}

impl MeasuredEngine for FlushMethod {
    fn measure(&self) {
        let activity = self.flusher.activity();
        METRICS.data.set_memory("value_cache", activity.value_cache_bytes);
        METRICS.data.set_memory("block_cache", activity.block_cache_bytes);
        let EngineMetrics { compaction_backlog_bytes, compactions, flushes, stops_writes, .. } =
            &METRICS.data.engine;
        compaction_backlog_bytes.set(signed(activity.compaction_backlog_bytes));
        compactions.set(signed(activity.compactions));
        flushes.set(signed(activity.flushes));
        stops_writes.set(i64::from(activity.stops_writes));
    }
}
