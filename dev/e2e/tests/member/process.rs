//! The life of the process: start, errors at the start, stop and restart.
//!
//! ```text
//! test ──▶ metastore (the binary of this build) ──▶ log line by line, exit status
//!   └────▶ gRPC and HTTP
//! ```
//!
//! For example, a member gets SIGTERM while a client watches: the client reads `Unavailable`, and the
//! exit code is 0 within a few seconds.
//!
//! Answers to requests are tested in the modules `compat` and `clients`, kills in `crash`.

mod audit;
mod backups;
mod cluster;
mod connections;
mod copies;
mod deadlines;
mod dialer;
pub(crate) mod directories;
mod engines;
mod explain;
mod falsified_log;
mod flags;
mod flight;
mod floods;
mod green_backups;
mod guesses;
mod handover;
mod holds;
mod http;
mod keyspace_backups;
mod keyspaces;
mod leftovers;
mod listeners;
mod locks;
mod log_phrases;
mod lost_history;
mod member;
mod memory;
mod metrics;
mod metrics_of_etcd;
mod names;
mod new_authority;
mod no_quorum;
mod offline;
mod older_peer;
#[cfg(feature = "rocksdb")]
mod open_files;
mod outvoted;
mod permissions;
mod pid_1;
mod places;
#[cfg(target_os = "linux")]
mod priorities;
mod read_back;
mod refusals;
mod releases;
mod reload;
mod repair;
mod restart;
mod s3;
mod s3_faults;
mod s3_tls;
mod secrets;
mod start;
mod stop;
mod systemd;
mod tls;
mod traces;
