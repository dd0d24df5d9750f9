//! Receives messages, snapshots and hash requests of other members.
//!
//! ```text
//! POST …/stream/LANE                       messages without end
//! GET  …/snapshot/INDEX-TERM/VIEW          how much of it has arrived: a number of bytes, or "complete"
//! POST …/snapshot/INDEX-TERM/VIEW/OFFSET   the rest of it
//! GET  …/hash/APPLIED/REVISION[/KEYSPACE]  a hash of the data
//! ```
//!
//! Each request names cluster, sender and receiver. One of another cluster, or for another member, is refused with 412, and
//! one of a member whose removal is recorded with 410: it then knows that it may stop. A stream of a process that is not
//! [at its peer URL](super::callers) is refused with 421, and one of a release that is
//! [too old](super::releases) with 426.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::middleware::{map_request_with_state, map_response_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use config::Url;
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body_util::BodyExt as _;
use replication::messages::ConsensusInput;
use replication::peer::PeerMessage;
use replication::roster::{ConnectionRejected, Envelope};
use replication::snapshots::TransferId;
use state::members::Member;
use state::{ClusterId, EntryId, KeyspaceId, LogIndex, MemberId};
use storage::file_set::FILES_FORMAT;
use storage::snapshots::SnapshotName;
use telemetry::metrics::METRICS;
use telemetry::metrics::peers::label;
use thread_group::task;
use tls::MemberCertificate;

use super::frames::FrameReader;
use super::headers::{CLUSTER, FILES, FRAMED, FROM, PEER_URLS, REMOVAL, TO, TOTAL_BYTES};
use super::{PATH, Peers, hashes, parse, reports, snapshots};
use crate::requests::messages::CoreInput;

/// The routes for other members.
pub(crate) fn router(peers: Peers, further: Router<Peers>) -> Router {
    Router::new()
        .route(&format!("{PATH}/stream/{{lane}}"), post(stream))
        .route(&format!("{PATH}/snapshot/{{name}}/{{view}}"), get(snapshot_progress))
        .route(&format!("{PATH}/snapshot/{{name}}/{{view}}/{{offset}}"), post(snapshot))
        .route(&format!("{PATH}/hash/{{applied}}/{{revision}}"), get(hash))
        .route(&format!("{PATH}/hash/{{applied}}/{{revision}}/{{keyspace}}"), get(hash))
        .merge(further)
        .route_layer(map_request_with_state(peers.clone(), check_certificate))
        .route_layer(map_response_with_state(peers.clone(), explain_refusal))
        .with_state(peers)
}

/// Refuses a member that gives the id of another one.
///
/// A certificate for none of the known URLs passes: this member may not have applied yet that the sender has moved or was
/// added, and can learn it only from the sender.
async fn check_certificate(
    State(peers): State<Peers>,
    request: Request,
) -> Result<Request, Refusal> {
    if let Some(certificate) = request.extensions().get::<MemberCertificate>() {
        let from = sender(&peers, request.headers())?;
        let is_owner =
            |member: &Member| parse(&member.peer_urls).iter().any(|url| certificate.is_for(url));
        let members = peers.0.members.lock();
        if members.get(from).is_some_and(|named| !is_owner(named)) && members.iter().any(is_owner) {
            tracing::warn!(%from, "refused a connection with the certificate of another member");
            return Err((
                StatusCode::FORBIDDEN,
                format!("the certificate is not that of {from}\n"),
            ));
        }
    }
    Ok(request)
}

/// A request that this member does not take.
pub(crate) type Refusal = (StatusCode, String);

/// The sender of a request, if it belongs to this cluster and means this member.
pub(crate) fn sender(peers: &Peers, headers: &HeaderMap) -> Result<MemberId, Refusal> {
    let id = |name: &str| {
        reports::id(headers, name)
            .ok_or_else(|| (StatusCode::BAD_REQUEST, format!("no valid {name}\n")))
    };
    let (cluster, to, from) = (ClusterId(id(CLUSTER)?), MemberId(id(TO)?), MemberId(id(FROM)?));
    let admitted = peers.0.roster.lock().admit(Envelope { cluster, from, to });
    admitted.map_err(|rejection| {
        if let ConnectionRejected::OtherMember(_) = rejection
            && let Some(handshake) =
                peers.own_report().misaddressed(reports::read_handshake(headers))
        {
            let urls =
                headers.get(PEER_URLS).and_then(|urls| Url::parse_list(urls.to_str().ok()?).ok());
            peers.0.announced.lock().extend(urls.map(|urls| (from, urls)));
            let (peers, headers) = (peers.clone(), headers.clone());
            task::spawn(async move {
                let _calling = peers.0.call_backs.read().await;
                if peers.is_at_own_url(from, &headers).await {
                    peers.report(ConsensusInput::Connected { from, handshake });
                }
            });
        }
        let (local, remote) = (label(peers.0.member), label(from));
        let status = match rejection {
            ConnectionRejected::OtherCluster(_) => {
                tracing::warn!(
                    "local-member-id" = local,
                    "remote-peer-id" = remote,
                    "request cluster ID mismatch"
                );
                StatusCode::PRECONDITION_FAILED
            }
            ConnectionRejected::OtherMember(_) => {
                tracing::warn!(
                    "local-member-id" = local,
                    "remote-peer-id-header" = label(to),
                    "remote-peer-id-from" = remote,
                    "ignored streaming request; ID mismatch"
                );
                StatusCode::PRECONDITION_FAILED
            }
            ConnectionRejected::Removed(_) => StatusCode::GONE,
        };
        (status, format!("{rejection}\n"))
    })?;
    Ok(from)
}

