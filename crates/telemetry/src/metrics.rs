//! The metrics of this process, with the names, labels and buckets of etcd, so that its dashboards and alert rules work.
//!
//! Counters and histograms are here, and cost a few atomic additions for each request. Values that can be looked up, such as the
//! size of the data, are read for each request to `/metrics`: see `http/metrics.rs`.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use foldhash::HashMap;
use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, exponential_buckets,
};
use prost_reflect::DescriptorPool;

use super::prefixes::Prefixes;
use super::stages::StageMetrics;
use data::DataMetrics;
use peers::PeerMetrics;
use raft::RaftMetrics;

pub mod data;
pub mod inner_calls;
pub mod peers;
pub mod raft;

pub static METRICS: LazyLock<Metrics> = LazyLock::new(Metrics::new);

pub struct Metrics {
    pub registry: Registry,
    calls: HashMap<String, CallMetrics>,
    pub received_bytes: IntCounter,
    pub sent_bytes: IntCounter,
    pub requests: RequestMetrics,
    pub raft: RaftMetrics,
    pub slow_applies: IntCounter,
    log_sync: Histogram,
    apply: Histogram,
    pub stages: StageMetrics,
    pub defragmentations: Histogram,
    pub peers: PeerMetrics,
    pub data: DataMetrics,
    pub prefixes: Prefixes,
    pub connections: IntGauge,
    pub panics: IntCounter,
    refused: IntCounterVec,
    backups: IntCounterVec,
    backup_times: IntGaugeVec,
}

/// Requests that this member has answered.
pub struct RequestMetrics {
    pub puts: IntCounter,
    pub deletes: IntCounter,
    pub ranges: IntCounter,
    pub txns: IntCounter,
}

/// Metrics of one gRPC method.
#[derive(Debug)]
pub struct CallMetrics {
    started: IntCounter,
    /// By code.
    handled: Vec<IntCounter>,
    seconds: Histogram,
    /// The answer is no stream.
    has_one_answer: bool,
}

impl CallMetrics {
    /// A call has ended after `time`, and `bytes` of its answer were sent.
    pub fn ended(&self, code: usize, time: Duration, bytes: u64) {
        METRICS.sent_bytes.inc_by(bytes);
        if let Some(handled) = self.handled.get(code) {
            handled.inc();
        }
        self.seconds.observe(time.as_secs_f64());
    }
}

/// The gRPC codes with the names that Go gives them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Adds metrics to a registry. A name that is used twice is a defect of this file.
struct Builder(Registry);

impl Builder {
    /// With the metrics that never change, and those of the process.
    fn new() -> Builder {
        let new = Builder(Registry::new());
        let process = ProcessCollector::for_self();
        new.0.register(Box::new(process)).expect("each name is used once");
        let versions = new.add(IntGaugeVec::new(
            Opts::new("etcd_server_version", "The version of etcd's API."),
            &["server_version"],
        ));
        versions.with_label_values(&[config::ETCD_VERSION]).set(1);
        new
    }

    fn add<C: Collector + Clone + 'static>(&self, metric: Result<C, prometheus::Error>) -> C {
        let metric = metric.expect("names and labels are valid");
        self.0.register(Box::new(metric.clone())).expect("each name is used once");
        metric
    }

    fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.add(IntCounter::new(name, help))
    }

    fn counters(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        self.add(IntCounterVec::new(Opts::new(name, help), labels))
    }

    fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.add(IntGauge::new(name, help))
    }

    /// With 14 buckets from one millisecond on.
    fn histogram(&self, name: &str, help: &str) -> Histogram {
        self.add(Histogram::with_opts(options(name, help, 0.001, 14)))
    }

    /// With one label.
    fn histograms(&self, options: HistogramOpts, label: &str) -> HistogramVec {
        self.add(HistogramVec::new(options, &[label]))
    }

    /// Alerts need the zeros: they look at increases.
    fn backups(&self) -> IntCounterVec {
        let help = "Scheduled backups that this member has written, or failed to write.";
        let backups = self.counters("metastore_backups_total", help, &["kind", "result"]);
        for kind in ["full", "increment"] {
            for result in ["written", "failed"] {
                backups.with_label_values(&[kind, result]);
            }
        }
        backups
    }

    fn backup_times(&self) -> IntGaugeVec {
        let name = "metastore_backup_last_success_timestamp_seconds";
        let help = "When this member has written its last backup.";
        self.add(IntGaugeVec::new(Opts::new(name, help), &["kind"]))
    }

    fn calls(&self) -> HashMap<String, CallMetrics> {
        let method = ["grpc_type", "grpc_service", "grpc_method"];
        let with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
        let started =
            self.counters("grpc_server_started_total", "Calls that were started.", &method);
        let handled =
            self.counters("grpc_server_handled_total", "Calls that have ended.", &with_code);
        let options = HistogramOpts::new("grpc_server_handling_seconds", "Time until calls end.");
        let seconds = self.add(HistogramVec::new(options, &method));
        let pool = DescriptorPool::decode(metastore_proto::DESCRIPTORS).expect("it was generated");
        let mut calls = HashMap::default();
        for service in pool.services() {
            for method in service.methods() {
                let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                    (false, false) => "unary",
                    (false, true) => "server_stream",
                    (true, false) => "client_stream",
                    (true, true) => "bidi_stream",
                };
                let labels = [kind, service.full_name(), method.name()];
                let of_code = |code: &&str| {
                    handled.with_label_values(&[labels[0], labels[1], labels[2], code])
                };
                let metrics = CallMetrics {
                    started: started.with_label_values(&labels),
                    handled: CODES.iter().map(of_code).collect(),
                    seconds: seconds.with_label_values(&labels),
                    has_one_answer: !method.is_server_streaming(),
                };
                calls.insert(format!("/{}/{}", service.full_name(), method.name()), metrics);
            }
        }
        calls
    }
}

