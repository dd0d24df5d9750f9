//! How much memory the data needs, and which engine fits into the limit.
//!
//! ```text
//! 0 ────────── warning ────────── capacity ────────── writes are rejected ── limit
//!              60% of capacity    └ a startup takes RocksDB                  └ without that choice, a startup fails
//! ```
//!
//! Between the capacity and the limit, a member that must keep the memory engine still starts: only a running member can delete data.

use std::num::NonZeroU64;
use std::sync::Arc;

use admission::{Shares, memory};
use config::{Config, Engine};
use conventions::DATA_MEMORY_PERCENT;
use conventions::size;
use state::LogIndex;
use state::engine::memory::MemoryEngine;
use state::engine::{self, EngineBatch, EngineError, EngineSize, EngineView};
use state::footprint::Footprint;
use storage::volume::Volume;

/// What the memory engine needs for a version besides its bytes: its record, its places in two trees, and its checksums.
const RESIDENT_VERSION_BYTES: u64 = 160;

/// What a version needs with RocksDB, without its key, as long as no index has counted it.
#[cfg(feature = "rocksdb")]
const INDEXED_VERSION_BYTES: u64 = 40;

/// The part of it that the index does not count: its checksum, and its share of inner nodes.
const UNCOUNTED_VERSION_BYTES: u64 = 16;

/// What a lease needs for one of its keys, besides a copy of that.
const LEASED_KEY_BYTES: u64 = 50;

/// The memory of a member without data: its threads, and the newest entries of its log.
const PROCESS_BYTES: u64 = 32 << 20;

/// What a process may hold besides the data after it has converted and loaded at least as much.
const LOADING_BYTES: u64 = 64 << 20;

/// Below this limit, the process alone may leave too little reserve to accept writes.
pub const LIMIT_BYTES_MIN: u64 = 48 << 20;

/// So much data fits into any limit. With less, RocksDB would save no memory.
const CAPACITY_BYTES_MIN: u64 = 8 << 20;

/// The growth of the data between two checks while it is loaded. Each check visits all keyspaces.
const CHECK_INTERVAL_BYTES: u64 = 4 << 20;

/// For the choice of the engine, an unlimited quota counts as the default one.
const UNLIMITED_QUOTA_BYTES: u64 = 2 << 30;

/// The size of the data of all keyspaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    pub bytes: u64,
    pub versions: u64,
}

impl DataSize {
    pub fn of(view: &dyn EngineView) -> DataSize {
        let tenants = view.keyspaces().into_iter().map(|id| view.keyspace(id).content_size());
        tenants.chain([view.content_size()]).fold(DataSize::default(), |sum, content| DataSize {
            bytes: sum.bytes + content.entry_bytes(),
            versions: sum.versions + content.history.entries,
        })
    }

    /// An estimate, without caches.
    pub(crate) fn memory_bytes(self, engine: Engine) -> u64 {
        match engine {
            Engine::Memory => {
                self.versions.saturating_mul(RESIDENT_VERSION_BYTES).saturating_add(self.bytes)
            }
            #[cfg(feature = "rocksdb")]
            Engine::RocksDb => self.versions.saturating_mul(INDEXED_VERSION_BYTES),
        }
    }

    /// The same for data that is loaded.
    pub(crate) fn loaded_bytes(self, engine: Engine, footprint: Footprint) -> u64 {
        let Footprint { index_bytes, leased_keys, .. } = footprint;
        let history_bytes = match engine == Engine::Memory {
            true => self.memory_bytes(engine),
            false => index_bytes + self.versions * UNCOUNTED_VERSION_BYTES,
        };
        history_bytes + leased_keys.entries * LEASED_KEY_BYTES + leased_keys.bytes
    }
}

/// The data does not fit the memory engine.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the data needs {} of memory or more, and the memory limit of {} is enough for {}: {}",
    size(self.needed_bytes),
    size(self.capacity.limit_bytes),
    size(self.capacity.bytes),
    self.remedy()
)]
pub struct TooLarge {
    needed_bytes: u64,
    capacity: Capacity,
}

impl TooLarge {
    /// Whether this is the cause of `error`, and the member may take RocksDB.
    pub fn asks_for_rocksdb(error: &anyhow::Error) -> bool {
        let mut found = error.chain().filter_map(|cause| cause.downcast_ref::<TooLarge>());
        found.any(|it| it.capacity.fallback.is_some())
    }

    fn remedy(&self) -> &'static str {
        match self.capacity.fallback {
            Some(_) => "this member takes the engine rocksdb",
            None if Engine::named("rocksdb").is_some() => {
                "use --engine=rocksdb, or raise the limit (--max-memory-bytes)"
            }
            None => {
                "raise the limit (--max-memory-bytes), or use a binary with RocksDB (`make build`)"
            }
        }
    }
}

