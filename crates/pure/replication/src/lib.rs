//! How members agree on the data: two pure machines, [`consensus`] for the order of commands and [`applier`] for their effect.

// In reading order.
pub mod messages;

pub mod applier;
pub mod applier_timer;
mod apply_schedule;
pub mod comparison;
pub mod consensus;
pub mod disk_space;
pub mod history;
pub mod identity;
pub mod known_peers;
pub mod lessor;
pub mod peer;
pub mod places;
pub mod quorum;
pub mod recovery;
pub mod repair;
pub mod replay;
pub mod request_ids;
pub mod roster;
pub mod save_schedule;
pub mod snapshots;
pub mod upgrade;
pub mod wal;

pub mod limits;
