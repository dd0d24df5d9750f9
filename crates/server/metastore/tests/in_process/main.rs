//! Tests that call the library of this package, and one cluster. The other tests of the program are in `dev/e2e`.

#![allow(clippy::disallowed_methods, reason = "tests have threads of their own")]

mod client_search;
mod config_file;
mod config_flags;
mod config_help;
mod config_leniency;
mod config_nonsense;
mod embedded;
mod embedded_cluster;
mod failover;
mod long_calls;
mod panics;
