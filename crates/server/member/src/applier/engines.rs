//! Opens the engine that the configuration names, with its [`EngineControls`].
//!
//! | engine | where its state is after the process has ended | saved by |
//! |---|---|---|
//! | memory | in a snapshot file and the log after it | writing the next snapshot file |
//! | rocksdb | in its own files and the log after their flush | flushing |
//!
//! Only this file knows which engine is in use. The rest of the member has an [`Engine`] and its controls.

use std::ops::ControlFlow;
use std::sync::Arc;

use anyhow::{Result, bail};
use bytes::Bytes;
use config::Config;
use replication::known_peers::KnownPeers;
use replication::messages::EntryId;
use replication::snapshots::{LoadError, load};
use state::checkpoint::restore;
use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineError, EngineView};
use state::schema::{Table, meta};
use state::view::Reader;
use state::{ClusterId, FormatLevel};
use storage::data_dir::DataDir;
use storage::files::FileError;
use storage::read_back::Damage;
use storage::snapshots::{SnapshotFiles, SnapshotName};

use super::engine_controls::EngineControls;
use super::snapshot_method::SnapshotMethod;
use crate::capacity::{Capacity, DataSize};

/// Bytes of a snapshot file read at a time.
pub(crate) const SNAPSHOT_READ_BYTES: usize = 1 << 20;

/// An engine with what the data directory held for it.
pub struct OpenEngine {
    pub engine: Box<dyn Engine>,
    pub controls: EngineControls,
    /// The last entry of the state that is used if the one in the engine cannot be read the next time.
    pub older: Option<EntryId>,
    /// Snapshots that cannot be read: to be renamed once the log is found to reach back far enough
    /// without them.
    pub damaged: Vec<SnapshotName>,
}

/// The configuration of a member that uses `engine`.
pub(crate) fn configure(config: &Config, engine: config::Engine) -> Config {
    let mut config = config.clone();
    config.engine = engine;
    #[cfg(feature = "rocksdb")]
    fit_rocksdb(&mut config);
    config
}

#[cfg(feature = "rocksdb")]
fn fit_rocksdb(config: &mut Config) {
    let wanted = config.rocksdb;
    config.rocksdb.fit_into(admission::Shares::new(&config.limits).limit.unwrap_or(u64::MAX));

    let bytes = config.rocksdb.cache_bytes;
    if config.engine == config::Engine::RocksDb
        && !wanted.has_default_cache
        && bytes < wanted.cache_bytes
    {
        tracing::warn!(
            bytes,
            "--rocksdb-cache-bytes does not fit the memory limit: the cache is smaller, and leaves little memory for keys"
        );
    }
}

/// Opens the engine with what `data_dir` holds for it.
///
/// # Errors
/// What it holds is damaged, belongs to another member, or cannot be read.
pub fn open(config: &Config, data_dir: &DataDir) -> Result<OpenEngine> {
    match config.engine {
        config::Engine::Memory => open_memory(config, data_dir),
        #[cfg(feature = "rocksdb")]
        config::Engine::RocksDb => rocks::open(config, data_dir),
    }
}

/// The same without changing the files. Only the memory engine takes commits then.
pub(crate) fn read(config: &Config, data_dir: &Arc<DataDir>) -> Result<OpenEngine> {
    match config.engine {
        config::Engine::Memory => open_memory(config, data_dir),
        #[cfg(feature = "rocksdb")]
        config::Engine::RocksDb => {
            let mut opened = empty(config, data_dir)?;
            if let Some(engine) = rocks::read(config, data_dir)? {
                opened.engine = Box::new(engine);
            }
            Ok(opened)
        }
    }
}

