//! The way of commands and reads to the applier, and the cluster time that commands carry.

pub(super) mod apply_queue;
pub(super) mod clock;
pub(super) mod committed;
pub(super) mod forwarding;
pub(super) mod proposals;
pub(super) mod reads;
pub(super) mod uncommitted;
pub(super) mod unlogged_time;
