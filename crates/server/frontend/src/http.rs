//! The HTTP endpoints: version, health, metrics and the JSON gateway.
//!
//! ```text
//! GET /version                     {"etcdserver":…,"etcdcluster":…,"storage":…}
//! GET /health                      {"health":"true","reason":""}, or 503 and why
//! GET /livez, /readyz              ok, or 503 and which checks failed
//! GET /livez/CHECK, /readyz/CHECK  the same for one check
//! GET /metrics                     the metrics for Prometheus
//! GET /debug/flight-recorder       what the member did in the last minute: see `telemetry/flight`
//! GET /debug/metrics-baseline      the counters of a minute ago, for `metastorectl explain`
//! GET /debug/repairs               what was repaired, and what waits, for `metastorectl explain`
//! GET /debug/vars                  command line and state of raft: see `variables`
//! GET /debug/pprof/…               the stacks of its threads: see `stacks`
//! GET /revision/300                the newest revision 300 seconds ago, for everybody: `/metrics` shows the revision, too
//! GET /revision/ages/7,9           the milliseconds since these revisions, or null, as a JSON array
//! GET /members                     the list of members, on the peer port only
//! POST /v3/…                       every call of the API as JSON: see `gateway`
//! /kv/KEY, /leases, /locks, …      the REST API: see `rest`
//! /config, /config/…               settings of the running member: see `settings`
//! ```
//!
//! Version, health, metrics and the flight record are served while the member waits for its cluster. The rest waits with it.
//!
//! [`PageGuard`] keeps the web pages of other sites away from these routes.
//!
//! Every other path is `404 page not found`. Texts, content types and headers are etcd's: load
//! balancers and kubelets compare them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Caller, ClusterApi};
use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, any, on};
use config::ETCD_VERSION;
use http::header::{self, HeaderName};
use http::uri::Authority;
use http::{HeaderValue, Method, StatusCode, Uri};
use member::handle::MemberHandle;
use member::status::MEMBER_VERSION;

pub use self::own_clients::own_clients;
pub use self::page_guard::PageGuard;
pub use self::recovery::recovery;
use crate::grpc::Services;
use boxed_handler::{HandlerFuture, boxed};
use keyspace_api::RoutedApi;

mod answer;
mod boxed_handler;
mod clean_path;
mod gateway;
mod health;
mod keyspace_api;
mod members;
mod metrics;
pub mod next_protocol;
mod own_clients;
mod page_guard;
mod process;
mod recovery;
mod rest;
mod settings;
mod stacks;
mod variables;
pub mod waiting;

/// Election timeouts after startup during which probes of the client port wait for the member to become ready. An election
/// takes up to two.
const PROBE_WAIT_ELECTIONS: u32 = 3;

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The endpoints for clients. With `services`, the JSON gateway and the REST API are among them, if they are on.
pub fn router(cluster: Arc<ClusterApi>, origins: Origins, services: Option<Services>) -> Router {
    let rest = services.as_ref();
    let rest = rest.map_or_else(Router::new, |services| rest::routes(services, &cluster.config()));
    let gateway = services.filter(|_| cluster.config().json_gateway);
    let gateway = gateway.map_or_else(Router::new, |services| {
        let answer = boxed(move |request| gateway::answer(services.clone(), request));
        Router::new()
            .route("/v3/{*call}", any(answer.clone()))
            .route("/v3beta/{*call}", any(answer))
    });
    Router::new()
        .route("/revision/{seconds}", get(revision))
        .route("/revision/ages/{revisions}", get(revision_ages))
        .merge(settings::routes())
        .merge(stacks::routes(cluster.config().diagnosis.shows_stacks))
        .merge(gateway)
        .merge(rest)
        .route_layer(from_fn_with_state(Arc::clone(&cluster), after_start))
        .merge(probes(&cluster))
        .fallback(boxed(not_found))
        .layer(from_fn_with_state(origins, cross_origin))
        .with_state(cluster)
}

/// Version, health and metrics on a port for clients.
///
/// Scripts ask once after startup, and rely on etcd's client port to delay the response until the member is ready. So these
/// requests wait as well, but only for as long as startup with a quorum takes.
fn probes(cluster: &Arc<ClusterApi>) -> Router<Arc<ClusterApi>> {
    let deadline = Instant::now() + PROBE_WAIT_ELECTIONS * cluster.config().raft.election;
    let wait = move |State(cluster): State<Arc<ClusterApi>>, request: Request, next: Next| async move {
        // In any case the handler reports the state of the member.
        let _ = tokio::time::timeout_at(
            deadline.into(),
            cluster.default_keyspace().until_ready_or_fenced(),
        )
        .await;
        next.run(request).await
    };
    Router::new()
        .route("/version", get(version))
        .route("/debug/vars", get(variables::show))
        .merge(metrics::routes(metrics::Listener::Clients))
        .merge(health::routes())
        .route_layer(from_fn_with_state(Arc::clone(cluster), wait))
}

