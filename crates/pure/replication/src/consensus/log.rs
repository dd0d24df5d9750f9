//! Writes the log, decides how much of it stays, and serves followers that are behind.
//!
//! The format of its files is in [`crate::wal`].

mod catch_up;
pub(super) mod damaged_files;
pub(super) mod flow;
pub(super) mod followers;
pub(super) mod pipeline;
mod retention;
pub(super) mod snapshot_transfers;
pub(super) mod writes;
