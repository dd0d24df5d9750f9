//! Rejects parameters in the body of a request that has no use for a body.
//!
//! `curl -d ttl=3600` looks as if it worked, and the lock would end after a minute.

use axum::extract::Request;
use http::Method;

use super::Problem;
use super::calls::Calls;
use super::keys::value;

pub(super) async fn check(calls: &Calls, request: Request) -> Result<Request, Problem> {
    if uses_body(&request) {
        return Ok(request);
    }

    let (head, body) = request.into_parts();
    if !http_body::Body::is_end_stream(&body) && !is_blank(&value(calls, body).await?.0) {
        let detail = "this request takes no body: write its parameters after a ? in the URL";
        return Err(Problem::invalid(detail));
    }
    Ok(Request::from_parts(head, axum::body::Body::empty()))
}

/// These read it as a value, a batch or settings.
fn uses_body(request: &Request) -> bool {
    let path = request.uri().path();
    matches!(*request.method(), Method::PUT | Method::POST)
        && ["/kv/", "/batch/", "/keyspaces/"].iter().any(|prefix| path.starts_with(prefix))
}

/// Libraries send JSON without content when a program names no body.
fn is_blank(body: &[u8]) -> bool {
    let Ok(body) = conventions::text_file::decode(body) else { return false };
    let body = body.trim();

    let in_braces = body.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    body == "null" || in_braces.unwrap_or(body).trim().is_empty()
}
