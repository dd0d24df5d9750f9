//! Snapshot files: each contains the whole state of the member at one log index.
//!
//! ```text
//!   snap/00000000000186a0-0000000000000003.snap       index 100000, term 3
//!   snap/00000000000249f0-0000000000000003.snap.tmp   being written; worthless after a crash
//!   snap/0000000000013880-0000000000000003.snap.damaged   could not be read; kept for inspection
//! ```
//!
//! ```no_run
//! use bytes::Bytes;
//! use state::{LogIndex, Term};
//! use storage::snapshots::{SnapshotFiles, SnapshotName};
//!
//! let snapshots = SnapshotFiles::open("data/snap".as_ref())?;
//! let name = SnapshotName { index: LogIndex(100_000), term: Term(3) };
//! let mut chunks = vec![Bytes::from_static(b"the state")].into_iter();
//! snapshots.write(name, || Ok::<_, std::io::Error>(chunks.next()))?;
//! snapshots.keep_newest(2)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A file is an LZ4 frame, which the command line tool `lz4` can unpack. The keys of a state
//! resemble their neighbours, so compression saves much of the disk bandwidth that a snapshot takes
//! from the log. Uncompressed files can be read as well.
//!
//! With a key, the frame is encrypted as a whole.
//!
//! A file with its final name is complete and durable. The reader of the checkpoint format checks
//! the contents. The caller chooses a snapshot, because it knows how far back the log goes.

mod compressed;
mod read_back;
mod received;
pub(crate) mod snapshot_folder;

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use lz4_flex::frame::FrameDecoder;
use state::{EntryId, LogIndex, Term};

use crate::data_dir::DataDir;
use crate::encryption::{DataKeys, SealedReader};
use crate::files::FileError;
use crate::folder::Folder;
use crate::limits::INCREMENTAL_SYNC_BYTES;

use crate::pinned::PinnedDir;
use compressed::CompressedFile;
pub use received::{ReceiveError, ReceivingSnapshot};
use snapshot_folder::{OpenSnapshot, SnapshotFile, SnapshotFolder};

/// The state that a snapshot contains. Older states are less than newer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotName {
    /// The last entry that the state contains.
    pub index: LogIndex,
    /// The term of that entry.
    pub term: Term,
}

impl From<EntryId> for SnapshotName {
    fn from(EntryId { index, term }: EntryId) -> SnapshotName {
        SnapshotName { index, term }
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}.snap", self.index.0, self.term.0)
    }
}

/// Suffix of a file that is being written.
const TEMPORARY: &str = ".tmp";
/// Suffix of a file that was set aside.
const DAMAGED: &str = ".damaged";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the name of a snapshot file")]
pub struct NotASnapshot;

impl FromStr for SnapshotName {
    type Err = NotASnapshot;

    fn from_str(name: &str) -> Result<SnapshotName, NotASnapshot> {
        let stem = name.strip_suffix(".snap").ok_or(NotASnapshot)?;
        let (index, term) = stem.split_once('-').ok_or(NotASnapshot)?;
        let number = |text| u64::from_str_radix(text, 16).map_err(|_| NotASnapshot);
        let parsed = SnapshotName { index: LogIndex(number(index)?), term: Term(number(term)?) };
        // Only the exact spelling that we write: two names must never mean the same snapshot.
        if parsed.to_string() == name { Ok(parsed) } else { Err(NotASnapshot) }
    }
}

/// Why a snapshot was not written. There is no new file then.
#[derive(Debug, thiserror::Error)]
pub enum WriteError<E: std::error::Error + 'static> {
    #[error(transparent)]
    File(#[from] FileError),
    /// The caller could not produce the next chunk.
    #[error("produce snapshot {name}")]
    Content { name: SnapshotName, source: E },
}

/// The folder of the snapshot files.
#[derive(Clone, Debug)]
pub struct SnapshotFiles {
    folder: Arc<dyn SnapshotFolder>,
    path: Arc<PinnedDir>,
    sync_bytes: u64,
    keys: Option<Arc<DataKeys>>,
    /// `None` if this member cannot use the files of another one.
    claimant: Option<Arc<received::Claimant>>,
}

impl SnapshotFiles {
    /// Opens the folder, which must exist, and removes files that an interrupted write has left.
    /// The remaining files survive a power cut.
    ///
    /// # Errors
    /// The folder cannot be listed or synced, or a file cannot be removed.
    pub fn open(path: &Path) -> Result<SnapshotFiles, FileError> {
        let folder = Folder { path: PinnedDir::new(path), durable: true };
        SnapshotFiles::open_folder(Arc::new(folder), path)
    }

