//! The server: listeners, protocols, the API, and the thread that runs the member.

// From the process down to its settings: a module uses only those below it.
pub mod run;

pub mod reload;
mod self_test;
mod systemd;

pub mod listen;

pub mod grpc;
mod header_names;
pub mod http;

pub mod api;

pub mod member;

pub mod archive;
pub mod offline;

pub mod audit;
pub mod backup;
pub mod jwt;
pub mod pace;
pub mod peer;
pub mod tls;

pub mod cli;
pub mod config;
pub mod telemetry;

pub mod background;
pub mod changed_files;
pub mod coarse_clock;
pub mod memory;
pub mod open_files;
pub mod shutdown;
pub mod supervised;

#[cfg(test)]
mod test_member;
