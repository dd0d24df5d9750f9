//! Finds out whether a caller is the process at the peer URL of its member.
//!
//! ```text
//! caller ── POST …/stream, run 7f3a ──▶ this member
//! its peer URL ◀──── GET /members ───── this member      the response must have run 7f3a
//! ```
//!
//! A clone at another address has the ids of the original, and can call all members. What it says could fence them or keep them from
//! an election.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::HeaderMap;

use state::MemberId;
use tokio::time::timeout;

use super::headers::RUN;
use super::{MEMBERS_PATH, Peers, get_once};

/// How long a call back may take, at least. The caller tries again.
const CALL_BACK_MIN: Duration = Duration::from_secs(5);

impl Peers {
    /// Waits for the call backs that have begun.
    pub(crate) async fn until_called_back(&self) {
        drop(self.0.call_backs.write().await);
    }

    /// Whether the sender of a request responds at a peer URL of `member`.
    pub(crate) async fn is_at_own_url(&self, member: MemberId, request: &HeaderMap) -> bool {
        let Some(run) = request.get(RUN) else { return false };
        let mut urls = self.urls_of(member);
        if urls.is_empty() {
            urls = self.0.announced.lock().get(&member).cloned().unwrap_or_default();
        }
        let patience = CALL_BACK_MIN.max(2 * self.0.election);
        let mut calls: FuturesUnordered<_> = urls
            .iter()
            .map(|url| async move {
                (url, timeout(patience, get_once(&self.0.dialer, url, MEMBERS_PATH)).await)
            })
            .collect();
        while let Some((url, response)) = calls.next().await {
            if matches!(response, Ok(Ok(response)) if response.headers().get(RUN) == Some(run)) {
                if let Some(link) = self.0.links.lock().get(&member) {
                    link.set_reached_once(url);
                }

                return true;
            }
        }
        false
    }
}
