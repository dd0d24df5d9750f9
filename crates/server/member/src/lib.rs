//! Runs the two machines of `replication` and the steps of `start_plan`, and carries out their outputs.
//!
//! Those crates decide about the log, the data and the startup. A few decisions about membership are made here, such as whether a lost
//! member may rejoin.
//!
//! Other crates use a running member through its [`handle`]. A module imports only those below it:
//!
//! | module | job |
//! |---|---|
//! | [`startup`] | finds the identity and the data directory, and starts the member |
//! | [`maintenance`] | background tasks for the data: compaction, comparison with other members |
//! | [`cluster`] | versions, regions and recovery: what members tell each other outside of raft |
//! | [`core`] | the thread that runs the consensus |
//! | [`applier`] | runs the applier, and saves its state |
//! | [`peer`] | the connections to other members |
//! | [`requests`] | the queues between the requests and the two machines |
//! | [`capacity`] | how much data fits into the memory |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod applier;
pub mod capacity;
mod catch_up_meter;
pub mod cluster;
mod coarse_clock;
pub mod core;
pub mod error;
pub mod handle;
pub mod maintenance;
pub mod peer;
pub mod requests;
pub mod startup;
pub mod status;

pub mod testing;
