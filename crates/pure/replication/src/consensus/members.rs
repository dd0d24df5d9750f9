//! Which members belong to the cluster, and which format levels they can read.

pub(super) mod levels;
pub(super) mod membership;
pub(super) mod membership_changes;
pub(super) mod removed_members;
