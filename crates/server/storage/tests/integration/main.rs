//! The files of a member on a real file system.

#![allow(clippy::disallowed_methods, reason = "tests have threads of their own")]

mod data_dir;
#[cfg(all(feature = "rocksdb", target_os = "linux", target_env = "gnu"))]
mod power_loss;
mod received_snapshots;
mod replaced_data;
mod restore;
#[cfg(feature = "rocksdb")]
mod rocks;
mod second_process;
mod snapshots;

/// The modules that `power_loss` shares with the unit tests import these from the root of their crate.
#[cfg(all(feature = "rocksdb", target_os = "linux", target_env = "gnu"))]
use storage::{encryption, log_disk, log_start};
