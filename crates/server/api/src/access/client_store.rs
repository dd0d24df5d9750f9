//! What the list of clients needs: the other members, and the leases and keys of the keyspaces that its caller may see.

use bytes::Bytes;
use member::cluster::clients_request::{self, ClientQuery};
use member::handle::MemberHandle;
use metastore_proto::metastore::v1::ClientListResponse;
use replication::messages::{Query, QueryReply};
use state::command::{Principal, Range};
use state::mvcc::range::range;
use state::outcome::RangeOutcome;
use state::{KeyspaceId, LeaseId, MemberId};

use super::authorize::Authorized;
use super::permissions::ClientList;
use crate::{EtcdError, Result};

pub(crate) struct ClientStore {
    /// That of `default`.
    member: MemberHandle,
}

/// A keyspace in which the caller may list the users, and so read all keys.
#[derive(Clone)]
pub(crate) struct VisibleKeyspace(MemberHandle);

impl ClientStore {
    pub(crate) fn new(member: MemberHandle) -> ClientStore {
        ClientStore { member }
    }

    pub(crate) fn visible(&self, request: &Authorized<ClientList>) -> Vec<VisibleKeyspace> {
        if !request.keyspace().is_default() {
            return self
                .member
                .in_keyspace(request.keyspace())
                .map(VisibleKeyspace)
                .into_iter()
                .collect();
        }
        // Without authentication there is no user, and no host.
        let is_host = request.principal().user_name().is_some();
        let is_visible = |it: &MemberHandle| is_host || !it.inspect(|it| it.tables.auth.is_enabled);
        self.member.keyspaces().into_iter().filter(is_visible).map(VisibleKeyspace).collect()
    }

    /// Asks another member. A tenant is not told the cause of an error, which may name a peer URL.
    pub(crate) async fn ask(
        &self,
        member: MemberId,
        query: &ClientQuery,
    ) -> Result<ClientListResponse, String> {
        let response = clients_request::send(&self.member, member, query).await;
        response.map_err(
            |error| if query.is_of_tenant { error.to_string() } else { format!("{error:#}") },
        )
    }

    /// The leases that this member knows. The member that has made the query has authorized it.
    pub(crate) async fn leases(&self, keyspace: KeyspaceId) -> Result<Vec<LeaseId>> {
        let Some(member) = self.member.in_keyspace(keyspace) else { return Ok(Vec::new()) };
        if member.inspect(|published| published.leases == 0) {
            return Ok(Vec::new());
        }
        match member.query(Principal::Member, Query::Leases).await? {
            QueryReply::Leases(leases) => Ok(leases),
            _ => Err(EtcdError::KeyspaceChanged),
        }
    }
}

impl VisibleKeyspace {
    pub(crate) fn id(&self) -> KeyspaceId {
        self.0.keyspace()
    }

    pub(crate) fn name(&self) -> String {
        self.0.inspect(|it| {
            it.definition.as_ref().map_or("default", |it| it.name.as_str()).to_owned()
        })
    }

    /// Reads the copy of this member, and may wait for its disk.
    pub(crate) fn read(&self, keys: &Range) -> Result<RangeOutcome> {
        if self.0.has_wrong_data() {
            return Err(EtcdError::Corrupt);
        }
        Ok(range(self.0.reader(), keys)?)
    }

    /// `None` if the lease has ended, or there is no leader to ask.
    pub(crate) async fn keys_of(&self, lease: LeaseId) -> Option<Vec<Bytes>> {
        match self.0.query(Principal::Member, Query::TimeToLive { lease, with_keys: true }).await {
            Ok(QueryReply::TimeToLive(lease)) => lease.map(|it| it.keys),
            _ => None,
        }
    }
}
