//! Metrics in the text format of Prometheus. A name includes its labels, as `/metrics` shows them.

use crate::http1;

/// The value of a metric of the member on this port.
///
/// # Panics
/// If it has no such metric.
pub fn metric(port: u16, name: &str) -> f64 {
    let (status, metrics) = http1::get(port, "/metrics");
    assert_eq!(status, 200, "{metrics}");
    value(&metrics, name).unwrap_or_else(|| panic!("no {name} in\n{metrics}"))
}

/// The same for a metric that counts.
#[expect(clippy::cast_possible_truncation, reason = "it is a whole number")]
pub fn count(port: u16, name: &str) -> u64 {
    metric(port, name) as u64
}

pub fn value(metrics: &str, name: &str) -> Option<f64> {
    samples(metrics).find(|(found, _)| *found == name).map(|(_, value)| value)
}

/// The name and the value of each metric.
pub fn samples(metrics: &str) -> impl Iterator<Item = (&str, f64)> {
    let lines = metrics.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| {
        let sample = line.rsplit_once(' ').and_then(|(name, at)| Some((name, at.parse().ok()?)));
        sample.unwrap_or_else(|| panic!("not a sample: {line}"))
    })
}

#[test]
fn a_metric_is_found_by_its_whole_name() {
    let metrics = "# TYPE a_total counter\na_total 1\na{b=\"c d\"} 2.5\n";
    assert_eq!(value(metrics, "a_total"), Some(1.0));
    assert_eq!(value(metrics, "a{b=\"c d\"}"), Some(2.5));
    assert_eq!(value(metrics, "a"), None);
}