    /// Opens the snapshots of a data directory, which are encrypted if it is.
    ///
    /// # Errors
    /// As for [`SnapshotFiles::open`].
    pub fn of(data_dir: &DataDir) -> Result<SnapshotFiles, FileError> {
        let files = SnapshotFiles::open(&data_dir.snapshots())?.with_keys(data_dir.keys());
        #[cfg(feature = "rocksdb")]
        if data_dir.stamp().engine == "rocksdb" && files.keys.is_none() {
            return Ok(files.with_engine_files(data_dir.stamp().cluster, data_dir.stamp().member));
        }
        Ok(files)
    }

    pub(crate) fn open_folder(
        folder: Arc<dyn SnapshotFolder>,
        path: &Path,
    ) -> Result<SnapshotFiles, FileError> {
        let path = Arc::new(PinnedDir::new(path));
        let files = SnapshotFiles {
            folder,
            path,
            sync_bytes: INCREMENTAL_SYNC_BYTES,
            keys: None,
            claimant: None,
        };
        files.remove_with_suffix(TEMPORARY, |_| true)?;
        files.discard_parts()?;
        // A process that was killed between the rename and the sync of the folder has left a name
        // that only the page cache has. It must be durable before the log is cut because of this
        // snapshot.
        files.sync_names()?;
        Ok(files)
    }

    /// Encrypts files, and reads only encrypted ones.
    pub fn with_keys(self, keys: Option<Arc<DataKeys>>) -> SnapshotFiles {
        SnapshotFiles { keys, ..self }
    }

    /// Syncs after this many bytes instead of the default: for measurements, and while no log waits for the disk.
    pub fn with_sync_bytes(self, sync_bytes: u64) -> SnapshotFiles {
        assert!(sync_bytes > 0, "a snapshot is synced after at least one byte");
        SnapshotFiles { sync_bytes, ..self }
    }

    /// All snapshots, newest first.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn list(&self) -> Result<Vec<SnapshotName>, FileError> {
        let mut found: Vec<SnapshotName> =
            self.names()?.iter().filter_map(|name| name.parse().ok()).collect();
        found.sort_unstable();
        found.reverse();
        Ok(found)
    }

    /// Writes a snapshot, durably. `next` returns its chunks, and `None` at the end. An existing
    /// snapshot of the same name is replaced. Returns the size of the file in bytes, before encryption.
    ///
    /// # Errors
    /// The disk or `next` fails.
    pub fn write<E: std::error::Error + 'static>(
        &self,
        name: SnapshotName,
        mut next: impl FnMut() -> Result<Option<Bytes>, E>,
    ) -> Result<u64, WriteError<E>> {
        let temporary = format!("{name}{TEMPORARY}");
        let written = self.write_chunks(name, &temporary, &mut next);
        if written.is_err() {
            // The file can be large, and the disk may be full. If the removal fails, the next start
            // removes the file.
            let _ = self.folder.remove(&temporary);
        }
        let bytes = written?;
        self.rename_durably(&temporary, &name.to_string())?;
        Ok(bytes)
    }

    fn write_chunks<E: std::error::Error + 'static>(
        &self,
        name: SnapshotName,
        temporary: &str,
        next: &mut impl FnMut() -> Result<Option<Bytes>, E>,
    ) -> Result<u64, WriteError<E>> {
        let mut file = CompressedFile::create(self, temporary)?;
        while let Some(chunk) = next().map_err(|source| WriteError::Content { name, source })? {
            file.write(&chunk)?;
        }
        Ok(file.finish()?)
    }

    /// # Errors
    /// The snapshot does not exist or cannot be opened.
    pub fn read(&self, name: SnapshotName) -> Result<SnapshotReader, FileError> {
        let path = self.path_of(name);
        let opened = self.folder.open(&name.to_string()).map_err(FileError::new("open", &path))?;
        let OpenSnapshot { file, size_bytes } = opened;
        Ok(SnapshotReader { content: self.content_of(file), path, size_bytes })
    }

    fn content_of(&self, file: Box<dyn SnapshotFile>) -> Content {
        Content::Unread(match &self.keys {
            Some(keys) => Box::new(SealedReader::new(file, Arc::clone(keys))),
            None => file,
        })
    }

    /// Removes all snapshots but the newest `count`, oldest first, and returns the removed ones. A
    /// snapshot that was set aside is removed once there are `count` newer ones.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn keep_newest(&self, count: usize) -> Result<Vec<SnapshotName>, FileError> {
        let mut kept = self.list()?;
        let mut surplus = kept.split_off(count.min(kept.len()));
        surplus.reverse();
        let mut names: Vec<String> = surplus.iter().map(SnapshotName::to_string).collect();
        let oldest = if kept.len() < count { None } else { kept.last() };
        let damaged = self.names()?.into_iter().filter(|name| {
            let stem = name.strip_suffix(DAMAGED).and_then(|stem| stem.parse().ok());
            stem.is_some_and(|name: SnapshotName| oldest.is_some_and(|oldest| name < *oldest))
        });
        names.extend(damaged);
        for name in &names {
            self.remove(name)?;
        }
        if !names.is_empty() {
            self.sync_names()?;
        }
        Ok(surplus)
    }

    /// Removes the snapshots up to `index`, also those that were set aside: an engine has that state in its own files.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn remove_through(&self, index: LogIndex) -> Result<(), FileError> {
        self.remove_with_suffix("", |name| name.index <= index)?;
        self.remove_with_suffix(DAMAGED, |name| name.index <= index)
    }

    /// Removes received snapshots before `applied`, whole or not: raft installs no state that is older than its own.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn discard_overtaken(&self, applied: LogIndex) -> Result<(), FileError> {
        self.remove_with_suffix(received::PART, |name| name.index < applied)?;
        self.remove_with_suffix(received::RECEIVED, |name| name.index < applied)
    }

    /// Renames a damaged snapshot, durably, so that it is no longer listed. The file is kept for
    /// inspection.
    ///
    /// # Errors
    /// The file cannot be renamed.
    pub fn set_aside(&self, name: SnapshotName) -> Result<(), FileError> {
        self.rename_durably(&name.to_string(), &format!("{name}{DAMAGED}"))
    }

    /// The path of a snapshot, whether it exists or not.
    pub fn path_of(&self, name: SnapshotName) -> PathBuf {
        self.path.join(name.to_string())
    }

    fn names(&self) -> Result<Vec<String>, FileError> {
        self.folder.names().map_err(FileError::new("list", &self.path))
    }

    fn remove(&self, name: &str) -> Result<(), FileError> {
        self.folder.remove(name).map_err(FileError::new("remove", &self.path.join(name)))
    }

    fn rename_durably(&self, from: &str, to: &str) -> Result<(), FileError> {
        let renamed = self.folder.rename(from, to);
        renamed.map_err(FileError::new("rename to", &self.path.join(to)))?;
        self.sync_names()
    }

    fn sync_names(&self) -> Result<(), FileError> {
        self.folder.sync_names().map_err(FileError::new("sync folder", &self.path))
    }
}

