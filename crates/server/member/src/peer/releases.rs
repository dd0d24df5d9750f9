//! Rejects the members whose release is too old to share a cluster with this one.
//!
//! Their format level does not show that, because some of them read level 5 too. Members of etcd
//! never get here: they send their messages to other paths.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use http::{HeaderMap, StatusCode};
use state::MemberId;

use super::headers::PACKED_HISTORY;
use super::incoming::Refusal;

/// The members whose rejection is logged. A cluster has fewer, but a caller can name any id.
const REJECTED_MAX: usize = 64;

/// A rejected member connects again several times a second. After so long without an attempt, it
/// counts as lost, like any other member that does not respond.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// A member that this one has rejected.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} runs a release before 0.4.0, and is rejected: install 0.4.0 on all members first, or stop \
     all members and install this release on each"
)]
pub struct OlderPeer(MemberId);

#[derive(Debug, Default)]
pub(super) struct Releases {
    /// The last rejection of each member. Only its first one is logged.
    rejected: BTreeMap<MemberId, Instant>,
}

impl Releases {
    pub(super) fn check(&mut self, from: MemberId, handshake: &HeaderMap) -> Result<(), Refusal> {
        if handshake.contains_key(PACKED_HISTORY) {
            self.rejected.remove(&from);
            return Ok(());
        }

        let fits = self.rejected.len() < REJECTED_MAX || self.rejected.contains_key(&from);
        if fits && self.rejected.insert(from, Instant::now()).is_none() {
            tracing::error!("{}", OlderPeer(from));
        }

        Err((StatusCode::UPGRADE_REQUIRED, format!("{}\n", OlderPeer(from))))
    }

    /// A rejected member that still runs.
    pub(super) fn older_peer(&self) -> Option<OlderPeer> {
        let running = self.rejected.iter().find(|(_, at)| at.elapsed() < SILENCE_MAX);
        running.map(|(member, _)| OlderPeer(*member))
    }
}
