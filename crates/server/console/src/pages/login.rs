//! Logs in and out. A session is the name and the token of the user in a cookie.

use std::sync::Arc;
use std::time::Duration;

use api::{Caller, EtcdError, KeyspaceApi};
use axum::response::Response;
use http::StatusCode;
use maud::html;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::Credentials;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tonic::Code;

use super::layout;
use crate::session::local_sessions::LocalSession;
use crate::session::{cookies, quorum};
use crate::{Console, Problem, Result, Visit};

/// How often a logout without a quorum looks for one.
const REVOKE_PAUSE: Duration = Duration::from_secs(1);

/// The login form. After the login, the visitor returns to the page that was asked for.
pub(crate) fn form(visit: &Visit, error: Option<&str>) -> Response {
    let next = match visit.page.as_str() {
        "login" => visit.text("next").to_owned(),
        _ => visit.link_here(&[]).split_off(visit.arrival.root.len()),
    };
    let title = visit.t("Log in", "登录");
    let content = html! {
        form.card.login method="post" action=(visit.link("login", &[])) {
            h1 { (title) }
            @if let Some(error) = error { p.notice.bad role="alert" { (error) } }
            (layout::proof(visit))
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
    let token = match new_token(visit).await {
        Ok(token) => token,
        Err(EtcdError::AuthFailed) => {
            let why = visit.t("The user or the password is wrong.", "用户名或密码错误。");
            return Ok(form(visit, Some(why)));
        }
        Err(error) => return Ok(form(visit, Some(&Problem::from(error).text(visit.is_chinese)))),
    };
    let is_own_page = |next: &&str| {
        let page = next.split('?').next().unwrap_or_default();
        !next.is_empty()
            && page.bytes().all(|it| it.is_ascii_lowercase())
            && next.bytes().all(|it| it.is_ascii_graphic())
    };
    let next = Some(visit.text("next").trim_start_matches("/ui/")).filter(is_own_page);
    let next = next.map_or_else(|| visit.link("", &[]), |next| visit.url(next, []));
    let mut response = layout::redirect(&next);
    let [user, token] =
        [visit.text("user"), &token].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
    set_session(visit, &mut response, &format!("{user}:{token}"), None);
    Ok(response)
}

async fn new_token(visit: &Visit) -> api::Result<String> {
    let [user, password] = ["user", "password"].map(|name| visit.text(name).to_owned());
    if !visit.is_own_copy() {
        let request = pb::AuthenticateRequest { name: user, password };
        return Ok(visit.api.begin_session(&visit.caller, request).await?.outcome);
    }
    let credentials = Some(Credentials { user, password });
    let caller = visit.api.with_credentials(&visit.caller, credentials).await?;
    let identity = caller.identified.ok_or(EtcdError::AuthNotEnabled)?;
    let token = cookies::random_value()?;
    let sessions = &visit.console.local_sessions;
    sessions.insert(visit.session_key(&token), LocalSession::LoggedIn(*identity));
    Ok(token)
}

pub(crate) async fn log_out(visit: &Visit) -> Response {
    let mut response = match revoke(visit).await {
        true => layout::redirect(&visit.link("login", &[])),
        false => {
            let title = visit.t("Logged out", "已退出");
            let content = html! { section.card.dialog {
                h1 { (title) }
                p.notice role="status" { (visit.t(
                    "This console no longer accepts your session. The cluster still accepts its token, because there is no quorum or an upgrade waits for a member. If this member still runs when a quorum returns, it revokes the token then.",
                    "此控制台不再接受您的会话。由于没有法定人数或升级仍在等待某个成员，集群仍会接受其令牌。如果法定人数恢复时此成员仍在运行，它会随即吊销该令牌。",
                )) }
                p { a.button href=(visit.link("login", &[])) { (visit.t("Log in", "登录")) } }
            } };
            layout::page(visit, title, content)
        }
    };
    set_session(visit, &mut response, "", Some(0));
    response
}

/// Returns whether the token no longer works anywhere.
async fn revoke(visit: &Visit) -> bool {
    let Some(session) = &visit.session else { return true };
    if visit.api.check_identity(&visit.caller).await.is_err_and(|it| Problem::Api(it).needs_login())
    {
        return true;
    }
    if !visit.is_own_copy() && visit.api.end_session(&visit.caller).await == Ok(true) {
        return true;
    }
    visit.console.local_sessions.insert(session.clone(), LocalSession::LoggedOut);
    // The cluster has never known the token of a local login.
    let is_local = visit.caller.identified.is_some();
    if !is_local {
        let (console, api) = (Arc::clone(&visit.console), Arc::clone(&visit.api));
        tokio::spawn(revoke_with_quorum(console, api, visit.caller.clone()));
    }
    is_local
}

/// Revokes the token as soon as the cluster can, unless it has expired by then.
async fn revoke_with_quorum(console: Arc<Console>, api: Arc<KeyspaceApi>, mut caller: Caller) {
    caller.reads_own_copy = false;
    loop {
        tokio::time::sleep(REVOKE_PAUSE).await;
        if quorum::is_confirmed(&console, &caller, true).await.is_ok_and(|it| it)
            && !api.end_session(&caller).await.is_err_and(|it| it.row().0 == Code::Unavailable)
        {
            return;
        }
    }
}

fn set_session(visit: &Visit, response: &mut Response, value: &str, seconds: Option<u32>) {
    let (name, is_secure) = (visit.session_name(), visit.arrival.is_https);
    cookies::set(response.headers_mut(), &name, value, seconds, is_secure);
}
