//! The frame of all pages, and the parts that several of them have.

use api::limits::memory_budget::MemoryReservation;
use axum::response::{self, IntoResponse as _, Redirect, Response};
use bytes::Bytes;
use http::StatusCode;
use maud::{DOCTYPE, Html, html};

use super::identity::Identity;
use super::menu;
use crate::Visit;
use crate::formats::escaped::{LINKED_KEY_BYTES_MAX, escape};
use crate::formats::value;
use crate::session::visit::PROOF;

pub(crate) fn page(visit: &Visit, title: &str, content: Html) -> Response {
    let sections = menu::sections(visit);
    let identity = Identity::of(visit);

    let page = html! {
        (DOCTYPE)
        html lang=(visit.t("en", "zh-CN")) data-theme=[visit.preference("theme")] {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) @if let Some(it) = &identity { " · " (it.title()) } " · MetaStore" }
                link rel="icon" href=(visit.url("assets/icon.svg", []));
                link rel="stylesheet" href=(visit.url("assets/console.css", []));
                script type="module" src=(visit.url("assets/console.js", [])) {}
                @if visit.arrival.root == "ui/" { script type="module" src="?slash.js" {} }
            }
            body {
                a.skip href="#content" { (visit.t("Skip to the content", "跳到正文")) }
                (sidebar(visit, identity.as_ref(), menu::links(visit, &sections)))
                main #content { div #own-copy data-live { (own_copy(visit)) } (content) }
                (menu::shortcuts(visit, &sections))
            }
        }
    };
    let page = page.into_string();
    match visit.caller.memory().reserve(page.len() as u64) {
        Ok(_memory) => response::Html(Bytes::from_owner(Charged { page, _memory })).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.text()).into_response(),
    }
}

/// A page that counts as memory of its connection until it is sent.
struct Charged {
    page: String,
    _memory: MemoryReservation,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        self.page.as_bytes()
    }
}

fn own_copy(visit: &Visit) -> Html {
    html! { @if visit.is_own_copy() {
        @let (name, revision) = (visit.api.config().name.clone(), visit.api.header().revision);
        p.notice role="note" { (visit.t(
            format!("There is no quorum. This is the own copy of the member {name} at revision {revision}, which may be out of date. Nothing can be changed."),
            format!("没有法定人数。这是成员 {name} 自己的副本（修订号 {revision}），可能已过时。目前无法进行任何更改。"),
        )) }
    } }
}

fn sidebar(visit: &Visit, identity: Option<&Identity>, menu: Html) -> Html {
    html! {
        header.side {
            a.brand href=(visit.url("", [])) { img src=(visit.url("assets/icon.svg", [])) alt="" width="26" height="26"; "MetaStore" }
            @if let Some(identity) = identity { (identity.show(visit)) }
            @if let Some(name) = visit.caller.notes.tenant() {
                p.scope { (visit.t("Keyspace", "键空间")) " " strong { (name) } }
            }
            (menu)
            div.settings {
                @if !visit.is_writable() && !visit.is_own_copy() { span.badge { (visit.t("read-only", "只读")) } }
                @if let Some(user) = &visit.user { strong { (user) } }
                @if visit.session.is_some() || visit.arrival.is_relayed {
                    form method="post" action=(visit.link("logout", &[])) {
                        (proof(visit))
                        button.plain { (visit.t("Log out", "退出")) }
                    }
                }
                a href=(visit.link_here(&[("lang", visit.t("zh", "en"))])) { (visit.t("中文", "English")) }
                a.to-dark href=(visit.link_here(&[("theme", "dark")])) { (visit.t("Dark", "深色")) }
                a.to-light href=(visit.link_here(&[("theme", "light")])) { (visit.t("Light", "浅色")) }
                button.plain popovertarget="shortcuts" { (visit.t("Shortcuts", "快捷键")) }
            }
        }
    }
}

pub(crate) fn with_status(status: StatusCode, response: Response) -> Response {
    if response.status() == StatusCode::OK { (status, response).into_response() } else { response }
}

pub(crate) fn redirect(url: &str) -> Response {
    Redirect::to(url).into_response()
}

/// The hidden field that every form with the method `post` needs behind a proxy.
pub(crate) fn proof(visit: &Visit) -> Html {
    html! { @if let Some(proof) = &visit.proof { input type="hidden" name=(PROOF) value=(proof); } }
}

/// A link to the same page with the contents of its Secrets, or without them.
pub(crate) fn secret_switch(visit: &Visit) -> Html {
    html! { @if visit.shows_secrets() {
        a href=(visit.link_here(&[("secrets", "")])) { (visit.t("Mask the Secret", "隐藏 Secret")) }
    } @else {
        a href=(visit.link_here(&[("secrets", "show")])) { (visit.t("Show the Secret", "显示 Secret")) }
    } }
}

/// A form whose fields become the parameters of a page.
pub(crate) fn filter_form(visit: &Visit, page: &str, fields: Html) -> Html {
    html! {
        form.fields method="get" action=(visit.url(page, [])) {
            @if visit.has("keyspace") { input type="hidden" name="keyspace" value=(visit.text("keyspace")); }
            (fields)
        }
    }
}

/// A link to a key, or to a folder. `name` is its end, and `url` is not called if the key is too long.
pub(crate) fn key_link(class: &str, key: &[u8], name: &[u8], url: impl FnOnce() -> String) -> Html {
    html! { @if key.len() > LINKED_KEY_BYTES_MAX {
        span class={ "key " (class) } { (value::preview(name)) }
    } @else {
        a class={ "key " (class) } href=(url()) { (escape(name)) }
    } }
}

/// Says that there is nothing to show, and how to change that.
pub(crate) fn empty(text: &str) -> Html {
    html! { p.empty { (with_code(text)) } }
}

/// Shows the parts between backticks as code. The text must not quote users.
pub(crate) fn with_code(text: &str) -> Html {
    html! { @for (index, part) in text.split('`').enumerate() {
        @if index % 2 == 1 { code { (part) } } @else { (part) }
    } }
}

/// A number with commas between its thousands.
pub(crate) fn count(number: impl ToString) -> String {
    let mut text = number.to_string();
    let sign = usize::from(text.starts_with('-'));
    for place in (sign + 1..text.len()).rev().skip(2).step_by(3) {
        text.insert(place, ',');
    }
    text
}

/// Bytes against a quota, which is 0 if there is none.
pub(crate) fn usage(visit: &Visit, bytes: u64, quota_bytes: u64) -> Html {
    html! {
        (conventions::size(bytes))
        @if quota_bytes > 0 {
            small { " / " (conventions::size(quota_bytes)) }
            meter value=(bytes) max=(quota_bytes) high=(quota_bytes / 5 * 4) optimum="0"
                aria-label=(visit.t("Share of the quota", "配额占用")) {}
        }
    }
}

#[test]
fn thousands_are_separated() {
    assert_eq!(
        [0, 999, 1000, -100, -1_234_567].map(count),
        ["0", "999", "1,000", "-100", "-1,234,567"]
    );
}
