//! Clusters of real members under load, with faults, judged by the checkers of the simulator.
//!
//! ```text
//! clients  ──▶ any member ──▶ operations ─┐
//! watchers ──▶ any member ──▶ responses  ─┼─▶ judge: strictly serializable? every change watched once?
//! faults: kill, pause, cut, fill, slow    │   the same data on all members?
//! all changes, read at the end ───────────┘
//! ```
//!
//! | file | faults |
//! |---|---|
//! | [`crashes`] | killed and paused members, transfers of the leadership, rolling restarts |
//! | [`partitions`] | connections between members that are cut, in one direction or both |
//! | [`membership`] | members that are replaced |
//! | [`resize`] | changes of the size that are interrupted, rolled back or impossible |
//! | [`addresses`] | silent DNS, addresses that drop packets, and peer URLs that do not work yet |
//! | [`liveness`] | members that are frozen or hear nothing, and standbys that are full |
//! | [`repair_reports`] | emptied members, as an operator sees them |
//! | [`console`] | a power cut, as the console shows it |
//! | [`regions`] | long links, regions that are cut off, and planned switches |
//! | [`recovery`] | quorums that are lost for good |
//! | [`catch_up`] | members that need a snapshot, and do not get it at once |
//! | [`mistakes`] | data directories that are emptied, restored or cloned |
//! | [`lost_files`] | empty and damaged data directories that are repaired |
//! | [`startups`] | missing mounts, forced survivors, and directories that are replaced |
//! | [`upgrade`] | members of the previous release |
//! | [`recordings`] | clusters, snapshots and backups that earlier releases have left |
//! | [`disks`] | full, slow and damaged disks |
//! | [`slow_snapshots`] | snapshots that take long, while the data in a small memory is replaced |
//! | [`no_room`] | members whose old data is in the way of catching up |
//! | [`soak`] | all that leave the data alone, for minutes or hours: `cargo xtask soak` |
//! | [`backups`] | killed leaders, while the backups must miss nothing |
//! | [`alerts`] | one for each alert rule, while Prometheus watches |
//! | [`diagnosis`] | one for each finding of `explain` |
//! | [`local`] | none: `make cluster` |
//!
//! The tests wait for writes of the clients, not for time. If a test fails, it keeps the files and the logs of the members,
//! and says where they are.

mod addresses;
mod alerts;
mod backups;
mod catch_up;
mod clients;
mod console;
mod crashes;
mod diagnosis;
mod disks;
#[cfg(feature = "rocksdb")]
mod engine_files;
mod installation;
mod judge;
mod leases;
mod liveness;
mod local;
mod locks;
mod lost_files;
mod member_faults;
pub(crate) mod members;
mod membership;
mod memory;
mod mistakes;
mod mixin;
mod no_room;
mod partitions;
mod prometheus;
mod queues;
mod recordings;
mod recovery;
mod regions;
pub(crate) mod repair_reports;
mod resize;
mod sites;
mod slow_snapshots;
mod soak;
mod startups;
mod upgrade;
mod watchers;