/// An engine without data, whatever the files hold.
pub(crate) fn empty(config: &Config, data_dir: &Arc<DataDir>) -> Result<OpenEngine> {
    let controls = match config.engine {
        config::Engine::Memory => EngineControls::of(Arc::new(SnapshotMethod::new(
            Arc::new(SnapshotFiles::of(data_dir)?),
            data_dir.stamp().cluster,
            config.log.snapshot_after_bytes,
        ))),
        #[cfg(feature = "rocksdb")]
        config::Engine::RocksDb => EngineControls::of(Arc::new(super::unused_files::UnusedFiles {
            data_dir: Arc::clone(data_dir),
            reserve_bytes: super::flush_method::reserve_bytes(config),
        })),
    };
    let engine = Box::new(MemoryEngine::new());
    Ok(OpenEngine { engine, controls, older: None, damaged: Vec::new() })
}

/// Reads the files to their ends, and changes none. Returns the damaged snapshot files, which a
/// member may not need.
///
/// # Errors
/// RocksDB is damaged, or a file cannot be read.
pub fn verify(config: &Config, data_dir: &Arc<DataDir>) -> Result<Vec<Damage>> {
    #[cfg(feature = "rocksdb")]
    if config.engine == config::Engine::RocksDb {
        rocks::read(config, data_dir)?.map_or(Ok(()), |engine| engine.verify())?;
    }
    empty(config, data_dir)?.controls.upkeep.read_back(&mut |_| ControlFlow::Continue(()))
}

/// Replaces the state of the engine by snapshots that other members have sent.
pub struct Installer {
    config: Config,
    data_dir: Arc<DataDir>,
}

impl Installer {
    pub fn new(config: Config, data_dir: Arc<DataDir>) -> Installer {
        Installer { config, data_dir }
    }

    /// Opens an engine with the received snapshot at `entry`, and with nothing else. From then on startup begins with it. The
    /// files of the previous engine are not touched. Returns `None` if the snapshot is missing or damaged. `on_read` gets the size of
    /// each part of a stream.
    ///
    /// # Errors
    /// The disk or the new engine fails.
    pub fn install(
        &self,
        entry: EntryId,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<Option<OpenEngine>> {
        let (files, name) = (SnapshotFiles::of(&self.data_dir)?, SnapshotName::from(entry));
        let file = files.path_of(name).display().to_string();
        if !files.has_received(name)? && !files.list()?.contains(&name) {
            tracing::error!(file, "the snapshot that the log continues after is missing");
            return Ok(None);
        }
        files.adopt(name)?;
        let installed = match self.config.engine {
            config::Engine::Memory => {
                install_memory(&self.config, &self.data_dir, files, entry, on_read)
            }
            #[cfg(feature = "rocksdb")]
            config::Engine::RocksDb => {
                rocks::install(&self.config, &self.data_dir, &files, entry, on_read)
            }
        };
        if installed.is_ok() {
            self.data_dir.marks().note_new_state()?;
        }
        installed.map(Some).or_else(|error| match error.downcast_ref::<LoadError<FileError>>() {
            Some(LoadError::Damaged(_) | LoadError::Other { .. }) => {
                tracing::error!(
                    file,
                    "the snapshot that the log continues after cannot be loaded: {error:#}"
                );
                Ok(None)
            }
            Some(LoadError::Engine(_)) | None => Err(error),
        })
    }

    /// Frees the space of a snapshot that cannot be installed.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn discard(&self, entry: EntryId) -> Result<()> {
        Ok(SnapshotFiles::of(&self.data_dir)?.discard(entry.into())?)
    }

    /// Keeps the members outside the state. That must happen before the state is saved, which lets the log drop their change.
    pub(crate) fn record_peers(&self, data: &Reader) {
        self.record(data, DataDir::update_peers);
    }

    /// Keeps the progress of the members too, before the log releases the entries that publish it.
    pub(crate) fn record_progress(&self, state: &state::State) {
        if !state.is_unloaded() {
            self.record(state.reader(), DataDir::update_progress);
        }
    }

    fn record(&self, data: &Reader, update: fn(&DataDir, &KnownPeers) -> Result<(), FileError>) {
        let published = data.published();
        let record = || {
            let peers = KnownPeers::of(
                &published.tables,
                published.applied,
                conf_state(&*data.engine_view())?,
            );
            anyhow::Ok(update(&self.data_dir, &peers)?)
        };
        if published.tables.format_level >= FormatLevel::REPAIR
            && let Err(error) = record()
        {
            tracing::warn!(
                "failed to record the members, which an automatic repair needs: {error:#}"
            );
        }
    }

