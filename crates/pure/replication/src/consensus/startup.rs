//! Creates the consensus from its settings and its log, up to the first write of a run.

pub(super) mod first_write;
mod force_new_cluster;
pub(super) mod lost_state;
pub(super) mod open;
pub(super) mod restart;
