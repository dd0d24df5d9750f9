//! `GET /members` of the peer port: the report that members ask for at their startup, and on each connection.

use axum::response::{IntoResponse, Response};
use http::header::CONTENT_TYPE;
use member::handle::MemberHandle;

use super::JSON;

pub(super) fn list(member: &MemberHandle) -> Response {
    let (headers, json) = member.encode_own_report();
    ([(CONTENT_TYPE, JSON)], headers, json).into_response()
}