    /// Lets programs that cannot read this format level reject the data directory. After a failure, the next startup tries again.
    pub fn record_level(&self, level: FormatLevel) {
        if let Err(error) = self.data_dir.raise_level(level) {
            let error = anyhow::Error::new(error);
            tracing::warn!("failed to record the format level in the manifest: {error:#}");
        }
    }
}

fn install_memory(
    config: &Config,
    data_dir: &DataDir,
    files: SnapshotFiles,
    entry: EntryId,
    on_read: &mut dyn FnMut(u64),
) -> Result<OpenEngine> {
    let cluster = data_dir.stamp().cluster;
    let capacity = Capacity::new(config);
    let (engine, loaded) =
        capacity.fill(|engine| load_file(&files, cluster, entry, engine, on_read))?;
    loaded?;
    capacity.check(DataSize::of(&*engine.view()))?;
    let log_bytes_min = config.log.snapshot_after_bytes;
    let method = SnapshotMethod::new(Arc::new(files), cluster, log_bytes_min);
    let controls = EngineControls::of(Arc::new(method));
    Ok(OpenEngine { engine, controls, older: None, damaged: Vec::new() })
}

/// See [`load`].
fn load_file(
    files: &SnapshotFiles,
    cluster: ClusterId,
    entry: EntryId,
    engine: &mut dyn Engine,
    on_read: &mut dyn FnMut(u64),
) -> Result<()> {
    let mut file = files.read(entry.into())?;
    let next: &mut dyn FnMut() -> Result<_, FileError> =
        &mut || Ok(file.chunk(SNAPSHOT_READ_BYTES)?.inspect(|part| on_read(part.len() as u64)));
    Ok(load(cluster, entry, next, engine)?)
}

/// Voters and learners as of a state.
///
/// # Errors
/// The engine failed.
pub fn conf_state(view: &dyn EngineView) -> Result<Bytes, EngineError> {
    Ok(view.get(Table::Meta, meta::CONF_STATE)?.unwrap_or_default())
}

/// Fills the engine from the newest snapshot that can be read. Whether the log reaches back to it is
/// found when the log is replayed.
fn open_memory(config: &Config, data_dir: &DataDir) -> Result<OpenEngine> {
    let cluster = data_dir.stamp().cluster;
    let snapshots = Arc::new(SnapshotFiles::of(data_dir)?);
    let log_bytes_min = config.log.snapshot_after_bytes;
    let method = SnapshotMethod::new(Arc::clone(&snapshots), cluster, log_bytes_min);
    let controls = EngineControls::of(Arc::new(method));
    let mut damaged = Vec::new();
    let mut names = snapshots.list()?.into_iter();
    while let Some(name) = names.next() {
        let mut file = snapshots.read(name)?;
        let (engine, restored) = Capacity::new(config)
            .fill(|engine| restore(&mut || file.chunk(SNAPSHOT_READ_BYTES), engine))?;
        match restored {
            Ok(header) if header.cluster != cluster => {
                bail!("{} belongs to {}", snapshots.path_of(name).display(), header.cluster)
            }
            Ok(_) => {
                // Before the first snapshot there was the empty state.
                let older = names.next().map_or(EntryId::default(), |name| EntryId {
                    index: name.index,
                    term: name.term,
                });
                return Ok(OpenEngine { controls, engine, older: Some(older), damaged });
            }
            Err(error) => {
                let error = anyhow::Error::new(error);
                let file = snapshots.path_of(name).display().to_string();
                tracing::error!(file, "snapshot is damaged, trying the one before: {error:#}");
                damaged.push(name);
            }
        }
    }
    Ok(OpenEngine { controls, engine: Box::new(MemoryEngine::new()), older: None, damaged })
}

