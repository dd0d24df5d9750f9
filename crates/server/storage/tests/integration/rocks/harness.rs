//! An engine with RocksDB that tests can crash.
//!
//! A crash copies the files and opens the copy. So views from before the crash can still be read,
//! which the tests of the state machine need.

use std::fs;
use std::io::{Error, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView};
use state::{ClusterId, LogIndex, MemberId};
use state_model::CrashingEngine;
use storage::data_dir::{DataDir, Stamp};
use storage::encryption::{DataKeys, MasterKeys};
use storage::rocks::{OpenError, Owner, RocksEngine, RocksOptions};
use tempfile::TempDir;

const OWNER: Owner = Owner { cluster: ClusterId(1), member: MemberId(2) };

/// Attempts to copy a folder that RocksDB is changing at the same time.
const COPIES_MAX: usize = 20;

static NEW_ENGINES: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone)]
pub(crate) struct CrashingRocks(Arc<Mutex<Option<Running>>>);

struct Running {
    engine: RocksEngine,
    keys: Option<Arc<DataKeys>>,
    unflushed: usize,
    folder: TempDir,
}

fn options() -> RocksOptions {
    RocksOptions {
        cache_bytes: 1 << 20,
        write_buffer_bytes: 1 << 20,
        flush_at_close: false,
        ..RocksOptions::default()
    }
}

fn open(path: &Path, keys: &Option<Arc<DataKeys>>) -> Result<RocksEngine, OpenError> {
    RocksEngine::open_with(path, &options(), OWNER, keys.clone())
}

fn data_keys() -> Arc<DataKeys> {
    let folder = tempfile::tempdir().expect("create a folder");
    let master = MasterKeys::parse(&"07".repeat(32)).expect("a key");
    let stamp = Stamp::new("rocksdb", OWNER.cluster, OWNER.member);
    let data_dir = DataDir::open_with(folder.path(), &stamp, Some(&master));
    data_dir.expect("create a data directory").keys().expect("it is encrypted")
}

impl CrashingRocks {
    fn of(running: Running) -> CrashingRocks {
        CrashingRocks(Arc::new(Mutex::new(Some(running))))
    }

    fn with<T>(&self, work: impl FnOnce(&mut Running) -> T) -> T {
        let mut running = self.0.lock().expect("no test panics while it holds the lock");
        work(running.as_mut().expect("the engine has not crashed"))
    }
}

impl CrashingEngine for CrashingRocks {
    fn new() -> CrashingRocks {
        // Every second engine is encrypted.
        let keys = NEW_ENGINES.fetch_add(1, Ordering::Relaxed) % 2 == 1;
        let keys = keys.then(data_keys);
        let folder = tempfile::tempdir().expect("create a folder");
        let engine = open(folder.path(), &keys).expect("create an engine");
        CrashingRocks::of(Running { engine, keys, unflushed: 0, folder })
    }

    fn flush(&self) {
        self.with(|running| {
            running.engine.flusher().flush().expect("no fault");
            running.unflushed = 0;
        });
    }

    /// Flushes everything, because RocksDB cannot flush only some batches.
    fn flush_oldest(&self, batches: usize) {
        if batches > 0 {
            self.flush();
        }
    }

    fn unflushed(&self) -> usize {
        self.with(|running| running.unflushed)
    }

    fn crash(&mut self) -> CrashingRocks {
        let crashed = self
            .0
            .lock()
            .expect("no test panics while it holds the lock")
            .take()
            .expect("the engine has not crashed");
        for _ in 0..COPIES_MAX {
            let folder = tempfile::tempdir().expect("create a folder");
            match copy_folder(crashed.folder.path(), folder.path()) {
                // A compaction has just removed a file.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                copied => copied.expect("no fault"),
            }
            // The copied manifest may be older than the copied files, and then the copy does not
            // open.
            let Ok(engine) = open(folder.path(), &crashed.keys) else { continue };
            let keys = crashed.keys;
            let copy = CrashingRocks::of(Running { engine, keys, unflushed: 0, folder });
            *self = copy.clone();
            return copy;
        }
        panic!("no copy of {} opens", crashed.folder.path().display());
    }
}

/// Copies the manifest before the data files, because RocksDB writes a file before the manifest
/// lists it.
fn copy_folder(from: &Path, to: &Path) -> Result<(), Error> {
    let mut files = Vec::new();
    for entry in fs::read_dir(from)? {
        files.push(entry?.file_name());
    }
    files.sort_by_key(|name| name.to_string_lossy().ends_with(".sst"));
    for name in files {
        fs::copy(from.join(&name), to.join(&name))?;
    }
    Ok(())
}

impl Engine for CrashingRocks {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.with(|running| {
            running.unflushed += 1;
            running.engine.commit(batch)
        })
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.with(|running| {
            running.unflushed += 1;
            running.engine.commit_step(batch)
        })
    }

    fn view(&self) -> Arc<dyn EngineView> {
        self.with(|running| running.engine.view())
    }

    fn durable_index(&self) -> LogIndex {
        self.with(|running| running.engine.durable_index())
    }

    fn keeps_values_resident(&self) -> bool {
        self.with(|running| running.engine.keeps_values_resident())
    }

    fn size(&self) -> EngineSize {
        self.with(|running| running.engine.size())
    }
}
