//! The interface of the running member: propose commands, query the applier, open views.
//!
//! A [`MemberHandle`] holds no lock and no part of the state machine. Commands and queries go to the core thread,
//! and the reply returns through a channel. Reads open a view and run on the thread of the caller.
//!
//! A handle belongs to one keyspace: its commands, queries and views reach no other. Only that of `default` leads to the others.

mod holds;
mod repairs;

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use admission::{Admission, ApplyReservation};
use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use config::Config;
use prost::Message;
use replication::messages::{ConsensusInput, Query, QueryReply};
use replication::request_ids::RequestIds;
use replication::roster::ClusterReport;
use state::alarms::Quota;
use state::catalog::Catalog;
use state::command::{Alarm, Command, Operation, Principal};
use state::members::{Member, MemberChange};
use state::outcome::{AlarmMember, AlarmType, CommandResult, Outcome};
use state::unread::UnreadValues;
use state::view::{Published, Reader};
use state::{ClusterId, ClusterTime, KeyspaceId, MemberId, RequestId, Revision};
use telemetry::metrics::{Counted, METRICS};
use telemetry::stages::CommandTimes;
use telemetry::traces::SpanId;
use tokio::sync::{oneshot, watch};

use crate::peer::Peers;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::{ApplierMessage, CoreInput};
use crate::requests::replies::{ProposalReply, ReplySender, RequestError};
use crate::requests::submissions::submit;
use crate::requests::timeout::Wait;
use crate::status::{NodeStatus, SharedStatus};

/// How many request timeouts a large reply may take. Clients repeat a query that times out, and its
/// reply would then cross a thin link again.
const LARGE_REPLY_TIMEOUTS: u32 = 8;

/// The longest time that a change of the membership waits for a leader and a quorum. etcd has no limit but its client's.
const MEMBER_CHANGE_MAX: Duration = Duration::from_secs(600);

/// How often a transfer of the leadership checks whether the new leader is known.
pub const LEADER_POLL: Duration = Duration::from_millis(5);

/// The header of every response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: i64,
    /// Term of the last entry this member has applied.
    pub raft_term: u64,
}

impl Header {
    /// The same with another revision.
    pub fn at(self, revision: Revision) -> Header {
        Header { revision: revision.0, ..self }
    }
}

/// A command that this member has applied.
#[derive(Debug)]
pub struct AppliedCommand<R = CommandResult> {
    /// With the revision of the store right after the command.
    pub header: Header,
    /// Its outcome, or why it was refused.
    pub result: R,
    /// The values that must be read into `result` before a client gets it.
    pub unread: Option<Box<UnreadValues>>,
    pub times: Option<CommandTimes>,
}

impl<T, E> AppliedCommand<Result<T, E>> {
    /// # Errors
    /// The command was refused.
    pub fn accepted(self) -> Result<AppliedCommand<T>, E> {
        let AppliedCommand { header, result, unread, times } = self;
        Ok(AppliedCommand { header, result: result?, unread, times })
    }
}

/// Who proposes a command.
pub struct Proposer {
    pub principal: Principal,
    /// See [`Command::client_info`].
    pub client_info: Bytes,
    /// The span of the request, if it is traced.
    pub span: Option<SpanId>,
    /// How long it waits for the outcome.
    pub timeout: Duration,
    /// What the applier will allocate for the command. It stays reserved if the client leaves.
    pub memory: Option<Arc<ApplyReservation>>,
}

/// The settings at this moment. Take them again for each request: some change while the member runs.
pub type CurrentConfig = Guard<Arc<Config>>;

#[derive(Clone)]
pub struct MemberHandle(Arc<MemberInfo>);

/// The part of a [`MemberHandle`] that neither shows nor changes keys and leases. The API uses it without a permission.
#[derive(Clone)]
pub struct MemberInfo {
    core: Arc<CoreSender>,
    keyspace: KeyspaceId,
    reader: Reader,
    pub(crate) status: Arc<SharedStatus>,
    pub(crate) peers: Peers,
    config: Arc<ArcSwap<Config>>,
    /// As the clients of the keyspace see it.
    cluster: ClusterId,
    member: MemberId,
    request_ids: RequestIds,
    /// The number of requests since the start.
    requests: Arc<AtomicU64>,
    next_lease: Arc<AtomicU64>,
    admission: Arc<Admission>,
}

impl Deref for MemberHandle {
    type Target = MemberInfo;

