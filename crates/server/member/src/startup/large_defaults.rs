//! Fits the defaults of the RocksDB engine to much data and to the machine. It overrides no flag.
//!
//! The quota stands for the data. So an empty member that receives a snapshot has the same settings as a full one.

use std::num::NonZeroU64;

use admission::Shares;
use config::{Config, Engine};
use storage::data_dir::DataDir;
use storage::volume::Volume;

/// The plain defaults serve so much data, which is the most that etcd recommends.
const ORDINARY_DATA_BYTES: u64 = 8 << 30;

/// The cache takes one of so many parts of the further data or the memory. That is a quarter of the memory reserve, and leaves space for
/// other members on the machine. The kernel caches files in the free memory.
const CACHE_PARTS: u64 = 32;

/// The data and the memory that justify a thread.
const JOB_DATA_BYTES: u64 = 4 << 30;
const JOB_MEMORY_BYTES: u64 = 1 << 30;
/// Compactions share the disk with the syncs of the log.
const JOBS_MAX: u64 = 6;

/// The log for followers takes one of so many parts of the data, and of its volume.
const LOG_DATA_PARTS: u64 = 8;
const LOG_VOLUME_PARTS: u64 = 16;
/// A startup reads the whole log, and holds the place of each record in memory.
const LOG_MEMORY_PARTS: u64 = 4;
const LOG_BYTES_MAX: u64 = 8 << 30;

#[derive(Clone, Copy)]
struct Machine {
    memory_bytes: u64,
    reserve_bytes: u64,
    cores: u64,
    data_volume_bytes: u64,
    log_volume_bytes: u64,
}

pub(super) fn apply(config: &mut Config, data_dir: &DataDir) {
    let shares = Shares::new(&config.limits);
    let machine = Machine {
        memory_bytes: shares.limit.unwrap_or(0),
        reserve_bytes: shares.reserve,
        cores: std::thread::available_parallelism().map_or(1, usize::from) as u64,
        data_volume_bytes: Volume::of(&data_dir.snapshots()).total_bytes,
        log_volume_bytes: Volume::of(&data_dir.log()).total_bytes,
    };
    let before = (config.rocksdb, config.log);
    raise(config, machine);
    if (config.rocksdb, config.log) != before {
        tracing::info!(
            cache_bytes = config.rocksdb.cache_bytes,
            background_jobs = config.rocksdb.background_jobs,
            follower_log_bytes = config.log.follower_log_bytes_max,
            snapshot_log_bytes = config.log.snapshot_after_bytes,
            "fitted the defaults to the quota and the machine"
        );
    }
}

