//! The API, independent of protocols: one method for each call, with validation and authorization.
//!
//! ```text
//! gRPC, JSON ─▶ KeyspaceApi::put(caller, request) ─▶ Reply<PutOutcome> or EtcdError
//!                           │ validate ─▶ authorize ─▶ AuthorizedStore ─▶ the running member
//! ```
//!
//! [`KeyspaceApi`] has the calls of one keyspace. [`ClusterApi`] has those that only the cluster may make, and finds the keyspace
//! of a request.
//!
//! An adapter reads the request and writes the response. The order of the checks, the error texts and what a caller may do
//! are decided here, once. The gRPC adapter checks only what precedes decoding: headers, sizes, and the methods of a learner.
//! JSON and REST share these checks, because they call it.
//!
//! For example `put` without a key: the quota has space, [`validate::put`](calls::keyspace::validate::put) says
//! [`EtcdError::EmptyKey`], and every adapter tells its client `etcdserver: key is not provided`.
//!
//! It does not know sockets or encodings. Of the headers, [`Caller`] contains what identifies the client.
//!
//! A folder imports only those below it:
//!
//! | folder | job |
//! |---|---|
//! | [`calls`] | the calls of a keyspace, and those of the cluster |
//! | `tenancy` | which keyspace a request reaches |
//! | [`access`] | who sends it and what they may do; the only way to the data |
//! | [`audit`] | the record of who did what |
//! | [`caller`] | the connection, certificate and token of a request |
//! | `accounting` | what each client has requested |
//! | [`limits`] | the memory and the size of requests, and the queue of logins |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod access;
mod accounting;
pub mod audit;
pub mod caller;
pub mod calls;
pub mod error;
pub mod header_names;
pub mod limits;
mod tenancy;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use futures_util::future::BoxFuture;
use state::alarms::Quota;
use state::command::{Operation, Principal};
use state::memory_planner::MemoryStatus;
use state::outcome::Outcome;
use tokio::sync::{SetOnce, mpsc};
use tokio_util::sync::CancellationToken;

pub use access::authorize::AuthState;
pub use caller::Caller;
pub use caller::credential::Identity;
pub use caller::token::Token;
pub use calls::cluster::gauges::{Gauge, GaugeValue, gauges_while_waiting};
pub use calls::cluster::keyspaces::KeyspaceError;
pub use calls::cluster::members::AddedMember;
pub use calls::cluster::recovery::RecoverError;
pub use calls::cluster::repair_findings::RepairFinding;
pub use calls::cluster::settings::{ReloadError, SettingsRequest};
pub use calls::keyspace::batch::BatchOutcome;
pub use calls::keyspace::election::LeaderObserver;
pub use calls::keyspace::large_message::LargeMessage;
pub use calls::keyspace::lease::GrantedLease;
pub use calls::keyspace::list::List;
pub use calls::keyspace::maintenance::MemberStatus;
pub use calls::keyspace::members::UpgradeStatus;
pub use calls::keyspace::open_watches::AuthorizedWatch;
pub use calls::keyspace::pieces::{MESSAGE_BYTES_MAX, PIECE_BYTES, Pieces};
pub use calls::keyspace::response_values::{PartialReply, Unread, WHOLE_LIST_BYTES};
pub use calls::keyspace::snapshot::{SnapshotPart, SnapshotReader};
pub use error::{EtcdError, Result};
pub use tenancy::keyspace_settings::PortCheck;

use admission::{Admission, Budget, Pool};
use member::handle::{AppliedCommand, CurrentConfig, Header, MemberHandle};
use member::maintenance::revision_times::RevisionTimes;
use telemetry::metrics::METRICS;

use access::authorize::Authorized;
use access::client_store::ClientStore;
use access::cluster_store::ClusterStore;
use access::identity::TokenRenewals;
use access::jwt::JwtTokens;
use access::passwords::Passwords;
use access::permissions::{OverQuota, RequiresPermission as _};
use access::store::{ApplyMemory, AuthorizedStore};
use accounting::{Accounts, LeaseOwners};
use audit::log::{AuditError, AuditLog};
use calls::keyspace::open_watches::OpenWatches;
use limits::size;
use tenancy::routing::{Tenancy, TenantApis};