    fn deref(&self) -> &MemberInfo {
        &self.0
    }
}

pub(crate) struct HandleParts {
    /// To the core thread.
    pub core: CoreSender,
    pub reader: Reader,
    /// The status that the core thread publishes.
    pub status: Arc<SharedStatus>,
    pub peers: Peers,
    pub config: Config,
    pub admission: Arc<Admission>,
    pub cluster: ClusterId,
    pub member: MemberId,
    /// Milliseconds since 1970 at the start: request and lease ids must differ from those of
    /// earlier runs, whose commands may still be in the log.
    pub started_ms: u64,
}

impl MemberHandle {
    pub(crate) fn new(parts: HandleParts) -> MemberHandle {
        // The layout of etcd's lease ids: 15 bits of member id, 40 bits of time, 8 bits of counter. The counter may
        // overflow into the time, which only has to be unique.
        let member_bits = (parts.member.0 & 0x7fff) << 48;
        let first_lease = member_bits | (parts.started_ms & 0xff_ffff_ffff) << 8;
        MemberHandle(Arc::new(MemberInfo {
            core: Arc::new(parts.core),
            keyspace: KeyspaceId::DEFAULT,
            reader: parts.reader,
            status: parts.status,
            peers: parts.peers,
            config: Arc::new(ArcSwap::from_pointee(parts.config)),
            cluster: parts.cluster,
            member: parts.member,
            request_ids: RequestIds::new(parts.member, parts.started_ms),
            requests: Arc::default(),
            next_lease: Arc::new(AtomicU64::new(first_lease + 1)),
            admission: parts.admission,
        }))
    }

    /// The handle of a keyspace, if it exists and this is the handle of `default` or of that keyspace.
    pub fn in_keyspace(&self, keyspace: KeyspaceId) -> Option<MemberHandle> {
        if keyspace == self.keyspace {
            return Some(self.clone());
        }
        let reader = self.reader.keyspace(keyspace)?;
        let cluster = reader.published().definition.as_ref()?.cluster_id(self.cluster);
        Some(MemberHandle(Arc::new(MemberInfo {
            keyspace,
            reader,
            cluster,
            ..MemberInfo::clone(self)
        })))
    }

    /// The handles of `default` and of all tenants that serve clients, if this is that of `default`.
    pub fn keyspaces(&self) -> Vec<MemberHandle> {
        let catalog = self.catalog();
        let tenants = catalog.tenants().filter(|tenant| !tenant.is_restoring);
        let ids =
            [KeyspaceId::DEFAULT].into_iter().chain(tenants.map(|tenant| tenant.keyspace_id()));
        ids.filter_map(|id| self.in_keyspace(id)).collect()
    }

    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The core thread's inbox.
    pub fn core(&self) -> &CoreSender {
        &self.core
    }

