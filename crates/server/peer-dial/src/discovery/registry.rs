//! Finds the initial members through the discovery service: keys in a cluster that runs already.
//!
//! ```text
//! /_etcd/registry/<token>/_config/size     3                    the operator writes it first
//! /_etcd/registry/<token>/members/<id>     a=http://a:2380      each member writes its own
//! ```
//!
//! The first members that register found the cluster, as many as the size says. Later ones are refused.

use std::time::Duration;

use bytes::Bytes;
use config::{DiscoveryService, Keepalive, Login};
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthenticateRequest, PutRequest, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
};
use metastore_proto::mvccpb::KeyValue;
use state::MemberId;
use tls::TlsError;
use tokio_stream::StreamExt;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::dialer::Dialer;

/// The first pause before the discovery service is asked again. It doubles up to [`DISCOVERY_RETRY_MAX`].
const DISCOVERY_RETRY: Duration = Duration::from_secs(1);
/// See [`DISCOVERY_RETRY`].
const DISCOVERY_RETRY_MAX: Duration = Duration::from_secs(64);

/// Why the discovery service does not say who bootstraps the cluster. The texts begin as those of etcd.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    #[error("discovery: size key not found: write the number of members to {0}")]
    SizeNotFound(String),
    #[error("discovery: size key is bad: {0} must be the number of members")]
    BadSize(String),
    #[error("discovery: cluster is full: a token is for one cluster, generate a new one")]
    Full,
    /// It is tried again.
    #[error("connect to the discovery service")]
    Connect(#[from] tonic::transport::Error),
    /// It is tried again.
    #[error("{}", .0.message())]
    Call(#[from] Status),
}

impl DiscoveryError {
    fn is_final(&self) -> bool {
        !matches!(self, DiscoveryError::Connect(_) | DiscoveryError::Call(_))
    }
}

/// The keys of one new cluster.
pub(super) struct Registry<'a> {
    service: &'a DiscoveryService,
    dialer: Dialer,
}

