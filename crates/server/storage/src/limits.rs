//! The limits that several modules share, or that depend on each other.

use std::time::Duration;

/// Spare segments that are allocated ahead of need: the next one, and a reserve for a full disk.
pub(crate) const LOG_SPARES_MIN: usize = 2;

/// Spare segments that are kept when released segments could be recycled. The two above
/// [`LOG_SPARES_MIN`] are for a release that frees several segments at once.
pub(crate) const LOG_SPARES_MAX: usize = 4;

/// Bytes of a spare segment that are filled with zeros in one step. A sync of the log waits for at
/// most one step.
pub(crate) const LOG_FILL_STEP_BYTES: u64 = 256 << 10;

/// Time between two steps. A step is skipped if the log grew by more than [`LOG_FILL_STEP_BYTES`]
/// since the last one. So filling keeps ahead of a log that grows by up to 2.5 MB/s, and leaves the
/// disk to a log that grows faster.
pub(crate) const LOG_FILL_INTERVAL: Duration = Duration::from_millis(100);

/// Dirty bytes of a large file after which it is synced. The sync of the log waits behind at most
/// this much; `examples/log_disk_bench.rs` measures it.
pub(crate) const INCREMENTAL_SYNC_BYTES: u64 = 1 << 20;

/// The same for the files that RocksDB writes.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_SYNC_BYTES: u64 = INCREMENTAL_SYNC_BYTES;

/// A manifest of a data directory has a few hundred bytes. A longer file is not ours, and is not
/// read into memory.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 64 << 10;

/// Data keys of an encrypted directory: one for each rotation. With this many they fill most of
/// [`MANIFEST_BYTES_MAX`]; later rotations only replace the master key.
pub(crate) const DATA_KEYS_MAX: usize = 400;

/// Bytes of a backup that are read at a time.
pub(crate) const BACKUP_READ_BYTES: usize = 1 << 20;

/// The same as [`INCREMENTAL_SYNC_BYTES`] for a restore, during which no log waits for the disk.
pub(crate) const RESTORE_SYNC_BYTES: u64 = 64 << 20;