/// The memory that a member has for its data.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// With more, a member may have to reject writes.
    pub(crate) bytes: u64,
    /// What a member needs besides its data.
    pub(crate) overhead_bytes: u64,
    /// A process that uses more rejects writes.
    scarce_bytes: u64,
    limit_bytes: u64,
    engine: Engine,
    /// The engine for data that does not fit.
    fallback: Option<Engine>,
    /// The size of the data at which [`Capacity::check_growing`] looks again.
    next_check_bytes: u64,
    is_embedded: bool,
}

impl Capacity {
    pub fn new(config: &Config) -> Capacity {
        Capacity::within(config, Shares::new(&config.limits))
    }

    /// The capacity of a running member, whose limit may have changed.
    pub(crate) fn within(config: &Config, shares: Shares) -> Capacity {
        let Shares { limit, reserve, .. } = shares;
        let limit = limit.unwrap_or(u64::MAX);
        let cache_bytes = match config.engine {
            Engine::Memory => 0,
            #[cfg(feature = "rocksdb")]
            Engine::RocksDb => {
                let mut settings = config.rocksdb;
                settings.fit_into(limit);
                settings.cache_bytes
            }
        };
        let overhead_bytes = PROCESS_BYTES.min(limit / 8).saturating_add(cache_bytes);
        Capacity {
            bytes: (limit - 2 * reserve).saturating_sub(overhead_bytes).max(CAPACITY_BYTES_MIN),
            overhead_bytes,
            scarce_bytes: limit - reserve,
            limit_bytes: limit.max(CAPACITY_BYTES_MIN),
            engine: config.engine,
            fallback: Engine::named("rocksdb").filter(|_| config.is_engine_automatic),
            next_check_bytes: CAPACITY_BYTES_MIN / 2,
            is_embedded: config.is_embedded,
        }
    }

    /// The engine of a new data directory with this data. If the data is above the capacity, `warn` is told so.
    ///
    /// # Errors
    /// The data is above the limit, and there is no other engine.
    pub fn choose(&self, data: DataSize, warn: impl FnOnce(TooLarge)) -> Result<Engine, TooLarge> {
        let Some(excess) = self.excess(data) else { return Ok(self.engine) };
        if self.fallback.is_none() && excess.needed_bytes > self.limit_bytes {
            return Err(excess);
        }
        warn(excess);
        Ok(self.fallback.unwrap_or(self.engine))
    }

    /// The other engine, if the quota and the volume both allow more data than the capacity.
    fn for_growth(
        &self,
        quota_bytes: Option<u64>,
        volume: Volume,
        data: DataSize,
    ) -> Option<Engine> {
        let bytes_max = quota_bytes.unwrap_or(UNLIMITED_QUOTA_BYTES).min(volume.total_bytes);
        // RocksDB is filled from a copy of the data, and the log needs room too.
        let can_load = data.bytes <= volume.free_bytes / 3;

        self.fallback.filter(|_| bytes_max > self.bytes && can_load && !self.is_embedded)
    }

    /// `None` unless the engine is `memory`, and the data is above the capacity.
    pub(crate) fn excess(&self, data: DataSize) -> Option<TooLarge> {
        let needed_bytes = data.memory_bytes(Engine::Memory);
        (self.engine == Engine::Memory && needed_bytes > self.bytes)
            .then_some(TooLarge { needed_bytes, capacity: *self })
    }

    /// Whether a member may continue with the data that it has loaded. No estimate keeps it from starting.
    pub(crate) fn check(&self, data: DataSize) -> Result<(), TooLarge> {
        self.check_with(data, self.measure().unwrap_or(0))
    }

    /// `used_bytes` is the memory of the process. The allocator and the log may take more than the estimate allows for.
    fn check_with(&self, data: DataSize, used_bytes: u64) -> Result<(), TooLarge> {
        let is_large =
            self.engine == Engine::Memory && data.memory_bytes(self.engine) > self.warning_bytes();
        let measured = (is_large && used_bytes > self.scarce_bytes)
            .then_some(TooLarge { needed_bytes: used_bytes, capacity: *self });
        let is_final = self.fallback.is_some() || data.bytes > self.limit_bytes;
        self.excess(data).or(measured).filter(|_| is_final).map_or(Ok(()), Err)
    }

    /// The memory of the process, if all of it is the member's.
    pub(crate) fn measure(&self) -> Option<u64> {
        if self.is_embedded { None } else { memory::used() }
    }

