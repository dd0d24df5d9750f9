//! Redirects a path with doubled slashes or dots to its clean form, as etcd does. Clients send
//! such paths if their base URL ends with a slash.

use axum::response::{IntoResponse as _, Redirect, Response};
use http::Uri;

/// The first parts of etcd's paths. Other paths contain keys, in which every slash counts.
const ROOTS: [&str; 8] =
    ["v3", "v3beta", "health", "livez", "readyz", "metrics", "version", "debug"];

/// The response to a request that no route has taken, if its path is not clean.
pub(super) fn redirect(uri: &Uri) -> Option<Response> {
    let path = cleaned(uri.path())?;
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();

    Some(Redirect::temporary(&(path + &query)).into_response())
}

fn cleaned(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }

    let end = if path.ends_with('/') { "/" } else { "" };
    let clean = format!("/{}{end}", parts.join("/"));
    (clean != path && ROOTS.contains(parts.first()?)).then_some(clean)
}

#[test]
fn only_the_paths_of_etcd_are_cleaned() {
    for path in ["//v3/kv/put", "/v3//kv///put", "/v3/./kv/x/../put"] {
        assert_eq!(cleaned(path).as_deref(), Some("/v3/kv/put"), "{path}");
    }
    for path in ["/v3/kv/put", "/v3/kv/put/", "//kv/a//b", "//example.com", "//"] {
        assert_eq!(cleaned(path), None, "{path}");
    }
}
