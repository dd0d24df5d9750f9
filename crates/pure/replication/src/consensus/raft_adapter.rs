//! The interface to the `raft` crate: its messages, its storage, its Readies and its logger.

pub(super) mod admit;
pub(super) mod log_bridge;
mod raft_messages;
pub(super) mod raft_storage;
mod readies;
pub(super) mod wire;
