//! Tests of the state machine that run on any engine: golden scripts ([`play`]) and a comparison with a naive model ([`world`]).
//!
//! Both run each command on the memory engine and on a [`CrashingEngine`]. The tests of `state` use [`CrashingMemory`] for
//! that, and those of `storage` use RocksDB.

mod crashing;
mod generate;
mod harness;
pub mod naive;
pub mod play;
mod script;
mod transaction;
pub mod world;

pub use crashing::{CrashingEngine, CrashingMemory};
pub use harness::Harness;