/// Threads for snapshots and hashes: one that waits for its client takes none, see `snapshot`.
const SCAN_THREADS: usize = 4;

/// What only the cluster may do: change its members, keyspaces, versions and settings. It also leads to each keyspace, with
/// [`ClusterApi::route`].
///
/// The clients of a tenant can send these requests too. So each call takes the keyspace to which its request was routed, and
/// authorizes it there: that keyspace identifies the user, counts the request, and writes the audit record. Only `default`
/// permits it.
pub struct ClusterApi {
    store: ClusterStore,
    client_store: ClientStore,
    default: Arc<KeyspaceApi>,
    tenants: TenantApis,
    /// `None` if the settings cannot change.
    settings: Option<mpsc::Sender<SettingsRequest>>,
}

/// What the clients of one keyspace may call. It leads neither to another keyspace nor to the [`ClusterApi`].
pub struct KeyspaceApi {
    store: AuthorizedStore,
    /// `None` for `default`.
    tenancy: Option<Tenancy>,
    /// The memory of lock requests that wait beyond their timeout.
    late_lock_memory: Budget,
    renewals: TokenRenewals,
    shared: Arc<SharedResources>,
}

/// What a member has once, for all its keyspaces.
struct SharedResources {
    admission: Arc<Admission>,
    /// Reads that take long, and those that wait for a disk.
    readers: Pool,
    /// The disk reads of watches and leases, which must not wait behind long lists.
    short_readers: Pool,
    /// Snapshots and hashes, which read all data: they must not occupy the `readers`.
    scans: Pool,
    /// Ends the wait for locks: the member stops.
    draining: CancellationToken,
    /// Set when the member has joined its cluster and checked its data. Until then it serves only probes.
    ready: SetOnce<()>,
    passwords: Passwords,
    audit: Option<AuditLog>,
    /// `None` if tokens are simple ones.
    jwt: Option<Arc<JwtTokens>>,
    /// The id of the watch stream that was opened last.
    last_stream: AtomicU64,
    /// How many watchers the streams of all keyspaces have.
    watches: Arc<AtomicUsize>,
    open_watches: OpenWatches,
    accounts: Arc<Accounts>,
    lease_owners: LeaseOwners,
    revision_times: Arc<RevisionTimes>,
}

/// Why a member cannot serve requests.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("start the threads for long requests")]
    Threads(#[from] std::io::Error),
    #[error(transparent)]
    Audit(#[from] AuditError),
}

/// The reply to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply<T> {
    /// Contains the revision of the store, or of the change.
    pub header: Header,
    pub outcome: T,
}

impl ClusterApi {
    /// The calls of the member behind `handle`, which is ready, and whose settings cannot change. Without `jwt`, tokens are
    /// simple ones.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub fn new(handle: MemberHandle, jwt: Option<Arc<JwtTokens>>) -> Result<ClusterApi, ApiError> {
        let cluster = ClusterApi::starting(handle, jwt, CancellationToken::new())?;
        cluster.set_ready();
        Ok(cluster)
    }

    /// The same for a member that starts: it is not ready before [`ClusterApi::set_ready`]. Requests that wait for that, or for
    /// a lock, end when `draining` is cancelled.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub fn starting(
        handle: MemberHandle,
        jwt: Option<Arc<JwtTokens>>,
        draining: CancellationToken,
    ) -> Result<ClusterApi, ApiError> {
        let shared = Arc::new(SharedResources::new(&handle, jwt, draining)?);
        let default = KeyspaceApi {
            store: AuthorizedStore::new(handle.clone()),
            tenancy: None,
            late_lock_memory: shared.admission.liveness.child(),
            renewals: TokenRenewals::default(),
            shared,
        };
        Ok(ClusterApi {
            client_store: ClientStore::new(handle.clone()),
            store: ClusterStore::new(handle),
            default: Arc::new(default),
            tenants: TenantApis::default(),
            settings: None,
        })
    }

    /// Releases the requests that wait for startup.
    pub fn set_ready(&self) {
        // An error says that it is ready already.
        let _ = self.default.shared.ready.set(());
    }

    /// The calls of `default`, for the questions that precede routing. A request gets its keyspace from [`ClusterApi::route`].
    pub fn default_keyspace(&self) -> &Arc<KeyspaceApi> {
        &self.default
    }

    pub fn admission(&self) -> &Arc<Admission> {
        self.store.admission()
    }

    pub fn config(&self) -> CurrentConfig {
        self.store.config()
    }
}

