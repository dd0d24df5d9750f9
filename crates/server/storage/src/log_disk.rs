//! The disk of the raft log: makes log writes durable, two at a time, and reports them in order.
//!
//! ```text
//!              ┌─ writer 1: write, sync ─┐
//!   append ──▶─┤                         ├─▶ events, in order: Persisted 1, 2, 3 …
//!              └─ writer 2: write, sync ─┘
//!                      ▲ takes a spare segment
//!   release ─▶ preparer: allocates, fills and recycles segments ─▶ Full, SpaceAgain
//! ```
//!
//! While one write is being synced, the next one is already being written, so the disk is never
//! idle between them. Writes that wait for a writer thread share one sync. The caller can make a small write
//! itself instead: see [`InlineWriter`].
//!
//! ```no_run
//! use bytes::Bytes;
//! use replication::messages::{LogWrite, SegmentId};
//! use storage::log_disk::{LogDir, LogOptions};
//!
//! let log = LogDir::new("data/log".as_ref(), LogOptions::default());
//! for segment in log.segments()? {
//!     let bytes = log.read(segment)?; // replay
//! }
//! let mut disk = log.start(|event| println!("{event:?}"))?;
//! let bytes = Bytes::from_static(b"record");
//! disk.append(LogWrite { number: 1, segment: SegmentId(1), offset: 0, bytes })?;
//! # Ok::<(), storage::log_disk::LogError>(())
//! ```
//!
//! **After a failed write or sync, no write is reported as persisted**, not even an earlier one
//! whose sync is still running and succeeds: the kernel may have dropped its pages with the same
//! error. Nothing is retried. [`LogEvent::Failed`] is the last event, and the member must stop.
//!
//! **A full disk is noticed early.** The blocks of a segment are allocated before it is needed, so
//! a write into it needs no free space. If an allocation fails, the log continues in its reserve
//! and reports [`LogEvent::Full`]. If the reserve is used up as well, writes wait for space and are
//! not lost.
//!
//! This module knows nothing about records and checksums. It does not clear a recycled segment
//! either: old bytes follow the new ones, and the format of the log must tell them apart.

mod changes;
mod inline_writer;
mod preparer;
mod remains;
mod sealed;
pub(crate) mod segment_files;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod trim;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use replication::messages::{LogWrite, SegmentId};
use replication::wal::{SegmentPart, needs_witness};

use crate::encryption::DataKeys;
use crate::files::{FileError, read_until_error};
use crate::folder::Folder;
use crate::limits::{LOG_FILL_INTERVAL, LOG_FILL_STEP_BYTES};
use crate::pinned::PinnedDir;
pub(crate) use changes::DurableEnd;
pub use changes::LogChanges;
pub use inline_writer::InlineWriter;
use sealed::LogSealer;
use segment_files::{FileName, ListedFile, SegmentFiles, segment_name};
use shared::{Shared, Timing};

/// Time between two attempts to allocate a segment on a full disk. An operator who frees space sees
/// the member recover at once, and the attempts cost nothing.
const LOG_SPACE_RETRY: Duration = Duration::from_secs(1);
const TIMING: Timing = Timing {
    space_retry: LOG_SPACE_RETRY,
    fill_interval: LOG_FILL_INTERVAL,
    fill_step_bytes: LOG_FILL_STEP_BYTES,
};

#[derive(Clone, Debug)]
pub struct LogOptions {
    /// Allocated size of a segment. A write that needs more gets a segment of its own size.
    pub segment_bytes: u64,
    /// Threads that write and sync, and so the number of syncs in flight at the same time.
    pub writers: usize,
    /// `false` syncs nothing: a power cut loses acknowledged writes. For members whose data does
    /// not matter.
    pub durable: bool,
    /// Encrypts the records; see [`replication::wal::Writer::with_seals`].
    pub keys: Option<Arc<DataKeys>>,
    pub changes: Arc<LogChanges>,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions {
            segment_bytes: 16 << 20,
            writers: 2,
            durable: true,
            keys: None,
            changes: Arc::default(),
        }
    }
}

/// An event of the log disk.
#[derive(Debug)]
pub enum LogEvent {
    /// The write with this number and all writes before it survive a power cut.
    Persisted {
        /// See [`LogWrite::number`].
        number: u64,
        /// Duration of the sync that made the write durable; zero if syncs are off.
        sync_time: Duration,
        /// Duration of the system calls that wrote it, with the writes that share its sync.
        write_time: Duration,
    },
    /// There is no space for another segment, and the log continues in its reserve. The member must
    /// refuse new data.
    Full,
    /// The reserve is complete again.
    SpaceAgain,
    /// The disk failed. No event follows.
    Failed(LogError),
}

