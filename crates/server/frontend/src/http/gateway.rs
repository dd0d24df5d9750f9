//! The JSON gateway: every call of the API as `POST /v3/…` with JSON, like that of etcd.
//!
//! ```text
//! {"key":"YQ=="} ─▶ from_json ─▶ gRPC messages ─▶ Services::call
//! {"kvs":[…]}    ◀── to_json ◀── gRPC messages ◀──────┘
//! ```
//!
//! It calls the gRPC services in the same process and on the same thread. So each call has the same checks and errors
//! as through gRPC, and a new call needs only a row in [`routes`]. Programs that send requests while they read the answer
//! use a [`websocket`].

mod from_json;
mod messages;
mod routes;

mod to_json;
pub(super) mod websocket;

use std::convert::Infallible;
use std::sync::Arc;

use admission::with_reservation;
use api::caller::{Connection, RequestNotes};
use api::limits::memory_budget::MemoryBudget;
use api::{Caller, header_names};
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use tonic::{Code, Status};

use super::answer::{AnswerMessages, grpc_headers};
use super::{JSON, clean_path};
use crate::grpc::Services;
use messages::{INLINE_BYTES_MAX, Messages, Requests};
use routes::Route;

/// etcd's answer to a client whose certificate names a user: etcd's gateway would act with its own certificate.
const CERTIFICATE_IGNORED: &str = "CommonName of client sending a request against gateway will be ignored and not used as expected";

/// A call of a gRPC service with requests and answers in JSON.
struct Call {
    services: Services,
    route: &'static Route,
    connection: Arc<Connection>,
    /// That of the connection, or of its tenant.
    memory: MemoryBudget,
    /// For the log of slow requests.
    notes: RequestNotes,
    /// The headers of the gRPC request.
    metadata: HeaderMap,
    /// A page of another site has sent it, with the certificate of the browser.
    ignores_certificate: bool,
}

/// Answers a request below `/v3/` or `/v3beta/`.
pub(super) async fn answer(services: Services, mut request: Request) -> Response {
    let caller: Option<Caller> = request.extensions_mut().remove();
    let Some(Caller { connection, notes, ignores_certificate, .. }) = caller else {
        return failure(&Status::internal("the connection of the request is unknown"));
    };
    let metadata = metadata(request.headers());
    let mut caller = Caller::new(Arc::clone(&connection), &metadata);
    let api = match services.cluster().route_when_known(&mut caller).await {
        Ok(api) => api,
        Err(error) => return failure(&error.into()),
    };
    if api.is_auth_enabled() && connection.certificate.is_some() {
        return (StatusCode::BAD_REQUEST, CERTIFICATE_IGNORED).into_response();
    }
    let Some(route) = routes::find(request.uri().path()) else {
        let redirect = clean_path::redirect(request.uri());
        return redirect.unwrap_or_else(|| failure(&Status::not_found("Not Found")));
    };
    let call = Call {
        services,
        route,
        connection,
        memory: caller.memory().clone(),
        notes,
        metadata,
        ignores_certificate,
    };
    if websocket::is_wanted(request.headers()) {
        return websocket::accept(call, request);
    }
    if request.method() != Method::POST {
        return failure(&Status::unimplemented("Method Not Allowed"));
    }
    let requests = match call.receive(request.into_body()).await {
        Ok(requests) => requests,
        Err(status) => return failure(&status),
    };
    let messages = call.send(requests).await;
    if route.is_stream { stream(messages).await } else { single(messages).await }
}

impl Call {
    /// Reads the request in this body. If the call takes several, they are read while it runs.
    ///
    /// # Errors
    /// The request is no JSON of this call, or too large.
    async fn receive(&self, body: Body) -> Result<Requests, Status> {
        let reservation = self.memory.take()?;
        let bytes_max = self.services.request_bytes_max();
        self.services
            .receive(Requests::new(self.route, body, bytes_max, reservation).prepare())
            .await?
    }

    /// Sends the requests, and returns the messages of the answer.
    async fn send(self, requests: Requests) -> Messages {
        let Call { services, route, connection, notes, metadata, ignores_certificate, .. } = self;
        // The token may be in the metadata.
        let mut caller = Caller { notes, ..Caller::new(connection, &metadata) };
        caller.ignores_certificate |= ignores_certificate;
        let answer =
            AnswerMessages::request(&services, route.method, metadata, Body::new(requests), caller);
        Messages::new(route, answer.await)
    }
}

async fn single(mut messages: Messages) -> Response {
    match messages.next().await {
        Some(Ok(json)) if json.len() <= INLINE_BYTES_MAX => {
            // It counts as memory until the HTTP library has written it.
            ([(header::CONTENT_TYPE, JSON)], with_reservation(json.into(), messages))
                .into_response()
        }
        Some(Ok(json)) => {
            let parts = futures_util::stream::iter([Ok::<_, Infallible>(with_reservation(
                json.into(),
                messages,
            ))]);
            ([(header::CONTENT_TYPE, JSON)], Body::from_stream(parts)).into_response()
        }
        Some(Err(status)) => failure(&status),
        None => failure(&Status::internal("the answer has no message")),
    }
}

/// Sends each message as a line. The first one decides about the status.
async fn stream(mut messages: Messages) -> Response {
    let first = messages.next().await;
    let status = match &first {
        Some(Err(status)) => http_status(status.code()),
        _ => StatusCode::OK,
    };
    let first = first.map(|first| streamed(&first));
    let lines = futures_util::stream::unfold((first, messages), async |(first, mut messages)| {
        let mut line = match first {
            None => streamed(&messages.next().await?),
            Some(first) => first,
        };
        line.push('\n');
        Some((Ok::<_, Infallible>(Bytes::from(line)), (None, messages)))
    });
    (status, [(header::CONTENT_TYPE, JSON), super::answer::UNBUFFERED], Body::from_stream(lines))
        .into_response()
}

/// A message of a stream, or the error that ends it.
fn streamed(message: &Result<String, Status>) -> String {
    match message {
        Ok(json) => format!("{{\"result\":{json}}}"),
        Err(status) => format!("{{\"error\":{}}}", error_json(status)),
    }
}

/// The headers of the gRPC request: tokens, and metadata with the prefix that the gateway of etcd removes.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = grpc_headers();
    for (name, value) in headers {
        let name = match name.as_str().strip_prefix("grpc-metadata-") {
            Some(name) => name.parse().ok(),
            None if name == header::AUTHORIZATION || name == "grpc-timeout" => Some(name.clone()),
            None => (name == header_names::KEYSPACE).then(|| name.clone()),
        };
        match name {
            // All of them, so that none overrides another.
            Some(name) if name == header_names::KEYSPACE => {
                metadata.append(name, value.clone());
            }
            Some(name) => drop(metadata.insert(name, value.clone())),
            None => {}
        }
    }
    metadata
}

fn error_json(status: &Status) -> serde_json::Value {
    serde_json::json!({ "code": status.code() as i32, "message": status.message() })
}

/// The status of HTTP for a code of gRPC.
pub(super) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).expect("a number of three digits"),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

fn failure(status: &Status) -> Response {
    let code = http_status(status.code());
    let body = error_json(status).to_string();
    let mut response = (code, [(header::CONTENT_TYPE, JSON)], body).into_response();
    if code == StatusCode::UNAUTHORIZED
        && let Ok(text) = HeaderValue::from_str(status.message())
    {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, text);
    }
    response
}

#[cfg(test)]
mod tests;
