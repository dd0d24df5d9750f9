//! The call `Recover` on the peer port, where a peer certificate can prove who asks.

use std::sync::{Arc, OnceLock};

use api::Caller;
use api::caller::Connection;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Router};
use http::StatusCode;
use metastore_proto::calls::Method;
use tls::MemberCertificate;

use super::boxed_handler::boxed;
use crate::grpc::{RequestBody, Services};

/// The peer port serves before the `services` exist.
pub fn recovery(services: Arc<OnceLock<Services>>) -> Router {
    let handler = boxed(move |caller, request| recover(services, caller, request));
    Router::new().route(Method::Recover.path(), post(handler))
}

async fn recover(
    services: Arc<OnceLock<Services>>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Response {
    let Some(services) = services.get() else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    let Connection { remote_address, way_in, memory, .. } = &*caller.connection;
    let has_certificate =
        way_in.common_name.is_some() || request.extensions().get::<MemberCertificate>().is_some();
    // The name in a peer certificate is neither a user nor a way to a keyspace.
    let connection = Connection::new(*remote_address, None, memory.clone())
        .with_peer_certificate(has_certificate);
    let caller = Caller::new(Arc::new(connection), request.headers());
    let request = request.map(RequestBody::Handler);
    services.call(Some(Method::Recover), request, caller).await.map(Body::new)
}
