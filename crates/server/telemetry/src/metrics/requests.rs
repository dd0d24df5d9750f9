//! Counts and times of the requests that this member has answered, by their type.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use prometheus::{Histogram, HistogramVec, IntCounter};

use super::buffered::Buffered;
use super::table::{Buckets, Builder, DISK_SECONDS};

/// From 100 µs to a minute: etcd's buckets for work in memory.
pub(super) const WORK_SECONDS: Buckets = Buckets { first: 0.0001, count: 20 };

pub struct RequestMetrics {
    pub puts: Buffered<IntCounter>,
    pub deletes: Buffered<IntCounter>,
    pub ranges: Buffered<IntCounter>,
    pub txns: Buffered<IntCounter>,
    /// Reading the data, without the wait for the leader.
    pub read_times: TimesByResult,
    pub txn_times: TimesByResult,
    pub read_only_txn_times: TimesByResult,
    by_type: HistogramVec,
}

impl RequestMetrics {
    pub(super) fn new(new: &Builder) -> RequestMetrics {
        let answered = |name, what| {
            new.buffered_counter(name, &format!("{what} that this member has answered."))
        };
        let (name, help) =
            ("etcd_server_request_duration_seconds", "Time until a request is answered.");
        let by_type = new.histograms(name, &["type", "success"], DISK_SECONDS, help);
        let (name, help) =
            ("etcd_server_range_duration_seconds", "Time to read the keys of a range.");
        let reads = new.histograms(name, &["success"], WORK_SECONDS, help);
        RequestMetrics {
            puts: answered("etcd_mvcc_put_total", "Puts"),
            deletes: answered("etcd_mvcc_delete_total", "Deletions"),
            ranges: answered("etcd_mvcc_range_total", "Reads"),
            txns: answered("etcd_mvcc_txn_total", "Transactions"),
            read_times: TimesByResult::new(&reads, None),
            txn_times: TimesByResult::new(&by_type, Some("Txn".to_owned())),
            read_only_txn_times: TimesByResult::new(&by_type, Some("ReadonlyTxn".to_owned())),
            by_type,
        }
    }

    pub(super) fn times_of(&self, request_type: String) -> TimesByResult {
        TimesByResult::new(&self.by_type, Some(request_type))
    }
}

/// Two series of a histogram whose last label is `success`. As in etcd, each appears with its first value: most are never used,
/// and all of them would double the size of `/metrics`.
#[derive(Debug)]
pub struct TimesByResult {
    histograms: HistogramVec,
    /// The label before `success`, if there is one.
    label: Option<String>,
    failed: OnceLock<Buffered<Histogram>>,
    succeeded: OnceLock<Buffered<Histogram>>,
}

impl TimesByResult {
    fn new(histograms: &HistogramVec, label: Option<String>) -> TimesByResult {
        let (failed, succeeded) = (OnceLock::new(), OnceLock::new());
        TimesByResult { histograms: histograms.clone(), label, failed, succeeded }
    }

    pub fn start(&self) -> Timer<'_> {
        Timer { times: Some(self), begun: Instant::now() }
    }

    pub(super) fn observe(&self, is_success: bool, time: Duration) {
        let (series, success) =
            if is_success { (&self.succeeded, "true") } else { (&self.failed, "false") };
        let series = series.get_or_init(|| {
            let labels: Vec<&str> = self.label.as_deref().into_iter().chain([success]).collect();
            self.histograms.with_label_values(&labels).into()
        });
        series.observe(time.as_secs_f64());
    }
}

/// Times an operation. It has failed, or was cancelled, if this is dropped before [`Timer::succeeded`].
#[derive(Debug)]
pub struct Timer<'a> {
    /// `None` once the time is recorded.
    times: Option<&'a TimesByResult>,
    begun: Instant,
}

impl Timer<'_> {
    /// Returns how long it took.
    pub fn succeeded(mut self) -> Duration {
        self.end(true)
    }

    fn end(&mut self, is_success: bool) -> Duration {
        let Some(times) = self.times.take() else { return Duration::ZERO };
        let took = self.begun.elapsed();
        times.observe(is_success, took);
        took
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.end(false);
    }
}

#[test]
fn an_operation_is_timed_once_by_its_result() {
    let requests = RequestMetrics::new(&Builder(prometheus::Registry::new()));
    requests.txn_times.start().succeeded();
    requests.txn_times.start().succeeded();
    drop(requests.txn_times.start());
    super::buffered::flush();
    let count = |success| requests.by_type.with_label_values(&["Txn", success]).get_sample_count();
    assert_eq!((count("true"), count("false")), (2, 1));
}
