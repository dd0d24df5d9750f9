//! Registers what keeps old data, and lets writes wait until garbage is removed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::holds::{Held, Hold, Owner};
use state::Revision;
use state::engine::EngineView;

use super::MemberInfo;
use crate::requests::replies::RequestError;

/// How often a write that waits for the sweep looks at the size of the data.
const SWEEP_POLL: Duration = Duration::from_millis(10);

impl MemberInfo {
    /// Makes a hold of the unsent part of a response. The sweep cannot pass `revision` meanwhile.
    pub fn keep_response<T: Send + 'static>(&self, revision: Option<Revision>, rest: T) -> Held<T> {
        self.admission.holds.keep(Hold { revision, ..self.hold(Owner::Client) }, rest)
    }

    /// Makes a hold of a view.
    pub fn keep_view(&self, owner: Owner, view: Arc<dyn EngineView>) -> Arc<dyn EngineView> {
        self.admission.holds.keep_view(self.hold(owner), view)
    }

    fn hold(&self, owner: Owner) -> Hold {
        // A snapshot of RocksDB keeps the data of all keyspaces.
        let size = match self.reader.keeps_values_resident() {
            true => self.inspect(|keyspace| keyspace.size),
            false => self.inspect_cluster(|cluster| cluster.size),
        };
        Hold { owner, keyspace: self.keyspace, revision: None, view_bytes: size.in_use_bytes }
    }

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
}
