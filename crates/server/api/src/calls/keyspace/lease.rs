//! Leases, which delete their keys if they are not renewed in time.

use admission::TenantAccount;
use member::handle::LEADER_POLL;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use prost::Message;
use replication::messages::{LeaseInfo, Query, QueryReply};
use state::LeaseId;
use state::command::{LeaseGrant, LeaseRevoke, Operation};
use state::limits::LEASE_OVERHEAD_BYTES;
use state::outcome::{AlarmType, Outcome};
use telemetry::metrics::METRICS;

use crate::access::permissions::RequiresPermission as _;
use crate::{Caller, EtcdError, KeyspaceApi, Reply, Result, mismatched};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantedLease {
    /// Its id: the client's choice, or ours.
    pub id: LeaseId,
    /// Its lifetime in seconds.
    pub ttl_s: i64,
}

impl KeyspaceApi {
    pub async fn lease_grant(
        &self,
        caller: &Caller,
        request: LeaseGrantRequest,
    ) -> Result<Reply<GrantedLease>> {
        let operation = || Ok(Operation::LeaseGrant(LeaseGrant::default()));
        self.check_quota(caller, LEASE_OVERHEAD_BYTES, operation).await?;
        if !self.has_space_for_lease() {
            METRICS.refused("leases");
            return Err(EtcdError::TooManyLeases);
        }
        let grant = LeaseGrant {
            id: if request.id == 0 { self.store.new_lease_id() } else { request.id },
            ttl_s: request.ttl,
            ttl_min_s: self.config().raft.lease_ttl_min_s(),
        };
        let request_bytes = request.encoded_len();
        let Reply { header, outcome } =
            self.propose(caller, Operation::LeaseGrant(grant), request_bytes).await?;
        let Outcome::LeaseGrant { id, ttl_s } = outcome else { mismatched(&outcome) };
        self.attribute_lease(caller, id, false);
        Ok(Reply { header, outcome: GrantedLease { id, ttl_s } })
    }

    fn has_space_for_lease(&self) -> bool {
        let all = self.store.inspect_cluster(|cluster| cluster.leases + cluster.tenant_leases);
        let free = self.config().limits.leases.saturating_sub(all);
        let own = self.store.inspect(|published| published.leases);
        free > 0
            && self
                .setting(|it| it.leases_max)
                .is_none_or(|own_max| TenantAccount::has_space(own, own_max, free))
    }

    /// Ends a lease and deletes its keys.
    pub async fn lease_revoke(
        &self,
        caller: &Caller,
        request: LeaseRevokeRequest,
    ) -> Result<Reply<()>> {
        let revoke = Operation::LeaseRevoke(LeaseRevoke { id: request.id });
        let reply = self.propose(caller, revoke, request.encoded_len()).await?;
        Ok(Reply { header: reply.header, outcome: () })
    }

    /// Renews a lease and returns its lifetime in seconds, or 0 if there is no such lease.
    pub async fn lease_keep_alive(&self, caller: &Caller, id: LeaseId) -> Result<Reply<i64>> {
        caller.notes.count_message(size_of::<LeaseId>());
        // Taken before the renewal, as etcd does: the answer claims nothing newer.
        let header = self.header();
        match self.ask_about(caller, id, Query::KeepAlive(id)).await? {
            // The owner would rely on a lease that expires in the cluster that has taken over.
            QueryReply::KeepAlive(_) if self.has_moved() => Err(EtcdError::Corrupt),
            QueryReply::KeepAlive(ttl_s) => {
                METRICS.data.leases_renewed.inc_by(u64::from(ttl_s.is_some()));
                if ttl_s.is_some() {
                    self.attribute_lease(caller, id, true);
                }
                Ok(Reply { header, outcome: ttl_s.unwrap_or(0) })
            }
            other => wrong_reply(&other),
        }
    }

    fn has_moved(&self) -> bool {
        self.store.inspect(|published| published.tables.alarms.is_active(AlarmType::MOVED))
    }

    /// Tells how long a lease still lives, and its keys if asked for; `None` if there is no such lease.
    pub async fn lease_time_to_live(
        &self,
        caller: &Caller,
        request: LeaseTimeToLiveRequest,
    ) -> Result<Reply<Option<LeaseInfo>>> {
        let id = LeaseId(request.id);
        let query = Query::TimeToLive { lease: id, with_keys: request.keys };
        match self.ask_about(caller, id, query).await? {
            QueryReply::TimeToLive(lease) => Ok(self.reply(lease)),
            other => wrong_reply(&other),
        }
    }

    /// Lists all leases, first those that end first.
    pub async fn leases(&self, caller: &Caller) -> Result<Reply<Vec<LeaseId>>> {
        match self.lease_query(caller, Query::Leases).await? {
            QueryReply::Leases(leases) => Ok(self.reply(leases)),
            other => wrong_reply(&other),
        }
    }

    /// Asks the leader about one lease. The leader may have applied less than this member: its disk may be slower, or it
    /// may have lost the leadership without noticing. Clients end their sessions when a lease does not exist, so this
    /// answer must be certain.
    async fn ask_about(&self, caller: &Caller, id: LeaseId, query: Query) -> Result<QueryReply> {
        loop {
            let reply = self.lease_query(caller, query.clone()).await?;
            if !matches!(reply, QueryReply::KeepAlive(None) | QueryReply::TimeToLive(None)) {
                return Ok(reply);
            }
            self.store.read_barrier().await?;
            let request = self.authorize(caller, query.clone()).await?;
            if !self.store.has_lease(&request, id, &self.shared.short_readers).await? {
                return Ok(reply);
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
    }

    async fn lease_query(&self, caller: &Caller, query: Query) -> Result<QueryReply> {
        use EtcdError::{AuthOldRevision, PermissionDenied, UserEmpty};

        // This member checks the permission, so it must know the latest ones. A renewal shows no data and is far more frequent, so
        // it asks for them only after a refusal.
        let is_renewal = matches!(query, Query::KeepAlive(_));
        if self.is_secured() && !is_renewal {
            self.store.read_barrier().await?;
        }
        let mut query = self.authorize(caller, query).await?;
        let mut reply = self.store.query(query.clone()).await;
        if is_renewal && matches!(reply, Err(PermissionDenied | UserEmpty | AuthOldRevision)) {
            self.store.read_barrier().await?;
            query = self.authorize(caller, query.request().clone()).await?;
            reply = self.store.query(query.clone()).await;
        }
        if reply.is_ok() {
            // The applier permits everything if authentication was disabled meanwhile.
            reply = self.recheck_permission(&query).and(reply);
        }
        if matches!(reply, Ok(QueryReply::NotLeader)) {
            // Only the leader times leases.
            reply = Err(EtcdError::NoLeader);
        }
        if self.shared.audit.is_some() {
            let result = reply.as_ref().map(|_| self.header().revision).map_err(|error| *error);
            let action = || query.request().action();
            self.audit_request(caller, Some(query.principal()), action, result);
        }
        reply
    }
}

fn wrong_reply(reply: &QueryReply) -> ! {
    panic!("the member answered a query with the reply to another: {reply:?}")
}
