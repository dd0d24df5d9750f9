//! Writes a checkpoint into an engine.
//!
//! ```text
//! next() ─▶ CheckpointReader ─▶ commit, commit, … ─▶ end seen ─▶ last commit: the rows of meta
//! ```
//!
//! After an error, or a crash before the last commit, the engine has an incomplete state without a row
//! `APPLIED`: discard it and start again with a new one.

use bytes::Bytes;

use super::{CheckpointError, CheckpointHeader, CheckpointReader, PAYLOAD_BYTES_MAX};
use crate::engine::{ContentSize, Engine, EngineBatch, EngineError};

/// Why a state could not be restored. `E` is the error of the source of the bytes.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError<E: std::error::Error + 'static> {
    /// The source of the bytes failed.
    #[error("fetch the checkpoint")]
    Source(#[source] E),
    /// The bytes are not a valid checkpoint.
    #[error("read the checkpoint")]
    Checkpoint(#[from] CheckpointError),
    /// The engine failed.
    #[error("fill the engine from the checkpoint")]
    Engine(#[source] EngineError),
    /// The engine has data already.
    #[error("the engine to restore into is not empty")]
    NotEmpty,
}

/// Fills an empty engine from a stream. `next` returns pieces of any size, and `None` at the end.
///
/// Commits about 128 KiB at a time, so that memory stays bounded whatever the size of the stream.
///
/// # Errors
/// See [`RestoreError`]; the engine must be discarded then.
pub fn restore<E: std::error::Error + 'static>(
    next: &mut dyn FnMut() -> Result<Option<Bytes>, E>,
    engine: &mut dyn Engine,
) -> Result<CheckpointHeader, RestoreError<E>> {
    if engine.view().content_size() != ContentSize::default() {
        return Err(RestoreError::NotEmpty);
    }
    let mut reader = CheckpointReader::new();
    while let Some(bytes) = next().map_err(RestoreError::Source)? {
        for piece in bytes.chunks(PAYLOAD_BYTES_MAX) {
            let mut batch = EngineBatch::default();
            reader.push(piece, &mut batch)?;
            if !batch.writes.is_empty() {
                engine.commit(batch).map_err(RestoreError::Engine)?;
            }
        }
    }
    let mut batch = EngineBatch::default();
    let summary = reader.finish(&mut batch)?;
    engine.commit(batch).map_err(RestoreError::Engine)?;
    Ok(summary.header)
}