/// The disk of the log failed, and the member must stop.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    File(#[from] FileError),
    /// This write and all after it may be lost.
    #[error("make log write {number} durable")]
    Write {
        /// See [`LogWrite::number`].
        number: u64,
        source: FileError,
    },
    /// The panic message is in the log of the process.
    #[error("a thread of the log disk panicked")]
    Panicked,
    #[error("write to a log disk that has failed")]
    Stopped,
}

impl LogError {
    /// Whether the disk has rejected an operation for lack of space. A failed sync does not count, whatever its cause.
    pub fn is_lack_of_room(&self) -> bool {
        let (LogError::File(error) | LogError::Write { source: error, .. }) = self else {
            return false;
        };
        crate::files::is_full(&error.source) && !error.action.starts_with("sync")
    }
}

/// The path of a segment, whether the segment exists or not.
pub fn segment_path(folder: &Path, segment: SegmentId) -> PathBuf {
    folder.join(segment_name(segment))
}

/// The folder of a log that is not being written: for replay, and for tools.
pub struct LogDir {
    files: Box<dyn SegmentFiles>,
    path: PathBuf,
    options: LogOptions,
}

impl LogDir {
    /// The folder must exist. Nothing is read or written yet.
    pub fn new(path: &Path, options: LogOptions) -> LogDir {
        let files = Box::new(Folder { path: PinnedDir::new(path), durable: options.durable });
        LogDir { files, path: path.to_path_buf(), options }
    }

    #[cfg(test)]
    pub(crate) fn on(files: Box<dyn SegmentFiles>, options: LogOptions) -> LogDir {
        LogDir { files, path: PathBuf::from("log"), options }
    }

    /// The segments, oldest first. Files with other names are ignored.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn segments(&self) -> Result<Vec<SegmentId>, LogError> {
        let mut segments: Vec<SegmentId> = self
            .list()?
            .into_iter()
            .filter_map(|file| match FileName::parse(&file.name) {
                FileName::Segment(segment) => Some(segment),
                _ => None,
            })
            .collect();
        segments.sort_unstable();
        Ok(segments)
    }

    /// Reads a whole segment from the disk, including the bytes after its last record.
    ///
    /// The returned bytes are durable: a replay may acknowledge what they contain.
    ///
    /// # Errors
    /// The segment cannot be synced or read.
    pub fn read(&self, segment: SegmentId) -> Result<Vec<u8>, LogError> {
        self.open(segment, |name| self.files.read(name))
    }

    /// Reads a segment that [`LogDir::read`] has read before, from the page cache if it is still
    /// there.
    ///
    /// # Errors
    /// The segment cannot be read.
    pub fn read_again(&self, segment: SegmentId) -> Result<Vec<u8>, LogError> {
        self.open(segment, |name| self.files.read_again(name))
    }

    /// Reads a part of a segment that begins with a record, after the header of that segment.
    ///
    /// # Errors
    /// The segment cannot be read.
    pub fn read_part(&self, part: SegmentPart) -> Result<Vec<u8>, LogError> {
        self.open(part.segment, |name| self.files.read_part(name, part))
    }

    /// How much of a segment can be read before the first error.
    pub(crate) fn readable_bytes(&self, segment: SegmentId) -> u64 {
        read_until_error(&segment_path(&self.path, segment)).len() as u64
    }

    /// Reads a segment and decrypts it.
    fn open(
        &self,
        segment: SegmentId,
        read: impl FnOnce(&str) -> io::Result<Vec<u8>>,
    ) -> Result<Vec<u8>, LogError> {
        let name = segment_name(segment);
        let opened = read(&name).and_then(|mut bytes| {
            self.options.keys.as_ref().map_or(Ok(()), |keys| sealed::open(keys, &mut bytes))?;
            Ok(bytes)
        });
        Ok(opened.map_err(FileError::new("read", &self.path.join(name)))?)
    }

    /// Starts the threads. They call `report` with one event at a time, in order. `report` must not
    /// panic, and must not wait for the caller of [`LogDisk::append`].
    ///
    /// # Errors
    /// Files of an earlier run cannot be listed or removed, or the disk has no space for the first
    /// segment of a new log.
    pub fn start(
        self,
        report: impl Fn(LogEvent) + Send + Sync + 'static,
    ) -> Result<LogDisk, LogError> {
        self.start_with(TIMING, Box::new(report))
    }

    /// Allocates the spare segments that fit, before anything else takes their room. [`LogDir::start`] finds them.
    ///
    /// # Errors
    /// A file cannot be listed, removed or created for another reason than a full disk.
    pub fn allocate_spares(self) -> Result<(), LogError> {
        let shared = Shared::new(self, TIMING, Box::new(drop));
        preparer::adopt_files(&shared)?;
        Ok(preparer::allocate_spares(&shared)?)
    }

    fn start_with(
        self,
        timing: Timing,
        report: Box<dyn Fn(LogEvent) + Send + Sync>,
    ) -> Result<LogDisk, LogError> {
        assert!(self.options.writers > 0, "a log disk needs a writer");
        assert!(self.options.segment_bytes > 0, "a segment has at least one byte");
        let writers = self.options.writers;
        let shared = Arc::new(Shared::new(self, timing, report));
        preparer::adopt_files(&shared)?;
        LogDisk::spawn(shared, writers)
    }

    fn list(&self) -> Result<Vec<ListedFile>, FileError> {
        self.files.list().map_err(FileError::new("list", &self.path))
    }
}

