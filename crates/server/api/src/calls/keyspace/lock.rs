//! Locks: see [`super::lock_queue`].

use std::sync::Arc;

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::lock_queue::QueuedKey;
use crate::{Caller, KeyspaceApi, Reply, Result};

impl KeyspaceApi {
    /// Waits until the caller has the lock, and returns the key that represents it.
    pub async fn lock(
        self: Arc<KeyspaceApi>,
        caller: Caller,
        request: LockRequest,
    ) -> Result<Reply<Bytes>> {
        let LockRequest { name, lease } = request;
        let joined = QueuedKey::join(self, caller, &name, lease, Bytes::new());
        let mut participant = joined.await?;
        let header = participant.wait_for_turn(&name).await?;
        Ok(Reply { header, outcome: participant.key.clone() })
    }

    /// Releases a lock by deleting its key.
    pub async fn unlock(&self, caller: &Caller, request: UnlockRequest) -> Result<Reply<()>> {
        let delete = pb::DeleteRangeRequest { key: request.key, ..Default::default() };
        let Reply { header, .. } = self.delete_range(caller, delete).await?;
        Ok(Reply { header, outcome: () })
    }
}