    pub(crate) fn warning_bytes(&self) -> u64 {
        self.bytes / 100 * DATA_MEMORY_PERCENT
    }

    /// The same for data that is being loaded, and has `bytes` by now. The rest of the log may shrink it, so it may exceed the
    /// capacity until the memory is scarce.
    pub(crate) fn check_growing(
        &mut self,
        bytes: u64,
        view: impl FnOnce() -> Arc<dyn EngineView>,
    ) -> Result<(), TooLarge> {
        if self.engine != Engine::Memory || bytes < self.next_check_bytes {
            return Ok(());
        }
        self.next_check_bytes = bytes + CHECK_INTERVAL_BYTES;
        self.check(DataSize::of(&*view())).or_else(|excess| {
            let used_bytes = self.measure().unwrap_or(0).max(excess.needed_bytes);
            if used_bytes > self.scarce_bytes { Err(excess) } else { Ok(()) }
        })
    }

    /// Lets `fill` write to a new memory engine, and stops it before the memory runs out.
    pub(crate) fn fill<T>(
        self,
        fill: impl FnOnce(&mut dyn engine::Engine) -> T,
    ) -> Result<(Box<MemoryEngine>, T), TooLarge> {
        let mut bounded =
            BoundedEngine { engine: MemoryEngine::new(), capacity: self, checked: Ok(()) };
        let filled = fill(&mut bounded);
        bounded.checked?;
        Ok((Box::new(bounded.engine), filled))
    }
}

/// The engine of a new data directory with this data; see [`Capacity::choose`]. Without `--engine`
/// it is RocksDB if the data may outgrow the memory: etcd keeps a whole quota in a small container.
///
/// # Errors
/// The data is above the limit, and there is no other engine.
pub fn choose_engine(
    config: &Config,
    data: DataSize,
    warn: impl FnOnce(TooLarge),
) -> Result<Engine, TooLarge> {
    let capacity = Capacity::new(config);
    let engine = capacity.choose(data, warn)?;

    let folder = config.data_dir.ancestors().find(|folder| folder.exists());
    let volume = Volume::of(folder.unwrap_or(".".as_ref()));
    Ok(capacity.for_growth(config.limits.quota_bytes, volume, data).unwrap_or(engine))
}

/// What a member needs to accept writes with some data.
#[derive(Clone, Copy, Debug)]
pub struct MemoryNeed {
    pub engine: Engine,
    /// The smallest limit whose capacity holds the data.
    pub needed_bytes: u64,
    pub limit_bytes: Option<u64>,
}

impl MemoryNeed {
    /// `key_bytes` is the part of the data that stays in memory with RocksDB too.
    pub fn of(config: &Config, data: DataSize, key_bytes: u64) -> MemoryNeed {
        let with = |engine| MemoryNeed::with_engine(config, engine, data, key_bytes);
        let fits = |need: &MemoryNeed| need.limit_bytes.is_none_or(|it| it >= need.needed_bytes);

        let engines = choose_engine(config, data, drop).into_iter().chain([config.engine]);
        let fitting = engines.map(with).find(fits);
        fitting.unwrap_or_else(|| with(Capacity::new(config).fallback.unwrap_or(config.engine)))
    }

    fn with_engine(config: &Config, engine: Engine, data: DataSize, key_bytes: u64) -> MemoryNeed {
        // The allocator rounds each key up.
        let indexed_bytes = if engine == Engine::Memory { 0 } else { key_bytes + key_bytes / 4 };
        let bytes = data.memory_bytes(engine).saturating_add(indexed_bytes);
        let fits = |limit_bytes| {
            let mut config = config.clone();
            (config.engine, config.limits.memory.limit) = (engine, NonZeroU64::new(limit_bytes));
            let capacity = Capacity::new(&config);
            bytes <= capacity.bytes
                && bytes.saturating_add(data.bytes.min(LOADING_BYTES)) <= capacity.scarce_bytes
        };
        let limit_bytes = Shares::new(&config.limits).limit;
        let sufficient = limit_bytes.filter(|limit| *limit >= LIMIT_BYTES_MIN && fits(*limit));
        let (mut low, mut high) = (LIMIT_BYTES_MIN, sufficient.unwrap_or(u64::MAX));
        while low < high {
            let middle = low.midpoint(high);
            if fits(middle) { high = middle } else { low = middle + 1 }
        }
        MemoryNeed { engine, needed_bytes: high, limit_bytes }
    }
}

struct BoundedEngine {
    engine: MemoryEngine,
    capacity: Capacity,
    checked: Result<(), TooLarge>,
}

