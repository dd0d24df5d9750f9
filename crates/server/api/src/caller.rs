//! The sender of a request: its connection, its certificate and its token.
//!
//! The connection creates a [`Caller`] for each request, from the headers. Authorization finds the user with it, and the
//! audit log and the log of slow requests name its address.

pub(crate) mod credential;
pub mod known_hosts;
pub(crate) mod token;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use admission::connections::ConnectionSlot;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use prost::Message as _;
use state::KeyspaceId;
use state::command::client_info::ClientInfo;
use telemetry::stages::RequestTimes;
use telemetry::trace_context::TraceContext;
use telemetry::traces::SpanId;
use tokio::time::Instant;

use crate::accounting::{self, Accounts, ConnectionAccounts, RequestAccount};
use crate::header_names;
use crate::limits::login_queue::ConnectionLogins;
use crate::limits::memory_budget::MemoryBudget;
use credential::Identity;
use token::{FirstToken, Token};

/// Cheap to clone and to move: what few requests have is boxed.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Where the request comes from.
    pub connection: Arc<Connection>,
    /// The header `x-metastore-keyspace`.
    pub keyspace: Option<Arc<String>>,
    /// The accounts of its tenant, once [`ClusterApi::route`](crate::ClusterApi::route) has found one.
    pub tenant_memory: Option<MemoryBudget>,
    /// The token of a user, if the request has one. `access/identity.rs` verifies it.
    pub token: Option<Arc<Token>>,
    /// The certificate of the connection does not tell who has sent it: the JSON gateway of another server passes it on, or a
    /// browser sends it for a page of another origin.
    pub ignores_certificate: bool,
    /// The header `metastore-revision`: the revision that a transaction must get when it is copied from another cluster.
    pub replay_revision: Option<i64>,
    /// The trace that the client is following, if any.
    pub trace: Option<Box<TraceContext>>,
    /// What happens to the request on its way, for its response and for the log of slow requests.
    pub notes: RequestNotes,
    /// The user, if it was identified before a long wait. The token may expire during the wait.
    pub identified: Option<Box<Identity>>,
    /// Whether its commands wait for their outcome beyond the request timeout, because they take long or may have to be undone.
    pub awaits_late_outcome: bool,
    /// There is no quorum, and the caller accepts what this member has: keys, users and keyspaces may be old.
    pub reads_own_copy: bool,
}

/// Keys and times of a request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RequestNotes(Arc<Notes>);

#[derive(Debug, Default)]
struct Notes {
    /// Empty until the request is decoded, and if it has no key.
    range: OnceLock<RequestRange>,
    /// Empty until the stages are passed, and if the request has none.
    times: OnceLock<RequestTimes>,
    /// Empty if the request is not traced.
    span: OnceLock<SpanId>,
    /// Empty for `default`.
    tenant: OnceLock<Tenant>,
    account: RequestAccount,
}

#[derive(Debug)]
struct Tenant {
    id: KeyspaceId,
    name: Arc<str>,
}

/// As in the request.
#[derive(Clone, Debug, Default)]
pub struct RequestRange {
    pub key: Bytes,
    pub range_end: Bytes,
}

impl RequestNotes {
    /// Stores the range. Later calls have no effect.
    pub fn set_range(&self, key: &Bytes, range_end: &Bytes) {
        let range = RequestRange { key: key.clone(), range_end: range_end.clone() };
        // A request is decoded once.
        let _ = self.0.range.set(range);
    }

    pub fn range(&self) -> Option<&RequestRange> {
        self.0.range.get()
    }

    /// Stores when the request reached its stages. Later calls have no effect.
    pub fn set_times(&self, times: RequestTimes) {
        // A call that changes several things one after the other has the times of the first.
        let _ = self.0.times.set(times);
    }

    pub fn times(&self) -> Option<&RequestTimes> {
        self.0.times.get()
    }

    /// The request is traced. Later calls have no effect.
    pub fn set_span(&self, span: SpanId) {
        // A request has one measurement, which begins once.
        let _ = self.0.span.set(span);
    }

