//! What members do when data or a quorum is lost: they fence, repair, replace and recover.

mod directed;
pub(super) mod history;
mod log_view;
pub(super) mod recovery;
pub(super) mod recovery_entry;
pub(super) mod repair;
pub(super) mod replacement;
