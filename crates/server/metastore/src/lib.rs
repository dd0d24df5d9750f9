//! The life of the process: arguments, startup, signals and shutdown.

pub mod cli;
pub mod run;

mod log_lines;
mod reload;
mod self_test;
mod systemd;
