//! Runs members with RocksDB in a real folder, and records every call that changes it.

use std::path::PathBuf;
use std::sync::Arc;

use state::engine::Engine;
use state::{LogIndex, State};
use storage::data_dir::{DataDir, Stamp};
use storage::files::FileError;
use storage::log_disk::{LogDir, LogOptions};
use storage::log_start::LogMarker;
use storage::rocks::{Flusher, Owner, RocksEngine, RocksOptions};

use super::crashes::Environment;
use super::disk_model::{Call, DiskModel, IgnoredSync};
use super::error_chain::chain;
use super::member::{CLUSTER, MEMBER, MemberDisk};
use super::recorder::Recorder;

/// A planted fault that the test must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Disk(IgnoredSync),
    /// The member cuts the log without flushing the engine.
    NoFlush,
}

/// The environment. Each run gets a temporary folder.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OnFiles {
    fault: Option<Fault>,
    flush_at_close: bool,
}

impl OnFiles {
    /// For the workload that is recorded.
    pub(crate) fn recorded(fault: Option<Fault>) -> OnFiles {
        OnFiles { fault, flush_at_close: true }
    }

    /// For the thousands of starts after a crash. Closing the engine without a flush saves time.
    pub(crate) fn for_starts() -> OnFiles {
        OnFiles { fault: None, flush_at_close: false }
    }
}

impl Environment for OnFiles {
    type Disk = Folder;

    fn run(
        &self,
        start: &DiskModel,
        work: impl FnOnce(&Folder) -> Result<(), String>,
    ) -> Result<Vec<Call>, String> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("power-loss-");
        // Thousands of small files are faster in memory, where that is available.
        let folder = builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir());
        let folder = folder.map_err(|error| error.to_string())?;
        let ignored_sync = match self.fault {
            Some(Fault::Disk(ignored_sync)) => Some(ignored_sync),
            _ => None,
        };
        let disk = Folder {
            path: folder.path().join("data"),
            recorder: Arc::new(Recorder::begin(folder.path(), start, ignored_sync)),
            environment: *self,
            open: None,
        };
        work(&disk)?;
        Arc::into_inner(disk.recorder).expect("all members were dropped").end()
    }
}

/// A recorded folder with the data directory of a member. Clones access the same folder.
#[derive(Clone)]
pub(crate) struct Folder {
    path: PathBuf,
    recorder: Arc<Recorder>,
    environment: OnFiles,
    open: Option<Arc<OpenFiles>>,
}

/// What a running member has open. The flusher is dropped first.
struct OpenFiles {
    flusher: Flusher,
    data_dir: DataDir,
}

impl Folder {
    fn open_files(&self) -> &OpenFiles {
        self.open.as_deref().expect("the engine is opened before the log")
    }
}

impl LogMarker for Folder {
    fn was_log_created(&self) -> Result<bool, FileError> {
        self.open_files().data_dir.was_log_created()
    }

    fn mark_log_created(&self) -> Result<(), FileError> {
        self.open_files().data_dir.mark_log_created()
    }
}

impl MemberDisk for Folder {
    fn calls(&self) -> usize {
        self.recorder.calls()
    }

    fn log(&self, options: LogOptions) -> LogDir {
        LogDir::new(&self.open_files().data_dir.log(), options)
    }

    fn open_engine(&mut self) -> Result<Box<dyn Engine>, String> {
        let stamp = Stamp::new("rocksdb", CLUSTER, MEMBER);
        let data_dir = DataDir::open(&self.path, &stamp).map_err(|error| chain(&error))?;
        let options = RocksOptions {
            cache_bytes: 1 << 20,
            write_buffer_bytes: 64 << 10,
            // More threads would cost time in each of thousands of starts.
            opening_threads: 1,
            flush_at_close: self.environment.flush_at_close,
            ..RocksOptions::default()
        };
        let owner = Owner { cluster: CLUSTER, member: MEMBER };
        let engine = RocksEngine::open(&data_dir.rocksdb().expect("a folder"), &options, owner);
        let engine = engine.map_err(|error| chain(&error))?;
        self.open = Some(Arc::new(OpenFiles { flusher: engine.flusher(), data_dir }));
        Ok(Box::new(engine))
    }

    /// Waits until a compaction has removed a file, if the engine writes files.
    fn wait_for_background_work(&self) -> Result<(), String> {
        match self.environment.fault {
            Some(Fault::NoFlush) => Ok(()),
            _ => self.recorder.wait_for_removal(".sst"),
        }
    }

    fn save(&mut self, state: &State) -> Result<LogIndex, String> {
        if self.environment.fault == Some(Fault::NoFlush) {
            return Ok(state.applied());
        }
        self.open_files().flusher.flush().map_err(|error| chain(&error))
    }
}
