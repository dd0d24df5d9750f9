//! One key: its value, and its earlier versions with what each has changed.

use api::EtcdError;
use axum::response::Response;
use maud::{Html, html};
use metastore_proto::mvccpb::KeyValue;

use super::command::Command;
use super::keys::Tree;
use super::{diff, layout, listing};
use crate::formats::escaped::escape;
use crate::formats::secret;
use crate::formats::value::{Value, View};
use crate::{Problem, Result, Visit};

/// A page of the history ends after so many versions, or bytes of them.
const VERSIONS_MAX: usize = 10;
const VERSIONS_BYTES_MAX: usize = 512 << 10;

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let (tree, key) = (Tree::of(visit)?, visit.bytes("key"));
    let name = escape(&key);
    let before_read = visit.api.header().revision;
    let Some(kv) = listing::get(visit, &key, tree.revision).await? else {
        let content = html! {
            (tree.path(&key))
            h1.key { (name) }
            p.notice { (visit.t("This key does not exist.", "此键不存在。")) }
            (layout::filter_form(visit, "key", html! {
                input type="hidden" name="key" value=(name);
                label { (visit.t("As of", "时间点")) input name="at" placeholder=(visit.t("revision, or 5m", "修订号，或 5m")); }
                button { (visit.t("Show", "查看")) }
            }))
            h2 { (visit.t("History", "历史")) }
            (super::history::list(visit, &key).await?)
        };
        return Ok(layout::with_status(
            http::StatusCode::NOT_FOUND,
            layout::page(visit, &name, content),
        ));
    };
    let history = history(visit, &kv, tree.revision == 0).await?;
    // A revision at which the key had this version, and that is unlikely to be compacted.
    let revision = kv.mod_revision.max(before_read).to_string();
    let content = html! {
        (tree.path(&key))
        div.title {
            h1.key { (name) }
            div.actions {
                @if visit.is_writable() && tree.revision == 0 {
                    a.button.primary href=(visit.link("edit", &[("key", &name)])) { (visit.t("Edit", "编辑")) }
                    a.button.danger href=(visit.link("confirm", &[("action", "delete"), ("key", &name), ("revision", &revision)])) {
                        (visit.t("Delete", "删除"))
                    }
                }
                a.button href=(tree.link("value", "key", &key)) download { (visit.t("Download", "下载")) }
            }
        }
        (facts(visit, &kv))
        (value(visit, &kv.value))
        (Command::new("get").at(tree.revision).operand(&key).show(visit))
        h2 { (visit.t("History", "历史")) }
        (history)
        (Command::new("history").operand(&key).show(visit))
    };
    Ok(layout::page(visit, &name, content))
}

fn facts(visit: &Visit, kv: &KeyValue) -> Html {
    let lease = format!("{:x}", kv.lease);
    html! { dl.facts {
        div { dt { (visit.t("Size", "大小")) } dd { (conventions::size(kv.value.len() as u64)) } }
        div { dt { (visit.t("Version", "版本")) } dd { (kv.version) } }
        div { dt { (visit.t("Created at revision", "创建修订号")) } dd { (kv.create_revision) } }
        div { dt { (visit.t("Changed at revision", "修改修订号")) } dd { (kv.mod_revision) } }
        @if kv.lease != 0 {
            div { dt { (visit.t("Lease", "租约")) } dd { a.key href=(visit.link("lease", &[("id", &lease)])) { (lease) } } }
        }
    } }
}

fn value(visit: &Visit, bytes: &[u8]) -> Html {
    let is_secret = secret::is_secret(bytes);
    let is_masked = is_secret && !visit.shows_secrets();
    let value = if is_masked { Value::masked(bytes, b"") } else { Value::new(bytes) };
    let chosen = value.views().iter().find(|view| view.name() == visit.text("view"));
    let chosen = *chosen.unwrap_or(&value.views()[0]);
    html! { section.card.flush {
        nav.tabs aria-label=(visit.t("Views", "视图")) { @for view in value.views() {
            a href=(visit.link_here(&[("view", view.name())])) aria-current=[(*view == chosen).then_some("true")] {
                @if *view == View::Text { (visit.t("text", "文本")) } @else { (view.name()) }
            }
        }
            @if is_secret { span.end { (layout::secret_switch(visit)) } }
        }
        @if bytes.is_empty() {
            (layout::empty(visit.t("The value is empty.", "值为空。")))
        } @else {
            // A browser drops the first line feed.
            pre #value .columns[chosen == View::Hex] tabindex="0" { "\n" (value.show(chosen)) }
        }
        @if value.is_cut(chosen) {
            (layout::empty(visit.t("This is the beginning. Download the value to see all of it.", "这里只显示开头。请下载以查看完整的值。")))
        }
    } }
}

/// The versions from `newest` back to the creation of the key.
async fn history(visit: &Visit, newest: &KeyValue, is_current: bool) -> Result<Html> {
    let (name, mut versions, mut bytes) = (escape(&newest.key), Vec::new(), 0);
    let mut next = Some(newest.clone());
    while let Some(kv) =
        next.take_if(|_| versions.len() < VERSIONS_MAX && bytes < VERSIONS_BYTES_MAX)
    {
        if kv.version > 1 {
            next = match listing::get(visit, &kv.key, kv.mod_revision - 1).await {
                Err(Problem::Api(EtcdError::Compacted)) => None,
                found => found?,
            };
        }
        bytes += kv.value.len();
        let revision = kv.mod_revision.to_string();
        let is_compacted = kv.version > 1 && next.is_none();
        // The revision at which a version was written may be compacted, while a later one still shows it.
        let readable_at =
            versions.last().map_or(visit.revision()?, |(later, _): &(i64, _)| later - 1);
        let markup = html! { li {
            div.title {
                h3 { (visit.t("Revision ", "修订号 ")) (revision) small { (visit.t(" · version ", " · 版本 ")) (kv.version) } }
                @if is_current && versions.is_empty() {
                    span.badge.good { (visit.t("current", "当前")) }
                } @else if visit.is_writable() {
                    a.button href=(visit.link("restore", &[("key", &name), ("at", &readable_at.to_string())])) {
                        (visit.t("Restore", "恢复"))
                    }
                }
            }
            (diff::show(visit, next.as_ref().map_or(b"", |older| &older.value), &kv.value))
            @if is_compacted { p.muted { (visit.t("Older versions were compacted.", "更早的版本已被压缩。")) } }
        } };
        versions.push((kv.mod_revision, markup));
    }
    Ok(html! {
        ol.history { @for (_, version) in &versions { (version) } }
        @if let Some((oldest, _)) = versions.last().filter(|_| next.is_some()) {
            p { a.button href=(visit.link_here(&[("at", &(oldest - 1).to_string())])) { (visit.t("Older versions", "更早的版本")) } }
        } @else {
            p { a href=(visit.link("history", &[("key", &name)])) { (visit.t("All changes, with deletions", "全部变更（含删除）")) } }
        }
    })
}
