//! The cookies of the console. They name no path: the browser then takes that of the console, whatever a proxy has made of it.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use conventions::console::COOKIE_PREFIX;
use http::{HeaderMap, HeaderValue, header};

const RANDOM_BYTES: usize = 24;

pub(crate) fn find<'a>(request: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let is_named = |full_name: &str| full_name.strip_prefix(COOKIE_PREFIX) == Some(name);
    conventions::cookies(request).find_map(|(name, value)| is_named(name).then_some(value))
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
