//! The counters of the last hour that the console draws as charts.
//!
//! This module has no timer. It takes its samples from what `baseline` gathers.

use std::collections::VecDeque;
use std::time::Instant;

use metastore_proto::calls::{Method, Property};
use parking_lot::Mutex;
use prometheus::proto::{Metric, MetricFamily};
use thread_group::Local;

/// Both ends of each interval. A sample takes less than a kilobyte.
pub(super) const SAMPLES_MAX: usize = 121;

static SAMPLES: Local<Mutex<VecDeque<Sample>>> = Local::new(Mutex::default);

/// What was counted from the start of the process until `time`.
#[derive(Clone, Debug)]
pub struct Sample {
    pub time: Instant,
    /// The calls without a stream.
    pub requests: u64,
    pub latency: Durations,
    pub log_syncs: Durations,
}

/// A histogram. It is empty if nothing was counted.
#[derive(Clone, Debug, Default)]
pub struct Durations {
    pub bounds_s: Vec<f64>,
    /// The observations up to each bound, and then all observations.
    pub counts: Vec<u64>,
}

/// The recorded samples, the oldest first, and then a sample of the `present` metrics.
pub fn samples(present: &[MetricFamily]) -> Vec<Sample> {
    let mut samples = Vec::from(SAMPLES.with(|it| it.lock().clone()));
    samples.push(Sample::of(present));
    samples
}

pub(super) fn add(metrics: &[MetricFamily]) {
    let sample = Sample::of(metrics);

    SAMPLES.with(|samples| {
        let mut samples = samples.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    });
}

impl Sample {
    fn of(metrics: &[MetricFamily]) -> Sample {
        let series = |name: &str| {
            let family = metrics.iter().find(|it| it.name() == name);
            family.map(MetricFamily::get_metric).unwrap_or_default().iter()
        };

        let calls = series("grpc_server_handling_seconds");
        let calls = calls.filter(|it| has_label(it, "grpc_type", &["unary"]));
        let waiting: Vec<_> = Method::with(Property::Waits).map(Method::name).collect();
        let prompt = calls.clone().filter(|it| !has_label(it, "grpc_method", &waiting));

        Sample {
            time: Instant::now(),
            requests: calls.map(|it| it.get_histogram().get_sample_count()).sum(),
            latency: Durations::sum(prompt),
            log_syncs: Durations::sum(series("etcd_disk_wal_fsync_duration_seconds")),
        }
    }
}

impl Durations {
    fn sum<'a>(series: impl Iterator<Item = &'a Metric>) -> Durations {
        let mut sum = Durations::default();

        for histogram in series.map(Metric::get_histogram).filter(|it| it.get_sample_count() > 0) {
            let buckets = histogram.get_bucket();
            if sum.counts.is_empty() {
                sum.bounds_s = buckets.iter().map(|it| it.upper_bound()).collect();
                sum.counts = vec![0; buckets.len() + 1];
            }

            let counts = buckets.iter().map(|it| it.cumulative_count());
            let counts = counts.chain([histogram.get_sample_count()]);
            sum.counts.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }

        sum
    }
}

fn has_label(series: &Metric, name: &str, values: &[&str]) -> bool {
    series.get_label().iter().any(|it| it.name() == name && values.contains(&it.value()))
}

#[test]
fn only_an_hour_is_kept_and_a_wait_for_a_lock_is_no_latency() {
    use prometheus::core::Collector as _;
    use prometheus::{HistogramOpts, HistogramVec};

    let options = HistogramOpts::new("grpc_server_handling_seconds", "Time.").buckets(vec![1.0]);
    let calls = HistogramVec::new(options, &["grpc_type", "grpc_method"]).expect("valid names");
    for _ in 0..200 {
        calls.with_label_values(&["unary", "Range"]).observe(0.5);
        calls.with_label_values(&["unary", "Put"]).observe(2.0);
        calls.with_label_values(&["unary", "Lock"]).observe(9.0);
        calls.with_label_values(&["bidi_stream", "Watch"]).observe(9.0);
        add(&calls.collect());
    }

    let samples = samples(&calls.collect());
    assert_eq!(samples.len(), SAMPLES_MAX + 1);
    assert_eq!(samples[0].requests, 3 * 80);
    assert_eq!(samples[SAMPLES_MAX].latency.counts, [200, 400]);
}
