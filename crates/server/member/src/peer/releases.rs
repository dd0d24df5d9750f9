//! Rejects the members whose release is too old to share a cluster with this one.
//!
//! Their format level does not show that, because some of them read level 5 too. Members of etcd
//! never get here: they send their messages to other paths.

use std::collections::BTreeSet;

use http::{HeaderMap, StatusCode};
use state::MemberId;

use super::headers::PACKED_HISTORY;
use super::incoming::Refusal;

/// The members whose rejection is logged. A cluster has fewer, but a caller can name any id.
const REJECTED_MAX: usize = 64;

const TOO_OLD: &str = "runs a release before 0.4.0, and is rejected: install 0.4.0 on all members \
                       first, or stop all members and install this release on each";

#[derive(Debug, Default)]
pub(super) struct Releases {
    /// A rejected member connects again several times a second, and is logged only once.
    rejected: BTreeSet<MemberId>,
}

impl Releases {
    pub(super) fn check(&mut self, from: MemberId, handshake: &HeaderMap) -> Result<(), Refusal> {
        if handshake.contains_key(PACKED_HISTORY) {
            self.rejected.remove(&from);
            return Ok(());
        }

        if self.rejected.len() < REJECTED_MAX && self.rejected.insert(from) {
            tracing::error!(%from, "another member {TOO_OLD}");
        }

        Err((StatusCode::UPGRADE_REQUIRED, format!("{from} {TOO_OLD}\n")))
    }
}