/// Delays a request that arrives while the member starts: its data, with its users and roles, may be old. The wait has a
/// limit, because the end of a connection goes unnoticed while the body is unread.
async fn after_start(
    State(cluster): State<Arc<ClusterApi>>,
    request: Request,
    next: Next,
) -> Response {
    match cluster.default_keyspace().until_ready_or_timeout().await {
        Ok(()) => {
            // Taken first: the data that the request reads is not older.
            let data_age = cluster
                .default_keyspace()
                .data_age_header()
                .map(|age| (api::header_names::DATA_AGE.clone(), age));
            let mut response = next.run(request).await;
            response.headers_mut().extend(data_age);
            response
        }
        Err(error) => keyspace_api::refuse(error),
    }
}

/// The endpoints of `--listen-metrics-urls`: metrics and health.
pub fn monitoring(cluster: Arc<ClusterApi>) -> Router {
    let metrics = metrics::routes(metrics::Listener::Monitoring);
    metrics.merge(health::routes()).fallback(boxed(not_found)).with_state(cluster)
}

/// The endpoints for other members.
pub fn peers(member: MemberHandle) -> Router {
    let members = get({
        let member = member.clone();
        async move || members::list(&member)
    });
    let version = get(async move || version_json(member.status().cluster_version.as_deref()));
    nothing().route("/version", version).route("/members", members)
}

/// The path of a request for a log line: without what a client has chosen, such as the key of `/kv/greeting`.
pub fn route(path: &str) -> &str {
    // After these, the gateway has the names of calls.
    if path.starts_with("/v3/") || path.starts_with("/v3beta/") {
        return path;
    }
    path.match_indices('/').nth(1).map_or(path, |(end, _)| &path[..end])
}

/// No endpoints, for listeners that serve only gRPC.
pub fn nothing() -> Router {
    Router::new().fallback(boxed(not_found))
}

async fn not_found(uri: Uri) -> Response {
    clean_path::redirect(&uri)
        .unwrap_or_else(|| error(StatusCode::NOT_FOUND, "404 page not found\n"))
}

/// A route for `GET` only. Other methods, also `HEAD`, are refused.
fn get<H, T, S>(handler: H) -> axum::routing::MethodRouter<S>
where
    H: axum::handler::Handler<T, S, Future = HandlerFuture>,
    T: 'static,
    S: Clone + Send + Sync + 'static,
{
    let refuse = boxed(method_not_allowed);
    // axum's own `get` would answer `HEAD` as well.
    on(MethodFilter::GET, boxed(handler)).head(refuse.clone()).fallback(refuse)
}

async fn method_not_allowed() -> Response {
    let allow = [(header::ALLOW, HeaderValue::from_static("GET"))];
    (allow, error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n")).into_response()
}

/// A plain text that browsers must not interpret as another type.
fn error(status: StatusCode, text: impl Into<Body>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, TEXT),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ];
    (status, headers, text.into()).into_response()
}

/// The origins whose web pages may send requests; `*` allows all.
#[derive(Clone, Debug)]
pub struct Origins(pub Arc<[String]>);

impl Origins {
    pub fn all() -> Origins {
        Origins(Arc::new(["*".to_owned()]))
    }

    /// The value of `Access-Control-Allow-Origin` for a page of this origin, if it is allowed.
    fn allowed(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        let is_listed = |wanted: &[u8]| self.0.iter().any(|listed| listed.as_bytes() == wanted);
        if is_listed(b"*") {
            return Some(HeaderValue::from_static("*"));
        }
        origin.filter(|origin| is_listed(origin.as_bytes())).cloned()
    }
}

/// The names by which requests may address this member; `*` allows all.
///
/// A web page can let its own name point to the address of a member, and so send requests that the browser believes to go
/// back to the page. They have the name of the page in their `Host` header.
#[derive(Clone, Debug)]
pub struct HostNames(pub Arc<[String]>);

impl HostNames {
    fn allow(&self, host: Option<&str>) -> bool {
        let host = host.and_then(|host| host.parse::<Authority>().ok());
        // etcd lists an IPv6 address without its brackets.
        let host = host.as_ref().map(|host| host.host().trim_matches(['[', ']']));
        let is_host = |name: &String| host == Some(name.trim_matches(['[', ']']));
        self.0.is_empty() || self.0.iter().any(|name| name == "*" || is_host(name))
    }

    /// Refuses requests for other names.
    pub fn protect(&self, router: Router) -> Router {
        let check = async |State(names): State<HostNames>, request: Request, next: Next| {
            if names.allow(host(&request)) {
                next.run(request).await
            } else {
                error(StatusCode::MISDIRECTED_REQUEST, "the host name is not in --host-whitelist\n")
            }
        };
        router.layer(from_fn_with_state(self.clone(), check))
    }
}