fn raise(config: &mut Config, machine: Machine) {
    if config.engine != Engine::RocksDb {
        return;
    }
    let Config { rocksdb, log, limits, .. } = config;
    let data_bytes = limits.quota_bytes.unwrap_or(0).min(machine.data_volume_bytes);
    if data_bytes <= ORDINARY_DATA_BYTES {
        return;
    }
    if log.has_default_snapshot_after {
        // RocksDB would flush a little later anyway. So few segments are released at a time that all are reused: deleting
        // several delays the syncs of the log.
        log.snapshot_after_bytes = log.snapshot_after_bytes.min(rocksdb.write_buffer_bytes / 4 * 3);
    }
    let cache_bytes = (data_bytes - ORDINARY_DATA_BYTES).min(machine.memory_bytes) / CACHE_PARTS;
    let added_bytes = cache_bytes.saturating_sub(rocksdb.cache_bytes);
    if added_bytes > 0 && rocksdb.has_default_cache && limits.memory.reserve.is_none() {
        rocksdb.cache_bytes = cache_bytes;
        // The reserve gives up what the cache gains, so a full cache does not make the member reject writes sooner.
        limits.memory.reserve = NonZeroU64::new(machine.reserve_bytes - added_bytes);
    }
    if rocksdb.has_default_jobs {
        // One thread flushes, and compactions leave half of the cores to requests.
        let jobs = (1 + machine.cores / 2)
            .min(data_bytes / JOB_DATA_BYTES)
            .min(machine.memory_bytes / JOB_MEMORY_BYTES)
            .min(JOBS_MAX);
        let jobs = u32::try_from(jobs).expect("at most JOBS_MAX");
        rocksdb.background_jobs = rocksdb.background_jobs.max(jobs);
    }
    if log.has_default_follower_log {
        let bytes = (data_bytes / LOG_DATA_PARTS)
            .min(machine.log_volume_bytes / LOG_VOLUME_PARTS)
            .min(machine.memory_bytes / LOG_MEMORY_PARTS)
            .min(LOG_BYTES_MAX);
        log.follower_log_bytes_max = log.follower_log_bytes_max.max(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raised(quota_gib: i64, [memory_gib, cores, volume_gib]: [u64; 3], flag: &str) -> Config {
        let quota = format!("--quota-backend-bytes={}", quota_gib << 30);
        let memory = format!("--max-memory-bytes={}", memory_gib << 30);
        let loaded =
            Config::from_flags(&["--engine=rocksdb", quota.as_str(), memory.as_str(), flag]);
        let mut config = loaded.expect("good flags").config;
        let machine = Machine {
            memory_bytes: memory_gib << 30,
            reserve_bytes: Shares::new(&config.limits).reserve,
            cores,
            data_volume_bytes: volume_gib << 30,
            log_volume_bytes: volume_gib << 30,
        };
        raise(&mut config, machine);
        config
    }

    /// The cache in MiB, the threads, and the log in MiB.
    fn sizes(Config { rocksdb, log, .. }: &Config) -> [u64; 3] {
        [
            rocksdb.cache_bytes >> 20,
            rocksdb.background_jobs.into(),
            log.follower_log_bytes_max >> 20,
        ]
    }

    #[test]
    fn the_defaults_follow_the_quota_and_the_machine_and_take_no_memory_from_the_data() {
        for (quota_gib, machine, expected) in [
            (0, [256, 64, 1000], [96, 2, 1024]),
            (40, [2, 64, 1000], [96, 2, 1024]),
            (40, [256, 64, 2], [96, 2, 1024]),
            (8, [16, 4, 200], [96, 2, 1024]),
            (40, [8, 2, 200], [256, 2, 2048]),
            (40, [16, 4, 200], [512, 3, 4096]),
            (40, [32, 8, 200], [1024, 5, 5120]),
            (40, [256, 64, 48], [1024, 6, 3072]),
            (500, [256, 64, 1000], [8192, 6, 8192]),
            (-1, [256, 64, 1000], [96, 2, 1024]),
        ] {
            let config = raised(quota_gib, machine, "--engine=rocksdb");
            assert_eq!(sizes(&config), expected, "{quota_gib} GiB on {machine:?}");
            let taken_bytes = config.rocksdb.cache_bytes + Shares::new(&config.limits).reserve;
            assert_eq!(taken_bytes, (96 << 20) + (machine[0] << 30) / 8);
        }
    }

    #[test]
    fn a_large_member_releases_its_log_in_small_steps() {
        let step_mib =
            |quota_gib, flag| raised(quota_gib, [32, 8, 200], flag).log.snapshot_after_bytes >> 20;
        assert_eq!([step_mib(8, "--engine=rocksdb"), step_mib(40, "--engine=rocksdb")], [128, 24]);
        assert_eq!(step_mib(40, "--snapshot-log-bytes=134217728"), 128);
    }

    #[test]
    fn a_flag_wins_even_if_it_repeats_the_default() {
        for (flag, expected) in [
            ("--rocksdb-cache-bytes=100663296", [96, 5, 5120]),
            ("--memory-reserve-bytes=100000000", [96, 5, 5120]),
            ("--rocksdb-background-jobs=2", [1024, 2, 5120]),
            ("--follower-log-bytes=1073741824", [1024, 5, 1024]),
            ("--engine=memory", [96, 2, 1024]),
        ] {
            assert_eq!(sizes(&raised(40, [32, 8, 200], flag)), expected, "{flag}");
        }
    }
}
