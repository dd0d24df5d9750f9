//! The web console: pages that are rendered on the server from calls of [`api`], with the rights of the visitor.
//!
//! ```text
//! request ─▶ guard ─▶ Visit: caller, keyspace, parameters, language ─▶ a page ─▶ api
//!            host, origin                                               └▶ Markup or Problem ─▶ layout
//! ```
//!
//! | folder | job |
//! |---|---|
//! | `pages` | one file for each page, and the parts that they share |
//! | `session` | the guard, the visit and its cookies |
//! | `formats` | keys and values as text |
//!
//! `maud` escapes all text. `GET` changes nothing. The modules in `assets` only keep pages live, and add keyboard shortcuts.

mod assets;
mod formats;
mod pages;
mod problem;
mod session;

use std::sync::Arc;

use api::ClusterApi;
use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use http::Method;
use tokio_util::sync::CancellationToken;

use problem::{Problem, Result};
use session::visit::Visit;

/// How the requests of a router arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Plain,
    Tls,
}

/// The paths under `/ui`, if the console is on. `stopping` ends the streams of the watch page.
pub fn router(
    cluster: &Arc<ClusterApi>,
    transport: Transport,
    stopping: CancellationToken,
) -> Router {
    if session::guard::Access::of(&cluster.config()) == session::guard::Access::Off {
        return Router::new();
    }
    let cluster = Arc::clone(cluster);
    let handler = any(async move |request: Request| {
        let mut response = respond(cluster, transport, stopping, request).await;
        session::guard::add_headers(response.headers_mut());
        response
    });
    Router::new()
        .route("/ui", handler.clone())
        .route("/ui/", handler.clone())
        .route("/ui/{*page}", handler)
}

async fn respond(
    cluster: Arc<ClusterApi>,
    transport: Transport,
    stopping: CancellationToken,
    request: Request,
) -> Response {
    if let Err(refusal) = session::guard::check_sender(&cluster.config(), transport, &request) {
        return refusal.into_response();
    }
    if let Some(asset) = assets::find(request.uri().path(), request.headers()) {
        return asset;
    }
    let (head, body) = request.into_parts();
    let mut visit = Visit::new(cluster, transport, &head);
    let response = async {
        visit.enter().await?;
        if head.method == Method::POST {
            visit.read_form(body).await?;
        }
        page(&visit, &head.method, stopping).await
    };
    let response = response.await;
    let mut response = response.unwrap_or_else(|problem| pages::error_page::page(&visit, &problem));
    visit.keep_preferences(response.headers_mut());
    response
}

async fn page(visit: &Visit, method: &Method, stopping: CancellationToken) -> Result<Response> {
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
        ("POST", "logout") => return Ok(pages::login::log_out(visit)),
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
        ("GET", "watch") => Ok(pages::watch::page(visit)),
        ("GET", "events") => pages::watch::events(visit, stopping).await,
        ("GET", "leases") => pages::leases::list(visit).await,
        ("GET", "lease") => pages::leases::show(visit).await,
        ("GET", "users") => pages::users::page(visit).await,
        ("GET", "keyspaces") => pages::keyspaces::page(visit).await,
        ("GET", "operations") => pages::operations::page(visit).await,
        ("GET", "confirm") => pages::confirm::page(visit).await,
        ("POST", "confirm") => pages::confirm::submit(visit).await,
        _ => Err(Problem::not_found(visit.t("There is no such page.", "没有这个页面。"))),
    }
}
