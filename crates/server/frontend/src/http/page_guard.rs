//! Keeps the web pages of other sites away. A browser sends their requests from the machine and the
//! network of its user, where a member may trust everybody.
//!
//! | request | passes if |
//! |---|---|
//! | from an origin in `--cors`; any request with `--cors='*'` | always |
//! | from another page | its `Origin` equals its `Host`, and that is a known host |
//! | a `GET` of a route that etcd lacks | its `Host` is a known host |
//! | any other | always |
//!
//! A browser sends no `Origin` with a `GET` that it takes to stay within a site, so only the `Host`
//! tells such a request from that of a program. See [`KnownHosts`]. etcd's routes show no keys in
//! response to a `GET`, so its clients and probes may use any name.
//!
//! The console has a guard of its own. This one adds no CORS headers.

use std::sync::Arc;

use api::caller::known_hosts::KnownHosts;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use config::Config;
use conventions::console::PROGRAM_HEADER;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

use super::gateway::websocket;
use super::{Origins, error, host, is_own_page};

const OTHER_ORIGIN: &str = "the origin of the page is not in --cors\n";
const UNKNOWN_HOST: &str = "use an IP address or TLS, or add this host name to --host-whitelist, \
                            as in '*,NAME'\n";

/// The routes that etcd has on its port for clients, each with the paths below it.
const ETCD_ROUTES: [&str; 9] = [
    "/v3",
    "/v3beta",
    "/version",
    "/health",
    "/livez",
    "/readyz",
    "/metrics",
    "/debug/vars",
    "/debug/pprof",
];

/// The beginning of all routes of the peer port that etcd lacks.
const OWN_PEER_ROUTES: &str = "/metastore/";

/// The guard of one kind of port.
#[derive(Clone, Debug)]
pub struct PageGuard {
    origins: Origins,
    hosts: KnownHosts,
    is_for_peers: bool,
}

/// An extension of a request that has passed, although a page of another site may read the
/// response.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnknownHost;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Pass,
    /// Other sites may not embed the response, as an image for example. Such a request has no
    /// `Origin`.
    PassWithoutEmbedding,
    PassWithoutKeys,
    RejectOrigin,
    RejectHost,
}

impl PageGuard {
    /// For the ports of clients, tenants and monitoring.
    pub fn for_clients(config: &Config) -> PageGuard {
        let origins = Origins(config.cors.clone().into());

        PageGuard { origins, hosts: KnownHosts::of(config), is_for_peers: false }
    }

    /// `--cors` does not open the peer port.
    pub fn for_peers(config: &Config) -> PageGuard {
        let origins = Origins(Arc::default());

        PageGuard { origins, hosts: KnownHosts::of(config), is_for_peers: true }
    }

    /// Guards the routes that `router` has now. Paths that do not exist keep their response.
    pub fn protect(&self, router: Router, has_tls: bool) -> Router {
        let check = move |State(guard): State<Arc<PageGuard>>, request: Request, next: Next| {
            respond(guard.judge(&request, has_tls), request, next)
        };

        router.route_layer(from_fn_with_state(Arc::new(self.clone()), check))
    }

    fn judge(&self, request: &Request, has_tls: bool) -> Verdict {
        let headers = request.headers();
        if self.origins.allowed(headers.get(header::ORIGIN)).is_some() {
            return Verdict::Pass;
        }

        let is_page = is_of_page(headers);
        if is_page && !is_own_page(request) {
            return Verdict::RejectOrigin;
        }

        let is_known = self.hosts.accepts(host(request).unwrap_or_default(), has_tls, headers)
            || !is_page && self.is_of_own_program(headers);
        let is_own_read = matches!(*request.method(), Method::GET | Method::HEAD)
            && !self.is_route_of_etcd(request.uri().path());

        match is_known {
            true if is_own_read => Verdict::PassWithoutEmbedding,
            true => Verdict::Pass,
            false if is_page || is_own_read => Verdict::RejectHost,
            false => Verdict::PassWithoutKeys,
        }
    }

    /// `metastorectl` uses the names of its endpoints, and members those of the membership, which
    /// no flag of this member needs to have. Members send no `User-Agent`, and browsers always do.
    fn is_of_own_program(&self, headers: &HeaderMap) -> bool {
        match self.is_for_peers {
            true => !headers.contains_key(header::USER_AGENT),
            false => headers.contains_key(PROGRAM_HEADER),
        }
    }

    fn is_route_of_etcd(&self, path: &str) -> bool {
        if self.is_for_peers {
            return !path.starts_with(OWN_PEER_ROUTES);
        }

        let mut rests = ETCD_ROUTES.iter().filter_map(|route| path.strip_prefix(route));
        rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Many WebSocket libraries and some probes send an `Origin` too. A page can choose neither the
/// form of that header nor the `User-Agent` of a WebSocket.
pub(super) fn is_of_page(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT);
    let is_browser = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));

    let origin = headers.get(header::ORIGIN).map(HeaderValue::as_bytes);
    let has_origin =
        origin.is_some_and(|it| it == b"null" || it.windows(3).any(|part| part == b"://"));

    has_origin && (is_browser || !websocket::is_wanted(headers))
}

async fn respond(verdict: Verdict, mut request: Request, next: Next) -> Response {
    match verdict {
        Verdict::RejectOrigin => return error(StatusCode::FORBIDDEN, OTHER_ORIGIN),
        Verdict::RejectHost => return error(StatusCode::MISDIRECTED_REQUEST, UNKNOWN_HOST),
        Verdict::PassWithoutKeys => _ = request.extensions_mut().insert(UnknownHost),
        Verdict::Pass | Verdict::PassWithoutEmbedding => {}
    }

    let mut response = next.run(request).await;
    if verdict == Verdict::PassWithoutEmbedding {
        let policy = HeaderValue::from_static("same-origin");
        response.headers_mut().insert("cross-origin-resource-policy", policy);
    }

    response
}

#[cfg(test)]
mod tests;
