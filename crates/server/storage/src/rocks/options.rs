//! The settings of RocksDB: a few options for the operator, and the rest chosen by measurement.
//!
//! ```text
//!   cache_bytes ┬ a third: value cache     whole records, see `values`
//!               └ the rest: block cache    blocks of files, with their indexes and filters; the write
//!                                          buffers count towards its size
//! ```
//!
//! These options limit the memory of the engine, whatever the size of the data. Only the key index
//! of the state machine grows with the number of keys. `docs/design/storage.md` has
//! the reasons.

use std::path::Path;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
    Error, LogLevel, Options,
};

use super::block_cache::BlockCache;
use super::layout::{CHANGES, HISTORY, METADATA, TABLES};
use crate::limits::ROCKS_SYNC_BYTES;
use crate::volume::btrfs;

/// Files that RocksDB keeps open by default. With more files, each look-up opens one again.
const ROCKS_OPEN_FILES: usize = 4096;
/// Open files for each shard of RocksDB's table cache, at least. Each shard rounds its capacity up, so that many small ones
/// exceed the limit on open files.
const ROCKS_SHARD_FILES_MIN: usize = 64;
/// The largest write buffer that the manifest grows with. Opening the engine reads the whole manifest.
const ROCKS_MANIFEST_BUFFER_BYTES_MAX: usize = 32 << 20;

/// The size of a file that a compaction writes. A sync of the log may wait for the deletion of one.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// What the values of a file have in common. LZ4 indexes it again for each block, so a larger one makes small values expensive.
const DICTIONARY_BYTES: i32 = 16 << 10;
/// The first blocks of a file, from which its dictionary is taken. They wait in memory.
const DICTIONARY_SAMPLE_BYTES: u64 = 256 << 10;

/// RocksDB rewrites each new file once, in case it has garbage that a view has kept. Few have, and most are gone after this time.
const LAST_LEVEL_DELAY_S: u32 = 3600;
/// Files on level 0 from which RocksDB slows writes down. They gather during one long compaction, and few of them overlap.
const LEVEL_0_FILES_MAX: usize = 64;

/// The options that an operator can set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Memory for both caches and the write buffers.
    pub cache_bytes: u64,
    /// Changes that are kept in memory before a flush.
    pub write_buffer_bytes: u64,
    /// Bits per key of the Bloom filters; 0 means no filters.
    pub bloom_bits: u32,
    pub compression: Compression,
    /// Threads that flush and compact.
    pub background_jobs: u32,
    /// Threads that open the files at the start, separately for each column family. RocksDB starts
    /// all of them even for a single file.
    pub opening_threads: u32,
    /// Table files that stay open. A compaction or a scan may open a few more.
    pub open_files: usize,
    /// Whether closing the engine flushes it, so that the next start replays little of the log.
    /// `false` makes closing equal to a crash.
    pub flush_at_close: bool,
}

/// How the blocks of the files are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Lz4,
    Zstd,
}

impl Default for RocksOptions {
    fn default() -> RocksOptions {
        RocksOptions {
            cache_bytes: 96 << 20,
            write_buffer_bytes: 32 << 20,
            bloom_bits: 10,
            compression: Compression::Lz4,
            background_jobs: 2,
            opening_threads: 16,
            open_files: ROCKS_OPEN_FILES,
            flush_at_close: true,
        }
    }
}

impl RocksOptions {
    /// The size that compactions aim to stay below, in write buffers.
    pub const COMPACTION_BUFFERS: u64 = 8;

    /// `false` on a small volume and in little memory, where the buffers are small.
    pub(super) fn has_full_size_files(&self) -> bool {
        self.write_buffer_bytes >= FILE_BYTES_MAX
    }

    pub(super) fn value_cache_bytes(&self) -> u64 {
        self.cache_bytes / 3
    }

    pub(super) fn block_cache_bytes(&self) -> u64 {
        self.cache_bytes - self.value_cache_bytes()
    }