/// Adds what the sender needs to understand a refusal.
async fn explain_refusal(State(peers): State<Peers>, mut response: Response) -> Response {
    if response.status() == StatusCode::GONE {
        // This program expels a member only if its removal is recorded.
        response.headers_mut().insert(REMOVAL, HeaderValue::from_static("recorded"));
    } else if response.status() == StatusCode::PRECONDITION_FAILED {
        let cluster = HeaderValue::try_from(format!("{:x}", peers.0.cluster.0));
        response.headers_mut().insert(CLUSTER, cluster.expect("hexadecimal digits"));
    }
    response
}

async fn stream(
    State(peers): State<Peers>,
    Path(lane): Path<String>,
    headers: HeaderMap,
    mut body: Body,
) -> Result<StatusCode, Refusal> {
    let from = sender(&peers, &headers)?;
    peers.0.releases.lock().check(from, &headers)?;

    let calling = peers.0.call_backs.read().await;
    check_caller(&peers, from, &headers).await?;
    let mut reader = FrameReader::default();
    let mut pending = peers.0.pending_bytes.child().empty();
    let received = METRICS.peers.received_bytes.with_label_values(&[&label(from)]);
    let failures = METRICS.peers.receive_failures.with_label_values(&[&label(from)]);
    peers.take_handshake(from, &headers);
    drop(calling);
    if lane == "control" {
        // Scripts take this for the proof that this member still belongs to its cluster. An outgoing connection is none: its
        // refusal arrives later.
        tracing::info!(
            "local-member-id" = label(peers.0.member),
            "remote-peer-id" = label(from),
            "established TCP streaming connection with remote peer"
        );
    }

    let receive = async {
        while let Some(Ok(frame)) = body.frame().await {
            let Some(bytes) = frame.data_ref() else { continue };
            received.inc_by(bytes.len() as u64);
            reader.push(bytes);
            let too_large = |error| (StatusCode::PAYLOAD_TOO_LARGE, format!("{error}\n"));
            while let Some(encoded) =
                reader.next().inspect_err(|_| failures.inc()).map_err(too_large)?
            {
                if !deliver(&peers, from, &encoded) {
                    failures.inc();
                }
            }
            pending.release(pending.amount());
            if !pending.grow(reader.pending_bytes() as u64) {
                failures.inc();
                let text = "too many bytes of messages have arrived in part\n";
                return Err((StatusCode::SERVICE_UNAVAILABLE, text.to_owned()));
            }
        }
        Ok(StatusCode::OK)
    };

    tokio::select! {
        biased;
        refusal = until_expelled(&peers, &headers) => Err(refusal),
        () = peers.0.closed.cancelled() => Ok(StatusCode::OK),
        ended = receive => ended,
    }
}

/// Learns the URLs of a caller, and calls it back.
async fn check_caller(peers: &Peers, from: MemberId, headers: &HeaderMap) -> Result<(), Refusal> {
    if let Some(urls) = headers.get(PEER_URLS).and_then(|urls| urls.to_str().ok()) {
        let urls: Vec<String> = urls.split(',').map(str::to_owned).collect();
        peers.learn_urls(from, &urls);
    }
    if peers.is_at_own_url(from, headers).await {
        return Ok(());
    }
    if peers.0.members.lock().was_removed(from) {
        // An empty handshake proves nothing, and lets the consensus expel the caller.
        peers.report(ConsensusInput::Connected { from, handshake: Default::default() });
    }
    Err((
        StatusCode::MISDIRECTED_REQUEST,
        format!("the caller does not respond at the peer URL of {from}\n"),
    ))
}

