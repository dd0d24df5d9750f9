//! The commands that read a backup: a snapshot file, a store of scheduled backups, or the directory of a stopped etcd.
//!
//! ```text
//! file, store (archived), etcd's directory (etcd_member) ─▶ source ─▶ opened ─▶ a command
//! ```
//!
//! | files | job |
//! |---|---|
//! | [`status`], [`hash`], [`export`], [`keys`], [`restore`] | the commands |
//! | `source`, [`opened`], `keyspaces` | find a backup, open it, and choose a keyspace in it |
//! | `bump` | chooses how many revisions a restore skips |
//! | `home` | reads MetaStore's `member/snap/db`, or a copy of it |
//! | [`archived`] | reads scheduled backups, and lists them |
//! | [`etcd_member`], `replay`, `log_request` | read etcd's database, and apply its log |
//! | [`snapshot_file`], [`write_out`], [`progress`] | write files, results and progress |

pub(crate) mod archived;
mod bump;
mod drill;
pub(crate) mod etcd_member;
pub(crate) mod export;
pub(crate) mod hash;
pub(crate) mod home;
pub(crate) mod keys;
mod keyspaces;
mod log_request;
pub(crate) mod opened;
pub(crate) mod progress;
mod replay;
pub(crate) mod restore;
pub(crate) mod snapshot_file;
mod source;
pub(crate) mod status;
pub(crate) mod write_out;
