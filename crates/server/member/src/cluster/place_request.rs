//! The responses to the questions of [`replication::places`] in HTTP. [`ask`](super::ask) sends them.
//!
//! ```text
//! GET …/place/MEMBER/INDEX/TERM_ID ─┬▶ 200 and the report    a member; headers have its position, and what it confirms
//!                                   ├▶ 204 and a cluster id  no data
//!                                   └▶ 410                   data, and no running member
//! ```
//!
//! The request names no cluster: its sender may not know one. It changes nothing, unless it has an application.

use axum::Router;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http::{HeaderMap, HeaderValue, StatusCode};
use prost::Message as _;
use replication::identity::has_no_writes;
use replication::messages::ConsensusInput;
use replication::places::{Question, is_untouched};
use replication::repair::{Application, Wait};
use replication::wal::LogEnd;
use state::{ClusterId, MemberId};
use tokio::time::timeout;

use super::progress::own_position;
use crate::handle::MemberHandle;
use crate::peer::PATH;
use crate::peer::headers::{APPLICATION, CLUSTER, ENTRY, POSITION, QUORUM, REMOVAL};
use crate::peer::sender::{from_header, to_header};
use crate::requests::messages::CoreInput;

/// The route of a running member.
pub(crate) fn router(handle: MemberHandle) -> Router {
    Router::new().route(&route(), get(respond)).with_state(handle)
}

pub(crate) fn route() -> String {
    format!("{PATH}/place/{{member}}/{{index}}/{{term_id}}")
}

async fn respond(
    State(handle): State<MemberHandle>,
    Path((member, index, term_id)): Path<(u64, u64, u64)>,
    request: HeaderMap,
) -> Response {
    let absent = take_application(&handle, &request).await;
    let Ok(mut position) = own_position(&handle).await else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    // No leader has written to the log of a restored member either.
    if is_untouched(&position)
        && has_no_writes(handle.reader())
        && handle.status.repair.borrow().cause.is_none()
    {
        return without_member(handle.peers.identify(), Some(handle.own_report().cluster));
    }
    position.verdicts.extend(absent.map(|it| (it.directory.directory, Wait::PeerUrl.into())));
    let patience = handle.config().raft.election;
    let has_quorum = position.hears_leader
        && matches!(timeout(patience, handle.read_barrier()).await, Ok(Ok(())));
    let question = Question { member: MemberId(member), committed: LogEnd { index, term_id } };
    let (has_entry, has_removal) = handle.inspect(|it| {
        (question.has_entry(&it.tables, it.applied), question.has_removal(&it.tables))
    });
    let (mut headers, json) = handle.peers.encode_own_report();
    for (name, holds) in [(QUORUM, has_quorum), (ENTRY, has_entry), (REMOVAL, has_removal)] {
        if holds {
            headers.insert(name, HeaderValue::from_static("true"));
        }
    }
    headers.insert(POSITION, to_header(&position.encode_to_vec()));
    (headers, json).into_response()
}

/// Gives an application to the consensus of the leader. Returns it if its sender is not at the peer URL of the member.
async fn take_application(handle: &MemberHandle, request: &HeaderMap) -> Option<Application> {
    let application = Application::decode(&from_header(request, APPLICATION)?[..]).ok()?;
    if !handle.leads() || application.cluster != handle.header().cluster_id {
        return None;
    }
    // The applicant waits a little longer for the response.
    let call_back = timeout(
        handle.config().timeouts.peer_dial,
        handle.peers.is_at_own_url(application.member_id(), request),
    );
    if call_back.await != Ok(true) {
        return Some(application);
    }
    // The core thread may have ended.
    let _ = handle.send(CoreInput::Consensus([ConsensusInput::Application(application)].into()));
    None
}

/// The response of a process that would bootstrap this cluster, or that has data and is no member.
pub(crate) fn without_member(sender: HeaderMap, without_data: Option<ClusterId>) -> Response {
    match without_data {
        Some(cluster) => (StatusCode::NO_CONTENT, sender, [(CLUSTER, format!("{:x}", cluster.0))])
            .into_response(),
        None => (StatusCode::GONE, sender).into_response(),
    }
}