impl Registry<'_> {
    pub(super) fn new(service: &DiscoveryService) -> Result<Registry<'_>, TlsError> {
        let dialer = Dialer::for_grpc(&service.tls, service.dial_timeout)?;
        Ok(Registry { service, dialer })
    }

    /// Registers a member, and waits until all initial members have registered. Returns them as in
    /// `--initial-cluster`.
    pub(super) async fn join(&self, id: MemberId, member: &str) -> Result<String, DiscoveryError> {
        let mut pause = DISCOVERY_RETRY;
        loop {
            match self.register(id, member).await {
                Err(error) if !error.is_final() => {
                    let backoff = format!("{pause:?}");
                    tracing::warn!(%error, backoff, "retry connecting to discovery service");
                    tokio::time::sleep(pause).await;
                    pause = (2 * pause).min(DISCOVERY_RETRY_MAX);
                }
                ended => return ended,
            }
        }
    }

    async fn register(&self, id: MemberId, member: &str) -> Result<String, DiscoveryError> {
        let session = self.connect().await?;
        let own_key = self.key(&format!("members/{:x}", id.0));
        let size = self.size(&session).await?;
        initial_members(&self.members(&session).await?.kvs, size, &own_key)?;
        let (key, value) = (own_key.clone(), member.to_owned().into());
        let put = session.unary(PutRequest { key, value, ..PutRequest::default() });
        KvClient::new(session.channel.clone()).put(put).await?;
        loop {
            let found = self.members(&session).await?;
            if let Some(cluster) = initial_members(&found.kvs, size, &own_key)? {
                tracing::info!(cluster, "found all needed peers from discovery service");
                return Ok(cluster);
            }
            tracing::info!(
                "cluster-size" = size,
                "found-peers" = found.kvs.len(),
                "waiting for peers from discovery service"
            );
            let revision = found.header.map_or(0, |header| header.revision);
            self.wait_for_change(&session, revision + 1).await?;
        }
    }

    fn key(&self, name: &str) -> Bytes {
        format!("/_etcd/registry/{}/{name}", self.service.token).into()
    }

    async fn connect(&self) -> Result<Session, DiscoveryError> {
        let mut endpoint = Endpoint::from_static("http://discovery");
        if let Keepalive { interval: Some(interval), timeout: Some(timeout) } =
            self.service.keepalive
        {
            endpoint = endpoint
                .http2_keep_alive_interval(interval)
                .keep_alive_timeout(timeout)
                .keep_alive_while_idle(true);
        }
        let channel = self.dialer.clone().channel(endpoint, self.service.endpoints.clone()).await?;
        let mut session = Session { channel, token: None, timeout: self.service.request_timeout };
        if let Some(Login { user, password }) = &self.service.login {
            let login = AuthenticateRequest { name: user.clone(), password: password.clone() };
            let login = session.unary(login);
            let answer = AuthClient::new(session.channel.clone()).authenticate(login).await?;
            session.token = Some(answer.into_inner().token);
        }
        Ok(session)
    }

    /// The number of members that bootstrap the cluster.
    async fn size(&self, session: &Session) -> Result<usize, DiscoveryError> {
        let key = self.key("_config/size");
        let found = session.range(key.clone(), Bytes::new()).await?;
        let key = String::from_utf8_lossy(&key).into_owned();
        let Some(kv) = found.kvs.first() else { return Err(DiscoveryError::SizeNotFound(key)) };
        let size = std::str::from_utf8(&kv.value).ok().and_then(|size| size.parse().ok());
        size.filter(|size| *size > 0).ok_or(DiscoveryError::BadSize(key))
    }

    /// The members that have registered, the earliest first. Each value is as in `--initial-cluster`.
    async fn members(&self, session: &Session) -> Result<RangeResponse, DiscoveryError> {
        let mut found = session.range(self.key("members/"), self.key("members0")).await?;
        let is_valid =
            |kv: &KeyValue| str::from_utf8(&kv.value).is_ok_and(|text| text.contains('='));
        for kv in found.kvs.extract_if(.., |kv| !is_valid(kv)) {
            tracing::warn!(key = ?kv.key, "invalid peer info returned from discovery service");
        }
        found.kvs.sort_by_key(|kv| kv.create_revision);
        Ok(found)
    }

    /// Waits until a member registers at `start_revision` or later.
    async fn wait_for_change(&self, session: &Session, start_revision: i64) -> Result<(), Status> {
        let (key, range_end) = (self.key("members/"), self.key("members0"));
        let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The watch ends with the stream of requests.
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let request = session.request(requests);
        let answers = WatchClient::new(session.channel.clone()).watch(request).await?;
        let mut answers = answers.into_inner();
        while let Some(answer) = answers.message().await? {
            if !answer.events.is_empty() {
                return Ok(());
            }
            if answer.canceled {
                return Err(Status::unavailable(answer.cancel_reason));
            }
        }
        Err(Status::unavailable("the watch has ended"))
    }
}

/// The members that bootstrap the cluster, if all of them have registered. `own_key` must be among them.
fn initial_members(
    registered: &[KeyValue],
    size: usize,
    own_key: &Bytes,
) -> Result<Option<String>, DiscoveryError> {
    let Some(members) = registered.get(..size) else { return Ok(None) };
    if members.iter().all(|kv| kv.key != *own_key) {
        return Err(DiscoveryError::Full);
    }
    let members: Vec<_> = members.iter().map(|kv| String::from_utf8_lossy(&kv.value)).collect();
    Ok(Some(members.join(",")))
}

/// A connection to the discovery service.
struct Session {
    channel: Channel,
    token: Option<String>,
    /// Of unary requests.
    timeout: Duration,
}

impl Session {
    async fn range(&self, key: Bytes, range_end: Bytes) -> Result<RangeResponse, Status> {
        let request = self.unary(RangeRequest { key, range_end, ..RangeRequest::default() });
        Ok(KvClient::new(self.channel.clone()).range(request).await?.into_inner())
    }

    fn unary<T>(&self, message: T) -> Request<T> {
        let mut request = self.request(message);
        request.set_timeout(self.timeout);
        request
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = self.token.as_ref().and_then(|token| token.parse().ok()) {
            request.metadata_mut().insert("token", token);
        }
        request
    }
}
