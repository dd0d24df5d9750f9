//! The probes of a process that waits for the takeover of etcd's data, for a place in its cluster, or for its admission. It is alive, and not ready.
//!
//! ```text
//! GET /readyz                    503  [-]takeover failed: waiting until MetaStore has replaced etcd on 2 of 3 voting members: …
//! GET /readyz?exclude=takeover   200  once the next member may be swapped: a rolling update waits for that
//! ```

use std::sync::Arc;

use api::RepairFinding;
pub use axum::Router;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse as _, Response};
use config::Config;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode, Uri};
use member::status::NodeStatus;
use metastore_proto::calls::Method;
use replication::repair::{RepairStatus, Wait};
use state::MemberId;

use super::boxed_handler::boxed;
use super::health::{Query, health_response};
use super::{JSON, error, get, metrics, variables, version_json};

/// What the process does, or waits for.
pub struct Activity {
    pub text: String,
    /// Whether it is ready if its check is excluded.
    pub lets_others_follow: bool,
    /// Set if its member has run before, and waits for its admission.
    pub repair: Option<RepairStatus>,
    pub member: Option<MemberId>,
    /// Whether it waits until somebody corrects the settings of a member.
    pub needs_other_settings: bool,
}

/// The only check of `/readyz`.
#[derive(Clone)]
struct Check {
    name: &'static str,
    config: Arc<Config>,
    activity: Arc<dyn Fn() -> Activity + Send + Sync>,
}

/// The endpoints of the ports for clients and monitoring. `name` is that of the check.
pub fn router(
    name: &'static str,
    config: &Config,
    activity: impl Fn() -> Activity + Send + Sync + 'static,
) -> Router {
    routes(Check { name, config: Arc::new(config.clone()), activity: Arc::new(activity) })
}

/// Has no type parameter, so that the crates of the callers do not compile the handlers.
fn routes(check: Check) -> Router {
    Router::new()
        .route("/livez", get(async || ok()))
        .route("/livez/serializable_read", get(async || ok()))
        .route("/readyz", get(ready))
        .route("/health", get(health))
        .route("/readyz/serializable_read", get(local_check))
        .route("/readyz/data_corruption", get(local_check))
        .route("/metrics", get(show_metrics))
        .route("/debug/vars", get(show_variables))
        .route("/debug/flight-recorder", get(async || metrics::flight_record()))
        .route("/debug/repairs", get(findings))
        .fallback(boxed(unavailable))
        .with_state(check)
        .merge(version_router())
}

/// Also for the ports of the members.
pub fn version_router() -> Router {
    Router::new().route("/version", get(async || version_json(None)))
}

/// A member that waits for a repair fails only the checks that need its cluster.
async fn local_check(State(check): State<Check>) -> Response {
    if (check.activity)().repair.is_some() { ok() } else { not_ready(&check) }
}

async fn ready(State(check): State<Check>, RawQuery(query): RawQuery) -> Response {
    let excluded = Query(query.unwrap_or_default()).values("exclude");
    let (activity, is_excluded) =
        ((check.activity)(), |name: &str| excluded.iter().any(|it| it == name));
    let is_ready = is_excluded(check.name) && activity.lets_others_follow
        || activity.repair.is_some()
            && ["repair", "linearizable_read"].into_iter().all(is_excluded);
    if is_ready { ok() } else { not_ready(&check) }
}

/// With `serializable`, older manifests use it as their liveness probe.
async fn health(State(check): State<Check>, RawQuery(query): RawQuery) -> Response {
    let is_liveness = Query(query.unwrap_or_default()).is_serializable();
    let Activity { text, repair, .. } = (check.activity)();
    let reason = if repair.is_some() { format!("REPAIR: {text}") } else { text };
    health_response((!is_liveness).then_some(reason))
}

async fn show_metrics(State(check): State<Check>) -> Response {
    let Activity { repair, member, .. } = (check.activity)();
    metrics::while_waiting(api::gauges_while_waiting(
        &check.config,
        repair.unwrap_or_default(),
        member,
    ))
}

async fn show_variables(State(check): State<Check>) -> Response {
    match (check.activity)().member {
        Some(member) => variables::response(member.0, &NodeStatus::default(), false),
        None => not_ready(&check),
    }
}

/// For `metastorectl explain`.
async fn findings(State(check): State<Check>) -> Response {
    let name = &check.config.name;
    let Activity { text, repair, needs_other_settings, .. } = (check.activity)();
    let finding = match repair {
        Some(status) => RepairFinding::of_wait(
            format!("{name} {status}"),
            status.wait.is_some_and(Wait::needs_person),
        ),
        None => RepairFinding::of_wait(format!("{name}: {text}"), needs_other_settings),
    };
    ([(CONTENT_TYPE, JSON)], format!("{}\n", serde_json::json!([finding]))).into_response()
}

/// Some gRPC clients send their call without waiting for the connection.
async fn unavailable(State(check): State<Check>, uri: Uri, headers: HeaderMap) -> Response {
    let kind = headers.get(CONTENT_TYPE).map_or(&[][..], |kind| kind.as_bytes());
    if !kind.starts_with(b"application/grpc") {
        // The gateway of a member without a leader responds like this.
        let is_call = uri.path().starts_with("/v3/") && (check.activity)().repair.is_some();
        return if is_call {
            error(StatusCode::SERVICE_UNAVAILABLE, "etcdserver: no leader\n")
        } else {
            not_ready(&check)
        };
    }
    let Activity { text, repair, .. } = (check.activity)();
    let status = match repair.is_some() && uri.path() == Method::Recover.path() {
        true => tonic::Status::failed_precondition(member::startup::USE_OTHER_MEMBER),
        false => tonic::Status::unavailable(text),
    };

    // `Unavailable` alone leaves open whether a write has had its effect.
    let mut response: Response = crate::grpc::status::response(&status);
    response.headers_mut().insert("x-metastore-waiting", http::HeaderValue::from_static("true"));
    response
}

fn ok() -> Response {
    error(StatusCode::OK, "ok\n")
}

fn not_ready(check: &Check) -> Response {
    let Activity { text, repair, .. } = (check.activity)();
    let line =
        format!("[-]{} failed: {text}\n", if repair.is_some() { "repair" } else { check.name });
    error(StatusCode::SERVICE_UNAVAILABLE, line)
}
