//! Leases, with the time that they have left, their keys and their holders.

use axum::response::Response;
use bytes::Bytes;
use futures_util::future::try_join_all;
use maud::{Html, html};
use metastore_proto::etcdserverpb as pb;
use replication::messages::LeaseInfo;

use super::command::Command;
use super::holders::Holders;
use super::layout::{self, count};
use super::table;
use crate::formats::escaped::escape;
use crate::{Problem, Result, Visit};

const PAGE_LEASES: usize = 50;
const PAGE_KEYS: usize = 200;
/// The keys of one lease that the list shows.
const ROW_KEYS: usize = 3;
/// The leases that are looked up at a time. Each response has all keys of its lease.
const LOOKUPS_TOGETHER: usize = 10;

struct Row {
    id: i64,
    /// It has only the first keys.
    lease: LeaseInfo,
    key_count: usize,
}

/// `console.js` counts it down.
fn countdown(seconds: i64) -> Html {
    html! { span data-seconds=(seconds) { (seconds) " s" } }
}

fn next_page(visit: &Visit, skipped: usize, total: usize) -> Html {
    html! { @if skipped < total {
        p { a.button href=(visit.link_here(&[("skip", &skipped.to_string())])) { (visit.t("Next page", "下一页")) } }
    } }
}

pub(crate) async fn list(visit: &Visit) -> Result<Response> {
    // Only the leader times leases.
    visit.check_quorum()?;
    let ids = visit.api.leases(&visit.caller).await?.outcome;
    let skip: usize = visit.number("skip")?.unwrap_or(0);

    let shown: Vec<i64> = ids.iter().skip(skip).take(PAGE_LEASES).map(|id| id.0).collect();
    let holders = if shown.is_empty() { None } else { Holders::ask(visit, Bytes::new()).await? };
    let mut leases = Vec::new();
    for ids in shown.chunks(LOOKUPS_TOGETHER) {
        let lookups: Vec<_> = ids.iter().map(|id| Row::look_up(visit, *id)).collect();
        leases.extend(try_join_all(lookups).await?.into_iter().flatten());
    }

    let mut headings = visit.t(["Lease", "Keys"], ["租约", "键"]).to_vec();
    headings.extend(holders.is_some().then(|| visit.t("Holder", "持有者")));
    headings.extend(visit.t(["#Key count", "#Granted", "#Left"], ["#键数", "#授予时长", "#剩余"]));
    let rows = html! { @for row in &leases { (row.show(visit, holders.as_ref())) } };

    let title = visit.t("Leases", "租约");
    let content = html! {
        h1 { (title) " " small { (count(ids.len())) } }
        @if let Some(holders) = &holders { (holders.missing_members(visit)) }
        section.card.flush {
            @if leases.is_empty() {
                (layout::empty(visit.t("There are no leases. `metastorectl lease grant 60` creates one.", "没有租约。可用 `metastorectl lease grant 60` 创建。")))
            } @else {
                (table::page(visit, &headings, rows, ids.len() > shown.len()))
            }
        }
        (next_page(visit, skip.saturating_add(PAGE_LEASES), ids.len()))
        (Command::new("lease list").show(visit))
    };
    Ok(layout::page(visit, title, content))
}

impl Row {
    /// `None` if the lease has ended.
    async fn look_up(visit: &Visit, id: i64) -> Result<Option<Row>> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        let lease = visit.api.lease_time_to_live(&visit.caller, request).await?.outcome;

        Ok(lease.map(|lease| {
            // A clone would keep the whole response of the leader in memory.
            let keys = lease.keys.iter().take(ROW_KEYS).map(|key| Bytes::copy_from_slice(key));
            let keys = keys.collect();
            Row { id, key_count: lease.keys.len(), lease: LeaseInfo { keys, ..lease } }
        }))
    }

    fn show(&self, visit: &Visit, holders: Option<&Holders>) -> Html {
        let name = format!("{:x}", self.id);
        let link = visit.link("lease", &[("id", &name)]);
        let more = self.key_count - self.lease.keys.len();

        html! { tr {
            td.id data-value=(self.id.cast_unsigned()) { a.key href=(link) { (name) } }
            td {
                @for key in &self.lease.keys { div.hanging { (key_of_lease(visit, holders, self.id, key)) } }
                @if more > 0 { a href=(link) { (count(more)) (visit.t(" more", " 项未显示")) } }
            }
            @if let Some(holders) = holders { td.client { (holders.holder(visit, self.id)) } }
            td.number { (count(self.key_count)) }
            td.number { (self.lease.granted_s) " s" }
            td.number { (countdown(self.lease.remaining_s)) }
        } }
    }
}

fn key_of_lease(visit: &Visit, holders: Option<&Holders>, id: i64, key: &Bytes) -> Html {
    html! {
        (layout::key_link("file", key, key, || visit.link("key", &[("key", &escape(key))])))
        @if let Some(holders) = holders { (holders.lock(visit, id, key)) }
    }
}

/// The lease in the parameter `id`, with its keys.
pub(crate) async fn find(visit: &Visit) -> Result<LeaseInfo> {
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
    let lease_id = visit.id()?.cast_signed();
    // By a key, the holder is found however many leases it has.
    let holders = Holders::ask(visit, lease.keys.first().cloned().unwrap_or_default()).await?;

    let rows = html! { @for key in lease.keys.iter().skip(skip).take(PAGE_KEYS) {
        tr { td { (key_of_lease(visit, holders.as_ref(), lease_id, key)) } }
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
            @if let Some(holders) = &holders {
                div { dt { (visit.t("Holder", "持有者")) } dd { (holders.holder(visit, lease_id)) } }
            }
        }
        @if let Some(holders) = &holders { (holders.missing_members(visit)) }
        section.card.flush {
            @if lease.keys.is_empty() {
                (layout::empty(visit.t("No key has this lease. `put --lease` attaches one.", "没有键使用此租约。可用 `put --lease` 关联。")))
            } @else {
                (table::page(visit, &[visit.t("Key", "键")], rows, lease.keys.len() > PAGE_KEYS))
            }
        }
        (next_page(visit, skip.saturating_add(PAGE_KEYS), lease.keys.len()))
        (Command::new("lease timetolive --keys").operand(&id).show(visit))
    };
    Ok(layout::page(visit, title, content))
}
