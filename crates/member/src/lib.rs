//! Runs the two machines of `node`, and carries out their outputs. [`open`] starts a member, [`core`] is its loop, [`handle`] is what
//! requests use, and [`peer`] connects it to the others. What decides about data or membership is in `node`, not here.

pub mod bootstrap;
pub mod directory;
pub mod encryption_key;
pub mod engines;
pub mod open;

mod applier_loop;
mod applier_runner;
mod coarse_clock;
pub mod core;
pub mod core_thread;
mod decisions;
mod entry_times;
pub mod error;
pub mod handle;
pub mod inbox;
mod lease_counts;
mod log_reader;
pub mod messages;
mod peer_inbox;
mod pending;
mod pending_reads;
pub mod replies;
pub mod status;
pub mod submissions;
mod table_changes;
mod ticker;
mod timeout;
mod traced_commands;
pub mod watch_queue;

pub mod peer;

pub mod cluster_version;
pub mod corruption;
pub mod peer_routes;
pub mod progress;
pub mod rebuild;
pub mod recovery;
pub mod region;
mod rejoin;
pub mod revision_times;
pub mod upgrade;

mod compaction_times;
pub mod compactor;
pub mod state_saver;
mod sweep_pace;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