/// Adds the CORS headers, and answers preflight requests.
async fn cross_origin(
    State(origins): State<Origins>,
    mut request: Request,
    next: Next,
) -> Response {
    const HEADERS: [(HeaderName, HeaderValue); 2] = [
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            HeaderValue::from_static("accept, content-type, authorization"),
        ),
        (
            header::ACCESS_CONTROL_ALLOW_METHODS,
            HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
        ),
    ];
    /// Pages use the revisions of keys with the REST API. The list of the other paths is etcd's.
    const HEADERS_OF_KEYS: [(HeaderName, HeaderValue); 2] = [
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            HeaderValue::from_static(
                "accept, content-type, authorization, if-match, if-none-match, last-event-id",
            ),
        ),
        (
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            HeaderValue::from_static("etag, location, x-revision"),
        ),
    ];
    let has_keys = request.uri().path().starts_with("/kv/");
    let headers = request.headers();
    let allowed = origins.allowed(headers.get(header::ORIGIN));
    let mut response = if request.method() == Method::OPTIONS {
        StatusCode::OK.into_response()
    } else {
        // A browser adds the cookie, the certificate and the password of the user to the requests of any page, and `*` has chosen
        // none.
        let is_chosen = allowed.as_ref().is_some_and(|allowed| allowed != "*");
        if !is_chosen && page_guard::is_of_page(headers) && !is_own_page(&request) {
            request.headers_mut().remove(header::COOKIE);
            if request.headers().get(header::AUTHORIZATION).is_some_and(is_password) {
                request.headers_mut().remove(header::AUTHORIZATION);
            }
            if let Some(caller) = request.extensions_mut().get_mut::<Caller>() {
                caller.ignores_certificate = true;
            }
        }
        next.run(request).await
    };
    if let Some(origin) = allowed {
        response.headers_mut().extend(HEADERS);
        if has_keys {
            for (name, value) in HEADERS_OF_KEYS {
                response.headers_mut().insert(name, value);
            }
        }
        response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    response
}

/// Whether browsers store it for a site.
fn is_password(authorization: &HeaderValue) -> bool {
    authorization.as_bytes().starts_with(b"Basic ")
}

/// Whether the request comes from a page of this server, or from a program.
fn is_own_page(request: &Request) -> bool {
    let Some(origin) = request.headers().get(header::ORIGIN) else { return true };
    let Some((scheme, page)) = origin.to_str().ok().and_then(|it| it.split_once("://")) else {
        return false;
    };

    // An origin leaves out the default port, which a proxy may add to `Host`.
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let rest = host(request).and_then(|host| host.strip_prefix(page));
    rest.is_some_and(|rest| rest.is_empty() || rest == default_port)
}

/// The name and the port by which a request addresses this member.
fn host(request: &Request) -> Option<&str> {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());

    // With HTTP/2, the URI has it.
    host.or_else(|| request.uri().authority().map(Authority::as_str))
}

/// The newest revision this many seconds ago, or how far back this member knows it.
async fn revision(RoutedApi(api): RoutedApi, Path(seconds): Path<u32>) -> Response {
    let times = api.revision_times();
    let time = Instant::now().checked_sub(Duration::from_secs(seconds.into()));
    match time.and_then(|time| times.at(api.keyspace(), time)) {
        Some(revision) => ([(header::CONTENT_TYPE, TEXT)], revision.0.to_string()).into_response(),
        None => {
            let reach = times.reach(api.keyspace()).as_secs();
            error(
                StatusCode::NOT_FOUND,
                format!("this member knows only the last {reach} seconds\n"),
            )
        }
    }
}

async fn revision_ages(RoutedApi(api): RoutedApi, Path(list): Path<String>) -> Response {
    let age_ms = |text: &str| {
        let revision = Some(text.parse()?).filter(|it| *it <= api.header().revision);
        let time =
            revision.and_then(|it| api.revision_times().of(api.keyspace(), state::Revision(it)));
        Ok(time.map(|time| time.elapsed().as_millis()))
    };
    match list.split(',').map(age_ms).collect::<Result<Vec<_>, std::num::ParseIntError>>() {
        Ok(ages) => {
            ([(header::CONTENT_TYPE, JSON)], serde_json::json!(ages).to_string()).into_response()
        }
        Err(_) => {
            error(StatusCode::BAD_REQUEST, "name revisions, with commas in between\n".to_owned())
        }
    }
}

async fn version(State(cluster): State<Arc<ClusterApi>>) -> Response {
    version_json(cluster.default_keyspace().cluster_version().as_deref())
}

fn version_json(cluster: Option<&str>) -> Response {
    let storage = cluster.unwrap_or(MEMBER_VERSION);
    let cluster = cluster.unwrap_or("not_decided");
    let body = format!(
        r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{cluster}","storage":"{storage}"}}"#
    );
    ([(header::CONTENT_TYPE, JSON)], body).into_response()
}

#[cfg(test)]
mod tests;
