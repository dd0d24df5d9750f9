//! Opens the log of a member that starts, or creates it for a new member.
//!
//! ```text
//!   the folder has a log ───────────────────────────▶ check it ─▶ mark it as created ─▶ replay it
//!   no log, or the very first write is torn
//!     ├─ marked as created, or the engine has data ─▶ refuse: the log is lost
//!     └─ neither ───────────────────────────────────▶ write and sync the first record, and check it
//! ```
//!
//! An empty log folder belongs to a new member, or to an old one that has lost its log. The
//! [`LogMarker`] tells them apart. It is written after the first write is durable and before
//! anything is acknowledged. If it were written earlier, a power cut before the first write would
//! look like a lost log.
//!
//! This module does not know what the first write contains, nor whether log and engine fit
//! together.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::mpsc::channel;

use bytes::Bytes;
use replication::messages::{LogWrite, SegmentId};
use replication::wal::replay::Place;
use replication::wal::{CheckedLog, ReplayError, SegmentPart, SegmentSource};
use state::{ClusterId, LogIndex, MemberId};

use crate::files::{FileError, is_unreadable};
use crate::log_disk::{LogDir, LogError, LogEvent};

/// Where the log of a new cluster begins.
const FIRST_WRITE: Place = Place { segment: SegmentId(1), offset: 0 };

/// A durable mark outside the log that says that the log was created.
pub trait LogMarker {
    /// # Errors
    /// The mark cannot be read.
    fn was_log_created(&self) -> Result<bool, FileError>;

    /// Writes the mark, durably, if it is not there yet.
    ///
    /// # Errors
    /// The mark cannot be written.
    fn mark_log_created(&self) -> Result<(), FileError>;
}

/// Why the member has no log to start with.
#[derive(Debug, thiserror::Error)]
pub enum LogStartError {
    #[error("read the log")]
    Read(#[from] ReplayError),
    #[error(transparent)]
    Marker(#[from] FileError),
    /// The member had a log before.
    #[error("the log is lost")]
    Lost,
    /// The data directory has recorded a later end.
    #[error("the log is cut off at {0}: what stood there may have been acknowledged")]
    Short(Place),
    /// The disk fails to read the log from this place on.
    #[error("{place} is damaged")]
    Unreadable { place: Place, source: std::io::Error },
    #[error("the data directory was last used with another log")]
    Other,
    #[error("create the log")]
    Create(#[source] LogError),
    #[error("the log is empty right after it was created")]
    Empty,
}

/// The log of a member that starts.
#[derive(Clone, Copy)]
pub struct LogStart<'a> {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// Returns the folder of the log. It is opened several times.
    pub log: &'a (dyn Fn() -> LogDir + Sync),
    pub marker: &'a (dyn LogMarker + Sync),
    /// See [`CheckedLog::open_from`].
    pub floor: SegmentId,
}

impl LogStart<'_> {
    /// Checks the log. Returns `None` if the member has none.
    ///
    /// # Errors
    /// The log is damaged or cannot be read.
    pub fn check(&self) -> Result<Option<CheckedLog<Segments>>, LogStartError> {
        let segments =
            Segments { folder: (self.log)(), floor: self.floor, seen: RefCell::default() };
        match CheckedLog::open_from(segments, self.cluster, self.member, self.floor) {
            // A power cut has torn the very first write. Nothing was acknowledged before it.
            Err(ReplayError::Rot(FIRST_WRITE)) if !self.marker.was_log_created()? => Ok(None),
            Err(ReplayError::Read { segment, source }) if is_unreadable(&source) => {
                let place = Place { segment, offset: (self.log)().readable_bytes(segment) };
                Err(LogStartError::Unreadable { place, source })
            }
            checked => Ok(checked?),
        }
    }

    /// Returns what `check` has returned. If that was `None`, creates the log with `first` as its
    /// first write. `applied` is the last entry that the engine holds.
    ///
    /// # Errors
    /// The log is lost or cannot be created.
    pub fn open_or_create<E: From<LogStartError>>(
        &self,
        checked: Option<CheckedLog<Segments>>,
        applied: LogIndex,
        first: impl FnOnce() -> Result<LogWrite, E>,
    ) -> Result<CheckedLog<Segments>, E> {
        let log = match checked {
            Some(log) => log,
            None if self.is_new(applied).map_err(LogStartError::from)? => {
                create((self.log)(), first()?).map_err(LogStartError::Create)?;
                self.check()?.ok_or(LogStartError::Empty)?
            }
            None => return Err(LogStartError::Lost.into()),
        };
        self.marker.mark_log_created().map_err(LogStartError::from)?;
        Ok(log)
    }

    fn is_new(&self, applied: LogIndex) -> Result<bool, FileError> {
        Ok(applied == LogIndex(0) && !self.marker.was_log_created()?)
    }
}

/// Makes the first write of a log durable.
fn create(log: LogDir, first: LogWrite) -> Result<(), LogError> {
    let (report, events) = channel();
    // Sending fails once the write is durable, because nobody receives any more.
    let mut disk = log.start(move |event| drop(report.send(event)))?;
    disk.append(first)?;
    loop {
        match events.recv() {
            Ok(LogEvent::Persisted { .. }) => return Ok(()),
            Ok(LogEvent::Failed(error)) => return Err(error),
            Ok(LogEvent::Full | LogEvent::SpaceAgain) => {}
            Err(_) => return Err(LogError::Panicked),
        }
    }
}

/// The segments as replay reads them. It reads each one twice, because keeping all of them in
/// memory would cost more.
pub struct Segments {
    folder: LogDir,
    /// The segments before this one are not needed, and may be unreadable.
    floor: SegmentId,
    /// Segments that have been read from the disk itself, so that the page cache has them.
    seen: RefCell<BTreeSet<SegmentId>>,
}

impl SegmentSource for Segments {
    fn list(&self) -> Result<Vec<SegmentId>, std::io::Error> {
        self.folder.segments().map_err(std::io::Error::other)
    }

    fn read(&self, segment: SegmentId) -> Result<Bytes, std::io::Error> {
        let is_first = self.seen.borrow_mut().insert(segment);
        let read = if is_first { LogDir::read } else { LogDir::read_again };
        match read(&self.folder, segment) {
            Err(error) if segment < self.floor && is_unreadable(&error) => Ok(Bytes::new()),
            read => read.map(Bytes::from).map_err(std::io::Error::other),
        }
    }

    fn read_part(&self, part: SegmentPart) -> Result<Bytes, std::io::Error> {
        self.folder.read_part(part).map(Bytes::from).map_err(std::io::Error::other)
    }
}
