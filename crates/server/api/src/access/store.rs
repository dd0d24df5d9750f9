//! The only way from a request to the data of its keyspace.
//!
//! Methods that read or change data take an [`Authorized`] request. The others, and those of [`MemberInfo`], return what every
//! answer, health check and metric shows: ids, the configuration, the leader, the number of keys. They also serve authorization
//! itself, which needs the users and roles, and the commands of the member itself.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use admission::TenantAccount;
use admission::holds::Owner;
use futures_util::FutureExt as _;
use futures_util::future::Either;
use member::cluster::upgrade;
use member::handle::{AppliedCommand, LEADER_POLL, MemberHandle, MemberInfo, Proposer};
use member::requests::messages::{ApplierMessage, CoreInput};
use member::requests::watch_queue::WatchQueue;
use prost::Message as _;
use replication::messages::{Query, QueryReply};
use replication::upgrade::Levels;
use state::apply_memory::{ApplyCost, Prices};
use state::auth::Auth;
use state::command::{Operation, Principal, Range};
use state::engine::EngineView;
use state::lease::LeaseRow;
use state::members::Member;
use state::mvcc::range::{ReadError, range};
use state::outcome::Outcome;
use state::schema::Table;
use state::view::{ReadBudget, Reader};
use state::{KeyRange, LeaseId, Revision};
use telemetry::stages::RequestTimes;
use watch::StreamId;

use super::authorize::Authorized;
use super::permissions::{AnyUser, AuthRead, Maintenance, OverQuota, ReadsKeys};
use super::subscription::HubSubscription;
use crate::{Caller, EtcdError, Reply, Result};

/// How long the member waits for a write of a lock request that has timed out, to undo it: longer than most outages.
const LATE_OUTCOME_MAX: Duration = Duration::from_secs(600);

/// The memory that the applier has for a command, unless that needs little.
pub(crate) type ApplyMemory = Option<Arc<admission::ApplyReservation>>;

#[derive(Clone)]
pub(crate) struct AuthorizedStore {
    member: MemberHandle,
}

impl Deref for AuthorizedStore {
    type Target = MemberInfo;

    fn deref(&self) -> &MemberInfo {
        &self.member
    }
}

impl AuthorizedStore {
    pub(crate) fn new(member: MemberHandle) -> AuthorizedStore {
        AuthorizedStore { member }
    }

    /// The member, for a request that was authorized in its keyspace.
    fn member_for<T>(&self, request: &Authorized<T>) -> &MemberHandle {
        let (own, authorized) = (self.member.keyspace(), request.keyspace());
        assert!(own == authorized, "a request of {authorized} has reached {own}");
        &self.member
    }

    /// Whether this cluster copies the changes of another one, and refuses those of its own clients.
    pub(crate) fn is_following(&self) -> bool {
        self.inspect(|published| published.tables.alarms.is_following())
    }

    /// The lowest revision that may be read; `None` before the first compaction.
    pub(crate) fn compacted(&self) -> Option<Revision> {
        self.member.reader().compacted()
    }

    /// How many keys exist. Their number needs no permission.
    pub(crate) fn key_count(&self) -> u64 {
        self.member.reader().key_count()
    }

    /// The same for a range.
    pub(crate) fn count_keys(&self, keys: &KeyRange) -> Result<u64> {
        Ok(self.member.reader().view_for(0)?.index().count(keys))
    }