/// The first bytes of an LZ4 frame.
const LZ4_MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
/// A file from its beginning, after its first bytes have been read.
type Rewound = io::Chain<io::Cursor<Vec<u8>>, Box<dyn SnapshotFile>>;

/// The contents of a file.
#[derive(Debug)]
enum Content {
    /// The format is not known before the first read, so that opening a file never fails because of
    /// its contents.
    Unread(Box<dyn SnapshotFile>),
    Plain(Rewound),
    Lz4(Box<FrameDecoder<Rewound>>),
}

impl Content {
    /// Finds out the format before the first read.
    fn detect_format(&mut self) -> io::Result<()> {
        let Content::Unread(file) = self else { return Ok(()) };
        let mut magic = Vec::with_capacity(LZ4_MAGIC.len());
        file.take(LZ4_MAGIC.len() as u64).read_to_end(&mut magic)?;
        let is_compressed = magic == LZ4_MAGIC;
        let file = std::mem::replace(file, Box::new(io::empty()));
        let file = io::Cursor::new(magic).chain(file);
        *self = match is_compressed {
            true => Content::Lz4(Box::new(FrameDecoder::new(file))),
            false => Content::Plain(file),
        };
        Ok(())
    }
}

impl Read for Content {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.detect_format()?;
        match self {
            Content::Unread(file) => file.read(bytes),
            Content::Plain(file) => file.read(bytes),
            Content::Lz4(file) => file.read(bytes),
        }
    }
}

/// An open snapshot. It can be read to its end even if the file is removed meanwhile.
#[derive(Debug)]
pub struct SnapshotReader {
    content: Content,
    path: PathBuf,
    size_bytes: u64,
}

impl SnapshotReader {
    /// The size of the file, compressed.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the next part of the state, at most `bytes_max` bytes, and `None` at the end.
    ///
    /// # Errors
    /// The file cannot be read or decompressed.
    pub fn chunk(&mut self, bytes_max: usize) -> Result<Option<Bytes>, FileError> {
        let mut chunk = Vec::with_capacity(bytes_max);
        (&mut self.content)
            .take(bytes_max as u64)
            .read_to_end(&mut chunk)
            .map_err(FileError::new("read", &self.path))?;
        Ok(if chunk.is_empty() { None } else { Some(chunk.into()) })
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.content.read(bytes)
    }
}
