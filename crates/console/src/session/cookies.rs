//! The cookies of the console, whose names begin with `metastore-`.

use http::{HeaderMap, HeaderValue, header};

use crate::Transport;

pub(crate) fn find<'a>(request: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = request.get_all(header::COOKIE).into_iter();
    let mut cookies = lines.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
    cookies
        .find_map(|it| it.trim().strip_prefix("metastore-")?.strip_prefix(name)?.strip_prefix('='))
}

/// Without `seconds`, the cookie ends with the browser. `Lax` lets a shared link open with the session.
pub(crate) fn set(
    response: &mut HeaderMap,
    transport: Transport,
    name: &str,
    value: &str,
    seconds: Option<u32>,
) {
    let age = seconds.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    let secure = if transport == Transport::Tls { "; Secure" } else { "" };
    let cookie = format!("metastore-{name}={value}; Path=/ui; HttpOnly; SameSite=Lax{secure}{age}");
    let cookie = HeaderValue::try_from(cookie).expect("names and values are percent-encoded");
    response.append(header::SET_COOKIE, cookie);
}