    /// Later calls have no effect.
    pub(super) fn set_tenant(&self, id: KeyspaceId, name: &Arc<str>) {
        self.0.tenant.get_or_init(|| Tenant { id, name: Arc::clone(name) });
    }

    pub fn tenant(&self) -> Option<&str> {
        self.0.tenant.get().map(|tenant| &*tenant.name)
    }

    pub fn span(&self) -> Option<SpanId> {
        self.0.span.get().copied()
    }

    /// Counts a message of the client as one request.
    pub fn count_message(&self, bytes: usize) {
        self.0.account.count_message(bytes as u64);
    }

    /// Counts bytes that are sent to the client.
    pub fn count_response(&self, bytes: usize) {
        self.0.account.count_response(bytes as u64);
    }

    pub(crate) fn account(&self) -> &RequestAccount {
        &self.0.account
    }
}

/// What all requests of a connection have in common.
#[derive(Debug)]
pub struct Connection {
    pub remote_address: RemoteAddress,
    /// The common name in the certificate of the client, which `--client-cert-auth` has verified. Without this flag it is
    /// `None`.
    pub certificate: Option<String>,
    pub way_in: WayIn,
    /// The end of `--max-connection-age-grace`, shortly after which the member closes it.
    pub deadline: parking_lot::Mutex<Option<Instant>>,
    /// It has come to the peer port, with a certificate that members accept of each other.
    pub(super) has_peer_certificate: bool,
    /// The member has known all keyspaces that existed when the connection was opened.
    pub(super) is_route_confirmed: AtomicBool,
    /// Counts it for its tenant. Weak, because a request may outlive its connection.
    pub(super) slot: Weak<ConnectionSlot>,
    /// Limits the memory of its requests and answers, except those of tenants.
    pub memory: MemoryBudget,
    /// Limits the logins of this connection that need bcrypt.
    pub logins: ConnectionLogins,
    first_token: FirstToken,
    user_agent: Arc<OnceLock<String>>,
    /// Empty until it reaches a keyspace.
    accounts: OnceLock<ConnectionAccounts>,
    /// The encoded [`ClientInfo`] of commands without a trace.
    client_info: Bytes,
}

/// What a connection says about its keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WayIn {
    /// The difference between its port and the port for clients.
    pub port_offset: u16,
    /// Of its TLS handshake.
    pub server_name: Option<String>,
    /// Of its verified certificate, even if that proves no user.
    pub common_name: Option<String>,
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteAddress {
    /// By network.
    Tcp(SocketAddr),
    /// Through a unix socket, on this machine.
    Local,
}

impl Connection {
    pub fn new(
        remote_address: RemoteAddress,
        certificate: Option<String>,
        memory: MemoryBudget,
    ) -> Connection {
        let client_info = encode_client_info(remote_address, certificate.as_deref(), None);
        Connection {
            remote_address,
            certificate,
            way_in: WayIn::default(),
            deadline: None.into(),
            has_peer_certificate: false,
            is_route_confirmed: false.into(),
            slot: Weak::new(),
            memory,
            logins: ConnectionLogins::default(),
            first_token: FirstToken::default(),
            user_agent: Arc::default(),
            accounts: OnceLock::new(),
            client_info,
        }
    }

    pub fn with_way_in(self, way_in: WayIn) -> Connection {
        Connection { way_in, ..self }
    }

    pub fn with_slot(self, slot: &Arc<ConnectionSlot>) -> Connection {
        Connection { slot: Arc::downgrade(slot), ..self }
    }

    pub fn with_peer_certificate(self, has_peer_certificate: bool) -> Connection {
        Connection { has_peer_certificate, ..self }
    }

    /// Later calls have no effect.
    pub fn note_user_agent(&self, headers: &HeaderMap) {
        accounting::note_user_agent(&self.user_agent, headers);
    }

