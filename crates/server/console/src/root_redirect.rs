//! Sends a browser from `/` to the console. Any other request passes, so programs get etcd's 404.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{Method, header};

use crate::session::guard;

pub(crate) async fn redirect(request: Request, next: Next) -> Response {
    if request.uri().path() != "/" || !is_from_browser(&request) {
        return next.run(request).await;
    }

    // It is relative, because a proxy may serve the member under any path.
    let mut response = Redirect::to("ui/").into_response();
    guard::add_headers(response.headers_mut());
    response
}

fn is_from_browser(request: &Request) -> bool {
    let text = |name: header::HeaderName| guard::text(request.headers(), name.as_str());
    let wants_page = text(header::ACCEPT).is_some_and(|it| it.contains("text/html"));
    // Java's `HttpURLConnection` asks for HTML unless the program sets the header.
    let is_java = text(header::USER_AGENT).is_some_and(|it| it.starts_with("Java/"));

    request.method() == Method::GET && wants_page && !is_java
}