#[cfg(feature = "rocksdb")]
pub(crate) mod rocks {
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use admission::open_files::FileShares;
    use anyhow::Result;
    use config::Config;
    use replication::messages::EntryId;
    use storage::data_dir::DataDir;
    use storage::rocks::{Compression, OpenError, Owner, RocksEngine, RocksOptions};
    use storage::snapshots::SnapshotFiles;
    use telemetry::metrics::METRICS;

    use super::{EngineControls, OpenEngine};
    use crate::applier::flush_method::FlushMethod;

    pub(crate) fn open(config: &Config, data_dir: &DataDir) -> Result<OpenEngine> {
        // Nobody has opened them since the start.
        data_dir.remove_old_rocksdb()?;
        let opened = open_in(config, data_dir, data_dir.rocksdb()?)?;
        // A crash at the end of an installation leaves its file.
        SnapshotFiles::of(data_dir)?.remove_through(opened.engine.durable_index())?;
        Ok(opened)
    }

    pub(super) fn read(config: &Config, data_dir: &DataDir) -> Result<Option<RocksEngine>> {
        let options = options(config);
        let read =
            || RocksEngine::read(&data_dir.rocksdb()?, &options, owner(data_dir), data_dir.keys());

        match read()? {
            None if data_dir.take_back_rocksdb()? => Ok(read()?),
            found => Ok(found),
        }
    }

    /// Fills a new folder from a snapshot file, which is not needed after that. Files of RocksDB are moved instead.
    pub(crate) fn install(
        config: &Config,
        data_dir: &DataDir,
        files: &SnapshotFiles,
        entry: EntryId,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<OpenEngine> {
        let path = files.path_of(entry.into());
        let folder = if path.is_dir() {
            // Once more, because the member may have been down since they have arrived.
            let claimed =
                files.claim(&path, entry).map_err(state::checkpoint::RestoreError::Source);
            claimed.map_err(super::LoadError::Damaged)?;
            data_dir.adopt_rocksdb(entry.index, &path)?
        } else {
            fill(config, data_dir, files, entry, on_read)?
        };
        files.keep_newest(0)?;
        open_in(config, data_dir, folder)
    }

    /// Fills a new folder from the snapshot file at `entry`, durably.
    pub(crate) fn fill(
        config: &Config,
        data_dir: &DataDir,
        files: &SnapshotFiles,
        entry: EntryId,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<PathBuf> {
        data_dir.new_rocksdb(entry.index, |folder| {
            let mut engine = open_engine(config, data_dir, folder)?.without_cached_writes();
            super::load_file(files, data_dir.stamp().cluster, entry, &mut engine, on_read)?;
            engine.flusher().flush()?;
            Ok(())
        })
    }

    fn open_engine(
        config: &Config,
        data_dir: &DataDir,
        path: &Path,
    ) -> Result<RocksEngine, OpenError> {
        RocksEngine::open_with(path, &options(config), owner(data_dir), data_dir.keys())
    }

    fn owner(data_dir: &DataDir) -> Owner {
        Owner { cluster: data_dir.stamp().cluster, member: data_dir.stamp().member }
    }

    fn options(config: &Config) -> RocksOptions {
        let settings = config.rocksdb;
        RocksOptions {
            cache_bytes: settings.cache_bytes,
            write_buffer_bytes: settings.write_buffer_bytes,
            bloom_bits: settings.bloom_bits,
            compression: match settings.compression {
                config::Compression::None => Compression::None,
                config::Compression::Lz4 => Compression::Lz4,
                config::Compression::Zstd => Compression::Zstd,
            },
            background_jobs: settings.background_jobs,
            open_files: FileShares::new(config).tables,
            ..RocksOptions::default()
        }
    }

    fn open_in(config: &Config, data_dir: &DataDir, path: PathBuf) -> Result<OpenEngine> {
        let engine = open_engine(config, data_dir, &path)?;
        let method = Arc::new(FlushMethod::new(engine.flusher(), config, path));
        METRICS.data.engine.set_engine(Arc::<FlushMethod>::downgrade(&method));
        let controls = EngineControls::of(method);
        Ok(OpenEngine { engine: Box::new(engine), controls, older: None, damaged: Vec::new() })
    }
}
