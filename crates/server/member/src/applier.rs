//! The shell around the applier of `replication`: it carries out the outputs, and saves the state.
//!
//! | file | job |
//! |---|---|
//! | `applier_loop` | runs a turn, then sends its replies and watch events |
//! | [`engines`] | opens the configured engine, and installs snapshots |
//! | [`state_saver`] | saves the state while writes continue |
//! | [`save_method`] | what an engine provides for that |
//! | `snapshot_method`, `flush_method` | how each engine saves, and how much space that takes |
//! | `unused_files` | takes their place while RocksDB is not open for writing |
//! | `volumes` | measures the free space |
//! | `sweep_pace` | limits the time for the removal of compacted versions |
//! | `pressure` | ends the holds on old data when quota, memory or disk run short |
//! | `compaction_times`, `lease_counts`, `table_changes` | feed the metrics and the log |

pub(crate) mod applier_loop;
mod compaction_times;
pub mod engines;
#[cfg(feature = "rocksdb")]
pub(crate) mod flush_method;
mod lease_counts;
mod pressure;
pub mod save_method;
pub(crate) mod snapshot_method;
pub mod state_saver;
mod sweep_pace;
mod table_changes;
#[cfg(feature = "rocksdb")]
mod unused_files;
pub(crate) mod volumes;
