//! The clients of all members, with their requests, watchers, leases and locks.

use axum::response::Response;
use key_tools::clients::{byte_rate, identity, range};
use maud::{Html, html};
use metastore_proto::metastore::v1::{
    ClientActivity, ClientLease, ClientListRequest, ClientListResponse, ClientOrder,
};

use super::command::Command;
use super::layout::{self, count};
use super::table;
use crate::formats::escaped::escape;
use crate::{Problem, Result, Visit};

const PAGE_CLIENTS: u32 = 100;
/// The watchers, and the leases, that the page has of one client.
const DETAILS_MAX: usize = 10;
/// How long the rates are measured. The page waits for that.
const INTERVAL_MS: u32 = 1000;

/// The value of `sort`, and its names.
const ORDERS: [[&str; 3]; 11] = [
    ["requests", "Requests", "请求数"],
    ["read", "Bytes read", "读取字节数"],
    ["written", "Bytes written", "写入字节数"],
    ["watchers", "Watchers", "监听数"],
    ["lag", "Lag", "滞后"],
    ["leases", "Leases", "租约"],
    ["address", "Address", "地址"],
    ["user", "User", "用户"],
    ["agent", "User agent", "用户代理"],
    ["keyspace", "Keyspace", "键空间"],
    ["member", "Member", "成员"],
];

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let sort = Some(visit.text("sort")).filter(|it| !it.is_empty()).unwrap_or("requests");
    let order = ClientOrder::from_str_name(&sort.to_ascii_uppercase());
    let order = order.ok_or_else(|| {
        Problem::invalid(visit.t("The clients cannot be sorted by that.", "无法按此项排序。"))
    })?;
    let key = visit.bytes("key");
    let request = ClientListRequest {
        interval_ms: INTERVAL_MS,
        order: order.into(),
        limit: PAGE_CLIENTS,
        key: key.clone(),
        counts_only: false,
    };
    let list = visit.cluster.client_list(&visit.api, &visit.caller, request).await?.outcome;
    let command = Command::new("clients").flag("sort-by", sort);
    let command = match str::from_utf8(&key) {
        Ok("") => Some(command),
        Ok(key) if !key.contains('\0') => Some(command.flag("for-key", key)),
        _ => None,
    };
    let rows =
        html! { @for client in &list.clients { (row(visit, client)) (details(visit, client)) } };
    let title = visit.t("Clients", "客户端");
    let content = html! {
        h1 { (title) " " small {
            @if list.count > u64::from(PAGE_CLIENTS) { (list.clients.len()) " / " }
            (count(list.count))
        } }
        (filter(visit, sort))
        (missing_members(visit, &list))
        section #clients .card.flush {
            @if list.clients.is_empty() {
                (layout::empty(visit.t("No client was found.", "未找到客户端。")))
            } @else {
                (table::page(visit, &headings(visit), rows, list.count > u64::from(PAGE_CLIENTS)))
            }
        }
        @if let Some(command) = &command { (command.show(visit)) }
    };
    Ok(layout::page(visit, title, content))
}

pub(super) fn missing_members(visit: &Visit, list: &ClientListResponse) -> Html {
    html! { @for member in &list.missing {
        p.notice role="note" {
            (visit.t("The clients of this member are missing: ", "缺少此成员的客户端："))
            strong { (escape(member.name.as_bytes())) } " (" (member.reason) ")"
        }
    } }
}

fn headings(visit: &Visit) -> [&'static str; 10] {
    visit.t(
        [
            "Client",
            "User",
            "Keyspace",
            "Member",
            "#Requests/s",
            "#Read/s",
            "#Written/s",
            "#Watchers",
            "#Lag",
            "#Leases",
        ],
        [
            "客户端",
            "用户",
            "键空间",
            "成员",
            "#请求/秒",
            "#读取/秒",
            "#写入/秒",
            "#监听数",
            "#滞后",
            "#租约",
        ],
    )
}

fn filter(visit: &Visit, sort: &str) -> Html {
    let fields = html! {
        label.wide {
            (visit.t("Who watches or holds this key or lock?", "谁在监听或持有这个键或锁？"))
            input.key type="search" name="key" value=(visit.text("key"));
        }
        label { (visit.t("Sort by", "排序")) select name="sort" {
            @for [name, english, chinese] in ORDERS {
                option value=(name) selected[name == sort] { (visit.t(english, chinese)) }
            }
        } }
        button { (visit.t("Show", "显示")) }
    };
    layout::filter_form(visit, "clients", fields)
}

fn row(visit: &Visit, client: &ClientActivity) -> Html {
    html! { tr {
        td.client {
            code { (client.address) }
            @if client.closed_connections > 0 {
                " " span.badge { (count(client.closed_connections)) (visit.t(" closed", " 个已关闭")) }
            }
            div { small { (escape(client.user_agent.as_bytes())) } }
        }
        td { (escape(identity(client).as_bytes())) }
        td { (client.keyspace) }
        td { (escape(client.member.as_bytes())) }
        td.number { (format!("{:.1}", client.requests_per_second)) }
        td.number data-value=(client.read_bytes_per_second) { (byte_rate(client.read_bytes_per_second)) }
        td.number data-value=(client.written_bytes_per_second) { (byte_rate(client.written_bytes_per_second)) }
        td.number { (count(client.watcher_count)) }
        td.number { (count(client.lag)) }
        td.number { (count(client.lease_count)) }
    } }
}

fn details(visit: &Visit, client: &ClientActivity) -> Html {
    let all = client.watcher_count + client.lease_count;
    let shown = client.watchers.len().min(DETAILS_MAX) + client.leases.len().min(DETAILS_MAX);
    let more = all.saturating_sub(shown as u64);
    html! { @if all > 0 { tr { td.continued colspan="10" { ul.plain.muted {
        @for watcher in client.watchers.iter().take(DETAILS_MAX) { li {
            (visit.t("Watches ", "监听 ")) span.key { (range(watcher, escape)) }
            (visit.t(", lag ", "，滞后 ")) (count(watcher.lag))
        } }
        @for it in client.leases.iter().take(DETAILS_MAX) { li { (lease(visit, it)) } }
        @if more > 0 { li { (count(more)) (visit.t(" more", " 项未显示")) } }
    } } } } }
}

fn lease(visit: &Visit, lease: &ClientLease) -> Html {
    let verb = |holds_lock: Option<bool>| match holds_lock {
        Some(true) => visit.t(", holds lock ", "，持有锁 "),
        Some(false) => visit.t(", waits for lock ", "，等待锁 "),
        None => visit.t(", has key ", "，关联键 "),
    };
    let has_more = lease.key_count != Some(lease.keys.len() as u64);
    html! {
        @if lease.is_renewed { (visit.t("Has renewed lease ", "续期租约 ")) } @else { (visit.t("Was granted lease ", "获得租约 ")) }
        span.key { (format!("{:x}", lease.id)) }
        @for key in &lease.keys { (verb(key.holds_lock)) span.key { (escape(&key.key)) } }
        @if has_more { " …" }
    }
}
