//! Gives a handler of HTTP the calls in the keyspace of its request.

use std::sync::Arc;

use api::{Caller, ClusterApi, EtcdError, KeyspaceApi};
use axum::extract::FromRequestParts;
use axum::response::Response;
use http::StatusCode;
use http::request::Parts;

use super::error;
use super::gateway::http_status;

pub(super) struct RoutedApi(pub(super) Arc<KeyspaceApi>);

/// The same for a path about the whole member, which tenants do not have.
pub(super) struct DefaultApi(pub(super) Arc<KeyspaceApi>);

impl FromRequestParts<Arc<ClusterApi>> for RoutedApi {
    type Rejection = Response;

    async fn from_request_parts(
        parts: &mut Parts,
        cluster: &Arc<ClusterApi>,
    ) -> Result<RoutedApi, Response> {
        let unknown = || {
            error(StatusCode::INTERNAL_SERVER_ERROR, "the connection of the request is unknown\n")
        };
        let caller = parts.extensions.get_mut::<Caller>().ok_or_else(unknown)?;
        cluster.route_when_known(caller).await.map(RoutedApi).map_err(refuse)
    }
}

impl FromRequestParts<Arc<ClusterApi>> for DefaultApi {
    type Rejection = Response;

    async fn from_request_parts(
        parts: &mut Parts,
        cluster: &Arc<ClusterApi>,
    ) -> Result<DefaultApi, Response> {
        let RoutedApi(api) = RoutedApi::from_request_parts(parts, cluster).await?;
        let is_default = api.keyspace().is_default();
        is_default.then_some(DefaultApi(api)).ok_or_else(|| refuse(EtcdError::PermissionDenied))
    }
}

pub(super) fn refuse(refusal: EtcdError) -> Response {
    let (code, text) = refusal.row();
    error(http_status(code), format!("{text}\n"))
}
