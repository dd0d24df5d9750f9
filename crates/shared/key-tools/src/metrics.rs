//! The metrics of a member, in the text format of Prometheus.
//!
//! ```text
//! etcd_mvcc_put_total 17                                              value("etcd_mvcc_put_total")
//! etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 12          quantile("etcd_disk_wal_fsync_duration_seconds", …)
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;

/// The values of all series, by name and labels.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics(BTreeMap<String, f64>);

impl Metrics {
    pub fn parse(text: &str) -> Metrics {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let series = lines.filter_map(|line| {
            let (series, value) = line.rsplit_once(' ')?;
            Some((series.to_owned(), value.parse().ok()?))
        });
        Metrics(series.collect())
    }

    /// Adds a series whose labels need no escapes.
    pub fn insert(&mut self, name: &str, labels: &[(&str, String)], value: f64) {
        let labels: Vec<_> =
            labels.iter().map(|(name, text)| format!("{name}=\"{text}\"")).collect();
        self.0.insert(format!("{name}{{{}}}", labels.join(",")), value);
    }

    /// What has changed since an earlier moment. Counters begin at 0 when a member starts again.
    pub fn since(&self, earlier: &Metrics) -> Metrics {
        let change = |(series, value): (&String, &f64)| {
            let before = earlier.0.get(series).copied().unwrap_or(0.0);
            let change = if *value >= before { value - before } else { *value };
            (series.clone(), change)
        };
        Metrics(self.0.iter().map(change).collect())
    }

    /// The series that have none of these values of a label.
    pub fn without(&self, name: &str, values: &[&str]) -> Metrics {
        let has_value = |series: &str| {
            let labels = series.split_once('{').map_or("", |(_, rest)| rest.trim_end_matches('}'));
            label(labels, name).is_some_and(|value| values.contains(&value))
        };

        let mut kept = self.clone();
        kept.0.retain(|series, _| !has_value(series));
        kept
    }

    /// The series of this name, with their labels: `a="1",b="2"`.
    pub fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        // Other names that begin like this one lie in between.
        let from = self.0.range::<str, _>((Bound::Included(name), Bound::Unbounded));
        let alike = from.take_while(move |(series, _)| series.starts_with(name));
        alike.filter_map(move |(series, value)| match &series[name.len()..] {
            "" => Some(("", *value)),
            labels => Some((labels.strip_prefix('{')?.strip_suffix('}')?, *value)),
        })
    }

    /// The sum of all series of this name; `None` if there is none.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.series(name).map(|(_, value)| value).reduce(|sum, value| sum + value)
    }

    /// The upper bounds of a histogram in order, each with the observations up to it in the series with `label`.
    pub fn buckets(&self, histogram: &str, label: &str) -> Vec<(f64, f64)> {
        let name = format!("{histogram}_bucket");
        let mut buckets: Vec<(f64, f64)> = Vec::new();
        for (labels, count) in self.series(&name).filter(|(labels, _)| labels.contains(label)) {
            let Some(end) = self::label(labels, "le").and_then(|end| end.parse::<f64>().ok())
            else {
                continue;
            };
            match buckets.iter_mut().find(|(known, _)| *known == end) {
                Some((_, sum)) => *sum += count,
                None => buckets.push((end, count)),
            }
        }
        buckets.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        buckets
    }

    /// The value, in the series with `label`, that this share of the observations does not exceed. `None` without observations.
    pub fn quantile(&self, histogram: &str, label: &str, share: f64) -> Option<f64> {
        let buckets = self.buckets(histogram, label);
        let (_, total) = *buckets.last()?;
        if total == 0.0 {
            return None;
        }
        let wanted = total * share;
        let mut below = (0.0, 0.0);
        for (end, count) in buckets {
            if count >= wanted {
                // The observations of the last bucket have no upper bound.
                let is_bounded = end.is_finite() && count > below.1;
                let part = if is_bounded { (wanted - below.1) / (count - below.1) } else { 0.0 };
                let width = if is_bounded { end - below.0 } else { 0.0 };
                return Some(below.0 + width * part);
            }
            below = (end, count);
        }
        None
    }
}

/// The value of a label.
pub fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    labels.split(',').find_map(|label| {
        let (label, value) = label.split_once('=')?;
        (label == name).then(|| value.trim_matches('"'))
    })
}

#[test]
fn series_are_found_by_their_name() {
    let metrics = Metrics::parse(
        "# HELP a x\na 1\na_b{c=\"1\",d=\"x\"} 2\na_b{c=\"2\",d=\"x\"} 3.5\na_bc 7\nbroken\n",
    );
    assert_eq!([metrics.value("a"), metrics.value("a_b")], [Some(1.0), Some(5.5)]);
    assert_eq!(metrics.value("c"), None);
    let labels: Vec<_> = metrics.series("a_b").map(|(labels, _)| label(labels, "c")).collect();
    assert_eq!(labels, [Some("1"), Some("2")]);
    let later = Metrics::parse("a 5\na_bc 2\n").since(&metrics);
    assert_eq!([later.value("a"), later.value("a_bc")], [Some(4.0), Some(2.0)]);
}

#[test]
fn a_quantile_lies_in_its_bucket() {
    let metrics = Metrics::parse(
        "t_bucket{m=\"a\",le=\"0.1\"} 50\nt_bucket{m=\"a\",le=\"0.2\"} 90\nt_bucket{m=\"a\",le=\"+Inf\"} 100\n\
         t_bucket{m=\"b\",le=\"0.1\"} 0\nt_bucket{m=\"b\",le=\"0.2\"} 0\nt_bucket{m=\"b\",le=\"+Inf\"} 0\n",
    );
    let rounded =
        |share: f64| metrics.quantile("t", "", share).map(|value| (value * 1000.0).round());
    assert_eq!([rounded(0.25), rounded(0.5), rounded(0.7)], [Some(50.0), Some(100.0), Some(150.0)]);
    // Beyond the last bound nothing is known.
    assert_eq!(rounded(0.99), Some(200.0));
    assert_eq!(metrics.quantile("t", "m=\"b\"", 0.5), None);
    assert_eq!(metrics.quantile("none", "", 0.5), None);
}
