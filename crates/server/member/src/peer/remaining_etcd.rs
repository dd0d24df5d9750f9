//! Stops an etcd whose cluster was taken over. It will never have a quorum again, and its clients would wait for one.
//!
//! ```text
//! GET /raft/stream/KIND/MEMBER   410, on which etcd exits as a removed member does
//! ```
//!
//! etcd repeats this request until it succeeds, and does not record the response in its files. So the member can still be swapped.

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http::{HeaderMap, StatusCode};
use state::MemberId;
use takeover_plan::expects;

use super::headers::CLUSTER;
use super::{Peers, reports};

const FROM: &str = "x-server-from";
const TO: &str = "x-raft-to";
/// etcd ignores the status of a response without a version that it knows.
const VERSION: &str = "x-server-version";

pub(crate) fn router(peers: Peers) -> Router {
    Router::new().route("/raft/stream/{kind}/{member}", get(stream)).with_state(peers)
}

async fn stream(State(peers): State<Peers>, headers: HeaderMap) -> Response {
    let id = |name| reports::id(&headers, name);
    let is_addressed = id(CLUSTER) == Some(peers.0.cluster.0) && id(TO) == Some(peers.0.member.0);
    match (id(FROM).map(MemberId), headers.get(VERSION)) {
        (Some(from), Some(version)) if is_addressed && expects(&peers.own_report(), from) => {
            tracing::warn!(
                "{from} still runs etcd, and was told to stop: swap it, and keep its data directory"
            );
            (StatusCode::GONE, [(VERSION, version.clone())]).into_response()
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}