/// Waits until the sender of a request is no longer admitted.
async fn until_expelled(peers: &Peers, headers: &HeaderMap) -> Refusal {
    loop {
        let expelling = peers.0.expelling.lock().clone();
        // It may have been expelled before the cancellation token was cloned.
        if let Err(refusal) = sender(peers, headers) {
            return refusal;
        }
        expelling.cancelled().await;
    }
}

/// Hands a message to the core thread; `false` if it is invalid or too many are waiting.
fn deliver(peers: &Peers, from: MemberId, encoded: &Bytes) -> bool {
    let message = match PeerMessage::decode(encoded) {
        Ok(PeerMessage::FreeMemory(free)) => {
            peers.0.free_memory.lock().receive(std::time::Instant::now(), from, free);
            return true;
        }
        Ok(message) => message,
        Err(error) => {
            METRICS.peers.invalid_messages.inc();
            tracing::debug!(%from, %error, "dropped a message");
            return false;
        }
    };
    let Some(memory) = peers.0.inbox.reserve(&message, encoded.len()) else {
        METRICS.refused("memory");
        return false;
    };
    peers.tell_core(CoreInput::Peer { from, message, memory });
    true
}

fn transfer(name: &str, view_id: u64) -> Result<TransferId, Refusal> {
    let name = format!("{name}.snap").parse();
    let SnapshotName { index, term } =
        name.map_err(|_| (StatusCode::BAD_REQUEST, "not the name of a snapshot\n".to_owned()))?;
    Ok(TransferId { entry: EntryId { index, term }, view_id })
}

async fn snapshot_progress(
    State(peers): State<Peers>,
    Path((name, view_id)): Path<(String, u64)>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    sender(&peers, &headers)?;
    let transfer = transfer(&name, view_id)?;
    // The core thread, which serves this request, must not wait for files.
    let runtime = peers.0.runtime.clone();
    let progress = task::spawn_on(&runtime, async move {
        let progress = peers.0.receiving.progress(transfer).await;
        let files = peers.0.receiving.takes_engine_files().then_some([(FILES, FILES_FORMAT)]);
        (files, progress).into_response()
    });
    progress.await.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")))
}

#[derive(serde::Deserialize)]
struct HashPath {
    applied: u64,
    revision: i64,
    #[serde(default)]
    keyspace: u32,
}

async fn hash(
    State(peers): State<Peers>,
    Path(HashPath { applied, revision, keyspace }): Path<HashPath>,
    headers: HeaderMap,
) -> Result<String, Refusal> {
    sender(&peers, &headers)?;
    let json =
        hashes::answer(&peers.0.reader, KeyspaceId(keyspace), LogIndex(applied), revision).await;
    let json = json.map_err(anyhow::Error::new);
    json.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}\n")))
}

async fn snapshot(
    State(peers): State<Peers>,
    Path((name, view_id, offset)): Path<(String, u64, u64)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let from = sender(&peers, &headers)?;
    let transfer = transfer(&name, view_id)?;
    let body = if headers.contains_key(FRAMED) { snapshots::decompressed(body) } else { body };
    let total_bytes =
        headers.get(TOTAL_BYTES).and_then(|it| it.to_str().ok()?.parse().ok()).unwrap_or(0);
    let body = metered(&peers, total_bytes, offset, body);
    // This future is dropped when the connection breaks, but what has arrived must not be lost. And it runs on the core thread,
    // which must not wait for files.
    let receiving = task::spawn_on(&peers.0.runtime.clone(), async move {
        let receiving = peers.receive_if_it_fits(transfer, offset, total_bytes, body);
        let received = METRICS.peers.receive_snapshot(from, receiving).await;
        received.map_err(|error| {
            let status = match error.is_lack_of_room() {
                true => StatusCode::INSUFFICIENT_STORAGE,
                false => StatusCode::CONFLICT,
            };
            let error = format!("{:#}", anyhow::Error::new(error));
            tracing::warn!(%from, "failed to receive a snapshot, the sender goes on: {error}");
            (status, format!("{error}\n"))
        })
    });
    match receiving.await {
        Ok(Ok(())) => Ok(StatusCode::OK.into_response()),
        Ok(Err(refusal)) => Err(refusal),
        Err(error) => Err((StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))),
    }
}

/// Reports the bytes of a snapshot as they arrive, after the `done_bytes` of earlier connections.
fn metered(peers: &Peers, total_bytes: u64, mut done_bytes: u64, body: Body) -> Body {
    let meter = Arc::clone(peers.catch_up());
    Body::new(body.map_frame(move |frame| {
        done_bytes = done_bytes.saturating_add(frame.data_ref().map_or(0, Bytes::len) as u64);
        meter.received(done_bytes, total_bytes);
        frame
    }))
}
