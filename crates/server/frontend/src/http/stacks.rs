//! `/debug/pprof/`, with `--enable-pprof`. With authentication, the caller needs the role root.
//!
//! ```text
//! GET /debug/pprof/goroutine?debug=1    the stacks of all threads, as a text
//! GET /debug/pprof/…                    501: the other profiles are those of Go's runtime
//! ```

use std::sync::Arc;

use api::{Caller, ClusterApi};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use http::{StatusCode, Uri, header};

use super::keyspace_api::RoutedApi;
use super::keyspace_api::refuse;
use super::{TEXT, error, get};

pub(super) fn routes(is_enabled: bool) -> Router<Arc<ClusterApi>> {
    if !is_enabled {
        return Router::new();
    }
    Router::new()
        .route("/debug/pprof/goroutine", get(stacks))
        .route("/debug/pprof/", get(no_profile))
        .route("/debug/pprof/{profile}", get(no_profile))
}

async fn stacks(
    State(cluster): State<Arc<ClusterApi>>,
    RoutedApi(api): RoutedApi,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Response {
    // Without `debug`, a profiler expects Go's binary format. It would stop the threads again and again for nothing.
    if !matches!(uri.query(), Some("debug=1" | "debug=2")) {
        return no_profile().await;
    }
    match cluster.stacks(&api, &caller).await {
        Ok(stacks) => ([(header::CONTENT_TYPE, TEXT)], stacks).into_response(),
        Err(error) => refuse(error),
    }
}

async fn no_profile() -> Response {
    let text = "MetaStore has only /debug/pprof/goroutine?debug=1, with the stacks of its threads. \
                `perf record -p PID` measures processor time, and /metrics shows the memory by owner.\n";
    error(StatusCode::NOT_IMPLEMENTED, text)
}
