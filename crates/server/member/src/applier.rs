//! The shell around the applier of `replication`: it carries out the outputs, and saves the state.
//!
//! | file | job |
//! |---|---|
//! | `applier_loop` | runs a turn, then sends its replies and watch events |
//! | [`engines`] | opens the configured engine, and installs snapshots |
//! | `state_saver` | saves the state while writes continue, when [`replication::save_schedule`] says so |
//! | `disk_meter` | measures the free space |
//! | [`engine_controls`] | what an engine provides: saving, its needs of disk space, upkeep, its use of memory |
//! | `snapshot_method`, `flush_method` | implement these for each engine |
//! | `unused_files` | takes their place while RocksDB is not open for writing |
//! | `sweep_schedule` | limits the time for the removal of compacted versions |
//! | `pressure` | ends the holds on old data when quota, memory or disk run short |
//! | `compaction_times`, `lease_counts`, `table_changes` | feed the metrics and the log |

pub(crate) mod applier_loop;
mod compaction_times;
pub(crate) mod disk_meter;
pub mod engine_controls;
pub mod engines;
#[cfg(feature = "rocksdb")]
pub(crate) mod flush_method;
mod lease_counts;
mod pressure;
pub(crate) mod snapshot_method;
pub(crate) mod state_saver;
mod sweep_schedule;
mod table_changes;
#[cfg(feature = "rocksdb")]
mod unused_files;
