//! Leases, with the time that they have left and their keys.

use axum::response::Response;
use futures_util::future::try_join_all;
use maud::{Markup, html};
use metastore_proto::etcdserverpb as pb;

use super::command::Command;
use super::layout::{self, count};
use crate::formats::escaped::escape;
use crate::{Problem, Result, Visit};

const PAGE_LEASES: usize = 50;
const PAGE_KEYS: usize = 200;

/// `console.js` counts it down.
fn countdown(seconds: i64) -> Markup {
    html! { span data-seconds=(seconds) { (seconds) " s" } }
}

fn next_page(visit: &Visit, skipped: usize, total: usize) -> Markup {
    html! { @if skipped < total {
        p { a.button href=(visit.link_here(&[("skip", &skipped.to_string())])) { (visit.t("Next page", "下一页")) } }
    } }
}

pub(crate) async fn list(visit: &Visit) -> Result<Response> {
    // Only the leader times leases.
    visit.check_quorum()?;
    let ids = visit.api.leases(&visit.caller).await?.outcome;
    let skip: usize = visit.number("skip")?.unwrap_or(0);
    let shown = ids.iter().skip(skip).take(PAGE_LEASES).map(async |id| {
        let request = pb::LeaseTimeToLiveRequest { id: id.0, keys: false };
        let lease = visit.api.lease_time_to_live(&visit.caller, request).await?.outcome;
        Ok::<_, Problem>(lease.map(|lease| (format!("{:x}", id.0), lease)))
    });
    let leases = try_join_all(shown.collect::<Vec<_>>()).await?;
    let rows = html! { @for (id, lease) in leases.iter().flatten() { tr {
        td { a.key href=(visit.link("lease", &[("id", id)])) { (id) } }
        td.number { (lease.granted_s) " s" }
        td.number { (countdown(lease.remaining_s)) }
    } } };
    let title = visit.t("Leases", "租约");
    let content = html! {
        h1 { (title) " " small { (count(ids.len())) } }
        section.card.flush {
            @if leases.is_empty() {
                (layout::empty(visit.t("There are no leases. metastorectl lease grant 60 creates one.", "没有租约。可用 metastorectl lease grant 60 创建。")))
            } @else {
                (layout::table(&visit.t(["Lease", "#Granted", "#Left"], ["租约", "#授予时长", "#剩余"]), rows))
            }
        }
        (next_page(visit, skip.saturating_add(PAGE_LEASES), ids.len()))
        (Command::new("lease list").show(visit))
    };
    Ok(layout::page(visit, title, content))
}

/// The lease in the parameter `id`, with its keys.
pub(crate) async fn find(visit: &Visit) -> Result<replication::messages::LeaseInfo> {
    visit.check_quorum()?;
    let request = pb::LeaseTimeToLiveRequest { id: visit.id()?.cast_signed(), keys: true };
    let lease = visit.api.lease_time_to_live(&visit.caller, request).await?.outcome;
    lease.ok_or_else(|| {
        Problem::not_found(
            visit.t("This lease has expired or was revoked.", "此租约已过期或已被撤销。"),
        )
    })
}

pub(crate) async fn show(visit: &Visit) -> Result<Response> {
    let (lease, id) = (find(visit).await?, format!("{:x}", visit.id()?));
    let skip: usize = visit.number("skip")?.unwrap_or(0);
    let rows = html! { @for key in lease.keys.iter().skip(skip).take(PAGE_KEYS) {
        tr { td { (layout::key_link("file", key, key, || visit.link("key", &[("key", &escape(key))]))) } }
    } };
    let title = visit.t("Lease", "租约");
    let content = html! {
        div.title {
            h1 { (title) " " span.key { (id) } }
            @if visit.is_writable() {
                a.button.danger href=(visit.link("confirm", &[("action", "revoke"), ("id", &id)])) { (visit.t("Revoke", "撤销")) }
            }
        }
        dl.facts {
            div { dt { (visit.t("Left", "剩余")) } dd { (countdown(lease.remaining_s)) } }
            div { dt { (visit.t("Granted", "授予时长")) } dd { (lease.granted_s) " s" } }
            div { dt { (visit.t("Keys", "键")) } dd { (count(lease.keys.len())) } }
        }
        section.card.flush {
            @if lease.keys.is_empty() {
                (layout::empty(visit.t("No key has this lease. put --lease attaches one.", "没有键使用此租约。可用 put --lease 关联。")))
            } @else {
                (layout::table(&[visit.t("Key", "键")], rows))
            }
        }
        (next_page(visit, skip.saturating_add(PAGE_KEYS), lease.keys.len()))
        (Command::new("lease timetolive --keys").operand(&id).show(visit))
    };
    Ok(layout::page(visit, title, content))
}
