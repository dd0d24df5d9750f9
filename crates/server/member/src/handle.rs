//! The interface of the running member: propose commands, query the applier, open views.
//!
//! A [`MemberHandle`] has no lock and no part of the state machine. Commands and queries go to the core thread,
//! and the reply returns through a channel. Reads open a view and run on the thread of the caller.
//!
//! A handle belongs to one keyspace: its commands, queries and views reach no other. Only that of `default` leads to the others.
//!
//! | file | job |
//! |---|---|
//! | `proposals` | puts commands into the log |
//! | `reads` | queries of the applier, and the read barrier |
//! | `header` | the header of responses |
//! | `published` | status, alarms, keyspaces and cluster time |
//! | `membership` | members, roles and connections |
//! | `quota`, `holds` | whether a write fits, and who keeps old data |
//! | `repairs`, `wrong_data` | what is wrong with this member |

mod header;
mod holds;
mod membership;
mod proposals;
mod published;
mod quota;
mod reads;
mod repairs;
mod wrong_data;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use admission::Admission;
use arc_swap::{ArcSwap, Guard};
use config::Config;
use replication::request_ids::RequestIds;
use state::alarms::Quota;
use state::view::Reader;
use state::{ClusterId, KeyspaceId, MemberId, RequestId};
use tokio::sync::oneshot;

pub use self::header::Header;
pub use self::membership::LEADER_POLL;
pub use self::proposals::{AppliedCommand, Proposer};
use crate::peer::Peers;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::{ApplierMessage, CoreInput};
use crate::requests::replies::RequestError;
use crate::status::SharedStatus;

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

    fn next_request_id(&self) -> RequestId {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        self.request_ids.of_client(number)
    }

    /// Whether the core thread has ended.
    pub fn has_stopped(&self) -> bool {
        self.status.stopped.load(Ordering::Acquire)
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
    pub fn member_id(&self) -> MemberId {
        self.member
    }

    pub fn keyspace(&self) -> KeyspaceId {
        self.keyspace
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

    /// A new lease id: positive, and unique among members and over restarts.
    pub fn new_lease_id(&self) -> i64 {
        let id = self.next_lease.fetch_add(1, Ordering::Relaxed) & (u64::MAX >> 1);
        id.cast_signed()
    }
}

/// Waits for the reply. The core thread or the applier checks the timeout.
async fn wait<T>(answer: oneshot::Receiver<Result<T, RequestError>>) -> Result<T, RequestError> {
    answer.await.unwrap_or(Err(RequestError::Stopped))
}