impl SharedResources {
    fn new(
        handle: &MemberHandle,
        jwt: Option<Arc<JwtTokens>>,
        draining: CancellationToken,
    ) -> Result<SharedResources, ApiError> {
        let (config, admission) = (handle.config(), Arc::clone(handle.admission()));
        let password_threads = admission.clients.password_threads();
        let mut readers = config.threads.readers;
        if config.threads.has_default_readers {
            readers = admission.shares().threads(readers);
        }

        Ok(SharedResources {
            audit: config.audit.as_ref().map(AuditLog::open).transpose()?,
            passwords: Passwords::new(
                config.auth.bcrypt_cost,
                config.auth.logins,
                password_threads,
            )?,
            readers: Pool::new("reader", readers)?,
            short_readers: Pool::new("short-reader", readers)?,
            scans: Pool::new("scan", SCAN_THREADS)?,
            admission,
            draining,
            ready: SetOnce::new(),
            jwt,
            last_stream: AtomicU64::default(),
            watches: Arc::default(),
            open_watches: OpenWatches::default(),
            accounts: Arc::default(),
            lease_owners: LeaseOwners::default(),
            revision_times: Arc::default(),
        })
    }
}

impl KeyspaceApi {
    /// A header with the current revision.
    pub fn header(&self) -> Header {
        self.store.header()
    }

    /// A reply with the current revision.
    fn reply<T>(&self, outcome: T) -> Reply<T> {
        Reply { header: self.header(), outcome }
    }

    pub fn config(&self) -> CurrentConfig {
        self.store.config()
    }

    /// Whether clients must not see the data, because it differs from that of the other members.
    pub fn has_wrong_data(&self) -> bool {
        self.store.has_wrong_data()
    }

    pub fn is_auth_enabled(&self) -> bool {
        self.store.inspect(|published| published.tables.auth.is_enabled)
    }

    /// Whether this member knows a leader.
    pub fn has_leader(&self) -> bool {
        self.store.status().leader != 0
    }

    /// When revisions were written. As the revision itself, this needs no permission.
    pub fn revision_times(&self) -> &Arc<RevisionTimes> {
        &self.shared.revision_times
    }

    /// Refuses a request that would grow the data while memory is scarce, or beyond the quota.
    async fn check_quota(
        &self,
        caller: &Caller,
        cost_bytes: u64,
        operation: impl FnOnce() -> Result<Operation>,
    ) -> Result<()> {
        if cost_bytes == 0 {
            return Ok(());
        }
        if self.shared.admission.memory_for_data() != MemoryStatus::Enough {
            self.wait_for_memory().await?;
        }
        if self.store.quota_available(cost_bytes)
            || Box::pin(self.store.quota_available_after_sweep(cost_bytes)).await?
        {
            // The state checks the quota of a tenant, but never sees an invalid request.
            return match self.exceeds_tenant_quota(cost_bytes) && operation().is_err() {
                true => Box::pin(self.reject_invalid_over_quota(caller)).await,
                false => Ok(()),
            };
        }
        // Rare paths are boxed: the future of a request is as large as its largest path, and it is copied.
        self.raise_nospace(caller, operation()).await?;
        // The client gets the error only after the alarm is active, because clients list the alarms next.
        Err(EtcdError::NoSpace)
    }