    /// Estimates what the applier allocates for an operation besides its own bytes.
    pub(crate) fn apply_cost(
        &self,
        operation: &Authorized<Operation>,
        prices: Prices,
    ) -> impl Fn(Arc<ReadBudget>) -> Result<ApplyCost, ReadError> + Send + 'static {
        let reader = self.member.reader().clone();
        let operation = operation.request().clone();
        move |budget| state::apply_memory::estimate(&reader.within(budget), &operation, prices)
    }

    /// Whether the engine keeps all values in memory.
    pub(crate) fn keeps_values_resident(&self) -> bool {
        self.member.reader().keeps_values_resident()
    }

    /// Raises this member's NOSPACE alarm, and waits until it is active.
    pub(crate) async fn raise_nospace(&self, _request: Authorized<OverQuota>) -> Result<()> {
        Ok(self.member.raise_nospace().await?)
    }

    /// Puts a command into the log and waits until this member has applied it.
    pub(crate) fn propose(
        &self,
        operation: Authorized<Operation>,
        caller: &Caller,
        memory: ApplyMemory,
    ) -> impl Future<Output = Result<AppliedCommand<Outcome>>> {
        let is_default = self.member_for(&operation).keyspace().is_default();
        let (operation, principal) = operation.into_parts();
        match is_default {
            true => Either::Left(self.propose_once(operation, principal, caller, memory)),
            false => Either::Right(Box::pin(
                self.propose_in_tenant(operation, principal, caller, memory),
            )),
        }
    }

    /// Proposes a command again after a deletion in steps has refused it.
    async fn propose_in_tenant(
        &self,
        operation: Operation,
        principal: Principal,
        caller: &Caller,
        memory: ApplyMemory,
    ) -> Result<AppliedCommand<Outcome>> {
        let mut deadline = None;
        loop {
            let has_steps = matches!(operation, Operation::DeleteInSteps(_));
            let reply = tokio::select! {
                biased;
                reply = self.propose_once(operation.clone(), principal.clone(), caller, memory.clone()) => reply,
                // The last step, which would bring the reply, never comes.
                () = self.until_deleted(), if has_steps => Err(EtcdError::KeyspaceNotFound),
            };
            match reply {
                Err(EtcdError::Deleting) => {}
                Err(EtcdError::KeyspaceNotFound) => return Err(EtcdError::KeyspaceChanged),
                reply => return reply,
            }
            let deadline =
                *deadline.get_or_insert_with(|| Instant::now() + self.timeout_of(caller));
            while self.inspect(|published| published.is_deleting && !published.is_deleted) {
                if Instant::now() >= deadline {
                    return Err(EtcdError::Deleting);
                }
                tokio::time::sleep(LEADER_POLL).await;
            }
        }
    }

    async fn until_deleted(&self) {
        while !self.inspect(|published| published.is_deleted) {
            tokio::time::sleep(LEADER_POLL).await;
        }
    }

    fn timeout_of(&self, caller: &Caller) -> Duration {
        match caller.awaits_late_outcome {
            true => LATE_OUTCOME_MAX,
            false => self.config().raft.request_timeout(),
        }
    }

    fn propose_once(
        &self,
        operation: Operation,
        principal: Principal,
        caller: &Caller,
        memory: ApplyMemory,
    ) -> impl Future<Output = Result<AppliedCommand<Outcome>>> {
        let timeout = self.timeout_of(caller);
        let notes = &caller.notes;
        let proposer = Proposer {
            principal,
            client_info: caller.client_info(),
            span: notes.span(),
            timeout,
            memory,
        };
        self.member.propose_for(proposer, operation).map(|applied| {
            let applied = applied?;
            if let Some(times) = applied.times {
                notes.set_times(RequestTimes::Write(times));
            }
            Ok(applied.accepted()?)
        })
    }

    /// The same for a command of this member itself, which needs no permission.
    pub(crate) fn propose_as_member(
        &self,
        operation: Operation,
    ) -> impl Future<Output = Result<Reply<Outcome>>> + Send + use<> {
        let member = self.member.clone();
        async move {
            let applied = member.propose(operation).await?;
            Ok(Reply { header: applied.header, outcome: applied.result? })
        }
    }

    /// Sends a query to the applier, and waits for its reply.
    pub(crate) async fn query(&self, query: Authorized<Query>) -> Result<QueryReply> {
        let member = self.member_for(&query);
        let (query, principal) = query.into_parts();
        match member.query(principal, query).await? {
            QueryReply::Refused(refusal) => Err(refusal.into()),
            reply => Ok(reply),
        }
    }

    /// Repeats a [`Query::AwaitSweep`] until its client leaves, as in etcd: the time grows with the history.
    pub(crate) async fn await_sweep(&self, query: &Authorized<Query>) -> Result<()> {
        loop {
            match self.query(query.clone()).await {
                Err(EtcdError::Timeout) => {}
                reply => return reply.map(drop),
            }
        }
    }

    /// Whether this member has such a lease. For a keep-alive, one that a recovery lets run out does not count.
    pub(crate) async fn has_lease(
        &self,
        request: &Authorized<Query>,
        id: LeaseId,
        threads: &admission::Pool,
    ) -> Result<bool> {
        let reader = self.member_for(request).reader().clone();
        let read = move || reader.engine_view().get(Table::Lease, &id.0.to_be_bytes());
        let row = if self.keeps_values_resident() {
            read()
        } else {
            threads.run(move |_| read()).await?
        };
        let Some(row) = row.map_err(ReadError::from)? else { return Ok(false) };
        let is_renewal = matches!(request.request(), Query::KeepAlive(_));
        Ok(!(is_renewal && LeaseRow::decode(row).is_ok_and(|lease| lease.runs_out)))
    }

    /// Opens views for a request that reads.
    pub(crate) fn reader<T: ReadsKeys>(&self, request: &Authorized<T>) -> &Reader {
        self.member_for(request).reader()
    }

    pub(crate) fn users_and_roles(&self, request: &Authorized<AuthRead<'_>>) -> Auth {
        self.member_for(request).inspect(|published| published.tables.auth.clone())
    }

    /// A view of all data, including leases, users and members. That of `default` leads to all tenants.
    pub(crate) fn engine_view(&self, request: &Authorized<Maintenance>) -> Arc<dyn EngineView> {
        self.keep_view(Owner::Client, self.member_for(request).reader().engine_view())
    }

    /// Reads the first key, for health checks, and does not return it.
    pub(crate) fn read_any_key(&self) -> Result<()> {
        let (key, range_end) = (vec![0].into(), vec![0].into());
        let any = Range { key, range_end, limit: 1, keys_only: true, ..Range::default() };
        range(self.member.reader(), &any)?;
        Ok(())
    }

    pub(crate) fn members(&self, _request: &Authorized<AnyUser>) -> Vec<Member> {
        self.member.members()
    }

    /// Asks all members for their format levels.
    pub(crate) async fn levels(&self, _request: &Authorized<AnyUser>) -> Levels {
        upgrade::levels(&self.member).await
    }

    /// Subscribes a watch stream to changes. Whether it may see a key is asked for each watcher.
    pub(crate) fn subscribe(
        &self,
        stream: StreamId,
        queue: Arc<WatchQueue>,
        all_watches: Arc<AtomicUsize>,
        tenant: Option<Arc<TenantAccount>>,
    ) -> Result<HubSubscription> {
        let open = ApplierMessage::OpenWatch { keyspace: self.keyspace(), stream, queue };
        self.member.send(CoreInput::Applier(open))?;
        Ok(HubSubscription::new(self.member.clone(), stream, all_watches, tenant))
    }
}
