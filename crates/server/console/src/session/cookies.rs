//! The cookies of the console. They name no path: the browser then takes that of the console, whatever a proxy has made of it.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use conventions::console::COOKIE_PREFIX;
use http::{HeaderMap, HeaderValue, header};

const RANDOM_BYTES: usize = 24;

pub(crate) fn find<'a>(request: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = request.get_all(header::COOKIE).into_iter();
    let mut cookies = lines.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
    cookies
        .find_map(|it| it.trim().strip_prefix(COOKIE_PREFIX)?.strip_prefix(name)?.strip_prefix('='))
}

/// Without `seconds`, the cookie ends with the browser. `Lax` lets a shared link open with the session.
pub(crate) fn set(
    response: &mut HeaderMap,
    name: &str,
    value: &str,
    seconds: Option<u32>,
    is_secure: bool,
) {
    let age = seconds.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    let secure = if is_secure { "; Secure" } else { "" };
    let cookie = format!("{COOKIE_PREFIX}{name}={value}; HttpOnly; SameSite=Lax{secure}{age}");
    let cookie = HeaderValue::try_from(cookie).expect("names and values are percent-encoded");
    response.append(header::SET_COOKIE, cookie);
}

/// A value that nobody can guess.
pub(crate) fn random_value() -> api::Result<String> {
    let mut bytes = [0; RANDOM_BYTES];
    getrandom::fill(&mut bytes).map_err(|_| api::EtcdError::NoRandomness)?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}
