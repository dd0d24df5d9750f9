//! Gives a handler of HTTP the calls in the keyspace of its request.

use std::sync::Arc;

use api::{Api, Caller, EtcdError};
use axum::extract::FromRequestParts;
use axum::response::Response;
use http::StatusCode;
use http::request::Parts;

use super::error;
use super::gateway::http_status;

pub(super) struct KeyspaceApi(pub(super) Arc<Api>);

/// The same for a path about the whole member, which tenants do not have.
pub(super) struct DefaultApi(pub(super) Arc<Api>);

impl FromRequestParts<Arc<Api>> for KeyspaceApi {
    type Rejection = Response;

    async fn from_request_parts(
        parts: &mut Parts,
        api: &Arc<Api>,
    ) -> Result<KeyspaceApi, Response> {
        let unknown = || {
            error(StatusCode::INTERNAL_SERVER_ERROR, "the connection of the request is unknown\n")
        };
        let caller = parts.extensions.get_mut::<Caller>().ok_or_else(unknown)?;
        api.route_when_known(caller).await.map(KeyspaceApi).map_err(refuse)
    }
}

impl FromRequestParts<Arc<Api>> for DefaultApi {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<DefaultApi, Response> {
        let KeyspaceApi(api) = KeyspaceApi::from_request_parts(parts, api).await?;
        let is_default = api.keyspace().is_default();
        is_default.then_some(DefaultApi(api)).ok_or_else(|| refuse(EtcdError::PermissionDenied))
    }
}

pub(super) fn refuse(refusal: EtcdError) -> Response {
    let (code, text) = refusal.row();
    error(http_status(code), format!("{text}\n"))
}
