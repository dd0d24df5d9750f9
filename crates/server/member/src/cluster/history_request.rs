//! Tells a member of an older release whether the cluster has an entry. Later ones [ask about their place](super::place_request).
//!
//! ```text
//! GET …/history/INDEX/TERM_ID    ─▶ 204 if the responder has applied that entry, and has a quorum
//! ```
//!
//! The request names no cluster: only one history has the random id of the term.

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;

use http::StatusCode;
use replication::wal::LogEnd;

use crate::handle::MemberHandle;
use crate::peer::PATH;

pub(crate) fn router(handle: MemberHandle) -> Router {
    Router::new()
        .route(&format!("{PATH}/history/{{index}}/{{term_id}}"), get(respond))
        .with_state(handle)
}

async fn respond(
    State(handle): State<MemberHandle>,
    Path((index, term_id)): Path<(u64, u64)>,
) -> StatusCode {
    let end = LogEnd { index, term_id };
    let has_entry = handle.inspect(|it| end.is_within(&it.tables.terms, it.applied));
    match has_entry && handle.read_barrier().await.is_ok() {
        true => StatusCode::NO_CONTENT,
        false => StatusCode::CONFLICT,
    }
}
