//! etcd's database: reads it as a state, and writes a state as one.
//!
//! ```text
//! file of etcd ─▶ EtcdDatabase, an EngineView ─▶ snapshot file of a new member
//! EngineView of a member ─▶ EtcdImage ─▶ file that etcd's tools restore
//! log of etcd ─▶ EtcdLog, with the requests of clients ─▶ EtcdMembers
//! data directory of etcd ─▶ EtcdDir ─▶ data directory of a member
//! ```
//!
//! [`etcd_files::schema`] knows the buckets. An entry of `key` has the same wire bytes as a [`Record`](state::mvcc::record::Record);
//! `rows.rs` converts the others.
//!
//! Both directions need memory for the rows of small tables and a few pages, whatever the size of the file. A file of the
//! `Snapshot` call ends with the SHA-256 of its database; one that was copied from a data directory does not.

mod database;
mod directory;
mod hashes;
mod image;
mod membership;
mod restore_part;
mod rows;
mod snap;
mod status;
mod v2_keys;
mod version;
mod wal;

pub use database::{EtcdDatabase, EtcdError, is_unused};
pub use directory::{EtcdDir, EtcdDirError};
pub use hashes::EtcdHashes;
pub use image::EtcdImage;
pub use membership::EtcdMembers;
pub use restore_part::add_to_restore;
pub use status::EtcdStatus;
pub use version::{source_version, with_cluster_version, with_source_version};
pub(crate) use wal::first_index;
pub use wal::{EtcdLog, LogEntry, LogError};
