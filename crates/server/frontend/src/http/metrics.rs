//! `/metrics`: the counters of the process, and what the member knows at this moment. `/debug/flight-recorder`: what it did in the
//! last minute. `/debug/repairs`: what it knows about repairs. `/debug/metrics-baseline`: the counters of a minute ago.

use std::fmt::Write as _;
use std::sync::Arc;

use api::{Caller, ClusterApi, Gauge, GaugeValue, KeyspaceApi};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use http::{HeaderValue, header};
use prometheus::TextEncoder;
use telemetry::flight;
use telemetry::metrics::{Counted, METRICS};

use super::keyspace_api::{DefaultApi, RoutedApi};
use super::page_guard::UnknownHost;
use super::{get, process};

const PROMETHEUS: HeaderValue =
    HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// Whose requests a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    Clients,
    /// Its callers need no certificate, even if clients do. It shows no part of a key.
    Monitoring,
}

pub(super) fn routes(listener: Listener) -> Router<Arc<ClusterApi>> {
    let metrics = async move |State(cluster): State<Arc<ClusterApi>>,
                              RoutedApi(api): RoutedApi,
                              Extension(caller): Extension<Caller>,
                              unknown_host: Option<Extension<UnknownHost>>| {
        let shows_keys = listener == Listener::Clients && unknown_host.is_none();
        metrics(&cluster, &api, &caller, listener, shows_keys)
    };
    let repairs = async |State(cluster): State<Arc<ClusterApi>>, _: DefaultApi| {
        let findings = serde_json::json!(cluster.repair_findings().await);
        ([(header::CONTENT_TYPE, super::JSON)], format!("{findings}\n"))
    };
    Router::new()
        .route("/metrics", get(metrics))
        .route("/debug/flight-recorder", get(async |_: DefaultApi| flight_record()))
        .route("/debug/repairs", get(repairs))
        .route(
            "/debug/metrics-baseline",
            get(async |_: DefaultApi| telemetry::metrics::baseline::text()),
        )
}

fn metrics(
    cluster: &ClusterApi,
    api: &KeyspaceApi,
    caller: &Caller,
    listener: Listener,
    shows_keys: bool,
) -> Response {
    let _running = Counted::new(&METRICS.probes.scrapes_running);
    // Tenants can reach the port for clients, and must not learn of each other there.
    let may_see_tenants = listener == Listener::Monitoring || api.may_read_all(caller);
    let is_tenant = !api.keyspace().is_default();
    let of_keyspaces = match may_see_tenants {
        true if is_tenant => keyspace_metrics(api.own_gauges()),
        true => keyspace_metrics(cluster.keyspace_gauges()),
        false => String::new(),
    };
    if is_tenant {
        return ([(header::CONTENT_TYPE, PROMETHEUS)], of_keyspaces).into_response();
    }
    cluster.measure_memory();
    METRICS.data.engine.measure();
    let mut text = with_counters(cluster.gauges());
    text.push_str(&of_keyspaces);
    if shows_keys {
        let prefixes = cluster.prefixes(api, caller).into_iter().map(|count| GaugeValue {
            labels: vec![("prefix", count.prefix.escape_ascii().to_string())],
            value: count.requests,
        });
        let prefixes = Gauge {
            name: "metastore_prefix_requests_total",
            help: "Requests by the beginning of their keys, estimated from a sample.",
            values: prefixes.collect(),
        };
        write(&prefixes, "counter", &mut text);
    }
    METRICS.probes.scrapes.inc();
    ([(header::CONTENT_TYPE, PROMETHEUS)], text).into_response()
}

/// The metrics of a process that waits before its member starts.
pub(super) fn while_waiting(gauges: Vec<Gauge>) -> Response {
    ([(header::CONTENT_TYPE, PROMETHEUS)], with_counters(gauges)).into_response()
}

/// The gauges of a member, and all metrics of the process.
fn with_counters(gauges: Vec<Gauge>) -> String {
    let counters = TextEncoder::new().encode_to_string(&METRICS.gather());
    let mut text = counters.unwrap_or_default();
    for gauge in gauges.into_iter().chain(process::gauges()) {
        write(&gauge, "gauge", &mut text);
    }
    for counter in process::network_counters().into_iter().chain([client_requests()]) {
        write(&counter, "counter", &mut text);
    }
    text
}

pub(super) fn flight_record() -> Response {
    ([(header::CONTENT_TYPE, super::TEXT)], flight::text()).into_response()
}

fn keyspace_metrics((gauges, requests): (Vec<Gauge>, Gauge)) -> String {
    let mut text = String::new();
    let metrics = gauges.iter().map(|gauge| (gauge, "gauge")).chain([(&requests, "counter")]);
    for (metric, kind) in metrics.filter(|(metric, _)| !metric.values.is_empty()) {
        write(metric, kind, &mut text);
    }
    text
}

/// Sums up the counters of the methods, so that requests need no further counter. Those do not record the version of the client.
fn client_requests() -> Gauge {
    let value = |(kind, has_one_answer): (&str, bool)| GaugeValue {
        labels: vec![("client_api_version", "unknown".to_owned()), ("type", kind.to_owned())],
        value: METRICS.calls_started(has_one_answer),
    };
    Gauge {
        name: "etcd_server_client_requests_total",
        help: "Calls of clients, whatever their version.",
        values: [("stream", false), ("unary", true)].map(value).into(),
    }
}

/// Adds a metric in the format of Prometheus.
fn write(gauge: &Gauge, kind: &str, text: &mut String) {
    let Gauge { name, help, values } = gauge;
    let mut line = |line: std::fmt::Arguments<'_>| {
        writeln!(text, "{line}").expect("a string takes everything");
    };
    line(format_args!("# HELP {name} {help}"));
    line(format_args!("# TYPE {name} {kind}"));
    for GaugeValue { labels, value } in values {
        let labels = labels.iter().map(|(label, content)| {
            let content = content.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            format!("{label}=\"{content}\"")
        });
        match labels.collect::<Vec<_>>().join(",") {
            labels if labels.is_empty() => line(format_args!("{name} {value}")),
            labels => line(format_args!("{name}{{{labels}}} {value}")),
        }
    }
}
