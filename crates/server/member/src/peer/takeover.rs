//! What swapped members tell each other until they have taken over etcd's data; see [`takeover_plan`].
//!
//! ```text
//! GET /metastore/peer/v1/takeover   its status. etcd, and a MetaStore that runs, respond with 404
//! POST to the same path             its ids, as soon as the body begins: the rehearsal of a stream of raft
//! GET /members                      as etcd's, so that a member that has lost its data does not bootstrap a new cluster
//! ```
//!
//! Every other request gets 404, on which the remaining members of etcd only try again.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use config::Url;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use peer_dial::Dialer;
use replication::roster::ClusterReport;
use serde::{Deserialize, Serialize};
use state::{ClusterId, EntryId, LogIndex, MemberId, Term};
use takeover_plan::{Rehearsal, Span, Stage, Status, UserHashes, Verdict};
use thread_group::task;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::headers::{CLUSTER, FROM, VERSION};
use super::outgoing::{PeerBody, connect_with, uri};
use super::reports::{MEMBER_LIST_BYTES_MAX, MEMBERS_PATH, MemberJson, id, read_report};
use super::requests::{get_once, read_ok};

const STATUS_PATH: &str = "/metastore/peer/v1/takeover";

/// The pause between two requests to one member. Clients wait for a few of them.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The same for etcd, which may go on serving for hours, and pays two TLS handshakes each time.
const ETCD_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a member waits for the first bytes of a probe, which follow its headers at once.
const PROBE_WAIT_MAX: Duration = Duration::from_secs(10);

/// What a member shows while it takes over.
#[derive(Clone, Debug)]
pub struct Announcement {
    /// For the operator: what it does, or waits for.
    pub activity: String,
    /// `None` until it has read etcd's files.
    pub status: Option<Status>,
    /// Whether the next member may be swapped: this one has passed its rehearsal, reaches a majority, and knows of no obstacle.
    pub lets_others_follow: bool,
}

/// What runs at a peer URL.
#[derive(Clone, Debug)]
pub enum Neighbor {
    /// Why there is no response.
    Silent(String),
    Etcd(ClusterReport),
    /// It is swapped, and reads etcd's files.
    Starting,
    Swapped(Status),
    Running(ClusterReport),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StatusJson {
    cluster: u64,
    member: u64,
    members: Vec<MemberJson>,
    is_settled: bool,
    last_term: u64,
    last_index: u64,
    term: u64,
    is_fenced: bool,
    choice: Option<u64>,
    rehearsal: Option<RehearsalJson>,
}

#[derive(Serialize, Deserialize)]
struct RehearsalJson {
    #[serde(with = "VerdictJson")]
    verdict: Verdict,
    span: Option<SpanJson>,
    hashes: Vec<(SpanJson, u32)>,
    reached: Vec<u64>,
    users: Option<UsersJson>,
}

#[derive(Serialize, Deserialize)]
struct UsersJson {
    revision: u64,
    rights: u32,
    salts: u32,
    passwords: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Verdict", rename_all = "camelCase")]
enum VerdictJson {
    Pending(String),
    Passed,
    Objects(String),
}

#[derive(Serialize, Deserialize)]
struct SpanJson {
    compacted: i64,
    revision: i64,
}

/// The routes of the peer port.
pub fn router(announcement: watch::Receiver<Announcement>) -> Router {
    let status = async |State(shown)| {
        respond(&shown, |status| serde_json::to_string(&StatusJson::from(status)))
    };
    let members = async |State(shown)| {
        respond(&shown, |status| serde_json::to_string(&StatusJson::from(status).members))
    };
    Router::new()
        .route(STATUS_PATH, get(status).post(respond_to_probe))
        .route(MEMBERS_PATH, get(members))
        .with_state(announcement)
}

async fn respond_to_probe(
    State(shown): State<watch::Receiver<Announcement>>,
    mut body: Body,
) -> Response {
    match timeout(PROBE_WAIT_MAX, body.frame()).await {
        Ok(Some(Ok(_))) => respond(&shown, |_| Ok(String::new())),
        _ => StatusCode::BAD_REQUEST.into_response(),
    }
}

fn respond(
    shown: &watch::Receiver<Announcement>,
    encode: impl Fn(Status) -> serde_json::Result<String>,
) -> Response {
    let Announcement { activity, status, .. } = shown.borrow().clone();
    let Some(status) = status else {
        // The header tells this response from that of a proxy.
        let headers = [(VERSION, config::METASTORE_VERSION)];
        return (StatusCode::SERVICE_UNAVAILABLE, headers, activity).into_response();
    };
    let headers = [
        (CLUSTER, format!("{:x}", status.cluster.0)),
        (FROM, format!("{:x}", status.member.0)),
        ("content-type", "application/json".into()),
    ];
    (headers, encode(status).expect("texts and numbers")).into_response()
}

/// Asks each URL again and again, until the receiver is dropped. Each result comes with the position of its URL.
pub fn observe(
    dialer: &Dialer,
    urls: &[Url],
    patience: Duration,
) -> mpsc::Receiver<(usize, Neighbor)> {
    let (sender, receiver) = mpsc::channel(urls.len().max(1));
    for (position, url) in urls.iter().cloned().enumerate() {
        let (dialer, sender) = (dialer.clone(), sender.clone());
        task::spawn(async move {
            let (mut last_error, mut is_probed) = (String::new(), false);
            loop {
                let asked =
                    timeout(patience, ask_and_probe(&dialer, &url, patience, &mut is_probed)).await;
                let is_etcd = matches!(asked, Ok(Ok(Neighbor::Etcd(_))));
                let neighbor = asked.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|error| {
                    let error = format!("{error:#}");
                    if std::mem::replace(&mut last_error, error.clone()) != error {
                        tracing::info!(address = %url, error, "another member does not respond");
                    }
                    Neighbor::Silent(error)
                });
                if sender.send((position, neighbor)).await.is_err() {
                    return;
                }
                sleep(if is_etcd { ETCD_POLL_INTERVAL } else { POLL_INTERVAL }).await;
            }
        });
    }
    receiver
}

/// A swapped member counts only if raft will reach it. Its objection counts in any case.
async fn ask_and_probe(
    dialer: &Dialer,
    url: &Url,
    patience: Duration,
    is_probed: &mut bool,
) -> Result<Neighbor> {
    let was_probed = std::mem::take(is_probed);
    let neighbor = ask(dialer, url).await?;
    if let Neighbor::Swapped(status) = &neighbor
        && status.rehearsal.as_ref().is_some_and(|it| !matches!(it.verdict, Verdict::Objects(_)))
    {
        if !was_probed {
            probe(dialer, url, status, patience).await.context("send over HTTP/2")?;
        }
        *is_probed = true;
    }
    Ok(neighbor)
}

/// Sends to a swapped member as raft will: with the same certificate, over HTTP/2, and in a request whose body does not end.
///
/// # Errors
/// The member of `expected` does not respond at this URL.
pub fn probe<'a>(
    dialer: &'a Dialer,
    url: &'a Url,
    expected: &'a Status,
    patience: Duration,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let exchange = async {
            let (mut sender, _connected) = connect_with(dialer, 2 * patience, url).await?;
            let first = stream::iter([Ok::<_, Infallible>(Bytes::from_static(b"probe"))]);
            let body = PeerBody::Right(Body::from_stream(first.chain(stream::pending())));
            anyhow::Ok(sender.send_request(Request::post(uri(url, STATUS_PATH)).body(body)?).await?)
        };
        let response = timeout(patience, exchange).await.context("no response")??;
        ensure!(response.status() == StatusCode::OK, "the status is {}", response.status());
        let ids = [CLUSTER, FROM].map(|name| id(response.headers(), name));
        ensure!(
            ids == [expected.cluster.0, expected.member.0].map(Some),
            "another member responds"
        );
        Ok(())
    })
}

