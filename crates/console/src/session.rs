//! Logins, language and theme, in cookies. A session is the token of the user: the console keeps no state.

use api::{EtcdError, Token};
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use maud::html;
use metastore_proto::etcdserverpb as pb;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{Problem, Result, Transport, Visit, layout};

/// Each preference and its values.
const PREFERENCES: [(&str, [&str; 2]); 2] = [("lang", ["en", "zh"]), ("theme", ["light", "dark"])];

const PREFERENCE_SECONDS: u32 = 365 * 24 * 3600;

/// Browsers send a cookie to all ports of a host, so each cluster and keyspace has a name of its own.
fn session_name(visit: &Visit) -> String {
    format!("{:x}", visit.api.header().cluster_id)
}

fn cookie<'a>(visit: &'a Visit, name: &str) -> Option<&'a str> {
    let lines = visit.headers.get_all(header::COOKIE).into_iter();
    let mut cookies = lines.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
    cookies
        .find_map(|it| it.trim().strip_prefix("metastore-")?.strip_prefix(name)?.strip_prefix('='))
}

/// Without `seconds`, the cookie ends with the browser. `Lax` lets a shared link open with the session.
fn set_cookie(
    visit: &Visit,
    response: &mut Response,
    name: &str,
    value: &str,
    seconds: Option<u32>,
) {
    let age = seconds.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    let secure = if visit.transport == Transport::Tls { "; Secure" } else { "" };
    let cookie = format!("metastore-{name}={value}; Path=/ui; HttpOnly; SameSite=Lax{secure}{age}");
    let cookie = HeaderValue::try_from(cookie).expect("names and values are percent-encoded");
    response.headers_mut().append(header::SET_COOKIE, cookie);
}

/// The choice in the URL, or else in a cookie.
pub(crate) fn preference<'a>(visit: &'a Visit, name: &str) -> Option<&'a str> {
    let (_, values) = PREFERENCES.iter().find(|(known, _)| *known == name)?;
    [Some(visit.text(name)), cookie(visit, name)]
        .into_iter()
        .flatten()
        .find(|it| values.contains(it))
}

pub(crate) fn keep_preferences(visit: &Visit, response: &mut Response) {
    for (name, values) in PREFERENCES {
        if values.contains(&visit.text(name)) {
            set_cookie(visit, response, name, visit.text(name), Some(PREFERENCE_SECONDS));
        }
    }
}

/// Gives the caller the token of its session.
pub(crate) fn resume(visit: &mut Visit) {
    let session = cookie(visit, &session_name(visit)).filter(|_| visit.api.is_auth_enabled());
    let Some((user, token)) = session.and_then(|session| session.split_once(':')) else { return };
    let [user, token] =
        [user, token].map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned());
    visit.caller.token = Some(Token::new(token.as_bytes()).into());
    visit.user = Some(user);
}

/// The login form. After the login, the visitor returns to the page that was asked for.
pub(crate) fn form(visit: &Visit, error: Option<&str>) -> Response {
    let next = match visit.page.as_str() {
        "login" => visit.text("next").to_owned(),
        _ => visit.link_here(&[]),
    };
    let title = visit.t("Log in", "登录");
    let content = html! {
        form.card.login method="post" action=(visit.link("login", &[])) {
            h1 { (title) }
            @if let Some(error) = error { p.notice.bad role="alert" { (error) } }
            input type="hidden" name="next" value=(next);
            label { (visit.t("User", "用户"))
                input name="user" value=(visit.text("user")) autocomplete="username" required autofocus;
            }
            label { (visit.t("Password", "密码"))
                input type="password" name="password" autocomplete="current-password";
            }
            button.primary { (title) }
            p.muted { (visit.t("You have the same rights here as with any other client.", "您在这里的权限与使用其他客户端时相同。")) }
        }
    };
    let is_asked_for = visit.page == "login" && error.is_none();
    let status = if is_asked_for { StatusCode::OK } else { StatusCode::UNAUTHORIZED };
    layout::with_status(status, layout::page(visit, title, content))
}

pub(crate) async fn log_in(visit: &Visit) -> Result<Response> {
    let (name, password) = (visit.text("user"), visit.text("password").to_owned());
    let request = pb::AuthenticateRequest { name: name.to_owned(), password };
    let token = match visit.api.authenticate(&visit.caller, request).await {
        Ok(reply) => reply.outcome,
        Err(EtcdError::AuthFailed) => {
            let why = visit.t("The user or the password is wrong.", "用户名或密码错误。");
            return Ok(form(visit, Some(why)));
        }
        Err(error) => return Ok(form(visit, Some(&Problem::from(error).text(visit)))),
    };
    let is_own_page =
        |next: &&str| next.starts_with("/ui/") && next.bytes().all(|it| it.is_ascii_graphic());
    let next = Some(visit.text("next")).filter(is_own_page);
    let mut response = layout::redirect(&next.map_or_else(|| visit.link("", &[]), str::to_owned));
    let [user, token] = [name, &token].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
    set_cookie(visit, &mut response, &session_name(visit), &format!("{user}:{token}"), None);
    Ok(response)
}

pub(crate) fn log_out(visit: &Visit) -> Response {
    let mut response = layout::redirect(&visit.link("login", &[]));
    set_cookie(visit, &mut response, &session_name(visit), "", Some(0));
    response
}
