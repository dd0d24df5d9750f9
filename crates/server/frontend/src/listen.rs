//! The endpoints of a member: sockets, the threads behind them, and how they stop.
//!
//! ```text
//!  TCP, unix sockets ─▶ accept ─▶ dispatch in turn ─▶ thread 1: its connections, one runtime
//!                                                └──▶ thread 2: …
//!  connection ─▶ TLS, if the endpoint has it ─▶ HTTP/1 or HTTP/2 by its first bytes ─▶ gRPC by content type, else HTTP
//! ```
//!
//! An [`Endpoint`] is a socket and what it serves: clients reach gRPC and HTTP through one endpoint or through two,
//! monitoring and other members have endpoints of their own. All share the threads, but only those for clients
//! share their limit on connections.
//!
//! Each thread runs a single-threaded runtime: handlers are short and hand their work over, and one runtime over
//! several threads costs a quarter more per request. A connection stays on its thread.
//!
//! Binding and serving are two steps. A member binds at once, so that nobody else takes its address and clients can
//! connect; it serves when it has opened its data, and the kernel holds connections until then. Until it has joined its cluster
//! as well, only probes get a response.
//!
//! Stopping is bounded: no new connections and streams, unary requests may finish within the grace period, watches
//! and keep-alives end with `Unavailable`; then the remaining ones are cut.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use admission::Admission;
use admission::connections::PARTS_MIN;
use admission::open_files::{FileShares, PEER_CONNECTIONS_MAX, connection_threads};
use api::ClusterApi;
use axum::Router;
use config::{Config, Keepalive, Limits};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tls::ServerTls;

use crate::grpc::Services;

mod accept;
mod age;
pub mod authority;
mod bind;
mod coalescing;
mod connection;
mod frames;
mod late_streams;
mod opening;
mod pings;
mod protocol;
mod request_headers;
mod requests;
mod response_body;
mod socket;
mod tenant_ports;
mod threads;
mod unread_body;
mod useless_frames;

pub use age::AgeLimit;
pub use bind::{BindError, Bound};
pub use threads::Frontend;

/// Requests on one connection of another member. Members send one, but a proxy may put those of all members on one connection.
const PEER_STREAMS_MAX: u32 = 128;

/// A member sends one long stream, whose window limits what crosses a long link in each round trip.
const PEER_STREAM_WINDOW_BYTES: u32 = 8 << 20;

/// A socket and what it serves.
pub struct Endpoint {
    pub bound: Bound,
    /// The services of its connections.
    pub routes: Routes,
    /// `None`: its connections are not encrypted.
    pub tls: Option<ServerTls>,
    /// The services of connections without TLS, if an endpoint with TLS accepts those as well.
    pub plain_routes: Option<Routes>,
    /// With it, the endpoint also listens on its port plus the offset of each tenant.
    pub tenants: Option<Arc<ClusterApi>>,
}

impl Endpoint {
    /// Those of `--listen-client-http-urls` have no gRPC, but tenants.
    fn is_for_clients(&self) -> bool {
        self.routes.grpc.is_some() || self.tenants.is_some()
    }
}

/// The services that connections can use.
#[derive(Clone)]
pub struct Routes {
    /// The gRPC services, if the endpoint has any.
    pub grpc: Option<Services>,
    /// Answers everything else.
    pub http: Router,
}

impl Routes {
    fn for_connection(&self) -> Routes {
        Routes { grpc: self.grpc.as_ref().map(Services::for_connection), http: self.http.clone() }
    }
}

impl std::fmt::Debug for Routes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Routes").field("grpc", &self.grpc.is_some()).finish_non_exhaustive()
    }
}

/// Settings of threads and connections.
#[derive(Clone, Debug)]
pub struct ListenSettings {
    /// Who connects, for the log: `client` or `peer`.
    pub side: &'static str,
    /// Threads that serve connections.
    pub threads: usize,
    pub limits: Limits,
    /// A connection that is idle for so long is sent an HTTP/2 ping; `None`: never.
    pub keepalive_interval: Option<Duration>,
    /// It is closed if no answer comes within this time.
    pub keepalive_timeout: Duration,
    /// How long running requests may take to finish when the member stops.
    pub grace: Duration,
    pub age_limit: AgeLimit,
    pub admission: Arc<Admission>,
    /// Connections of all endpoints at the same time: with no free memory, and with plenty.
    pub connections: RangeInclusive<usize>,
    /// Connections from one address; `None` means nearly all.
    pub source_connections_max: Option<usize>,
    /// Leaves gRPC clients unconnected, on endpoints that will serve them later.
    pub delays_grpc_clients: bool,
    /// The bytes that the other side may send on a stream before they are read.
    pub stream_window_bytes: u32,
}

impl ListenSettings {
    /// The settings of the configuration.
    pub fn new(config: &Config, admission: &Arc<Admission>) -> ListenSettings {
        let Keepalive { interval, timeout } = config.keepalive;
        ListenSettings {
            side: "client",
            threads: connection_threads(config),
            limits: config.limits,
            // Without a timeout the answer to a ping makes no difference, so none is sent.
            keepalive_interval: timeout.and(interval),
            keepalive_timeout: timeout.unwrap_or_default(),
            grace: config.raft.request_timeout(),
            age_limit: AgeLimit {
                age: config.timeouts.connection_age,
                grace: config.timeouts.connection_age_grace,
            },
            admission: Arc::clone(admission),
            connections: admission.shares().connection_counts(config),
            source_connections_max: config.limits.source_connections.map(NonZeroUsize::get),
            delays_grpc_clients: false,
            stream_window_bytes: protocol::STREAM_WINDOW_BYTES,
        }
    }

    /// For the listener of other members, which has few connections and one thread.
    pub fn for_peers(config: &Config, admission: &Arc<Admission>) -> ListenSettings {
        // An address gets one of so many shares, as the others that are not for clients.
        let connections = PARTS_MIN * FileShares::new(config).peer_connections;
        ListenSettings {
            side: "peer",
            age_limit: AgeLimit::default(),
            threads: 1,
            keepalive_interval: Some(config.raft.incoming_silence / 2),
            keepalive_timeout: config.raft.incoming_silence / 2,
            connections: connections..=connections,
            source_connections_max: Some(PEER_CONNECTIONS_MAX),
            stream_window_bytes: PEER_STREAM_WINDOW_BYTES,
            // A pause would delay heartbeats.
            limits: Limits {
                streams: PEER_STREAMS_MAX,
                useless_frame_rate: None,
                ping_interval_min: Duration::ZERO,
                ..config.limits
            },
            ..ListenSettings::new(config, admission)
        }
    }
}

/// Raises the soft limit on open files to the hard one, as every Go program does. The soft limit is often 1,024, for
/// programs that use `select`.
pub fn raise_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if limit.current != limit.maximum
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        tracing::warn!(%error, "failed to raise the limit on open files");
    }
}

#[cfg(test)]
mod tests;
