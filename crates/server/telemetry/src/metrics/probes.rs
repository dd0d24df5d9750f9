//! Metrics of health checks, and of the requests for the metrics themselves.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::table::{Builder, metrics};

metrics! {
    pub struct ProbeMetrics {
        pub healthy: IntCounter = counter("etcd_server_health_success",
            "Requests for /health that have succeeded."),
        pub unhealthy: IntCounter = counter("etcd_server_health_failures",
            "Requests for /health that have failed."),
        last_results: IntGaugeVec = gauges("etcd_server_healthcheck", &["type", "name"],
            "Whether a check of /livez or /readyz has succeeded the last time."),
        results: IntCounterVec = counters("etcd_server_healthchecks_total", &["type", "name", "status"],
            "Checks of /livez and /readyz."),
        pub scrapes_running: IntGauge = gauge("promhttp_metric_handler_requests_in_flight",
            "Requests for /metrics that are being answered."),
        pub scrapes: IntCounter = with(scrapes),
    }
}

fn scrapes(new: &Builder) -> IntCounter {
    let help = "Requests for /metrics that were answered.";
    new.counters("promhttp_metric_handler_requests_total", &["code"], help)
        .with_label_values(&["200"])
}

impl ProbeMetrics {
    /// A check of `livez` or `readyz` has run.
    pub fn checked(&self, probe: &str, check: &str, is_success: bool) {
        self.last_results.with_label_values(&[probe, check]).set(is_success.into());
        let status = if is_success { "success" } else { "error" };
        self.results.with_label_values(&[probe, check, status]).inc();
    }
}
