//! The keyspaces, with what each of them uses.

use axum::response::Response;
use maud::html;

use super::command::Command;
use super::layout::{self, count};
use super::table;
use crate::{Result, Visit};

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let keyspaces = visit.cluster.keyspace_list(&visit.api, &visit.caller).await?.outcome;
    let rows = html! { @for keyspace in &keyspaces { tr {
        @let quota = keyspace.settings.as_ref().and_then(|settings| settings.quota_bytes);
        td {
            a href=(visit.url("keys", [("keyspace", keyspace.name.as_str())])) { (keyspace.name) }
            @for alarm in &keyspace.alarms { " " span.badge.bad { (alarm) } }
            @if keyspace.is_restoring { " " span.badge { (visit.t("being restored", "恢复中")) } }
        }
        td.usage data-value=(keyspace.size_bytes) { (layout::usage(visit, keyspace.size_bytes, quota.unwrap_or(0))) }
        td.number { (count(keyspace.keys)) }
        td.number { (count(keyspace.leases)) }
        td.number { (keyspace.revision) }
    } } };
    let title = visit.t("Keyspaces", "键空间");
    let headings = visit.t(
        ["Keyspace", "Size", "#Keys", "#Leases", "#Revision"],
        ["键空间", "大小", "#键", "#租约", "#修订号"],
    );
    let content = html! {
        h1 { (title) }
        section.card.flush {
            (table::whole(&headings, rows))
            @if keyspaces.len() == 1 {
                (layout::empty(visit.t(
                    "`metastorectl keyspace create NAME` adds an isolated store to this cluster.",
                    "`metastorectl keyspace create NAME` 可在此集群中添加一个隔离的存储。",
                )))
            }
        }
        (Command::new("keyspace list").show(visit))
    };
    Ok(layout::page(visit, title, content))
}
