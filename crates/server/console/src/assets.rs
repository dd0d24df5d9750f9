//! The style sheet, the icon and the scripts, which are part of the binary.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, StatusCode, Uri, header};

use crate::session::guard;

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Name, content type and content.
const ASSETS: [(&str, &str, &str); 8] = [
    ("console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
    ("charts.js", SCRIPT, include_str!("../assets/charts.js")),
    ("console.js", SCRIPT, include_str!("../assets/console.js")),
    ("overview.js", SCRIPT, include_str!("../assets/overview.js")),
    ("slash.js", SCRIPT, include_str!("../assets/slash.js")),
    ("tables.js", SCRIPT, include_str!("../assets/tables.js")),
    ("watch.js", SCRIPT, include_str!("../assets/watch.js")),
];

pub(crate) fn find(uri: &Uri, request: &HeaderMap) -> Option<Response> {
    let name = match (uri.path(), uri.query()) {
        // Only a URL without a path reaches the member from a page that needs this script.
        ("/ui", Some(name @ "slash.js")) => name,
        (path, _) => path.strip_prefix("/ui/assets/")?,
    };
    let (_, content_type, content) = ASSETS.into_iter().find(|(known, ..)| *known == name)?;
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    let tag = format!("\"{:x}\"", hasher.finish());
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &tag),
    ];
    Some(match guard::text(request, "if-none-match") == Some(&tag) {
        true => (StatusCode::NOT_MODIFIED, headers).into_response(),
        false => (headers, content).into_response(),
    })
}
