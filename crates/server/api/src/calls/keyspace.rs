//! The calls of the [`KeyspaceApi`](crate::KeyspaceApi), which every keyspace has.
//!
//! | file | job |
//! |---|---|
//! | `kv`, `batch` | reads and writes of keys |
//! | [`validate`] | checks their requests in etcd's order |
//! | `read`, `list`, `list_throttle` | read without holding up a thread, and long lists in steps |
//! | `response_values`, `large_message`, `pieces` | read values from the disk, and large responses as the client takes them |
//! | `write_memory` | whether the member has the memory for a write |
//! | `lease` | leases |
//! | `watch`, `authorized_watch`, `open_watches` | watch streams |
//! | `lock`, `election`, `lock_queue`, `range_changes` | locks and elections, and how they wait |
//! | `auth` | users, roles and logins |
//! | `maintenance`, `snapshot` | status, alarms, hashes and snapshots |
//! | `members` | lists the members and their format levels |
//! | `health` | what health checks ask |

mod auth;
mod authorized_watch;
pub(crate) mod batch;
pub(crate) mod election;
mod health;
mod kv;
pub(crate) mod large_message;
pub(crate) mod lease;
pub(crate) mod list;
mod list_throttle;
mod lock;
pub(crate) mod lock_queue;
pub(crate) mod maintenance;
pub(crate) mod members;
pub(crate) mod open_watches;
pub(crate) mod pieces;
mod range_changes;
mod read;
pub(crate) mod response_values;
pub(crate) mod snapshot;
pub mod validate;
mod watch;
mod write_memory;
