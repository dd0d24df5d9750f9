//! What the commands of `metastorectl` have in common: options, connections, failures, input and output.
//!
//! ```text
//! Options ─▶ Context ─▶ Cluster::call ─▶ response ─▶ Output
//!                            └─────────▶ Failure: message, hint, exit code
//! ```
//!
//! It defines no command, and does not parse the command line. `ctl` does both; `migrate` and `shadow` define one command each.

pub mod calls;
pub mod cluster;
pub mod failure;
pub mod input;
pub mod join;
pub mod keyspaces;
pub mod options;
pub mod output;
pub mod program;
pub mod snapshot;
