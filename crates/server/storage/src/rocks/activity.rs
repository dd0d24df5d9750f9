//! What RocksDB does in the background, and the memory that it takes, for metrics.

use rocksdb::properties;

use super::Shared;
use super::layout::{FAMILIES, HISTORY};

/// A value that RocksDB does not tell is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RocksActivity {
    pub value_cache_bytes: u64,
    /// With the write buffers.
    pub block_cache_bytes: u64,
    /// Bytes that compactions still have to rewrite.
    pub compaction_backlog_bytes: u64,
    /// Compactions that run now.
    pub compactions: u64,
    /// Flushes and compactions that have failed since the engine was opened.
    pub failures: u64,
    /// Flushes that run now.
    pub flushes: u64,
    /// No write is taken until compactions have caught up.
    pub stops_writes: bool,
}

impl RocksActivity {
    pub(super) fn of(shared: &Shared) -> RocksActivity {
        let value = |family, property: &properties::PropName| {
            let value = shared.db.property_int_value_cf(shared.family(family), property);
            value.ok().flatten().unwrap_or(0)
        };
        let backlog = |family| value(family, properties::ESTIMATE_PENDING_COMPACTION_BYTES);
        RocksActivity {
            value_cache_bytes: shared.values.bytes(),
            // All families share the cache, and the others are the same for each of them.
            block_cache_bytes: value(HISTORY, properties::BLOCK_CACHE_USAGE),
            compaction_backlog_bytes: FAMILIES.into_iter().map(backlog).sum(),
            compactions: value(HISTORY, properties::NUM_RUNNING_COMPACTIONS),
            failures: shared
                .db
                .property_int_value(properties::BACKGROUND_ERRORS)
                .ok()
                .flatten()
                .unwrap_or(0),
            flushes: value(HISTORY, properties::NUM_RUNNING_FLUSHES),
            stops_writes: value(HISTORY, properties::IS_WRITE_STOPPED) != 0,
        }
    }
}
