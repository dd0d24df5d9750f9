//! The state of the cluster at a glance. `overview.js` fetches this page again and again, and
//! replaces the parts that are marked `data-live`.

use std::time::Duration;

use api::MemberStatus;
use axum::response::Response;
use key_tools::metrics::Metrics;
use maud::{Html, html};
use prometheus::TextEncoder;
use prometheus::proto::MetricFamily;
use telemetry::metrics::METRICS;

use super::layout::{self, count};
use super::members::Members;
use super::{charts, findings, table, upkeep};
use crate::formats::escaped::escape;
use crate::{Result, Visit};

const SLOW_CALLS_SHOWN: usize = 8;
const PREFIXES_SHOWN: usize = 8;

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let status = visit.api.status(&visit.caller).await?.outcome;
    // A tenant sees neither the members nor their metrics.
    let cluster = match visit.api.keyspace().is_default() {
        true => Some((Members::ask(visit).await?, METRICS.gather())),
        false => None,
    };
    let metrics = cluster.as_ref().map(|(_, metrics)| parse(metrics));
    let known = cluster.as_ref().map(|(members, _)| members).zip(metrics.as_ref());
    let sections = findings::sections(visit, &status, known).await;
    let title = visit.t("Overview", "概览");
    let content = html! {
        p #offline .notice.bad role="alert" hidden { (visit.t(
            "This page is not up to date: the member does not respond. It keeps trying; or open the console of another member.",
            "此页面不是最新的：成员没有响应。页面会继续重试，您也可以打开其他成员的控制台。",
        )) }
        div #verdict data-live { (sections.verdict) }
        section #findings .card data-live { (sections.findings) }
        div #notes data-live { (sections.notes) }
        div #figures data-live { (figures(visit, &status)) }
        @if let Some((members, metrics)) = &cluster {
            (charts::show(visit, metrics))
            section #members .card data-live {
                h2 { (visit.t("Members", "成员")) }
                (members.table(visit, None, |_| html! {}))
            }
            div #upkeep .charts data-live { (upkeep::cards(visit, members)) }
            section #prefixes .card data-live { (prefixes(visit)) }
        }
        section #slow .card data-live { (slow_calls(visit)) }
        script type="module" src=(visit.url("assets/overview.js", [])) {}
    };
    Ok(layout::page(visit, title, content))
}

fn parse(metrics: &[MetricFamily]) -> Metrics {
    Metrics::parse(&TextEncoder::new().encode_to_string(metrics).unwrap_or_default())
}

fn figures(visit: &Visit, status: &MemberStatus) -> Html {
    let quota = u64::try_from(visit.api.quota_status()).unwrap_or(0);
    let gauges =
        if visit.api.keyspace().is_default() { visit.cluster.gauges() } else { Vec::new() };
    let gauge = |name| Some(gauges.iter().find(|gauge| gauge.name == name)?.values.first()?.value);
    let counts = [
        (visit.t("Keys", "键"), gauge("etcd_debugging_mvcc_keys_total")),
        (visit.t("Watchers", "监听器"), gauge("etcd_debugging_mvcc_watcher_total")),
    ];
    html! { dl.facts.large {
        div { dt { (visit.t("Size with history", "大小（含历史）")) } dd { (layout::usage(visit, status.node.db_size, quota)) } }
        div { dt { (visit.t("Revision", "修订号")) } dd { (count(visit.api.header().revision)) } }
        @for (name, value) in counts { @if let Some(value) = value { div { dt { (name) } dd { (count(value)) } } } }
    } }
}

/// What stands in place of a table that shows keys.
fn nothing_or_hidden(visit: &Visit, nothing: &str) -> Html {
    let hidden =
        visit.t("Only users who may read all keys see this.", "只有可读取所有键的用户才能查看。");
    layout::empty(if visit.api.may_read_all(&visit.caller) { nothing } else { hidden })
}

fn prefixes(visit: &Visit) -> Html {
    let prefixes = visit.cluster.prefixes(&visit.api, &visit.caller);
    let most = prefixes.iter().map(|it| it.requests).max();
    let rows = html! { @for counted in prefixes.iter().take(PREFIXES_SHOWN) { tr {
        @let prefix = escape(&counted.prefix);
        td { a.key href=(visit.link("keys", &[("prefix", &prefix)])) { (prefix) } }
        td.number { (count(counted.requests)) progress value=(counted.requests) max=[most] aria-hidden="true" {} }
    } } };
    html! {
        h2 { (visit.t("Hottest prefixes", "最热前缀")) }
        @if prefixes.is_empty() {
            (nothing_or_hidden(visit, visit.t("Too few requests so far. Only a sample is counted.", "目前请求太少。这里只统计抽样。")))
        } @else {
            (table::page(visit, &visit.t(["Prefix", "#Requests since startup"], ["前缀", "#启动以来的请求"]), rows, prefixes.len() > PREFIXES_SHOWN))
        }
    }
}

fn slow_calls(visit: &Visit) -> Html {
    let calls = visit.api.slow_calls(&visit.caller);
    let ms = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1000.0);
    let rows = html! { @for call in calls.iter().take(SLOW_CALLS_SHOWN) { tr {
        td.key { (call.path.trim_start_matches("/etcdserverpb.")) }
        td.preview { (call.keys) }
        td { @for stage in &call.stages { span.badge { (stage.stage) " " (ms(stage.duration())) } " " } }
        td.number { (ms(call.answered)) }
        td.number { (count(call.begun.elapsed().as_secs())) " s" }
    } } };
    html! {
        h2 { (visit.t("Slow requests", "慢请求")) }
        @if calls.is_empty() {
            (nothing_or_hidden(visit, visit.t(
                "No call has taken longer than `--warning-unary-request-duration`.",
                "没有调用超过 `--warning-unary-request-duration`。",
            )))
        } @else {
            (table::page(visit, &visit.t(["Call", "Keys", "Stages", "#Time", "#Ago"], ["调用", "键", "阶段", "#耗时", "#距今"]), rows, calls.len() > SLOW_CALLS_SHOWN))
        }
    }
}