    pub(super) fn database(&self, path: &Path, cache: &BlockCache) -> Result<Options, Error> {
        // The crate has no function for these options. Parsing a string returns new options, so it
        // comes first.
        let closing = format!("avoid_flush_during_shutdown={}", !self.flush_at_close);
        // btrfs keeps all of an allocation while a file uses any part of it.
        let allocation = format!("allow_fallocate={}", !btrfs::contains(path));
        let samples =
            format!("compression_opts={{max_dict_buffer_bytes={DICTIONARY_SAMPLE_BYTES}}}");
        let delay_s = if self.has_full_size_files() { LAST_LEVEL_DELAY_S } else { 0 };
        let delay = format!("bottommost_file_compaction_delay={delay_s}");
        let text = format!("{closing};{allocation};{samples};{delay};strict_bytes_per_sync=true");
        let mut options = Options::default().get_options_from_string(text)?;
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        // After a crash, all families contain the same commits.
        options.set_atomic_flush(true);
        options.set_paranoid_checks(true);
        // Only one thread writes.
        options.set_allow_concurrent_memtable_write(false);
        let buffers = size(self.write_buffer_bytes);
        options.set_write_buffer_manager(&cache.buffers);
        // Each file that is being written has such a buffer.
        options.set_writable_file_max_buffer_size((buffers / 32).clamp(64 << 10, 1 << 20) as u64);
        options.set_max_background_jobs(threads(self.background_jobs));
        // The syncs of the log on the same disk wait for dirty pages.
        options.set_bytes_per_sync(ROCKS_SYNC_BYTES);
        options.set_max_open_files(i32::try_from(self.open_files).unwrap_or(i32::MAX));
        let shards = (self.open_files / ROCKS_SHARD_FILES_MIN).max(1);
        options.set_table_cache_num_shard_bits(shards.ilog2().cast_signed());
        options.set_max_file_opening_threads(threads(self.opening_threads));
        // The manifest must not fill a small volume, which has small buffers.
        let manifest_bytes = 2 * buffers.min(ROCKS_MANIFEST_BUFFER_BYTES_MAX);
        options.set_max_manifest_file_size(manifest_bytes);
        options.set_manifest_preallocation_size(manifest_bytes / 16);
        // RocksDB crashes if it fails to create the next text log while it runs, so only a start begins one. Any limit above
        // zero makes that start delete the oldest log before it needs space.
        options.set_log_level(LogLevel::Warn);
        options.set_max_log_file_size(usize::MAX);
        options.set_keep_log_file_num(2);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options.set_avoid_unnecessary_blocking_io(true);
        Ok(options)
    }

    pub(super) fn families(
        &self,
        database: &Options,
        cache: &Cache,
        opening_buffer_bytes: u64,
        has_dictionary: bool,
    ) -> Vec<ColumnFamilyDescriptor> {
        let family = |name, block_bytes| {
            let mut options = database.clone();
            let buffers = size(self.write_buffer_bytes);
            options.set_write_buffer_size(size(opening_buffer_bytes));
            // A large deletion fills buffers faster than they are flushed. Small buffers belong to
            // a small member, whose reserve has no space for four of them.
            options.set_max_write_buffer_number(if self.has_full_size_files() { 4 } else { 2 });
            // A scan opens all of them. With few open files, these are the defaults of RocksDB.
            let files = i32::try_from((self.open_files / 16).clamp(20, LEVEL_0_FILES_MAX))
                .expect("it is clamped");
            options.set_level_zero_slowdown_writes_trigger(files);
            options.set_level_zero_stop_writes_trigger(files + 16);
            options.set_arena_block_size((buffers / 64).clamp(16 << 10, 1 << 20));
            // A compaction needs free space for its output, so a small volume, which has small buffers, has small compactions.
            let compaction_bytes = self.write_buffer_bytes.saturating_mul(Self::COMPACTION_BUFFERS);
            options.set_target_file_size_base((compaction_bytes / 4).min(FILE_BYTES_MAX));
            options.set_max_bytes_for_level_base(compaction_bytes);
            options.set_max_compaction_bytes(compaction_bytes);
            // The same on every level. Otherwise compaction would have to rewrite files to move
            // them down.
            options.set_compression_type(match self.compression {
                Compression::None => DBCompressionType::None,
                Compression::Lz4 => DBCompressionType::Lz4,
                Compression::Zstd => DBCompressionType::Zstd,
            });
            // Almost every look-up finds its key, so the last level needs no filter.
            options.set_optimize_filters_for_hits(true);
            if name == HISTORY {
                // Deletions gather in the larger upper levels, so that each rewrite of the last one frees more.
                options.set_max_bytes_for_level_multiplier(4.0);
                // The other numbers are the defaults of RocksDB.
                options.set_compression_options(
                    -14,
                    32767,
                    0,
                    if has_dictionary { DICTIONARY_BYTES } else { 0 },
                );
            }
            if name != HISTORY || !self.has_full_size_files() {
                // These files are small, and scans step over each deletion. One with a quarter of them is compacted at once.
                options.add_compact_on_deletion_collector_factory(4096, 1024, 0.25);
            }
            options.set_block_based_table_factory(&self.table(cache, block_bytes, name != HISTORY));
            ColumnFamilyDescriptor::new(name, options)
        };
        vec![
            family(METADATA, 4 << 10),
            // Neighbors have unrelated keys, so a list decompresses a block for each value.
            family(HISTORY, 2 << 10),
            family(CHANGES, 32 << 10),
            family(TABLES, 4 << 10),
        ]
    }

    fn table(&self, cache: &Cache, block_bytes: usize, is_partitioned: bool) -> BlockBasedOptions {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(cache);
        table.set_block_size(block_bytes);
        // Otherwise their memory would grow with the data.
        table.set_cache_index_and_filter_blocks(true);
        // Each partition that a look-up visits costs a search of the cache and an iterator. That is too much for lists.
        if is_partitioned {
            table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        }
        // Small blocks make a large index, in which each look-up would miss the processor's cache many times.
        table.set_index_block_restart_interval(8);
        table.set_metadata_block_size(32 << 10);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        if self.bloom_bits > 0 {
            table.set_bloom_filter(f64::from(self.bloom_bits), false);
            table.set_partition_filters(is_partitioned);
        }
        table
    }
}

pub(super) fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn threads(count: u32) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
