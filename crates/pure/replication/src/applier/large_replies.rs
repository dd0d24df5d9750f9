//! The queries of other members whose large replies have been sent.
//!
//! A member repeats its query until the reply has arrived, which takes seconds over a thin link.
//! Each further copy would fill that link, so a large reply is sent once. If it is lost with its
//! connection, the client's request times out.

use std::collections::BTreeSet;

use state::{ClusterTime, RequestId};

use crate::limits::QUERY_RETRY_MS;

/// A longer reply has its own [lane](crate::messages::PeerLane::Reply). A shorter one is a single
/// packet, like a heartbeat.
pub(super) const SMALL_REPLY_BYTES_MAX: usize = 1 << 10;

/// A query is remembered for at least this long after its last repetition, in milliseconds.
pub(super) const REMEMBERED_MS: u64 = 10 * QUERY_RETRY_MS;

#[derive(Debug, Default)]
pub(super) struct LargeReplies {
    /// The queries that were answered or repeated since `period_start`.
    recent: BTreeSet<RequestId>,
    /// The same in the period before.
    older: BTreeSet<RequestId>,
    period_start: ClusterTime,
}

impl LargeReplies {
    pub(super) fn insert(&mut self, request: RequestId) {
        self.recent.insert(request);
    }

    /// Takes note of a query, and returns whether its reply has been sent.
    pub(super) fn is_repeated(&mut self, request: RequestId) -> bool {
        if self.older.remove(&request) {
            self.recent.insert(request);
        }
        self.recent.contains(&request)
    }

    pub(super) fn forget_old(&mut self, now: ClusterTime) {
        // A new leader may set its clock back.
        if now.0.abs_diff(self.period_start.0) >= REMEMBERED_MS {
            self.older = std::mem::take(&mut self.recent);
            self.period_start = now;
        }
    }
}
