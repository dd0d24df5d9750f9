//! Checks writes against the quota of the member, and lets them wait until garbage is removed.

use std::time::{Duration, Instant};

use state::alarms::Quota;

use super::MemberInfo;
use crate::requests::replies::RequestError;

/// How often a write that waits for the sweep looks at the size of the data.
const SWEEP_POLL: Duration = Duration::from_millis(10);

impl MemberInfo {
    /// Whether an operation of this cost fits under the quota once the garbage is removed. The holds on that end meanwhile.
    ///
    /// # Errors
    /// [`RequestError::TooManyRequests`] if the removal takes longer than a request may.
    pub async fn quota_available_after_sweep(&self, cost: u64) -> Result<bool, RequestError> {
        let deadline = Instant::now() + self.config().raft.request_timeout();
        loop {
            // In this order: the sweep may end between the two.
            let is_final =
                self.inspect_cluster(|it| !it.has_garbage || it.tables.is_out_of_space());
            let is_available = self.quota_available(cost);
            if is_available || is_final {
                return Ok(is_available);
            }
            if Instant::now() >= deadline {
                return Err(RequestError::TooManyRequests);
            }
            self.admission.holds.want_quota();
            tokio::time::sleep(SWEEP_POLL).await;
        }
    }

    /// Whether an operation of this cost still fits under the quota of the member. Only that of a voter counts.
    pub fn quota_available(&self, cost: u64) -> bool {
        let size = self.inspect_cluster(|cluster| cluster.size);
        Quota(self.config().limits.quota_bytes).admits(size.in_use_bytes, cost) || self.is_learner()
    }
}
