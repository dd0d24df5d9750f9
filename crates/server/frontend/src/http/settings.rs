//! Shows and changes settings of the running member. With authentication, the caller needs the role root.
//!
//! ```text
//! GET  /config                          all settings as a configuration file, without secrets
//! POST /config/reload                   {"changed":["max-leases"],"refused":{"data-dir":"the data is opened with it"}}
//! PUT  /config/log-level  warn          ok
//! ```

use std::sync::Arc;

use api::{Caller, ClusterApi, ReloadError};
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{post, put};
use axum::{Extension, Router};
use config::LogLevels;
use http::{StatusCode, header};

use super::boxed_handler::boxed;
use super::keyspace_api::{RoutedApi, refuse};
use super::{JSON, TEXT, error, get};

/// Bytes of the levels in a request to change them: some hundred modules.
const LOG_LEVELS_BYTES_MAX: usize = 16 << 10;

pub(super) fn routes() -> Router<Arc<ClusterApi>> {
    Router::new()
        .route("/config", get(show))
        .route("/config/reload", post(boxed(reload)))
        .route("/config/log-level", put(boxed(set_log_levels)))
}

async fn show(
    State(cluster): State<Arc<ClusterApi>>,
    RoutedApi(api): RoutedApi,
    Extension(caller): Extension<Caller>,
) -> Response {
    match cluster.show_settings(&api, &caller).await {
        Ok(settings) => ([(header::CONTENT_TYPE, TEXT)], settings).into_response(),
        Err(error) => refuse(error),
    }
}

async fn reload(
    State(cluster): State<Arc<ClusterApi>>,
    RoutedApi(api): RoutedApi,
    Extension(caller): Extension<Caller>,
) -> Response {
    match cluster.reload(&api, &caller).await {
        Ok(changes) => {
            let json = serde_json::to_string(&changes).expect("all keys are text");
            ([(header::CONTENT_TYPE, JSON)], json + "\n").into_response()
        }
        Err(ReloadError::Refused(error)) => refuse(error),
        Err(ReloadError::Invalid(why)) => error(StatusCode::BAD_REQUEST, why + "\n"),
    }
}

async fn set_log_levels(
    State(cluster): State<Arc<ClusterApi>>,
    RoutedApi(api): RoutedApi,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> Response {
    let text = to_bytes(body, LOG_LEVELS_BYTES_MAX).await.unwrap_or_default();
    let levels = std::str::from_utf8(&text).ok().and_then(|text| LogLevels::parse(text.trim()));
    let Some(levels) = levels else {
        return error(StatusCode::BAD_REQUEST, "send levels as in --log-level, such as info\n");
    };
    match cluster.set_log_levels(&api, &caller, &levels).await {
        Ok(()) => ([(header::CONTENT_TYPE, TEXT)], "ok\n").into_response(),
        Err(error) => refuse(error),
    }
}