impl engine::Engine for BoundedEngine {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.engine.commit(batch)?;
        let bytes = self.engine.size().total_bytes;
        self.checked = self.capacity.check_growing(bytes, || self.engine.view());
        self.checked.map_err(|_| EngineError::Interrupted)
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.commit(batch)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        self.engine.view()
    }

    fn durable_index(&self) -> LogIndex {
        self.engine.durable_index()
    }

    fn keeps_values_resident(&self) -> bool {
        true
    }

    fn size(&self) -> EngineSize {
        self.engine.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capacity(engine: &str) -> Capacity {
        let loaded = Config::from_flags(&["--max-memory-bytes=1073741824", engine]);
        Capacity::new(&loaded.expect("good flags").config)
    }

    fn data(mib: u64, versions: u64) -> DataSize {
        DataSize { bytes: mib << 20, versions }
    }

    #[test]
    fn large_values_and_many_versions_take_rocksdb_if_there_is_one() {
        let choose = |data| capacity("--engine=auto").choose(data, drop).ok();
        assert_eq!(choose(data(700, 1000)), Some(Engine::Memory));
        assert_eq!(choose(data(1100, 1000)), Engine::named("rocksdb"));
        assert_eq!(choose(data(300, 8_000_000)), Engine::named("rocksdb"));
        assert_eq!(choose(data(u64::MAX, u64::MAX)), Engine::named("rocksdb"));
    }

    #[test]
    fn a_new_member_takes_rocksdb_if_its_quota_and_its_volume_exceed_its_capacity() {
        let choose = |capacity: Capacity, quota_mib: Option<u64>, volume_mib: u64| {
            let volume = Volume { total_bytes: volume_mib << 20, free_bytes: volume_mib << 20 };
            capacity.for_growth(quota_mib.map(|mib| mib << 20), volume, data(1, 1))
        };
        let automatic = capacity("--engine=auto");

        assert_eq!(choose(automatic, Some(800), 800), Engine::named("rocksdb"));
        assert_eq!(choose(automatic, None, 800), Engine::named("rocksdb"));
        assert_eq!(choose(automatic, Some(700), 800), None);
        assert_eq!(choose(automatic, Some(800), 700), None);
        assert_eq!(choose(capacity("--engine=memory"), None, 800), None);
        assert_eq!(choose(Capacity { is_embedded: true, ..automatic }, None, 800), None);
    }

    #[test]
    fn large_data_below_the_capacity_takes_rocksdb_if_writes_would_be_rejected() {
        let stays = |mib, used_mib: u64| {
            capacity("--engine=auto").check_with(data(mib, 1000), used_mib << 20).is_ok()
        };
        assert!(stays(700, 850) && stays(100, 900));
        assert_eq!(stays(700, 900), Engine::named("rocksdb").is_none());
    }

    #[test]
    fn the_limit_that_is_named_as_needed_suffices() {
        let need = |limit: u64| {
            let loaded =
                Config::from_flags(&[&format!("--max-memory-bytes={limit}"), "--engine=memory"]);
            MemoryNeed::of(&loaded.expect("good flags").config, data(900, 1000), 0).needed_bytes
        };
        let needed = need(1 << 30);
        assert_eq!(needed >> 20, 1242);
        assert!(need(needed) <= needed);
        let tiny = Config::from_flags(&["--max-memory-bytes=20000000"]).expect("good flags");
        assert_eq!(MemoryNeed::of(&tiny.config, data(0, 0), 0).needed_bytes, LIMIT_BYTES_MIN);
    }

    #[test]
    fn the_need_covers_the_memory_that_takeovers_of_long_keys_have_used() {
        for (engine, used_bytes) in [("memory", 109_000_000), ("rocksdb", 124_000_000)] {
            let Some(engine) = Engine::named(engine) else { continue };
            let config =
                Config::from_flags(&["--max-memory-bytes=60000000"]).expect("good flags").config;
            let need = MemoryNeed::with_engine(&config, engine, data(60, 60_000), 60_000_000);
            assert!(need.needed_bytes / 8 * 7 > used_bytes, "{need:?}");
        }
    }

    #[test]
    fn a_member_without_a_choice_starts_until_its_bytes_exceed_the_limit() {
        let capacity = capacity("--engine=memory");
        assert_eq!(capacity.choose(data(900, 1000), drop).ok(), Some(Engine::Memory));
        assert!(capacity.choose(data(900, 2_000_000), drop).is_err());
        assert!(capacity.check(data(900, 2_000_000)).is_ok());
        let error = capacity.check(data(1100, 1000)).expect_err("above the limit");
        assert!(!TooLarge::asks_for_rocksdb(&error.into()));
    }
}