    /// Puts a command of this member into the log and waits until it has applied it.
    ///
    /// Dropping the future does not withdraw the command.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn propose(&self, operation: Operation) -> Result<AppliedCommand, RequestError> {
        let (principal, timeout) = (Principal::Member, self.config().raft.request_timeout());
        let proposer =
            Proposer { principal, client_info: Bytes::new(), span: None, timeout, memory: None };
        self.propose_for(proposer, operation).await
    }

    /// The same on behalf of a client. The command in the log contains its user and its client.
    ///
    /// The command is sent at once, so that the future does not contain it.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn propose_for(
        &self,
        proposer: Proposer,
        operation: Operation,
    ) -> impl Future<Output = Result<AppliedCommand, RequestError>> {
        let Proposer { principal, client_info, span, timeout, memory } = proposer;
        let (request, operation) = (self.next_request_id(), operation.in_keyspace(self.keyspace));
        let command = Command { client_info, ..Command::of(principal, request, operation) };
        let (mut reply, receiver) = ReplySender::new(timeout);
        reply.memory = memory;
        let begun = reply.submitted();
        let command = command.encode_to_vec();
        let memory = self.admission.commands.take(command.len() as u64);
        let sent = memory.ok_or(RequestError::TooManyRequests).map(|memory| {
            let command = admission::hold(command.into(), memory);
            submit(&self.core, CoreInput::Propose { request, command, reply, span });
        });
        async move {
            sent?;
            self.wait_for_outcome(receiver, begun).await
        }
    }

    /// The proposals of this member that wait. The metric counts those of the whole process.
    pub fn pending_proposals(&self) -> usize {
        Arc::strong_count(&self.status.proposals) - 1
    }

    async fn wait_for_outcome(
        &self,
        receiver: oneshot::Receiver<Result<ProposalReply, RequestError>>,
        begun: Instant,
    ) -> Result<AppliedCommand, RequestError> {
        let _pending =
            (Counted::new(&METRICS.raft.proposals_pending), Arc::clone(&self.status.proposals));
        let ProposalReply { reply, times } = wait(receiver).await.map_err(|error| {
            METRICS.raft.proposals_failed.inc();
            match error {
                RequestError::Timeout => self.timeout_cause(begun),
                error => error,
            }
        })?;
        Ok(AppliedCommand {
            header: self.header_at(reply.revision, reply.term.0),
            result: reply.result,
            unread: reply.unread,
            times,
        })
    }

    /// Changes the membership, and waits until this member has applied that. It takes as long as it needs a leader and a
    /// quorum: the client decides how long it waits.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn change_member(&self, change: MemberChange) -> Result<CommandResult, RequestError> {
        let request = self.next_request_id();
        let (reply, receiver) = ReplySender::new(MEMBER_CHANGE_MAX);
        let is_own_removal = change == MemberChange::Remove(self.member);
        self.send(CoreInput::ChangeMember { request, change, reply })?;
        let replied = wait(receiver).await;
        if is_own_removal && self.status.is_removed.load(Ordering::Acquire) {
            // A voter stops without applying its own removal.
            let mut others = self.members();
            others.retain(|member| member.member_id() != self.member);
            return Ok(Ok(Outcome::Members(others)));
        }
        Ok(replied?.reply.result)
    }

    fn next_request_id(&self) -> RequestId {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        self.request_ids.of_client(number)
    }

    /// Asks the applier, which owns leases and compaction.
    ///
    /// # Errors
    /// See [`RequestError`]. An open view or a long history can make [`Query::AwaitSweep`] time out.
    pub async fn query(
        &self,
        principal: Principal,
        query: Query,
    ) -> Result<QueryReply, RequestError> {
        let request = self.next_request_id();
        let may_be_large =
            matches!(query, Query::Leases | Query::TimeToLive { with_keys: true, .. });
        let has_leader = self.status().leader != 0;
        let timeouts = if may_be_large && has_leader { LARGE_REPLY_TIMEOUTS } else { 1 };

        let (reply, receiver) = ReplySender::new(timeouts * self.config().raft.request_timeout());
        let query = query.in_keyspace(self.keyspace);
        let query = ApplierMessage::Query { request, principal, query, reply };
        submit(&self.core, CoreInput::Applier(query));
        wait(receiver).await
    }

    /// Raises this member's NOSPACE alarm, which concerns all keyspaces, and waits until it is active.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn raise_nospace(&self) -> Result<(), RequestError> {
        let alarm = AlarmType::NO_SPACE.number();
        let alarm = Alarm { action: 1, member: self.member.0, alarm, is_disk: false };
        // Only for this command: it would read the wrong keyspace.
        let default = MemberInfo { keyspace: KeyspaceId::DEFAULT, ..MemberInfo::clone(self) };
        MemberHandle(Arc::new(default)).propose(Operation::Alarm(alarm)).await.map(|_| ())
    }

    /// The members as applied here, in order of their ids.
    pub fn members(&self) -> Vec<Member> {
        self.inspect_cluster(|cluster| cluster.tables.members.iter().cloned().collect())
    }

    /// This member's row in that table.
    pub(crate) fn own_row(&self) -> Option<Member> {
        self.inspect_cluster(|cluster| cluster.tables.members.get(self.member).cloned())
    }

    /// Transfers the leadership to another member, if there is one.
    pub fn transfer_leadership(&self) {
        // If the core thread has ended, this member does not lead.
        let _ = self.send(CoreInput::Consensus([ConsensusInput::Transfer(None)].into()));
    }

    /// Whether a CORRUPT alarm names this member.
    pub fn has_corrupt_alarm(&self) -> bool {
        let alarm = AlarmMember { member: self.member, alarm: AlarmType::CORRUPT };
        self.inspect_cluster(|cluster| cluster.tables.alarms.contains(alarm))
    }

    /// Refuses all requests of clients for the data. Returns `false` if it already did.
    pub fn hide_data(&self) -> bool {
        !self.status.has_wrong_data.swap(true, Ordering::AcqRel)
    }

    /// Serves the data again. Returns `false` if it already did.
    pub(crate) fn show_data(&self) -> bool {
        self.status.has_wrong_data.swap(false, Ordering::AcqRel)
    }

    /// Whether the core thread has ended.
    pub fn has_stopped(&self) -> bool {
        self.status.stopped.load(Ordering::Acquire)
    }

    /// What this member tells the others.
    pub fn own_report(&self) -> ClusterReport {
        self.peers.own_report()
    }

    /// The same as the response to `GET /members`.
    pub fn encode_own_report(&self) -> (http::HeaderMap, String) {
        self.peers.encode_own_report()
    }

    /// Sends a message to the core thread.
    ///
    /// # Errors
    /// The core thread is gone.
    pub fn send(&self, input: CoreInput) -> Result<(), RequestError> {
        self.core.send(input).map_err(|_| RequestError::Stopped)
    }
}

