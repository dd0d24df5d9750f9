//! Logs in and out. A session is the name and the token of the user in a cookie: the console keeps no state.

use api::EtcdError;
use axum::response::Response;
use http::StatusCode;
use maud::html;
use metastore_proto::etcdserverpb as pb;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::layout;
use crate::session::cookies;
use crate::{Problem, Result, Visit};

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
        Err(error) => return Ok(form(visit, Some(&Problem::from(error).text(visit.is_chinese)))),
    };
    let is_own_page =
        |next: &&str| next.starts_with("/ui/") && next.bytes().all(|it| it.is_ascii_graphic());
    let next = Some(visit.text("next")).filter(is_own_page);
    let mut response = layout::redirect(&next.map_or_else(|| visit.link("", &[]), str::to_owned));
    let [user, token] = [name, &token].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
    cookies::set(
        response.headers_mut(),
        visit.transport,
        &visit.session_name(),
        &format!("{user}:{token}"),
        None,
    );
    Ok(response)
}

pub(crate) fn log_out(visit: &Visit) -> Response {
    let mut response = layout::redirect(&visit.link("login", &[]));
    cookies::set(response.headers_mut(), visit.transport, &visit.session_name(), "", Some(0));
    response
}
