//! Keys, leases, locks and members for people and scripts: plain HTTP, without messages and encodings.
//!
//! ```text
//! curl -X PUT localhost:2379/kv/greeting -d hello      ETag: "2"
//! curl localhost:2379/kv/greeting                      hello
//! curl localhost:2379/kv/?prefix                       {"revision":2,"items":[{"key":"greeting",…}]}
//! ```
//!
//! It is an adapter before the gRPC services, in the same process and on the same thread, like the JSON
//! [`gateway`](super::gateway). So each request has the same checks and limits as through gRPC.
//!
//! `docs/rest.md` explains all paths, and `openapi.json` describes them for programs.

mod batch;
mod calls;
mod items;
mod keys;
mod keyspaces;
mod leases;
mod locks;
mod members;
mod parameters;
mod problem;
mod queue;
mod unused_body;
mod watch;

use std::sync::Arc;

use api::{Caller, ClusterApi};
use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use config::{Config, RestAccess};
use http::{StatusCode, header};
use metastore_proto::etcdserverpb as pb;
use tonic::Status;

use super::JSON;
use super::boxed_handler::boxed;
use crate::grpc::Services;
use calls::Calls;
use problem::Problem;

/// The answer to a request of this API.
type Answer = Result<Response, Problem>;

/// Who may use this API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Allowed,
    /// As long as the member has no users, whose permissions would be needed.
    WithoutUsers,
    Refused,
}

/// The paths of this API.
pub(super) fn routes(services: &Services, config: &Config) -> Router<Arc<ClusterApi>> {
    let needs_certificates = config.client_tls.requires_certificates();
    let access = match config.rest {
        RestAccess::Off => return Router::new(),
        RestAccess::Auto if needs_certificates => Access::Refused,
        RestAccess::Auto => Access::WithoutUsers,
        RestAccess::On => Access::Allowed,
    };
    /// The handler of a path.
    macro_rules! to {
        ($handler:path) => {{
            let services = services.clone();
            boxed(async move |request: Request| match open(services, access, request).await {
                Ok((calls, request)) => $handler(calls, request).await.into_response(),
                Err(problem) => problem.into_response(),
            })
        }};
    }
    Router::new()
        .route("/kv/", any(to!(keys::answer)))
        .route("/kv/{*key}", any(to!(keys::answer)))
        .route("/leases", get(to!(leases::list)).post(to!(leases::grant)))
        .route(
            "/leases/{id}",
            get(to!(leases::show)).put(to!(leases::renew)).delete(to!(leases::revoke)),
        )
        .route("/locks/{*name}", post(to!(locks::lock)).delete(to!(locks::unlock)))
        .route("/batch/{operation}", post(to!(batch::answer)))
        .route("/keyspaces", get(to!(keyspaces::list)))
        .route(
            "/keyspaces/{name}",
            get(to!(keyspaces::show))
                .post(to!(keyspaces::create))
                .put(to!(keyspaces::update))
                .delete(to!(keyspaces::delete)),
        )
        .route("/members", get(to!(members::list)))
        .route("/status", get(to!(members::status)))
        .route("/openapi.json", get(boxed(async || description())))
        .method_not_allowed_fallback(boxed(async || {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "the header Allow lists the methods")
        }))
}

/// The document that describes the paths for programs.
const DESCRIPTION: &str = include_str!("rest/openapi.json");

fn description() -> Response {
    ([(header::CONTENT_TYPE, JSON)], DESCRIPTION).into_response()
}

/// Finds out who makes the request, and whether this API is on.
async fn open(
    services: Services,
    access: Access,
    mut request: Request,
) -> Result<(Calls, Request), Problem> {
    let caller: Option<Caller> = request.extensions_mut().remove();
    let mut caller =
        caller.ok_or_else(|| Problem::internal("the connection of the request is unknown"))?;
    let api = services.cluster().route_when_known(&mut caller).await.map_err(Status::from)?;
    if access == Access::Refused || (access == Access::WithoutUsers && api.is_secured()) {
        return Err(Problem::forbidden(
            "this member is secured: start it with --enable-rest=on to allow these requests",
        ));
    }
    let mut calls = Calls::new(services, caller);
    if let Some((name, password)) = parameters::basic_login(request.headers()) {
        let login = pb::AuthenticateRequest { name, password };
        let answer = calls.call(&login).await?;
        calls.set_token(&answer.token);
    }

    let request = unused_body::check(&calls, request).await?;
    Ok((calls, request))
}

#[cfg(test)]
mod tests;