impl MemberInfo {
    /// The header of a response with the current revision.
    pub fn header(&self) -> Header {
        self.header_of_read(self.reader.revision())
    }

    /// The header of a response with this revision and the current term.
    pub fn header_of_read(&self, revision: Revision) -> Header {
        self.header_at(revision, self.inspect_cluster(|cluster| cluster.term).0)
    }

    /// The header of a response with this revision.
    fn header_at(&self, revision: Revision, raft_term: u64) -> Header {
        Header {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision: revision.0,
            raft_term,
        }
    }

    pub fn member_id(&self) -> MemberId {
        self.member
    }

    pub fn keyspace(&self) -> KeyspaceId {
        self.keyspace
    }

    /// The keyspaces of the cluster.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.inspect_cluster(|cluster| Arc::clone(&cluster.tables.catalog))
    }

    /// Tells of each change of the [`catalog`](MemberInfo::catalog).
    pub fn catalog_changes(&self) -> watch::Receiver<()> {
        self.status.catalog_changes.subscribe()
    }

    pub fn config(&self) -> CurrentConfig {
        self.config.load()
    }

    /// Uses these settings from now on. They may differ only in what [`Config::adopt`] takes over.
    ///
    /// # Errors
    /// The core thread is gone.
    pub fn set_config(&self, config: Config) -> Result<(), RequestError> {
        let (quota, slow_apply) = (Quota(config.limits.quota_bytes), config.slow_apply);
        self.config.store(Arc::new(config));
        let settings = CoreInput::Applier(ApplierMessage::Settings { quota, slow_apply });
        self.core.send(settings).map_err(|_| RequestError::Stopped)
    }

    pub fn admission(&self) -> &Arc<Admission> {
        &self.admission
    }

    /// The cluster time now. That of the last entry stands still while nobody writes.
    pub fn cluster_time(&self) -> ClusterTime {
        self.status.cluster_time()
    }

    /// The published state except the keys: users and roles, alarms, cluster time.
    pub fn published(&self) -> Arc<Published> {
        self.reader.published()
    }

    /// Looks at the published state for a moment.
    pub fn inspect<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        self.reader.inspect(look)
    }

    /// The same for the state of `default`, which has the members, the keyspaces and the last entry.
    pub fn inspect_cluster<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        self.reader.inspect_cluster(look)
    }

    /// The status of this member, as the core thread and the applier have published it, with the size of the keyspace.
    pub fn status(&self) -> NodeStatus {
        let (status, size) = (&self.status, self.inspect(|published| published.size));
        self.inspect_cluster(|cluster| NodeStatus {
            leader: status.leader.load(Ordering::Acquire),
            committed: status.committed.load(Ordering::Acquire).max(cluster.applied.0),
            applied: cluster.applied.0,
            term: cluster.term.0,
            db_size: size.total_bytes,
            db_size_in_use: size.in_use_bytes,
            cluster_version: cluster.tables.cluster_version.clone(),
            downgrade_target: cluster.tables.downgrade_target.clone(),
        })
    }

    /// Those of the keyspace. A tenant also has those of the cluster that refuse its writes.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        let mut alarms: BTreeSet<AlarmMember> =
            self.inspect(|published| published.tables.alarms.iter().collect());
        let is_shared =
            |it: &AlarmMember| [AlarmType::NO_SPACE, AlarmType::CORRUPT].contains(&it.alarm);
        self.inspect_cluster(|cluster| {
            alarms.extend(cluster.tables.alarms.iter().filter(is_shared))
        });
        alarms.into_iter().collect()
    }

    /// Whether this member has no vote.
    pub fn is_learner(&self) -> bool {
        self.is_plain_learner() || self.is_standby()
    }

    /// Whether it is a learner that serves only what those of etcd serve.
    pub fn is_plain_learner(&self) -> bool {
        self.status.is_plain_learner.load(Ordering::Acquire)
    }

    pub fn is_standby(&self) -> bool {
        self.status.is_standby()
    }

    /// On a standby: its data has every write that was acknowledged so long ago. `None` until it has reached a leader in this run.
    pub fn data_age(&self) -> Option<Duration> {
        self.status.data_age()
    }

    /// Whether clients must not see the data, because it differs from that of the other members.
    pub fn has_wrong_data(&self) -> bool {
        self.status.has_wrong_data.load(Ordering::Acquire)
    }

    /// Whether this member is the leader.
    pub fn leads(&self) -> bool {
        self.status.leader.load(Ordering::Acquire) == self.member.0
    }

    /// False while this member needs a repair, waits for a person or installs a snapshot: its data may be old or wrong.
    pub fn has_sound_data(&self) -> bool {
        let repair = self.status.repair.borrow();
        !self.has_wrong_data()
            && repair.cause.is_none()
            && repair.wait.is_none()
            && !self.reader.is_unloaded()
    }

    /// How long another member has been connected; `None` if it is not.
    pub fn connected_for(&self, member: MemberId) -> Option<Duration> {
        self.peers.connected_since(member).map(|since| since.elapsed())
    }

    /// The members at whose peer URLs another cluster responds.
    pub fn peers_in_other_clusters(&self) -> Vec<MemberId> {
        self.peers.in_other_clusters()
    }

    /// Why a command that was proposed at `begun` has timed out.
    pub fn timeout_cause(&self, begun: Instant) -> RequestError {
        let is_connected = |member: MemberId| {
            let since = self.peers.connected_since(member);
            member == self.member || since.is_some_and(|since| since <= begun)
        };
        let leader = Some(MemberId(self.status.leader.load(Ordering::Acquire)));
        let leader = leader.filter(|leader| leader.0 != 0);
        let is_connected = if leader == Some(self.member) {
            let members = &self.inspect_cluster(|cluster| Arc::clone(&cluster.tables)).members;
            let voters = || members.iter().filter(|member| !member.is_learner);
            voters().filter(|voter| is_connected(voter.member_id())).count() > voters().count() / 2
        } else {
            leader.is_some_and(is_connected)
        };
        Wait {
            begun,
            election: self.config().raft.election,
            leader_changes: self.status.leader_changes(),
            has_leader: leader.is_some(),
            is_connected,
        }
        .timeout_cause()
    }

    /// Whether a read of the newest view is linearizable without a ReadIndex round.
    ///
    /// Proof: writes are acknowledged after they are published to readers, and while this member
    /// is the only member nobody else can acknowledge any.
    pub fn is_sole_member(&self) -> bool {
        self.status.sole_member.load(Ordering::Acquire)
    }

    /// Waits until a view taken from now on shows every write acknowledged before the call.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn read_barrier(&self) -> Result<(), RequestError> {
        if self.is_sole_member() {
            return Ok(());
        }
        let (reply, receiver) = ReplySender::new(self.config().raft.request_timeout());
        submit(&self.core, CoreInput::ReadBarrier { reply });
        wait(receiver).await
    }

    /// A new lease id: positive, and unique among members and over restarts.
    pub fn new_lease_id(&self) -> i64 {
        let id = self.next_lease.fetch_add(1, Ordering::Relaxed) & (u64::MAX >> 1);
        id.cast_signed()
    }

    /// Whether an operation of this cost still fits under the quota of the member. Only that of a voter counts.
    pub fn quota_available(&self, cost: u64) -> bool {
        let size = self.inspect_cluster(|cluster| cluster.size);
        Quota(self.config().limits.quota_bytes).admits(size.in_use_bytes, cost) || self.is_learner()
    }
}

/// Waits for the reply. The core thread or the applier checks the timeout.
async fn wait<T>(answer: oneshot::Receiver<Result<T, RequestError>>) -> Result<T, RequestError> {
    answer.await.unwrap_or(Err(RequestError::Stopped))
}
