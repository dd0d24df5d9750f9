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

use bytes::Bytes;
use state::checkpoint::{CheckpointError, CheckpointReader};
use state::engine::EngineBatch;

use super::compressed::CompressedFile;
use super::{SnapshotFiles, SnapshotName};
use crate::files::FileError;

/// Suffix of a snapshot that has not arrived as a whole.
pub(super) const PART: &str = ".part";
/// Suffix of a snapshot that the log does not need yet.
pub(super) const RECEIVED: &str = ".received";

/// A snapshot that cannot be received.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("read the snapshot of another member")]
    Content(#[from] CheckpointError),
    #[error("a snapshot of {expected} contains the state at {found}")]
    Other { expected: SnapshotName, found: SnapshotName },
}

/// A snapshot that arrives in parts.
pub struct ReceivingSnapshot {
    files: SnapshotFiles,
    name: SnapshotName,
    file: CompressedFile,
    /// Checks the bytes as they arrive.
    reader: CheckpointReader,
    bytes: u64,
}

impl SnapshotFiles {
    /// Begins to receive a snapshot. Parts of others are removed: only one is received at a time.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn receive(&self, name: SnapshotName) -> Result<ReceivingSnapshot, FileError> {
        self.discard_parts()?;
        let file = CompressedFile::create(self, &format!("{name}{PART}"))?;
        let (files, reader) = (self.clone(), CheckpointReader::new());
        Ok(ReceivingSnapshot { files, name, file, reader, bytes: 0 })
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

    /// Takes the next part.
    ///
    /// # Errors
    /// It does not follow those before it, or cannot be written: the snapshot has to begin again.
    pub fn append(&mut self, part: &Bytes) -> Result<(), ReceiveError> {
        // The rows are read again when the snapshot is installed.
        self.reader.push(part, &mut EngineBatch::default())?;
        self.file.write(part)?;
        self.bytes += part.len() as u64;
        Ok(())
    }

    /// Checks that the snapshot is whole, and makes it durable. It waits for [`SnapshotFiles::adopt`].
    ///
    /// # Errors
    /// It is not what the sender has announced, or cannot be synced.
    pub fn finish(self) -> Result<(), ReceiveError> {
        let ReceivingSnapshot { files, name, file, reader, .. } = self;
        let header = reader.finish(&mut EngineBatch::default())?.header;
        let found = SnapshotName { index: header.applied_index, term: header.applied_term };
        if found != name {
            return Err(ReceiveError::Other { expected: name, found });
        }
        file.finish()?;
        files.rename_durably(&format!("{name}{PART}"), &format!("{name}{RECEIVED}"))?;
        Ok(())
    }
}
