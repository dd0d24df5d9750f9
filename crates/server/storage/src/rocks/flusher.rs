//! Makes commits durable, so that the log can be cut.
//!
//! ```text
//! commits      1  2  3  4  5  6        applied
//! flush              ├─────────▶ done  durable = 4, whatever was committed meanwhile
//! ```
//!
//! RocksDB also flushes by itself when its write buffers are full. Then the files are ahead of
//! `durable`, which is safe: opening the engine reads the row `applied`, and the log still reaches
//! back further.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::{BottommostLevelCompaction, CompactOptions, FlushOptions};
use state::LogIndex;
use state::engine::EngineError;

use super::layout::{CHANGES, FAMILIES, METADATA};
use super::{RocksActivity, RocksOptions, Shared, engine_error, read_back};
use crate::read_back::{Damage, Throttle};
use crate::volume::Reserve;

/// Flushes an engine. The calling thread waits for the disk, while another thread goes on
/// committing.
#[derive(Clone)]
pub struct Flusher {
    pub(super) shared: Arc<Shared>,
}

impl Flusher {
    pub(super) fn new(shared: Arc<Shared>) -> Flusher {
        Flusher { shared }
    }

    /// Makes all earlier commits durable. Returns the log index up to which the files are complete.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn flush(&self) -> Result<LogIndex, EngineError> {
        let shared = &self.shared;
        // Read before the flush: a commit stores its index after its writes are in memory, so the
        // flush includes everything up to this index.
        let applied = shared.applied.load(Ordering::Acquire);
        let forgotten = shared.forgotten.load(Ordering::Acquire);
        let forgotten_bytes = shared.forgotten_bytes.load(Ordering::Acquire);
        let families = FAMILIES.map(|name| shared.family(name));
        shared
            .db
            .flush_cfs_opt(&families.each_ref().map(|family| *family), &FlushOptions::default())
            .map_err(|error| engine_error("flush", error))?;
        shared.durable.fetch_max(applied, Ordering::AcqRel);
        shared.forgotten_flushed.fetch_max(forgotten, Ordering::AcqRel);
        shared.forgotten_bytes_flushed.fetch_max(forgotten_bytes, Ordering::AcqRel);
        shared.query_file_bytes();
        Ok(LogIndex(applied))
    }

    /// Removes the files of the engine as soon as it and all its views and flushers are dropped. Another engine must have
    /// replaced it durably.
    pub fn discard(&self) {
        self.shared.folder.discard();
    }

    /// Reads all files from the disk. [`Flusher::damage`] has the result.
    ///
    /// # Errors
    /// They cannot be read for another reason than damage.
    pub fn read_back(&self, throttle: Throttle<'_>) -> Result<(), EngineError> {
        read_back::check(&self.shared, throttle)
    }

    /// The first damage that any read or compaction of this engine has found.
    pub fn damage(&self) -> Option<&Damage> {
        self.shared.damage.get()
    }

    /// Changes these two of the [`RocksOptions`] while the engine runs.
    pub fn resize(&self, cache_bytes: u64, write_buffer_bytes: u64) {
        let Shared { sizes, values, cache, .. } = &*self.shared;
        let mut sizes = sizes.lock();
        let new = RocksOptions { cache_bytes, write_buffer_bytes, ..sizes.clone() };

        if new != *sizes {
            values.resize(new.value_cache_bytes());
            cache.iter().for_each(|cache| cache.resize(&new));
            *sizes = new;
        }
    }

    /// See [`RocksActivity`].
    pub fn activity(&self) -> RocksActivity {
        RocksActivity::of(&self.shared)
    }

    /// Rewrites all files without what was deleted. Takes as long as reading and writing all data.
    ///
    /// # Errors
    /// The files cannot be written, or another compaction has failed since the engine was opened.
    pub fn compact(&self) -> Result<(), EngineError> {
        self.flush()?;
        let mut options = CompactOptions::default();
        // Otherwise files on the last level stay as they are.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        for name in FAMILIES {
            let family = self.shared.family(name);
            self.shared.db.compact_range_cf_opt(family, None::<&[u8]>, None::<&[u8]>, &options);
        }
        self.flush()?;
        // The call above returns no error, and RocksDB recovers from a full disk by dropping the new files. Only this
        // counter remains.
        let failures = self.shared.db.property_int_value(rocksdb::properties::BACKGROUND_ERRORS);
        if failures.map_err(|error| engine_error("compact", error))? == Some(0) {
            return Ok(());
        }
        let source =
            std::io::Error::other("the disk may be full; RocksDB's file LOG has the cause");
        Err(EngineError::Storage { operation: "compact", source })
    }

    /// Compacts the ranges of the files that contain deletions. What does not fit on the disk stays for the next call.
    ///
    /// # Errors
    /// The files cannot be listed.
    pub fn compact_deletions(&self, is_cancelled: &AtomicBool) -> Result<(), EngineError> {
        let Shared { db, .. } = &*self.shared;
        let list = || db.live_files().map_err(|error| engine_error("list the files", error));
        let mut files = list()?;
        files.retain(|file| file.num_deletions > 0);
        if let Some(reserve) = self.shared.reserve.get().filter(|_| !files.is_empty()) {
            reserve.release_for(self.file_bytes());
        }
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        for file in &files {
            if !is_cancelled.load(Ordering::Relaxed)
                && list()?.iter().any(|it| it.name == file.name)
            {
                let family = self.shared.family(&file.column_family_name);
                db.compact_range_cf_opt(
                    family,
                    file.start_key.as_ref(),
                    file.end_key.as_ref(),
                    &options,
                );
            }
        }
        if !files.is_empty() {
            // Once a compaction has filled the disk, RocksDB declines large ones, even of nothing but garbage. That ends when the
            // disk has room for the inputs of the last one that it has begun, so the last one is tiny.
            db.compact_range_cf_opt(
                self.shared.family(METADATA),
                None::<&[u8]>,
                None::<&[u8]>,
                &options,
            );
        }
        self.shared.query_file_bytes();
        Ok(())
    }

    /// From now on, a commit that meets a full disk releases `reserve` and waits, instead of failing.
    pub fn outlast_full_disk(&self, reserve: Arc<Reserve>) {
        self.shared.reserve.get_or_init(|| reserve);
    }

    /// The size of the files, as of a moment ago.
    pub fn file_bytes(&self) -> u64 {
        self.shared.file_bytes.load(Ordering::Relaxed)
    }

    /// The size of the files that contain the changes without their values.
    pub fn change_file_bytes(&self) -> u64 {
        let property = rocksdb::properties::LIVE_SST_FILES_SIZE;
        let bytes = self.shared.db.property_int_value_cf(self.shared.family(CHANGES), property);
        bytes.ok().flatten().unwrap_or(0)
    }

    /// The bytes in memory that a flush writes, before compression.
    pub fn unflushed_bytes(&self) -> u64 {
        let bytes = |name| {
            let property = rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES;
            self.shared.db.property_int_value_cf(self.shared.family(name), property).ok()?
        };
        FAMILIES.into_iter().filter_map(bytes).sum()
    }

    /// The number of deletions of history that are still in memory. Readers of the history step
    /// over each of them.
    pub fn unflushed_deletions(&self) -> u64 {
        let shared = &self.shared;
        let flushed = shared.forgotten_flushed.load(Ordering::Acquire);
        shared.forgotten.load(Ordering::Acquire).saturating_sub(flushed)
    }

    /// Bytes of history whose deletions are still in memory. Compactions can free them only after a
    /// flush.
    pub fn unflushed_garbage_bytes(&self) -> u64 {
        let shared = &self.shared;
        let flushed = shared.forgotten_bytes_flushed.load(Ordering::Acquire);
        shared.forgotten_bytes.load(Ordering::Acquire).saturating_sub(flushed)
    }
}
