//! Which member leads: when an election begins, and when a leader transfers its leadership.

mod failover;
pub(super) mod leadership;
pub(super) mod liveness;
pub(super) mod preference;
pub mod timeouts;
