//! The charts of the overview. `charts.js` draws them from the samples in `#counters`.

use maud::{Html, html};
use prometheus::proto::MetricFamily;
use serde_json::json;
use telemetry::metrics::last_hour::{self, Sample};

use crate::Visit;

pub(super) fn show(visit: &Visit, metrics: &[MetricFamily]) -> Html {
    let samples = last_hour::samples(metrics);
    let present = samples.last().expect("the last sample is that of the metrics");
    let describe = |sample: &Sample| {
        json!({
            "age": present.time.duration_since(sample.time).as_secs_f64(),
            "requests": sample.requests,
            "latency": sample.latency.counts,
            "sync": sample.log_syncs.counts,
        })
    };
    let counters = json!({
        "bounds": { "latency": present.latency.bounds_s, "sync": present.log_syncs.bounds_s },
        "samples": samples.iter().map(describe).collect::<Vec<_>>(),
    });

    let charts = [
        ("rate", visit.t("Requests per second", "每秒请求数")),
        ("latency", visit.t("Request latency, p99", "请求延迟 p99")),
        ("sync", visit.t("Log sync, p99", "日志同步 p99")),
    ];
    html! {
        div #counters data-live data-counters=(counters) hidden {}
        div.charts { @for (id, name) in charts {
            figure.card id=(id) {
                figcaption { (name) small data-peak=(visit.t("peak", "峰值")) {} output { (visit.t("measuring…", "测量中…")) } }
                svg viewBox="0 0 300 64" preserveAspectRatio="none" aria-hidden="true" { polygon {} polyline {} }
                small.axis { span data-start {} span { (visit.t("now", "现在")) } }
            }
        } }
    }
}
