//! How members agree on the data: raft, its log, and applying committed entries.

// In reading order.
pub mod messages;

pub mod applier;
pub mod compactor;
pub mod consensus;
pub mod lessor;
pub mod peer;
pub mod replay;
pub mod request_ids;
pub mod wal;

pub mod limits;
