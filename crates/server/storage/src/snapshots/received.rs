//! Snapshots that other members send to this one.
//!
//! ```text
//!   receive ─▶ …snap.part ── finish: read it whole, sync, rename ─▶ …snap.received ── adopt ─▶ …snap
//!                                                                       the log says that it is needed ┘
//! ```
//!
//! A received snapshot is used only after the log names it. Until then the member has all its own data, and a start must
//! not take a newer state for it than its log has. So the file has another name until then.
//!
//! After a broken connection the sender goes on where it stopped. After a restart of the receiver it begins again.
//!
//! A snapshot that arrives as [the files of RocksDB](crate::file_set) is a directory, with the same names and steps.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use state::checkpoint::{CheckpointError, CheckpointReader};
use state::engine::EngineBatch;
use state::{ClusterId, EntryId, MemberId};

use super::compressed::CompressedFile;
use super::{SnapshotFiles, SnapshotName};
use crate::file_set::{FILE_TAG, FileSink};
use crate::files::{FileError, is_full};
use crate::volume::Volume;

/// Suffix of a snapshot that has not arrived as a whole.
pub(super) const PART: &str = ".part";
/// Suffix of a snapshot that the log does not need yet.
pub(super) const RECEIVED: &str = ".received";

/// A snapshot leaves this part of its volume free for the log.
const MARGINS_PER_VOLUME: u64 = 64;
const MARGIN_BYTES_MAX: u64 = 16 << 20;

/// A snapshot that cannot be received.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("read the snapshot of another member")]
    Content(#[from] CheckpointError),
    #[error("a snapshot of {expected} contains the state at {found}")]
    Other { expected: SnapshotName, found: SnapshotName },
    #[error("the disk has no room for it")]
    NoRoom,
}

impl ReceiveError {
    pub fn is_lack_of_room(&self) -> bool {
        match self {
            ReceiveError::File(error) => is_full(&error.source),
            other => matches!(other, ReceiveError::NoRoom),
        }
    }
}

/// A snapshot that arrives in parts.
pub struct ReceivingSnapshot {
    files: SnapshotFiles,
    name: SnapshotName,
    form: Form,
    bytes: u64,
}

/// The first byte decides.
enum Form {
    /// The reader checks the bytes as they arrive.
    Stream {
        file: CompressedFile,
        reader: CheckpointReader,
    },
    Files(FileSink),
}

/// A member that can take over the files of another one.
#[derive(Debug)]
pub(super) struct Claimant {
    cluster: ClusterId,
    member: MemberId,
    claim: fn(&Path, ClusterId, MemberId, EntryId) -> Result<(), FileError>,
    /// Files have arrived intact, and were unusable. The next ones would be too.
    has_failed: AtomicBool,
}

impl SnapshotFiles {
    #[cfg(feature = "rocksdb")]
    pub(crate) fn with_engine_files(self, cluster: ClusterId, member: MemberId) -> SnapshotFiles {
        use crate::rocks::{Owner, claim};
        let claimant = Claimant {
            cluster,
            member,
            claim: |path, cluster, member, entry| claim(path, Owner { cluster, member }, entry),
            has_failed: AtomicBool::new(false),
        };
        SnapshotFiles { claimant: Some(claimant.into()), ..self }
    }

    /// Whether a sender may send the files of RocksDB instead of a stream.
    pub fn takes_engine_files(&self) -> bool {
        self.claimant.as_ref().is_some_and(|it| !it.has_failed.load(Ordering::Relaxed))
    }

    /// Checks that a directory has the state at `entry`, and makes this member its owner, durably. It can be repeated.
    ///
    /// # Errors
    /// This member cannot use the files.
    pub fn claim(&self, path: &Path, entry: EntryId) -> Result<(), FileError> {
        let Some(Claimant { cluster, member, claim, has_failed }) = self.claimant.as_deref() else {
            return Err(FileError::new("take over the files in", path)(
                std::io::ErrorKind::Unsupported.into(),
            ));
        };
        claim(path, *cluster, *member, entry)
            .inspect_err(|_| has_failed.store(true, Ordering::Relaxed))
    }

    pub fn volume(&self) -> Volume {
        Volume::of(&self.path)
    }

