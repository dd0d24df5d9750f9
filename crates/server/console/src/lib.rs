//! The web console: pages that are rendered on the server from calls of [`api`], with the rights of the visitor.
//!
//! ```text
//! request ─▶ guard ─▶ Visit: caller, keyspace, parameters, language ─▶ a page ─▶ api
//!            host, origin                                               └▶ Html or Problem ─▶ layout
//! ```
//!
//! | folder | job |
//! |---|---|
//! | `pages` | one file for each page, and the parts that they share |
//! | `session` | the guard, the visit and its cookies |
//! | `formats` | keys and values as text |
//!
//! `maud` escapes all text. `GET` changes nothing. All URLs are relative, because a proxy may serve the console under any path.
//! The modules in `assets` only keep pages live, draw charts, sort tables, and add keyboard
//! shortcuts.

mod assets;
mod formats;
mod pages;
mod problem;
mod root_redirect;
mod session;

use std::sync::Arc;

use api::ClusterApi;
use axum::Router;
use axum::extract::Request;
use axum::middleware::from_fn;
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use http::Method;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use problem::{Problem, Result};
use session::arrival::Arrival;
use session::guard::{self, Sender};
use session::local_sessions::LocalSessions;
use session::visit::Visit;

/// How the requests of a router arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Plain,
    Tls,
}

/// The console of a member, for all its listeners.
pub struct Console {
    cluster: Arc<ClusterApi>,
    /// Ends the streams of the watch page.
    stopping: CancellationToken,
    started: Instant,
    local_sessions: LocalSessions,
}

impl Console {
    pub fn new(cluster: Arc<ClusterApi>, stopping: CancellationToken) -> Arc<Console> {
        let (started, local_sessions) = (Instant::now(), LocalSessions::default());
        Arc::new(Console { cluster, stopping, started, local_sessions })
    }

    /// The paths under `/ui`, if the console is on.
    pub fn router(self: &Arc<Console>, transport: Transport) -> Router {
        if self.is_off() {
            return Router::new();
        }
        let console = Arc::clone(self);
        let handler = any(async move |request: Request| {
            let mut response = respond(console, transport, request).await;
            guard::add_headers(response.headers_mut());
            response
        });
        Router::new()
            .route("/ui", handler.clone())
            .route("/ui/", handler.clone())
            .route("/ui/{*page}", handler)
    }

    /// The same routes, except that a browser gets from `/` to the console, if that is on.
    pub fn redirect_root(&self, routes: Router) -> Router {
        if self.is_off() { routes } else { routes.layer(from_fn(root_redirect::redirect)) }
    }

    fn is_off(&self) -> bool {
        guard::Access::of(&self.cluster.config()) == guard::Access::Off
    }
}

async fn respond(console: Arc<Console>, transport: Transport, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let arrival = Arrival::of(transport, &head);
    let sender = match guard::check_sender(&console.cluster.config(), &arrival, &head) {
        Ok(sender) => sender,
        Err(refusal) => return refusal.into_response(),
    };
    if let Some(asset) = assets::find(&head.uri, &head.headers) {
        return asset;
    }
    let mut visit = Visit::new(console, arrival, &head);
    let response = async {
        visit.enter().await?;
        if head.method == Method::POST {
            visit.read_form(body).await?;
        }
        if sender == Sender::NeedsProof {
            visit.check_proof()?;
        }
        page(&visit, &head.method).await
    };
    let response = response.await;
    let mut response = response.unwrap_or_else(|problem| pages::error_page::page(&visit, &problem));
    visit.set_cookies(response.headers_mut());
    response
}

async fn page(visit: &Visit, method: &Method) -> Result<Response> {
    if visit.api.is_learner() {
        let why = visit.t(
            "This member is a learner. Open the console of another member.",
            "此成员是学习者。请打开其他成员的控制台。",
        );
        return Err(Problem::refused(why));
    }
    match (method.as_str(), visit.page.as_str()) {
        ("GET", "login") => return Ok(pages::login::form(visit, None)),
        ("POST", "login") => return pages::login::log_in(visit).await,
        ("POST", "logout") => return Ok(pages::login::log_out(visit).await),
        // This one keeps the text of a visitor whose login has ended.
        ("POST", "edit") => return Ok(pages::edit::submit(visit).await),
        _ => visit.api.check_identity(&visit.caller).await?,
    }
    match (method.as_str(), visit.page.as_str()) {
        ("GET", "") => pages::overview::page(visit).await,
        ("GET", "keys") => pages::keys::page(visit).await,
        ("GET", "key") => pages::key::page(visit).await,
        ("GET", "edit") => pages::edit::page(visit).await,
        ("GET", "changes") => pages::changes::page(visit).await,
        ("GET", "history") => pages::history::page(visit).await,
        ("GET", "restore") => pages::restore::page(visit).await,
        ("POST", "restore") => pages::restore::submit(visit).await,
        ("GET", "export") => pages::download::export(visit).await,
        ("GET", "value") => pages::download::value(visit).await,
        ("POST", "snapshot") => pages::download::snapshot(visit).await,
        ("GET", "watch") => Ok(pages::watch::page(visit).await),
        ("GET", "events") => pages::watch::events(visit).await,
        ("GET", "leases") => pages::leases::list(visit).await,
        ("GET", "lease") => pages::leases::show(visit).await,
        ("GET", "clients") => pages::clients::page(visit).await,
        ("GET", "users") => pages::users::page(visit).await,
        ("GET", "keyspaces") => pages::keyspaces::page(visit).await,
        ("GET", "operations") => pages::operations::page(visit).await,
        ("GET", "manual") => pages::manual::page(visit),
        ("GET", "confirm") => pages::confirm::page(visit).await,
        ("POST", "confirm") => pages::confirm::submit(visit).await,
        _ => Err(Problem::not_found(visit.t("There is no such page.", "没有这个页面。"))),
    }
}
