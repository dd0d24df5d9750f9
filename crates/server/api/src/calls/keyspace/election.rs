//! Elections: see [`super::lock_queue`]. The value of the first key is what the leader proclaims.

use std::sync::Arc;

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use state::KeyRange;

use super::lock_queue::{QueuedKey, decode, delete_if_created_at, first_created, if_created_at};
use super::range_changes::RangeChanges;
use crate::{Caller, EtcdError, KeyspaceApi, Reply, Result};

impl KeyspaceApi {
    /// Waits until the caller leads.
    pub async fn campaign(
        self: Arc<KeyspaceApi>,
        caller: Caller,
        request: CampaignRequest,
    ) -> Result<Reply<LeaderKey>> {
        let CampaignRequest { name, lease, value } = request;
        let mut participant = QueuedKey::join(self, caller, &name, lease, value).await?;
        let (key, rev) = (participant.key.clone(), participant.create_revision);
        let leader = LeaderKey { name: name.clone(), key, rev, lease: participant.lease };
        participant.wait_for_turn(&name).await?;
        // The header is that of the transaction above, as in etcd, however long the wait was.
        Ok(Reply { header: participant.header, outcome: leader })
    }

    /// Changes the value of a leader.
    pub async fn proclaim(&self, caller: &Caller, request: ProclaimRequest) -> Result<Reply<()>> {
        let ProclaimRequest { leader, value } = request;
        let LeaderKey { key, rev, lease, .. } = leader.ok_or(EtcdError::NoLeaderField)?;
        let lease = self.lease_or_new(caller, lease).await?;
        let put = pb::PutRequest { key: key.clone(), value, lease, ..pb::PutRequest::default() };
        let txn = if_created_at(key, rev, Request::RequestPut(put));
        let Reply { header, outcome } = self.txn(caller, txn).await?;
        if outcome.succeeded {
            Ok(Reply { header, outcome: () })
        } else {
            Err(EtcdError::ElectionNotLeader)
        }
    }

    /// Returns the key of the leader as it is sent.
    pub async fn leader(&self, caller: &Caller, request: &LeaderRequest) -> Result<Reply<Bytes>> {
        let Reply { header, outcome } = self.range(caller, first_created(&request.name)).await?;
        let leader = outcome.kvs.into_iter().next().ok_or(EtcdError::ElectionNoLeader)?;
        Ok(Reply { header, outcome: leader })
    }

    /// Ends a leadership or a candidacy. One that has ended before is no error.
    pub async fn resign(&self, caller: &Caller, request: ResignRequest) -> Result<Reply<()>> {
        let LeaderKey { key, rev, .. } = request.leader.ok_or(EtcdError::NoLeaderField)?;
        let Reply { header, .. } = self.txn(caller, delete_if_created_at(key, rev)).await?;
        Ok(Reply { header, outcome: () })
    }

    /// Follows the leaders of an election.
    ///
    /// # Errors
    /// The token of the caller is not valid, or the member is stopping.
    pub async fn observe(
        self: Arc<KeyspaceApi>,
        caller: Caller,
        request: LeaderRequest,
    ) -> Result<LeaderObserver> {
        let caller = self.with_principal(caller).await?;
        let pb::RangeRequest { key, range_end, .. } = first_created(&request.name);
        let changes = RangeChanges::watch(&self, KeyRange::from_request(key, range_end))?;
        Ok(LeaderObserver { api: self, caller, request, changes, last: None })
    }
}

/// The leaders of an election, and what they proclaim. Not every one that was leader for a moment, but always the latest.
pub struct LeaderObserver {
    api: Arc<KeyspaceApi>,
    caller: Caller,
    request: LeaderRequest,
    changes: RangeChanges,
    /// The revision of what was returned last.
    last: Option<i64>,
}

impl LeaderObserver {
    /// Waits for the next leader or its next value.
    pub async fn next(&mut self) -> Result<Reply<Bytes>> {
        loop {
            self.changes.next().await?;
            let leader = match self.api.leader(&self.caller, &self.request).await {
                Ok(leader) => leader,
                Err(EtcdError::ElectionNoLeader) => continue,
                Err(error) => return Err(error),
            };
            let modified = decode(&leader.outcome).mod_revision;
            if self.last.replace(modified) != Some(modified) {
                return Ok(leader);
            }
        }
    }
}