    fn exceeds_tenant_quota(&self, cost_bytes: u64) -> bool {
        let quota = self.tenancy.as_ref().and_then(|_| self.setting(|it| it.quota_bytes));
        quota.filter(|bytes| *bytes != 0).is_some_and(|bytes| {
            !Quota(Some(bytes)).admits(self.store.inspect(|it| it.size.total_bytes), cost_bytes)
        })
    }

    /// Raises the NOSPACE alarm, unless the caller may not execute the `operation`: an alarm stops the writes of everybody.
    fn raise_nospace<'a>(
        &'a self,
        caller: &'a Caller,
        operation: Result<Operation>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // Like etcd, a member without users reports the quota before it validates the request.
            let operation = if self.is_auth_enabled() { Some(operation?) } else { operation.ok() };
            let request = self.authorize(caller, OverQuota(operation)).await?;
            if self.store.alarms().is_empty() {
                tracing::warn!(
                    size = self.store.inspect_cluster(|cluster| cluster.size.in_use_bytes),
                    quota = self.config().limits.quota_bytes,
                    "the quota is used up: writes are refused until data was compacted or deleted and the \
                     alarm NOSPACE was cleared"
                );
            }
            self.store.raise_nospace(request).await
        })
    }

    /// Puts an operation into the log and waits until this member has applied it. `request_bytes` is the
    /// size of the request that it was made of.
    async fn propose(
        &self,
        caller: &Caller,
        operation: Operation,
        request_bytes: usize,
    ) -> Result<Reply<Outcome>> {
        let written = self.propose_partly(caller, operation, request_bytes).await?;
        self.complete(caller, written).await
    }

    /// The same, but the values of a large response stay unread.
    async fn propose_partly(
        &self,
        caller: &Caller,
        operation: Operation,
        request_bytes: usize,
    ) -> Result<PartialReply<Outcome>> {
        if self.must_confirm_route(caller) {
            Box::pin(self.confirm_route(caller)).await?;
        }
        let operation = self.authorize(caller, operation).await?;
        let logged_bytes = size::logged_bytes(request_bytes, self.store.member_id());
        if logged_bytes > self.config().limits.request_bytes {
            METRICS.refused("request_bytes");
            return Err(EtcdError::RequestTooLarge);
        }
        if self.check_command(&operation).is_err() {
            Box::pin(self.confirm_refusal(caller, &operation)).await?;
        }
        let memory = match self.needs_apply_memory(operation.request()) {
            true => self.reserve_for_applier(&operation).await?,
            false => None,
        };
        let shows_data_to_anybody =
            operation.request().shows_data() && *operation.principal() == Principal::Client(None);
        let AppliedCommand { header, result, unread, .. } = match self.shared.audit {
            None => self.store.propose(operation, caller, memory).await?,
            Some(_) => Box::pin(self.propose_audited(caller, operation, memory)).await?,
        };
        // This member may have been behind, and the command applied after the keyspace was closed.
        if shows_data_to_anybody && self.is_closed() && self.identify_in_closed(caller).is_err() {
            return Err(EtcdError::PermissionsChanged);
        }
        let reply = Reply { header, outcome: result };
        match unread {
            None => Ok(PartialReply { reply, unread: Unread::of_write(None) }),
            Some(unread) => self.read_response_values(caller, reply, *unread).await,
        }
    }

    async fn propose_audited(
        &self,
        caller: &Caller,
        operation: Authorized<Operation>,
        memory: ApplyMemory,
    ) -> Result<AppliedCommand<Outcome>> {
        let (action, principal) = (operation.request().action(), operation.principal().clone());
        let mut record = self.begin_audit(caller, Some(principal), action);
        let written = self.store.propose(operation, caller, memory).await;
        if let Ok(AppliedCommand { result: Outcome::Txn(txn), .. }) = &written {
            record.set_succeeded(txn.succeeded);
        }
        record.end(written.as_ref().map(|it| it.header.revision).map_err(|error| *error));
        written
    }
}

/// The answer of the state machine belongs to another operation than the one proposed.
fn mismatched(outcome: &Outcome) -> ! {
    panic!("the state machine answered an operation with the outcome of another: {outcome:?}")
}