    /// Its part of `all` accounts of the member.
    pub(crate) fn accounts(&self, all: &Arc<Accounts>) -> &ConnectionAccounts {
        self.accounts.get_or_init(|| {
            let certificate = self.way_in.common_name.as_deref().unwrap_or_default();
            ConnectionAccounts::new(
                Arc::clone(all),
                self.remote_address.tcp(),
                certificate,
                Arc::clone(&self.user_agent),
            )
        })
    }
}

impl Caller {
    /// The caller behind a request with these headers.
    pub fn new(connection: Arc<Connection>, headers: &HeaderMap) -> Caller {
        let trace = header_names::find(headers, &header_names::TRACE_PARENT)
            .and_then(|value| TraceContext::parse(value.as_bytes()));
        let token = header_names::find(headers, &header_names::TOKEN)
            .or_else(|| headers.get(header::AUTHORIZATION));
        let ignores_certificate =
            header_names::find(headers, &header_names::GATEWAY_ACCEPT).is_some();
        let token = token.map(|token| connection.first_token.get_or_new(without_scheme(token)));
        let revision = header_names::find(headers, &header_names::REVISION)
            .and_then(|value| value.to_str().ok());
        Caller {
            connection,
            keyspace: header_names::find(headers, &header_names::KEYSPACE)
                .map(|_| keyspace_name(headers).into()),
            tenant_memory: None,
            token,
            ignores_certificate,
            replay_revision: revision.and_then(|revision| revision.parse().ok()),
            trace: trace.map(Box::new),
            notes: RequestNotes::default(),
            identified: None,
            awaits_late_outcome: false,
            reads_own_copy: false,
        }
    }

    /// Counts a request that has ended before its user was identified, such as a login or an invalid one.
    pub fn count_if_unidentified(&self) {
        if self.notes.account().has_uncounted_message()
            && let Some(accounts) = self.connection.accounts.get()
        {
            let keyspace = self.notes.0.tenant.get().map_or(KeyspaceId::DEFAULT, |it| it.id);
            self.notes.account().assign(|| accounts.unidentified(keyspace));
        }
    }

    /// The accounts that its memory is charged to.
    pub fn memory(&self) -> &MemoryBudget {
        self.tenant_memory.as_ref().unwrap_or(&self.connection.memory)
    }

    /// The encoded [`ClientInfo`] of its commands.
    pub(super) fn client_info(&self) -> Bytes {
        let Connection { remote_address, certificate, client_info, .. } = &*self.connection;
        match &self.trace {
            None => client_info.clone(),
            Some(trace) => {
                encode_client_info(*remote_address, certificate.as_deref(), Some(trace.trace_id))
            }
        }
    }
}

fn encode_client_info(
    remote_address: RemoteAddress,
    certificate: Option<&str>,
    trace_id: Option<u128>,
) -> Bytes {
    ClientInfo::new(remote_address.tcp(), certificate, trace_id).encode_to_vec().into()
}

/// Different names in several headers are joined, so that they name no keyspace.
fn keyspace_name(headers: &HeaderMap) -> String {
    let values = headers.get_all(&header_names::KEYSPACE).into_iter();
    let mut names: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
    names.dedup();
    names.join(",")
}

/// The token in a header, which may begin with `Bearer `.
fn without_scheme(value: &HeaderValue) -> &[u8] {
    let value = value.as_bytes();
    value.strip_prefix(b"Bearer ").unwrap_or(value)
}

impl RemoteAddress {
    /// The address of the other machine.
    pub fn ip(&self) -> Option<IpAddr> {
        self.tcp().map(|address| address.ip())
    }

    /// Whether the other end is on this machine.
    pub fn is_local(&self) -> bool {
        self.ip().is_none_or(|ip| ip.to_canonical().is_loopback())
    }

    pub fn tcp(&self) -> Option<SocketAddr> {
        match self {
            RemoteAddress::Tcp(address) => Some(*address),
            RemoteAddress::Local => None,
        }
    }
}

impl fmt::Display for RemoteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RemoteAddress::Tcp(address) => address.fmt(f),
            RemoteAddress::Local => f.write_str("@"),
        }
    }
}
