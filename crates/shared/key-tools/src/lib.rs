//! What the console and the command line both do for an operator, so that both give the same results.
//!
//! ```text
//! metastorectl ─┐                                          ┌─▶ a cluster of MetaStore or etcd, over gRPC
//!               ├─▶ changes, history, restore ─▶ Store ────┤
//! console ──────┘                                          └─▶ this member, with the rights of the visitor
//! ```
//!
//! It uses only the calls of etcd's API, and prints nothing.

pub mod backoff;
pub mod changes;
pub mod clients;
pub mod deletions;
pub mod differences;
pub mod excerpt;
pub mod findings;
pub mod formats;
pub mod history;
pub mod json_line;
pub mod metrics;
pub mod readable;
pub mod reports;
pub mod restore;
pub mod store;
#[cfg(test)]
mod tests;
pub mod time;
pub mod undo;
pub mod usage;
pub mod who_can;
pub mod writes;
