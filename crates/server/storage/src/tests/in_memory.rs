//! Runs members with the memory engine on a [`DiskModel`] in memory, without any real file.

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use state::checkpoint::{CheckpointWriter, restore};
use state::engine::Engine;
use state::engine::memory::MemoryEngine;
use state::{LogIndex, State};

use super::crashes::Environment;
use super::disk_model::{Call, DiskModel, IgnoredSync, Inode, ROOT};
use super::member::{CLUSTER, MemberDisk};
use crate::encryption::DataKeys;
use crate::encryption::tests::data_keys;
use crate::files::{DurableFile, FileError};
use crate::folder::Names;
use crate::log_disk::segment_files::{ListedFile, SegmentFile, SegmentFiles};
use crate::log_disk::{LogDir, LogOptions};
use crate::log_start::LogMarker;
use crate::snapshots::snapshot_folder::{OpenSnapshot, SnapshotFolder};
use crate::snapshots::{SnapshotFiles, SnapshotName};

const LOG: &str = "log";
const SNAP: &str = "snap";
const LOG_CREATED: &str = "BORN";

/// The environment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct InMemory {
    /// Syncs that do nothing.
    pub(super) ignored_sync: Option<IgnoredSync>,
    pub(super) is_encrypted: bool,
}

/// A disk in use. Clones access the same disk.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    recorded: Arc<Mutex<Recorded>>,
    ignored_sync: Option<IgnoredSync>,
    keys: Option<Arc<DataKeys>>,
}

#[derive(Debug)]
struct Recorded {
    model: DiskModel,
    calls: Vec<Call>,
}

/// A disk with the two folders of the memory engine.
pub(super) fn empty_disk() -> DiskModel {
    let mut model = DiskModel::new();
    for name in [LOG, SNAP] {
        model.apply(&Call::CreateFolder { folder: ROOT, name: name.to_owned() });
    }
    model.apply(&Call::SyncNames { folder: ROOT });
    model
}

impl Environment for InMemory {
    type Disk = Disk;

    fn run(
        &self,
        start: &DiskModel,
        work: impl FnOnce(&Disk) -> Result<(), String>,
    ) -> Result<Vec<Call>, String> {
        let recorded = Recorded { model: start.clone(), calls: Vec::new() };
        let disk = Disk {
            recorded: Arc::new(Mutex::new(recorded)),
            ignored_sync: self.ignored_sync,
            // As in each process, with a key of its own.
            keys: self.is_encrypted.then(data_keys),
        };
        work(&disk)?;
        let calls = std::mem::take(&mut disk.lock().calls);
        Ok(calls)
    }
}

impl LogMarker for Disk {
    fn was_log_created(&self) -> Result<bool, FileError> {
        Ok(self.lock().model.find(ROOT, LOG_CREATED).is_some())
    }

    fn mark_log_created(&self) -> Result<(), FileError> {
        if !self.was_log_created()? {
            self.call(Call::CreateFile { folder: ROOT, name: LOG_CREATED.to_owned() });
            self.call(Call::SyncNames { folder: ROOT });
        }
        Ok(())
    }
}

/// Saves the state in snapshot files, and keeps the newest two.
impl MemberDisk for Disk {
    fn calls(&self) -> usize {
        self.lock().calls.len()
    }

    fn log(&self, options: LogOptions) -> LogDir {
        LogDir::on(Box::new(self.folder(LOG)), options)
    }

    fn keys(&self) -> Option<Arc<DataKeys>> {
        self.keys.clone()
    }

    fn open_engine(&mut self) -> Result<Box<dyn Engine>, String> {
        let files = self.snapshots()?;
        let names = files.list().map_err(|error| error.to_string())?;
        let mut engine = Box::new(MemoryEngine::new());
        if let Some(name) = names.first() {
            let mut file = files.read(*name).map_err(|error| error.to_string())?;
            // Without a fallback to the older snapshot: a listed file must be complete.
            restore(&mut || file.chunk(4096), &mut *engine)
                .map_err(|error| format!("restore {name}: {error:?}"))?;
        }
        Ok(engine)
    }

    fn save(&mut self, state: &State) -> Result<LogIndex, String> {
        let files = self.snapshots()?;
        let (index, term) = (state.applied(), state.applied_term());
        let writer = CheckpointWriter::new(state.reader().engine_view(), CLUSTER);
        let mut writer = writer.map_err(|error| error.to_string())?;
        files
            .write(SnapshotName { index, term }, || writer.next_chunk())
            .map_err(|error| error.to_string())?;
        files.keep_newest(2).map_err(|error| error.to_string())?;
        Ok(index)
    }
}

impl Disk {
    fn snapshots(&self) -> Result<SnapshotFiles, String> {
        let folder = Arc::new(self.folder(SNAP));
        let files = SnapshotFiles::open_folder(folder, Path::new(SNAP));
        // A snapshot has a few hundred bytes, and is synced several times.
        let files = files.map_err(|error| error.to_string())?;
        Ok(files.with_sync_bytes(300).with_keys(self.keys.clone()))
    }

