//! Snapshots between members: where a broken transfer continues, and what may be installed.
//!
//! ```text
//! sender                                  receiver
//! how much do you have? ────────────────▶ Reception::progress: 4,000,000 bytes
//! SnapshotSource skips these, sends the rest ▶ Reception::resume ─▶ a durable file ─▶ raft's MsgSnapshot ─▶ load
//! ```
//!
//! The state is a view, and one view gives the same bytes however often it is read. Another view of the same entry may give other
//! bytes: its member has removed more or fewer of the compacted versions. So each view has an id, and the receiver begins anew if
//! it changes.
//!
//! The log of the receiver continues after the snapshot, so no other state can stand in for it. If the file cannot be
//! [loaded](load), the member [asks again](crate::messages::ApplierInput::InstallFailed).

use std::sync::Arc;

use bytes::Bytes;
use state::checkpoint::{CheckpointWriter, RestoreError, restore};
use state::engine::{Engine, EngineError, EngineView};
use state::{ClusterId, EntryId, LogIndex};

use crate::wal::SnapshotMark;

/// Identifies a transfer: an entry and one view of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferId {
    pub entry: EntryId,
    pub view_id: u64,
}

/// The bytes of a view, from an offset on.
pub struct SnapshotSource {
    writer: CheckpointWriter,
    /// Bytes that the receiver has, and that the writer has not passed yet.
    skipped_bytes: u64,
}

impl SnapshotSource {
    /// # Errors
    /// The view cannot be read.
    pub fn new(
        view: Arc<dyn EngineView>,
        cluster: ClusterId,
        offset: u64,
    ) -> Result<SnapshotSource, EngineError> {
        Ok(SnapshotSource { writer: CheckpointWriter::new(view, cluster)?, skipped_bytes: offset })
    }

    /// The bytes of the whole view, with those before the offset.
    pub fn total_bytes(&self) -> u64 {
        self.writer.total_bytes()
    }

    /// The next bytes; `None` at the end.
    ///
    /// # Errors
    /// The view cannot be read.
    pub fn next_part(&mut self) -> Result<Option<Bytes>, EngineError> {
        while let Some(chunk) = self.writer.next_chunk()? {
            let skipped =
                usize::try_from(self.skipped_bytes).unwrap_or(usize::MAX).min(chunk.len());
            self.skipped_bytes -= skipped as u64;
            if skipped < chunk.len() {
                return Ok(Some(chunk.slice(skipped..)));
            }
        }
        Ok(None)
    }
}

/// The transfer that a member has received a part of. `F` is the file with that part.
#[derive(Debug)]
pub struct Reception<F> {
    part: Option<Part<F>>,
    /// The entry of the last transfer, complete or not.
    last: Option<LogIndex>,
}

#[derive(Debug)]
struct Part<F> {
    transfer: TransferId,
    bytes: u64,
    file: F,
}

/// The sender does not continue where the receiver stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it begins at byte {offset}, but {expected} have arrived")]
pub struct WrongOffset {
    pub offset: u64,
    pub expected: u64,
}

impl<F> Default for Reception<F> {
    fn default() -> Reception<F> {
        Reception { part: None, last: None }
    }
}

impl<F> Reception<F> {
    /// The bytes of this transfer that have arrived.
    pub fn progress(&self, transfer: TransferId) -> u64 {
        self.part.as_ref().filter(|part| part.transfer == transfer).map_or(0, |part| part.bytes)
    }

    /// Takes out the file for the bytes from `offset` on; `None` if they need a new one. Any other part is forgotten.
    ///
    /// # Errors
    /// The offset is neither 0 nor the progress of this transfer.
    pub fn resume(&mut self, transfer: TransferId, offset: u64) -> Result<Option<F>, WrongOffset> {
        let (expected, part) = (self.progress(transfer), self.part.take());
        self.last = Some(transfer.entry.index);
        match offset {
            0 => Ok(None),
            _ if offset == expected => Ok(part.map(|part| part.file)),
            _ => Err(WrongOffset { offset, expected }),
        }
    }

    /// Forgets the last transfer if this member has applied a later entry. Returns whether it did: its file may still be there.
    pub fn forget_before(&mut self, applied: LogIndex) -> bool {
        self.part.take_if(|part| part.transfer.entry.index < applied);
        self.last.take_if(|last| *last < applied).is_some()
    }

    /// The connection broke when `file` had so many bytes.
    pub fn interrupt(&mut self, transfer: TransferId, bytes: u64, file: F) {
        self.part = Some(Part { transfer, bytes, file });
    }
}

/// Why the file of a snapshot was not loaded. `E` is the error of reading it.
#[derive(Debug, thiserror::Error)]
pub enum LoadError<E: std::error::Error + 'static> {
    /// Another copy of the snapshot can help.
    #[error("the snapshot is damaged")]
    Damaged(#[source] RestoreError<E>),
    /// Another copy can help here too.
    #[error("the snapshot contains the state of {cluster} at {}", found.index)]
    Other { cluster: ClusterId, found: EntryId },
    #[error("fill the engine from the snapshot")]
    Engine(#[source] EngineError),
}

/// Fills an empty engine with the state of `cluster` at `entry`. `next` returns the bytes of the file.
///
/// # Errors
/// The file has anything else, or the engine fails. The engine must be discarded.
pub fn load<E: std::error::Error + 'static>(
    cluster: ClusterId,
    entry: EntryId,
    next: &mut dyn FnMut() -> Result<Option<Bytes>, E>,
    engine: &mut dyn Engine,
) -> Result<(), LoadError<E>> {
    let header = restore(next, engine).map_err(|error| match error {
        RestoreError::Engine(error) => LoadError::Engine(error),
        error => LoadError::Damaged(error),
    })?;
    let found = EntryId { index: header.applied_index, term: header.applied_term };
    if (header.cluster, found) != (cluster, entry) {
        return Err(LoadError::Other { cluster: header.cluster, found });
    }
    Ok(())
}

/// The snapshot that a member must install at its startup: the log continues after it, and the saved state ends before it, at
/// `applied`.
pub fn due_at_startup(mark: Option<SnapshotMark>, applied: LogIndex) -> Option<SnapshotMark> {
    mark.filter(|mark| mark.index > applied.0)
}
