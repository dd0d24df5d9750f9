//! The settings of the RocksDB engine.

use crate::error::InvalidConfig;
use crate::settings::Settings;
use crate::settings::numbers::{Bounds, bounded};

const CACHE_BYTES: Bounds = Bounds { min: 8 << 20, max: 1 << 44 };
/// With a smaller buffer every turn would flush; with a larger one a restart replays gigabytes.
const BUFFER_BYTES: Bounds = Bounds { min: 1 << 20, max: 4 << 30 };
/// With 30 bits one look-up in a million is a false positive.
const BLOOM_BITS: Bounds = Bounds { min: 0, max: 30 };
/// RocksDB needs a thread to flush and one to compact.
const JOBS: Bounds = Bounds { min: 2, max: 64 };

/// What a member needs without data and caches.
const PROCESS_BYTES: u64 = 32 << 20;

/// The `--rocksdb-*` flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksSettings {
    pub cache_bytes: u64,
    pub write_buffer_bytes: u64,
    pub bloom_bits: u32,
    pub compression: Compression,
    pub background_jobs: u32,
    pub has_default_cache: bool,
    pub has_default_jobs: bool,
    has_default_buffer: bool,
    /// The largest size that the cache had before a [`RocksSettings::fit_into`].
    wanted_cache_bytes: u64,
}

impl RocksSettings {
    /// The compactions that can run at once. RocksDB keeps a quarter of its threads for flushes.
    pub fn compactions_max(&self) -> u32 {
        self.background_jobs - (self.background_jobs / 4).max(1)
    }

    /// Shrinks the default sizes, so that they fit a small memory limit. The cache counts as used
    /// memory, so a size from a flag shrinks too if the process and its keys would not fit.
    ///
    /// The cache grows again with the limit. Otherwise a member would take more data than fits
    /// beside the cache of one that has restarted.
    pub fn fit_into(&mut self, limit_bytes: u64) {
        let cache_bytes_max = match self.has_default_cache {
            true => limit_bytes / 8,
            false => (limit_bytes / 4 * 3).saturating_sub(PROCESS_BYTES),
        };
        self.wanted_cache_bytes = self.wanted_cache_bytes.max(self.cache_bytes);
        self.cache_bytes = self.wanted_cache_bytes.min(cache_bytes_max).max(CACHE_BYTES.min);

        if self.has_default_buffer {
            let bytes = self.write_buffer_bytes.min(limit_bytes / 24);
            self.write_buffer_bytes = bytes.max(BUFFER_BYTES.min);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Lz4,
    Zstd,
}

pub(crate) fn read(settings: &Settings) -> Result<RocksSettings, InvalidConfig> {
    let number = |name, bounds| -> Result<u32, InvalidConfig> {
        Ok(u32::try_from(bounded(settings, name, bounds)?).expect("the bounds have 32 bits"))
    };
    Ok(RocksSettings {
        cache_bytes: bounded(settings, "rocksdb-cache-bytes", CACHE_BYTES)?,
        write_buffer_bytes: bounded(settings, "rocksdb-write-buffer-bytes", BUFFER_BYTES)?,
        bloom_bits: number("rocksdb-bloom-bits", BLOOM_BITS)?,
        compression: match settings.text("rocksdb-compression") {
            "none" => Compression::None,
            "lz4" => Compression::Lz4,
            // The flag accepts no other word.
            _ => Compression::Zstd,
        },
        background_jobs: number("rocksdb-background-jobs", JOBS)?,
        has_default_cache: !settings.is_set("rocksdb-cache-bytes"),
        has_default_jobs: !settings.is_set("rocksdb-background-jobs"),
        wanted_cache_bytes: 0,
        has_default_buffer: !settings.is_set("rocksdb-write-buffer-bytes"),
    })
}

#[test]
fn all_threads_but_those_for_flushes_compact() {
    for (jobs, compactions) in [(2, 1), (3, 2), (6, 5), (8, 6)] {
        let loaded = crate::Config::from_flags(&[&format!("--rocksdb-background-jobs={jobs}")]);
        assert_eq!(loaded.expect("good flags").config.rocksdb.compactions_max(), compactions);
    }
}

#[test]
fn a_large_quota_causes_no_warning_with_rocksdb() {
    let loaded =
        crate::Config::from_flags(&["--engine=rocksdb", "--quota-backend-bytes=40000000000"]);
    let notices = loaded.expect("good flags").notices;
    assert!(!notices.iter().any(|notice| matches!(notice, crate::Notice::LargeQuota(_))));
}

#[test]
fn the_cache_of_a_flag_shrinks_only_if_it_would_fill_the_memory() {
    let config = crate::Config::from_flags(&["--rocksdb-cache-bytes=1GiB"]).expect("valid").config;
    let cache_mib = |limit_mib: u64| {
        let mut settings = config.rocksdb;
        settings.fit_into(limit_mib << 20);
        settings.cache_bytes >> 20
    };

    assert_eq!([2048, 1024, 128, 48].map(cache_mib), [1024, 736, 64, CACHE_BYTES.min >> 20]);
}

#[test]
fn a_raised_limit_gives_the_cache_of_a_restart() {
    let mut running = crate::Config::from_flags(&[]).expect("valid").config.rocksdb;
    let mut restarted = running;

    running.fit_into(128 << 20);
    running.fit_into(512 << 20);
    restarted.fit_into(512 << 20);
    assert_eq!([running.cache_bytes, restarted.cache_bytes], [64 << 20; 2]);

    running.cache_bytes = 1 << 30;
    running.fit_into(64 << 30);
    assert_eq!(running.cache_bytes, 1 << 30, "the default for a large quota stays");
}
