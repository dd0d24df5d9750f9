//! Every limit of this crate, with its unit and its reason.

use std::time::Duration;

/// Log writes that one sync makes durable. The rest waits for the next writer thread: a batch
/// without a limit would never be acknowledged.
pub(crate) const LOG_BATCH_WRITES_MAX: usize = 64;

/// Log writes that were appended and not yet reported. `append` blocks at this number until the
/// disk catches up. A caller that puts all waiting commands into one write never reaches it.
pub(crate) const LOG_WRITES_IN_FLIGHT_MAX: usize = 1024;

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

/// Time between two attempts to allocate a segment on a full disk. An operator who frees space sees
/// the member recover at once, and the attempts cost nothing.
pub(crate) const LOG_SPACE_RETRY: Duration = Duration::from_secs(1);

/// Dirty bytes of a large file after which it is synced. The sync of the log waits behind at most
/// this much; `examples/log_disk_bench.rs` measures it.
pub(crate) const PACED_SYNC_BYTES: u64 = 1 << 20;

/// The same for the files that RocksDB writes.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_SYNC_BYTES: u64 = PACED_SYNC_BYTES;

/// Files of 64 MiB that RocksDB keeps open by default. With more files, each look-up opens one again.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_OPEN_FILES: usize = 4096;

/// Open files for each shard of RocksDB's table cache, at least. Each shard rounds its capacity up, so that many small ones
/// exceed the limit on open files.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_SHARD_FILES_MIN: usize = 64;

/// Size at which RocksDB starts a new manifest. Opening the engine reads the whole manifest.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_MANIFEST_BYTES: usize = 64 << 20;

/// Shortest time between two queries for the size of RocksDB's files. Each query takes RocksDB's
/// lock, and an operator who waits for free space does not notice this delay.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_SIZE_QUERY_MS: u64 = 100;

/// Size of RocksDB's text log. Two files of this size are kept.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKS_LOG_FILE_BYTES: usize = 8 << 20;

/// A manifest of a data directory has a few hundred bytes. A longer file is not ours, and is not
/// read into memory.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 64 << 10;

/// Encrypted rows with more bytes are compressed. Smaller ones save little, and each costs the applier as much time.
#[cfg(feature = "rocksdb")]
pub(crate) const ROW_COMPRESSED_BYTES_MIN: usize = 512;

/// Data keys of an encrypted directory: one for each rotation. With this many they fill most of
/// [`MANIFEST_BYTES_MAX`]; later rotations only replace the master key.
pub(crate) const DATA_KEYS_MAX: usize = 400;

/// Keys of earlier runs that are kept in memory, 600 bytes each. Another one is derived within microseconds.
pub(crate) const RUN_KEYS_MAX: usize = 1024;

/// Bytes of etcd's database file that are produced at a time. Larger steps do not make it faster.
pub(crate) const ETCD_IMAGE_CHUNK_BYTES: usize = 256 << 10;

/// Bytes that are read in one step of measuring that file: less than a millisecond of work.
pub(crate) const ETCD_IMAGE_MEASURING_BYTES: usize = 1 << 20;

/// Counted for each entry on top of its bytes: to find it takes as long as to read these.
pub(crate) const ETCD_IMAGE_ENTRY_BYTES: usize = 1 << 10;

/// Bytes of a backup that are read at a time.
pub(crate) const BACKUP_READ_BYTES: usize = 1 << 20;

/// The same as [`PACED_SYNC_BYTES`] for a restore, during which no log waits for the disk.
pub(crate) const RESTORE_SYNC_BYTES: u64 = 64 << 20;

/// Lifetime in seconds of a restored lease whose own is unknown, because it began and ended between two backups: it was short,
/// and the keys that are attached to it must end.
pub(crate) const UNKNOWN_LEASE_TTL_S: i64 = 60;

/// The difference between clocks of members, in milliseconds, up to which the order of their backups is that of their times.
pub(crate) const CLOCK_DIFFERENCE_MS_MAX: u64 = 60_000;
