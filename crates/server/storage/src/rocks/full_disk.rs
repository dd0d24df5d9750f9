//! Lets a commit outlast a full disk.
//!
//! After a failed flush, RocksDB rejects each batch before it changes anything. It repeats the flush by itself once the disk has room
//! for a write buffer, and then takes batches again.
//!
//! After a used-up quota, RocksDB takes no batch until it is opened again. That commit fails as soon as a startup would have room.

use std::time::Duration;

use rocksdb::{Error, ErrorKind, WriteBatch, WriteOptions, properties};
use state::engine::EngineError;

use super::open::without_log;
use super::{Shared, engine_error};
use crate::volume::settle;

/// The pause before a rejected batch is written again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two trial allocations under a used-up quota.
const QUOTA_PAUSE: Duration = Duration::from_secs(1);
/// The pause while all write buffers wait for their flush.
const STALL_PAUSE: Duration = Duration::from_millis(1);

/// Writes a batch. An engine with a reserve waits for space as long as the log would.
pub(super) fn write(
    shared: &Shared,
    batch: WriteBatch,
    options: &WriteOptions,
) -> Result<(), EngineError> {
    let fills_buffer = batch.size_in_bytes() as u64 > shared.write_buffer_bytes;
    let write = |batch| {
        wait_while_stalled(shared);
        shared.db.write_opt(batch, options)?;
        if fills_buffer {
            // Only the next write begins the flush, and a member that lacks memory accepts none.
            wait_while_stalled(shared);
        }
        Ok(())
    };
    let failed = |error| engine_error("commit", error);
    let Some(reserve) = shared.reserve.get() else { return write(batch).map_err(failed) };
    // A write consumes its batch.
    let bytes = batch.data().to_vec();
    let mut written = write(batch);
    if written.as_ref().is_err_and(|error| is_full(error) || is_over_quota(error)) {
        tracing::warn!(
            "no room on the disk for RocksDB: this member applies nothing until there is some"
        );
        reserve.release();
        settle(shared.folder.path());
    }
    while !thread_group::is_ending() && written.as_ref().is_err_and(is_full) {
        std::thread::sleep(RETRY_PAUSE);
        written = write(WriteBatch::from_data(&bytes));
    }
    while !thread_group::is_ending()
        && written.as_ref().is_err_and(is_over_quota)
        && reserve.lacks_room_after_startup(shared.write_buffer_bytes)
    {
        std::thread::sleep(QUOTA_PAUSE);
    }
    written.map_err(failed)
}

/// A write that waits inside RocksDB for a flush never learns that the flush has found the disk full. So an empty write, which
/// must not wait, replaces a full buffer first.
fn wait_while_stalled(Shared { db, .. }: &Shared) {
    let mut impatient = without_log();
    impatient.set_no_slowdown(true);
    let would_wait = || {
        db.write_opt(WriteBatch::default(), &impatient)
            .is_err_and(|it| it.kind() == ErrorKind::Incomplete)
    };
    // A write that is only slowed down returns in time.
    while would_wait() && db.property_int_value(properties::IS_WRITE_STOPPED) == Ok(Some(1)) {
        std::thread::sleep(STALL_PAUSE);
    }
}

pub(super) fn is_full(error: &Error) -> bool {
    error.kind() == ErrorKind::IOError && error.as_ref().contains("No space left on device")
}

pub(super) fn is_over_quota(error: &Error) -> bool {
    error.kind() == ErrorKind::IOError && error.as_ref().to_lowercase().contains("quota exceeded")
}
