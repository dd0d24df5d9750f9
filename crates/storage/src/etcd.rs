//! etcd's database: reads it as a state, and writes a state as one.
//!
//! ```text
//! file of etcd ─▶ EtcdDatabase, an EngineView ─▶ snapshot file of a new member
//! EngineView of a member ─▶ EtcdImage ─▶ file that etcd's tools restore
//! log of etcd ─▶ EtcdLog, with the requests of clients ─▶ EtcdMembers
//! data directory of etcd ─▶ EtcdDir ─▶ data directory of a member
//! ```
//!
//! | bucket | entries |
//! |---|---|
//! | `key` | revision → the same wire bytes as a [`Record`](state::mvcc::record::Record) |
//! | `lease`, `alarm`, `authUsers`, `authRoles` | rows in etcd's messages, see `rows.rs` |
//! | `auth` | `authEnabled`, `authRevision` |
//! | `meta` | `consistent_index`, `term`, `finishedCompactRev` and others |
//! | `members`, `members_removed`, `cluster` | the cluster that the file comes from |
//!
//! Both directions need memory for the rows of small tables and a few pages, whatever the size of the file. A file of the
//! `Snapshot` call ends with the SHA-256 of its database; one that was copied from a data directory does not.

mod database;
mod directory;
mod image;
mod membership;
mod restore_part;
mod rows;
mod snap;
mod status;
mod wal;

pub use database::{EtcdDatabase, EtcdError, is_unused};
pub use directory::{EtcdDir, EtcdDirError};
pub use image::EtcdImage;
pub use membership::EtcdMembers;
pub use restore_part::add_to_restore;
pub use status::EtcdStatus;
pub(crate) use wal::first_index;
pub use wal::{EtcdLog, LogEntry, LogError};

const ALARM: &str = "alarm";
const AUTH: &str = "auth";
const ROLES: &str = "authRoles";
const USERS: &str = "authUsers";
const CLUSTER: &str = "cluster";
const KEY: &str = "key";
const LEASE: &str = "lease";
const MEMBERS: &str = "members";
const REMOVED_MEMBERS: &str = "members_removed";
const META: &str = "meta";

/// All buckets, in the order of their names.
const BUCKETS: [&str; 10] =
    [ALARM, AUTH, ROLES, USERS, CLUSTER, KEY, LEASE, MEMBERS, REMOVED_MEMBERS, META];

const AUTH_ENABLED: &[u8] = b"authEnabled";
const AUTH_REVISION: &[u8] = b"authRevision";
const CLUSTER_VERSION: &[u8] = b"clusterVersion";
const CONF_STATE: &[u8] = b"confState";
const CONSISTENT_INDEX: &[u8] = b"consistent_index";
const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
const STORAGE_VERSION: &[u8] = b"storageVersion";
const TERM: &[u8] = b"term";

/// The newest version of the files that are written, and the newest one that is read.
const VERSION: &str = "3.7.0";
