//! Shows and changes settings of the running member. With authentication, the caller needs the role root.
//!
//! ```text
//! GET  /config                          all settings as a configuration file, without secrets
//! POST /config/reload                   {"changed":["max-leases"],"refused":{"data-dir":"the data is opened with it"}}
//! PUT  /config/log-level  warn          ok
//! ```

use std::sync::Arc;

use api::{Api, Caller, ReloadError};
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use axum::routing::{post, put};
use axum::{Extension, Router};
use config::LogLevels;
use http::{StatusCode, header};

use super::keyspace_api::{KeyspaceApi, refuse};
use super::{JSON, TEXT, error, get};

/// Bytes of the levels in a request to change them: some hundred modules.
const LOG_LEVELS_BYTES_MAX: usize = 16 << 10;

pub(super) fn routes() -> Router<Arc<Api>> {
    Router::new()
        .route("/config", get(show))
        .route("/config/reload", post(reload))
        .route("/config/log-level", put(set_log_levels))
}

async fn show(KeyspaceApi(api): KeyspaceApi, Extension(caller): Extension<Caller>) -> Response {
    match api.show_settings(&caller).await {
        Ok(settings) => ([(header::CONTENT_TYPE, TEXT)], settings).into_response(),
        Err(error) => refuse(error),
    }
}

async fn reload(KeyspaceApi(api): KeyspaceApi, Extension(caller): Extension<Caller>) -> Response {
    match api.reload(&caller).await {
        Ok(changes) => {
            let json = serde_json::to_string(&changes).expect("all keys are text");
            ([(header::CONTENT_TYPE, JSON)], json + "\n").into_response()
        }
        Err(ReloadError::Refused(error)) => refuse(error),
        Err(ReloadError::Invalid(why)) => error(StatusCode::BAD_REQUEST, why + "\n"),
    }
}

async fn set_log_levels(
    KeyspaceApi(api): KeyspaceApi,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> Response {
    let text = to_bytes(body, LOG_LEVELS_BYTES_MAX).await.unwrap_or_default();
    let levels = std::str::from_utf8(&text).ok().and_then(|text| LogLevels::parse(text.trim()));
    let Some(levels) = levels else {
        return error(StatusCode::BAD_REQUEST, "send levels as in --log-level, such as info\n");
    };
    match api.set_log_levels(&caller, &levels).await {
        Ok(()) => ([(header::CONTENT_TYPE, TEXT)], "ok\n").into_response(),
        Err(error) => refuse(error),
    }
}
