//! HashKV: the same number on every member that holds the same data, and the same as etcd's.
//!
//! A CRC-32C over `key`, then storage key and value bytes of each change in order, up to the hash
//! revision. Changes at or below the compacted revision count only if they are visible at the hash
//! revision; if no key exists there, those that are visible at the compacted revision count. So the
//! number does not depend on how much a sweep has removed.
//!
//! ```text
//! "key" · (main ‖ '_' ‖ sub [‖ 't'] · KeyValue)*       main, sub: 8 bytes big-endian
//! ```
//!
//! No data is read for it: the checksum of each change is kept in memory, and checksums can be joined.
//! So it shows members that applied different changes, and not bytes that were damaged later.

use std::ops::ControlFlow;

use crate::engine::{EngineError, EngineView};
use crate::mvcc::history_key::HistoryKey;
use crate::mvcc::range::ReadError;
use crate::mvcc::record::Record;
use crate::schema::{Table, meta};
use crate::types::{Revision, Version};
use crate::view::{ReadBudget, Reader};

mod checksum;
mod chunks;
mod distance;
mod pass;
mod sorted_runs;
mod sums;
mod superseded;
mod writer;

pub use checksum::Checksum;
pub(crate) use writer::{HashView, HashWriter};

/// Bytes in front of the first entry: the name of etcd's bucket.
const SEED: &[u8] = b"key";

/// The answer to a HashKV request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// Hashes compare only with equal ones of this; -1 before the first compaction.
    pub compact_revision: i64,
    /// The last revision that went in.
    pub hash_revision: i64,
    /// The revision of the store, for the header.
    pub store_revision: i64,
}

/// Hashes the history up to `revision` (0: up to now; below, there is none). Of the last compactions
/// the hash is remembered, as it was before them. It visits the versions that were superseded since the last compaction, and
/// joins the others by ranges of revisions.
///
/// # Errors
/// The revision is compacted or does not exist yet.
pub fn hash_kv(reader: &Reader, revision: i64) -> Result<HashKv, ReadError> {
    // A copy, not to hold the engine's view meanwhile.
    let view = reader.inspect(|it| it.unloaded_keys.is_none().then(|| it.hashes.clone()));
    Ok(view.ok_or(EngineError::Unloaded)?.hash(revision)?)
}

/// The CRC-32C of a change as it enters the hash: its storage key and its wire bytes.
pub fn change_crc(record: &Record) -> u32 {
    append(0, record)
}

fn append(crc: u32, record: &Record) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &HistoryKey::of(record)), record.bytes())
}

/// Hashes everything an engine holds except how far it has applied the log: equal for members that
/// hold the same bytes. For debugging only.
///
/// # Errors
/// The engine failed, or the budget was cancelled.
pub fn hash_all(view: &dyn EngineView, budget: &ReadBudget) -> Result<u32, ReadError> {
    let next =
        || if budget.check().is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
    let mut crc = crc32c::crc32c(SEED);
    view.scan_history(Version::default(), Version::first_of(Revision::MAX), &mut |record| {
        crc = append(crc, record);
        next()
    })?;
    // The table of keyspaces came with format level 3, and must not change the hash.
    for table in Table::ALL.into_iter().filter(|table| *table != Table::Keyspace) {
        crc = crc32c::crc32c_append(crc, &[table.prefix()]);
        view.scan(table, b"", &mut |key, value| {
            if !(table == Table::Meta && key == meta::APPLIED) {
                crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, key), value);
            }
            next()
        })?;
    }
    budget.check()?;
    Ok(crc)
}
