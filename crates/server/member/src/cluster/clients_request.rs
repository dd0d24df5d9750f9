//! Asks another member for its clients. The API counts them, and has checked who may see them.
//!
//! ```text
//! POST …/clients    a ClientQuery ─▶ a ClientListResponse
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::State;
use axum::routing::post;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response, StatusCode};
use hyper::body::Incoming;
use metastore_proto::metastore::v1::{ClientListRequest, ClientListResponse};
use prost::Message;
use state::MemberId;
use tokio::time::timeout;

use crate::handle::MemberHandle;
use crate::peer::incoming::{Refusal, sender};
use crate::peer::requests::read_ok;
use crate::peer::{PATH, Peers};

/// More than the longest list that a member sends.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The longest measurement.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The wait for a response after the measurement. A member that hangs must not use up the five seconds of a command.
const RESPONSE_WAIT: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Message)]
pub struct ClientQuery {
    #[prost(message, required, tag = "1")]
    pub request: ClientListRequest,
    /// The keyspaces that the caller may see, by their ids.
    #[prost(btree_map = "uint32, message", tag = "2")]
    pub keyspaces: BTreeMap<u32, KeyspaceQuery>,
    /// Whether the caller may see only the clients that are known to belong to a tenant.
    #[prost(bool, tag = "3")]
    pub is_of_tenant: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyspaceQuery {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The leases that belong to the key of the request.
    #[prost(int64, repeated, tag = "2")]
    pub leases: Vec<i64>,
}

impl ClientQuery {
    pub fn interval(&self) -> Duration {
        Duration::from_millis(self.request.interval_ms.into()).min(INTERVAL_MAX)
    }

    /// How long a member has for its list.
    pub fn patience(&self) -> Duration {
        self.interval() + RESPONSE_WAIT
    }
}

/// Measures the clients of this member, and encodes them; `None` while it starts or stops. The core thread polls the future.
pub type OwnClients = Arc<dyn Fn(ClientQuery) -> BoxFuture<'static, Option<Vec<u8>>> + Send + Sync>;

/// # Errors
/// Why the clients of the member are missing, for operators.
pub fn send<'a>(
    handle: &'a MemberHandle,
    member: MemberId,
    query: &'a ClientQuery,
) -> BoxFuture<'a, Result<ClientListResponse>> {
    Box::pin(async move {
        let (path, body) = (format!("{PATH}/clients"), Bytes::from(query.encode_to_vec()));
        let patience = query.patience();
        let exchange = handle.peers.exchange(member, &path, Some(body), patience, read);
        let response =
            timeout(patience, exchange).await.ok().context("it does not respond in time")?;
        response
            .context("it does not respond")?
            .context("it runs etcd, which does not count its clients")
    })
}

async fn read(response: Response<Incoming>) -> Result<Option<ClientListResponse>> {
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    let body = read_ok(response, RESPONSE_BYTES_MAX).await?;
    Ok(Some(ClientListResponse::decode(body)?))
}

pub(crate) fn router(peers: Peers, clients: OwnClients) -> Router<Peers> {
    Router::new()
        .route(&format!("{PATH}/clients"), post(receive))
        .with_state(Receiver { peers, clients })
}

#[derive(Clone)]
struct Receiver {
    peers: Peers,
    clients: OwnClients,
}

async fn receive(
    State(receiver): State<Receiver>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Vec<u8>, Refusal> {
    sender(&receiver.peers, &headers)?;
    let query = ClientQuery::decode(body)
        .map_err(|error| (StatusCode::BAD_REQUEST, format!("{error}\n")))?;
    let list = (receiver.clients)(query).await;
    list.ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, "it serves no clients\n".to_owned()))
}
