//! A cache of whole records that were read or written lately. A hit needs no look-up in RocksDB.
//!
//! RocksDB's block cache is ten times slower: a hit there still searches a block and copies the
//! value. Large scans do not evict records that are read often: lists do not insert records, and a
//! new record is evicted first unless it is read again.
//!
//! The cache does not know views. A version never changes, so a view only has to check that it
//! contains the version.

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use state::mvcc::record::Record;
use state::{KeyspaceId, Version};

/// Memory of an entry besides the bytes of its record.
const ENTRY_BYTES: u64 = 120;

/// The expected mean size of a record, from which the number of entries is estimated.
const RECORD_BYTES_MEAN: u64 = 1024;

/// The part of the cache for records that were read again. The rest is for new records, because the
/// next read is often of a record that was just written.
const HOT_PART: f64 = 0.5;

/// The least size of a shard. The library would choose their number by the cores, and a record
/// that is larger than half of its shard is not cached.
const SHARD_BYTES_MIN: u64 = 4 << 20;

pub(super) struct Values(Cache<(KeyspaceId, Version), Record, ByBytes>);

#[derive(Clone)]
struct ByBytes;

impl Weighter<(KeyspaceId, Version), Record> for ByBytes {
    fn weight(&self, _key: &(KeyspaceId, Version), record: &Record) -> u64 {
        ENTRY_BYTES + record.bytes().len() as u64
    }
}

impl Values {
    pub(super) fn new(bytes_max: u64) -> Values {
        let entries = usize::try_from(bytes_max / RECORD_BYTES_MEAN).unwrap_or(usize::MAX);
        let mut options = OptionsBuilder::new();
        options.shards(1 << (bytes_max / SHARD_BYTES_MIN).max(1).ilog2());
        options.estimated_items_capacity(entries).weight_capacity(bytes_max);
        let options = options.hot_allocation(HOT_PART).build().expect("both capacities are set");
        let (hasher, lifecycle) = (DefaultHashBuilder::default(), DefaultLifecycle::default());
        Values(Cache::with_options(options, ByBytes, hasher, lifecycle))
    }

    pub(super) fn resize(&self, bytes_max: u64) {
        self.0.set_capacity(bytes_max);
    }

    /// The memory that it takes now.
    pub(super) fn bytes(&self) -> u64 {
        self.0.weight()
    }

    pub(super) fn get(&self, keyspace: KeyspaceId, version: Version) -> Option<Record> {
        self.0.get(&(keyspace, version))
    }

    pub(super) fn insert(&self, keyspace: KeyspaceId, record: Record) {
        self.0.insert((keyspace, record.version()), record);
    }

    pub(super) fn remove(&self, keyspace: KeyspaceId, version: Version) {
        self.0.remove(&(keyspace, version));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::Revision;
    use state::testing::samples::put;

    const VALUE_BYTES: u64 = 1000;

    fn values(entries: u64) -> Values {
        Values::new(entries * (VALUE_BYTES + ENTRY_BYTES + 20))
    }

    fn insert(values: &Values, main: i64) {
        values.insert(KeyspaceId::DEFAULT, put(main, 0, "k", &"v".repeat(1000)));
    }

    fn has(values: &Values, main: i64) -> bool {
        values.get(KeyspaceId::DEFAULT, Version::first_of(Revision(main))).is_some()
    }

    #[test]
    fn new_records_are_cached_without_a_read() {
        let values = values(1000);
        for main in 1..=5000 {
            insert(&values, main);
        }
        let found = (4801..=5000).filter(|&main| has(&values, main)).count();
        assert!(found > 180, "{found} of the last 200");
        assert!(values.0.weight() <= values.0.capacity());
    }

    #[test]
    fn a_long_scan_does_not_evict_records_that_are_read_often() {
        let values = values(1000);
        for main in 1..=100 {
            insert(&values, main);
        }
        for round in 0..50 {
            for main in 1..=100 {
                if !has(&values, main) {
                    insert(&values, main);
                }
            }
            for scanned in 0..200 {
                insert(&values, 1000 + round * 200 + scanned);
            }
        }
        let found = (1..=100).filter(|&main| has(&values, main)).count();
        assert!(found > 90, "{found} of 100");
    }
}