    /// Begins to receive a snapshot. Parts of others are removed: only one is received at a time.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn receive(&self, name: SnapshotName) -> Result<ReceivingSnapshot, FileError> {
        self.discard_parts()?;
        let file = CompressedFile::create(self, &format!("{name}{PART}"))?;
        let (files, reader) = (self.clone(), CheckpointReader::new());
        Ok(ReceivingSnapshot { files, name, form: Form::Stream { file, reader }, bytes: 0 })
    }

    /// Whether a snapshot has arrived as a whole, and waits for [`SnapshotFiles::adopt`].
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub fn has_received(&self, name: SnapshotName) -> Result<bool, FileError> {
        Ok(self.names()?.contains(&format!("{name}{RECEIVED}")))
    }

    /// Removes an adopted snapshot that cannot be loaded, if it is there. Its sender has the data.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn discard(&self, name: SnapshotName) -> Result<(), FileError> {
        self.remove_with_suffix("", |other| other == name)
    }

    /// Makes a received snapshot the newest of this member, durably. Does nothing if that has been done.
    ///
    /// # Errors
    /// It was not received, or cannot be renamed.
    pub fn adopt(&self, name: SnapshotName) -> Result<(), FileError> {
        let received = format!("{name}{RECEIVED}");
        // This member may have saved a state at the same entry, which is to be replaced.
        if !self.has_received(name)? && self.list()?.contains(&name) {
            return Ok(());
        }
        self.rename_durably(&received, &name.to_string())?;
        // A newer one may have arrived meanwhile, which the log names already.
        self.remove_with_suffix(RECEIVED, |other| other < name)
    }

    /// Removes received snapshots that the log does not name: the member has stopped before it needed them.
    ///
    /// # Errors
    /// One cannot be removed.
    pub fn discard_received(&self) -> Result<(), FileError> {
        self.remove_with_suffix(RECEIVED, |_| true)
    }

    /// Removes what has arrived of a snapshot that cannot be written.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn discard_parts(&self) -> Result<(), FileError> {
        self.remove_with_suffix(PART, |_| true)
    }

    pub(super) fn remove_with_suffix(
        &self,
        suffix: &str,
        is_unneeded: impl Fn(SnapshotName) -> bool,
    ) -> Result<(), FileError> {
        for name in self.names()? {
            let stem = name.strip_suffix(suffix).and_then(|stem| stem.parse().ok());
            if stem.is_some_and(&is_unneeded) {
                self.remove(&name)?;
            }
        }
        Ok(())
    }
}

impl ReceivingSnapshot {
    pub fn name(&self) -> SnapshotName {
        self.name
    }

    /// How much has arrived.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Checks that the disk has a margin left, and room for the same bytes again if this is a stream that `needs_copy`.
    ///
    /// # Errors
    /// It has not.
    pub fn check_room(&self, needs_copy: bool) -> Result<(), ReceiveError> {
        let Volume { total_bytes, free_bytes } = self.files.volume();
        let mut needed_bytes = (total_bytes / MARGINS_PER_VOLUME).min(MARGIN_BYTES_MAX);
        if needs_copy && matches!(self.form, Form::Stream { .. }) {
            let part = self.files.path.join(format!("{}{PART}", self.name));
            needed_bytes += part.metadata().map_or(0, |file| file.len());
        }
        if free_bytes < needed_bytes { Err(ReceiveError::NoRoom) } else { Ok(()) }
    }

    /// Takes the next part.
    ///
    /// # Errors
    /// It does not follow those before it, or cannot be written: the snapshot has to begin again.
    pub fn append(&mut self, part: &Bytes) -> Result<(), ReceiveError> {
        if self.bytes == 0 && part.first() == Some(&FILE_TAG) && self.files.takes_engine_files() {
            self.files.discard_parts()?;
            let path = self.files.path.join(format!("{}{PART}", self.name));
            self.form = Form::Files(FileSink::create(path)?);
        }
        match &mut self.form {
            Form::Stream { file, reader } => {
                // The rows are read again when the snapshot is installed.
                reader.push(part, &mut EngineBatch::default())?;
                file.write(part)?;
            }
            Form::Files(sink) => sink.append(part)?,
        }
        self.bytes += part.len() as u64;
        Ok(())
    }

    /// Checks that the snapshot is whole, and makes it durable. It waits for [`SnapshotFiles::adopt`].
    ///
    /// # Errors
    /// It is not what the sender has announced, or cannot be synced.
    pub fn finish(self) -> Result<(), ReceiveError> {
        let ReceivingSnapshot { files, name, form, .. } = self;
        let part = format!("{name}{PART}");
        match form {
            Form::Stream { file, reader } => {
                let header = reader.finish(&mut EngineBatch::default())?.header;
                let found = SnapshotName { index: header.applied_index, term: header.applied_term };
                if found != name {
                    return Err(ReceiveError::Other { expected: name, found });
                }
                file.finish()?;
            }
            Form::Files(sink) => {
                sink.finish()?;
                files.claim(
                    &files.path.join(&part),
                    EntryId { index: name.index, term: name.term },
                )?;
            }
        }
        files.rename_durably(&part, &format!("{name}{RECEIVED}"))?;
        Ok(())
    }
}
