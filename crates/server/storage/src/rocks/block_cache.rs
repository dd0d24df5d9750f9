//! RocksDB's cache of blocks, and the write buffers that count towards its size.

use rocksdb::{Cache, WriteBufferManager};

use super::options::{RocksOptions, size};

pub(super) struct BlockCache {
    pub(super) cache: Cache,
    pub(super) buffers: WriteBufferManager,
}

impl BlockCache {
    /// For an engine that serves. Its look-ups take no lock.
    pub(super) fn concurrent(options: &RocksOptions) -> BlockCache {
        // With 0, its table grows with the number of blocks.
        BlockCache::of(Cache::new_hyper_clock_cache(size(options.block_cache_bytes()), 0), options)
    }

    pub(super) fn plain(options: &RocksOptions) -> BlockCache {
        BlockCache::of(Cache::new_lru_cache(size(options.block_cache_bytes())), options)
    }

    fn of(cache: Cache, options: &RocksOptions) -> BlockCache {
        let bytes = size(options.write_buffer_bytes);
        let buffers =
            WriteBufferManager::new_write_buffer_manager_with_cache(bytes, false, cache.clone());
        BlockCache { cache, buffers }
    }

    /// Blocks leave as others come, and the next write flushes buffers that are too large.
    pub(super) fn resize(&self, options: &RocksOptions) {
        self.cache.clone().set_capacity(size(options.block_cache_bytes()));
        self.buffers.set_buffer_size(size(options.write_buffer_bytes));
    }
}
