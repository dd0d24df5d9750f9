//! All files of a member: the data directory, the log, the snapshots, and the RocksDB engine.
//!
//! ```text
//!   <data-dir>/
//!     fixtures/              the certificates of `--auto-tls`, which the server writes, as etcd does
//!     member/                data_dir    belongs to one member, locked by its process
//!       wal/                 log_disk    segments of the raft log; two writes are synced at a time
//!       snap/db/
//!         MANIFEST  LOCK
//!         snap/              snapshots   the whole state, one file per snapshot
//!         rocksdb/           rocks       the engine for data larger than memory (feature `rocksdb`)
//!       flight/              what the member did before a fault, which the server writes
//!       etcd-original/       etcd        the files of an etcd that was taken over
//! ```
//!
//! [`data_dir::DataDir::open`] returns the paths that [`log_disk::LogDir`] and
//! [`snapshots::SnapshotFiles`] work in. A member that starts reads its log, or creates it, with
//! [`log_start::LogStart`].
//!
//! This crate writes and reads bytes. `replication` defines what they contain: records, checksums and
//! checkpoints. All functions are synchronous; the log disk has threads of its own. If the operator has
//! configured a key, [`encryption`] encrypts the log, the snapshots, the files of RocksDB and the backups of the archive.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod archive;
pub mod data_dir;
pub mod encryption;
pub mod etcd;
pub mod file_set;
pub mod files;
mod folder;
mod joined_view;
mod limits;
pub mod log_disk;
pub mod log_start;
mod pinned;
pub mod read_back;
pub mod restore;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub mod single_keyspace;
pub mod snapshots;
pub mod volume;

#[cfg(test)]
mod tests;