async fn ask(dialer: &Dialer, url: &Url) -> Result<Neighbor> {
    let response = get_once(dialer, url, STATUS_PATH).await?;
    if response.status() == StatusCode::NOT_FOUND {
        let received = read_report(get_once(dialer, url, MEMBERS_PATH).await?).await?;
        let kind = if received.is_metastore { Neighbor::Running } else { Neighbor::Etcd };
        return Ok(kind(received.report));
    }
    if response.status() == StatusCode::SERVICE_UNAVAILABLE
        && response.headers().contains_key(VERSION)
    {
        return Ok(Neighbor::Starting);
    }
    let body = read_ok(response, MEMBER_LIST_BYTES_MAX).await?;
    Ok(Neighbor::Swapped(serde_json::from_slice::<StatusJson>(&body)?.into()))
}

impl From<Status> for StatusJson {
    fn from(status: Status) -> StatusJson {
        let Status { cluster, member, members, is_settled, last, term, stage, rehearsal } = status;
        StatusJson {
            cluster: cluster.0,
            member: member.0,
            members: members.into_iter().map(MemberJson::from).collect(),
            is_settled,
            last_term: last.term.0,
            last_index: last.index.0,
            term: term.0,
            is_fenced: stage != Stage::Waiting,
            choice: if let Stage::Chose(member) = stage { Some(member.0) } else { None },
            rehearsal: rehearsal.map(Into::into),
        }
    }
}

impl From<StatusJson> for Status {
    fn from(json: StatusJson) -> Status {
        Status {
            cluster: ClusterId(json.cluster),
            member: MemberId(json.member),
            members: json.members.into_iter().map(Into::into).collect(),
            is_settled: json.is_settled,
            last: EntryId { index: LogIndex(json.last_index), term: Term(json.last_term) },
            term: Term(json.term),
            stage: match json.choice {
                Some(member) => Stage::Chose(MemberId(member)),
                None if json.is_fenced => Stage::Fenced,
                None => Stage::Waiting,
            },
            rehearsal: json.rehearsal.map(Into::into),
        }
    }
}

impl From<Rehearsal> for RehearsalJson {
    fn from(Rehearsal { verdict, span, hashes, reached, users }: Rehearsal) -> RehearsalJson {
        let convert = |Span { compacted, revision }| SpanJson { compacted, revision };
        RehearsalJson {
            verdict,
            span: span.map(convert),
            hashes: hashes.into_iter().map(|(span, hash)| (convert(span), hash)).collect(),
            reached: reached.into_iter().map(|member| member.0).collect(),
            users: users.map(|UserHashes { revision, rights, salts, passwords }| UsersJson {
                revision,
                rights,
                salts,
                passwords,
            }),
        }
    }
}

impl From<RehearsalJson> for Rehearsal {
    fn from(RehearsalJson { verdict, span, hashes, reached, users }: RehearsalJson) -> Rehearsal {
        let convert = |SpanJson { compacted, revision }| Span { compacted, revision };
        Rehearsal {
            verdict,
            span: span.map(convert),
            hashes: hashes.into_iter().map(|(span, hash)| (convert(span), hash)).collect(),
            reached: reached.into_iter().map(MemberId).collect(),
            users: users.map(|UsersJson { revision, rights, salts, passwords }| UserHashes {
                revision,
                rights,
                salts,
                passwords,
            }),
        }
    }
}