    fn folder(&self, name: &'static str) -> DiskFolder {
        let inode =
            self.lock().model.find(ROOT, name).expect("every disk starts with both folders");
        DiskFolder { disk: self.clone(), name, inode }
    }

    fn lock(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().expect("no thread panics while it holds the lock")
    }

    fn call(&self, call: Call) {
        let mut recorded = self.lock();
        recorded.model.apply(&call);
        recorded.calls.push(call);
    }
}

#[derive(Clone, Debug)]
struct DiskFolder {
    disk: Disk,
    name: &'static str,
    inode: Inode,
}

impl DiskFolder {
    fn file(&self, name: &str) -> io::Result<OpenFile> {
        let found = self.disk.lock().model.find(self.inode, name);
        let inode = found.ok_or(io::ErrorKind::NotFound)?;
        Ok(OpenFile { folder: self.clone(), inode, position: 0 })
    }

    fn create_file(&self, name: &str) -> io::Result<OpenFile> {
        self.disk.call(Call::CreateFile { folder: self.inode, name: name.to_owned() });
        self.file(name)
    }

    fn files(&self) -> Vec<ListedFile> {
        let recorded = self.disk.lock();
        let model = &recorded.model;
        let names = model.names(self.inode).iter();
        let file = |(name, inode): (&String, &Inode)| ListedFile {
            name: name.clone(),
            bytes: model.bytes(*inode).len() as u64,
        };
        names.map(file).collect()
    }
}

#[derive(Debug)]
struct OpenFile {
    folder: DiskFolder,
    inode: Inode,
    /// The offset of the next sequential write.
    position: usize,
}

impl OpenFile {
    fn write_bytes(&self, offset: usize, bytes: &[u8]) {
        let call = Call::Write { file: self.inode, offset, bytes: bytes.to_vec() };
        self.folder.disk.call(call);
    }

    fn write_zeros(&self, offset: u64, bytes: u64) {
        let offset = usize::try_from(offset).expect("small files");
        self.write_bytes(offset, &vec![0; usize::try_from(bytes).expect("small files")]);
    }

    fn sync_bytes(&self) {
        if self.folder.disk.ignored_sync != Some(IgnoredSync::Files(self.folder.name)) {
            self.folder.disk.call(Call::Sync { file: self.inode });
        }
    }

    fn bytes(&self) -> Vec<u8> {
        self.folder.disk.lock().model.bytes(self.inode).to_vec()
    }
}

impl Names for DiskFolder {
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.file(from)?;
        let (from, to) = (from.to_owned(), to.to_owned());
        self.disk.call(Call::Rename { folder: self.inode, from, to });
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.file(name)?;
        self.disk.call(Call::Remove { folder: self.inode, name: name.to_owned() });
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        if self.disk.ignored_sync != Some(IgnoredSync::Names(self.name)) {
            self.disk.call(Call::SyncNames { folder: self.inode });
        }
        Ok(())
    }
}

impl SegmentFiles for DiskFolder {
    fn list(&self) -> io::Result<Vec<ListedFile>> {
        Ok(self.files())
    }

    fn allocate(&self, name: &str, bytes: u64) -> io::Result<u64> {
        let file = self.create_file(name)?;
        file.write_zeros(0, bytes);
        file.sync_bytes();
        Ok(bytes)
    }

    fn fill(&self, name: &str, offset: u64, bytes: u64) -> io::Result<()> {
        let file = self.file(name)?;
        file.write_zeros(offset, bytes);
        file.sync_bytes();
        Ok(())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn SegmentFile>> {
        Ok(Box::new(self.file(name)?))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.file(name)?;
        file.sync_bytes();
        Ok(file.bytes())
    }
}

impl SegmentFile for OpenFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.write_bytes(usize::try_from(offset).expect("small files"), bytes);
        Ok(bytes.len())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_bytes();
        Ok(())
    }
}

impl SnapshotFolder for DiskFolder {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.files().into_iter().map(|file| file.name).collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DurableFile>> {
        Ok(Box::new(self.create_file(name)?))
    }

    fn open(&self, name: &str) -> io::Result<OpenSnapshot> {
        let bytes = self.file(name)?.bytes();
        let size_bytes = bytes.len() as u64;
        Ok(OpenSnapshot { file: Box::new(io::Cursor::new(bytes)), size_bytes })
    }
}

impl Write for OpenFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_bytes(self.position, bytes);
        self.position += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl DurableFile for OpenFile {
    fn sync_data(&mut self) -> io::Result<()> {
        self.sync_bytes();
        Ok(())
    }

    fn sync_all(&mut self) -> io::Result<()> {
        self.sync_bytes();
        Ok(())
    }
}
