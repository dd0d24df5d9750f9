//! Registers what keeps old data, and lets writes wait until garbage is removed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::holds::{Held, Hold, Owner};
use state::engine::EngineView;
use state::mvcc::range::RangeCursor;

use super::MemberInfo;
use crate::requests::replies::RequestError;

/// How often a write that waits for the sweep looks at the size of the data.
const SWEEP_POLL: Duration = Duration::from_millis(10);

impl MemberInfo {
    /// Makes a hold of the cursor of a client.
    pub fn keep_cursor(&self, cursor: RangeCursor) -> Held<RangeCursor> {
        let revision = Some(cursor.held_revision());
        self.admission.holds.keep(Hold { revision, ..self.hold(Owner::Client) }, cursor)
    }

    /// Makes a hold of values that a client has read. Those from files are copies, which keep nothing in the engine.
    pub fn keep_values<T: Send + 'static>(&self, values: T) -> Held<T> {
        let hold = self.hold(Owner::Client);
        let view_bytes = if self.reader.keeps_values_resident() { hold.view_bytes } else { 0 };
        self.admission.holds.keep(Hold { view_bytes, ..hold }, values)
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
