//! Lets a commit outlast a full disk.
//!
//! After a failed flush, RocksDB rejects each batch before it changes anything. It repeats the flush by itself once the disk has room
//! for a write buffer, and then takes batches again.

use std::time::Duration;

use rocksdb::{WriteBatch, WriteOptions};
use state::engine::EngineError;

use super::{Shared, engine_error};

/// The pause before a rejected batch is written again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Writes a batch. An engine with a reserve waits for space as long as the log would.
pub(super) fn write(
    shared: &Shared,
    batch: WriteBatch,
    options: &WriteOptions,
) -> Result<(), EngineError> {
    let write =
        |batch| shared.db.write_opt(batch, options).map_err(|error| engine_error("commit", error));
    let Some(reserve) = shared.reserve.get() else { return write(batch) };
    // A write consumes its batch.
    let bytes = batch.data().to_vec();
    let mut written = write(batch);
    if written.as_ref().is_err_and(EngineError::is_lack_of_room) {
        tracing::warn!(
            "no room on the disk for RocksDB: this member applies nothing until there is some"
        );
        reserve.release();
    }
    while written.as_ref().is_err_and(EngineError::is_lack_of_room) {
        std::thread::sleep(RETRY_PAUSE);
        written = write(WriteBatch::from_data(&bytes));
    }
    written
}