/// The running disk of one log. Dropping it finishes all appended writes, except those that wait
/// for space on a full disk, and joins the threads.
pub struct LogDisk {
    shared: Arc<Shared>,
    /// `None` if the log is not encrypted.
    sealer: Option<LogSealer>,
    writers: Vec<JoinHandle<()>>,
    preparer: Option<JoinHandle<()>>,
}

impl LogDisk {
    fn spawn(shared: Arc<Shared>, writers: usize) -> Result<LogDisk, LogError> {
        let sealer = shared.options.keys.clone().map(LogSealer::new);
        let mut disk =
            LogDisk { shared: Arc::clone(&shared), sealer, writers: Vec::new(), preparer: None };
        let spawn = |name: String, run: fn(&Shared)| {
            let shared = Arc::clone(&shared);
            thread_group::spawn(&name, move || {
                let _guard = shared.fail_on_panic();
                run(&shared);
            })
            .map_err(FileError::new("start thread", name.as_ref()))
        };
        disk.preparer = Some(spawn("log-preparer".to_owned(), preparer::run)?);
        for number in 1..=writers {
            disk.writers.push(spawn(format!("log-writer-{number}"), writer::run)?);
        }
        Ok(disk)
    }

    /// Hands a write to the writer threads. `Persisted` with its number follows when it is durable.
    ///
    /// Returns at once, unless more than a thousand writes are in flight.
    ///
    /// # Errors
    /// [`LogError::Stopped`] if the disk has failed, which was reported before.
    pub fn append(&mut self, write: LogWrite) -> Result<(), LogError> {
        self.hand_over(write, false).map(drop)
    }

    /// The same, but a small write to an idle and fast disk wakes no thread. Returns `true` then, and the caller must
    /// call a method of the [`InlineWriter`].
    ///
    /// # Errors
    /// As for [`LogDisk::append`].
    pub fn append_inline(&mut self, write: LogWrite) -> Result<bool, LogError> {
        self.hand_over(write, true)
    }

    fn hand_over(&mut self, write: LogWrite, has_inline_writer: bool) -> Result<bool, LogError> {
        let needs_witness = needs_witness(&write);
        let write = self.seal(write);
        self.shared.append(write, needs_witness, has_inline_writer)
    }

    pub fn inline_writer(&self) -> InlineWriter {
        InlineWriter::new(Arc::clone(&self.shared))
    }

    fn seal(&mut self, write: LogWrite) -> LogWrite {
        match &mut self.sealer {
            Some(sealer) => sealer.seal(write),
            None => write,
        }
    }

    /// The number of writes that were appended and not yet reported.
    pub fn in_flight(&self) -> usize {
        self.shared.in_flight()
    }

    /// Recycles or removes the segments before `first` in the background, oldest first. No later
    /// write may go into one of them.
    pub fn release(&mut self, first: SegmentId) {
        self.shared.release(first);
    }

    /// Removes segments that contain nothing valid, wherever they are in the order of the log, and
    /// waits until the removal is durable. Only for the segments that replay has found, right after
    /// the start.
    ///
    /// # Errors
    /// A segment cannot be removed, or the folder cannot be synced.
    pub fn discard(&mut self, segments: &[SegmentId]) -> Result<(), LogError> {
        let Shared { files, path, .. } = &*self.shared;
        for segment in self.shared.forget(segments) {
            let name = segment_name(segment);
            files.remove(&name).map_err(FileError::new("remove", &path.join(name)))?;
        }
        Ok(files.sync_names().map_err(FileError::new("sync folder", path))?)
    }
}

impl Drop for LogDisk {
    fn drop(&mut self) {
        // The writers end first: what they still have to write may need another segment. A thread
        // that panicked has reported `Failed` itself, so the results of `join` say nothing new.
        self.shared.stop();
        for writer in self.writers.drain(..) {
            let _ = writer.join();
        }
        self.shared.report_end(&self.shared.lock());
        self.shared.end_preparer();
        if let Some(preparer) = self.preparer.take() {
            let _ = preparer.join();
        }
    }
}