/// A histogram whose first bucket ends at `first` seconds, and each other one at twice the time of the one before.
fn options(name: &str, help: &str, first: f64, count: usize) -> HistogramOpts {
    let buckets = exponential_buckets(first, 2.0, count).expect("a valid series");
    HistogramOpts::new(name, help).buckets(buckets)
}

impl RequestMetrics {
    fn new(new: &Builder) -> RequestMetrics {
        RequestMetrics {
            puts: new.counter("etcd_mvcc_put_total", "Puts that this member has answered."),
            deletes: new
                .counter("etcd_mvcc_delete_total", "Deletions that this member has answered."),
            ranges: new.counter("etcd_mvcc_range_total", "Reads that this member has answered."),
            txns: new.counter("etcd_mvcc_txn_total", "Transactions that this member has answered."),
        }
    }
}

impl Metrics {
    fn new() -> Metrics {
        let new = Builder::new();
        Metrics {
            calls: new.calls(),
            received_bytes: new.counter(
                "etcd_network_client_grpc_received_bytes_total",
                "Bytes of the messages that clients have sent.",
            ),
            sent_bytes: new.counter(
                "etcd_network_client_grpc_sent_bytes_total",
                "Bytes of the messages that clients were sent.",
            ),
            requests: RequestMetrics::new(&new),
            raft: RaftMetrics::new(&new),
            slow_applies: new.counter(
                "etcd_server_slow_apply_total",
                "Turns that took longer than --warning-apply-duration.",
            ),
            log_sync: new.histogram(
                "etcd_disk_wal_fsync_duration_seconds",
                "Time of the syncs that make the log durable.",
            ),
            apply: new.histogram(
                "etcd_disk_backend_commit_duration_seconds",
                "Time to apply the committed commands of a turn, and to commit them to the engine.",
            ),
            stages: StageMetrics::new(&new.histograms(
                options(
                    "metastore_request_stage_seconds",
                    "Time of the stages of a request: queue and send of each write, the others of each batch.",
                    0.00001,
                    20,
                ),
                "stage",
            )),
            defragmentations: new.add(Histogram::with_opts(options(
                "etcd_disk_backend_defrag_duration_seconds",
                "Time of the calls that return free space to the disk.",
                0.1,
                13,
            ))),
            peers: PeerMetrics::new(&new),
            data: DataMetrics::new(&new),
            prefixes: Prefixes::default(),
            panics: new.counter(
                "metastore_panics_total",
                "Defects that have ended a request or a task. The log and the flight record have more.",
            ),
            connections: new.gauge(
                "metastore_connections",
                "Open connections of clients, of other members, and for monitoring.",
            ),
            refused: new.counters(
                "metastore_refused_total",
                "Connections, watches, leases and requests that a limit has refused.",
                &["limit"],
            ),
            backups: new.backups(),
            backup_times: new.backup_times(),
            registry: new.0,
        }
    }

    /// A limit has refused something.
    pub fn refused(&self, limit: &str) {
        self.refused.with_label_values(&[limit]).inc();
    }

    /// Whether the path is that of a gRPC method.
    pub fn is_call(&self, path: &str) -> bool {
        self.calls.contains_key(path)
    }

    /// A scheduled backup was written and checked, or has failed. The kind is `full` or `increment`.
    pub fn backup(&self, kind: &str, is_written: bool) {
        let result = if is_written { "written" } else { "failed" };
        self.backups.with_label_values(&[kind, result]).inc();
        if is_written {
            let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let seconds = i64::try_from(since.as_secs()).unwrap_or(i64::MAX);
            self.backup_times.with_label_values(&[kind]).set(seconds);
        }
    }

    /// The calls that were started: those with one answer, or those with a stream of them.
    pub fn calls_started(&self, has_one_answer: bool) -> u64 {
        let calls = self.calls.values().filter(|call| call.has_one_answer == has_one_answer);
        calls.map(|call| call.started.get()).sum()
    }

    /// Counts the start of a call. `None` if the path is not that of a gRPC method; for JSON and REST see [`inner_calls`].
    pub fn call_started(&self, path: &str) -> Option<&CallMetrics> {
        self.calls.get(path).inspect(|call| call.started.inc())
    }

    /// A sync of the log has ended. It took no time if syncs are off.
    pub fn log_synced(&self, time: Duration) {
        if !time.is_zero() {
            self.log_sync.observe(time.as_secs_f64());
        }
    }

    /// Commands were applied.
    pub fn applied(&self, time: Duration) {
        self.apply.observe(time.as_secs_f64());
    }
}

/// Counts something in a gauge as long as it exists.
pub struct Counted(&'static IntGauge);

impl Counted {
    pub fn new(gauge: &'static IntGauge) -> Counted {
        gauge.inc();
        Counted(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}
