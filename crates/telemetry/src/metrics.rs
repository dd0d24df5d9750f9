//! The metrics of this process, with the names, labels and buckets of etcd, so that its dashboards and alert rules work.
//!
//! Counters and histograms are here, and cost a few atomic additions for each request. Values that can be looked up, such as the
//! size of the data, are read for each request to `/metrics`: see `http/metrics.rs`.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use foldhash::HashMap;
use prometheus::process_collector::ProcessCollector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
    Registry,
};
use prost_reflect::DescriptorPool;

use super::prefixes::Prefixes;
use super::stages::StageMetrics;
use data::DataMetrics;
use peers::PeerMetrics;
use raft::RaftMetrics;
use table::{Buckets, Builder, DISK_SECONDS, metrics};

pub mod data;
pub mod inner_calls;
pub mod peers;
pub mod raft;
mod table;

pub static METRICS: LazyLock<Metrics> = LazyLock::new(|| {
    let new = Builder(Registry::new());
    new.0.register(Box::new(ProcessCollector::for_self())).expect("each name is used once");
    let versions =
        new.gauges("etcd_server_version", &["server_version"], "The version of etcd's API.");
    versions.with_label_values(&[config::ETCD_VERSION]).set(1);
    Metrics::new(&new)
});

metrics! {
    pub struct Metrics {
        pub registry: Registry = with(|new| new.0.clone()),
        calls: HashMap<String, CallMetrics> = with(calls),
        pub received_bytes: IntCounter = counter("etcd_network_client_grpc_received_bytes_total",
            "Bytes of the messages that clients have sent."),
        pub sent_bytes: IntCounter = counter("etcd_network_client_grpc_sent_bytes_total",
            "Bytes of the messages that clients were sent."),
        pub requests: RequestMetrics = with(RequestMetrics::new),
        pub raft: RaftMetrics = with(RaftMetrics::new),
        pub slow_applies: IntCounter = counter("etcd_server_slow_apply_total",
            "Turns that took longer than --warning-apply-duration."),
        log_sync: Histogram = histogram("etcd_disk_wal_fsync_duration_seconds", DISK_SECONDS,
            "Time of the syncs that make the log durable."),
        apply: Histogram = histogram("etcd_disk_backend_commit_duration_seconds", DISK_SECONDS,
            "Time to apply the committed commands of a turn, and to commit them to the engine."),
        pub stages: StageMetrics = with(stages),
        pub defragmentations: Histogram = histogram("etcd_disk_backend_defrag_duration_seconds", Buckets { first: 0.1, count: 13 },
            "Time of the calls that return free space to the disk."),
        pub peers: PeerMetrics = with(PeerMetrics::new),
        pub data: DataMetrics = with(DataMetrics::new),
        pub prefixes: Prefixes = with(|_| Prefixes::default()),
        pub connections: IntGauge = gauge("metastore_connections",
            "Open connections of clients, of other members, and for monitoring."),
        pub panics: IntCounter = counter("metastore_panics_total",
            "Defects that have ended a request or a task. The log and the flight record have more."),
        refused: IntCounterVec = counters("metastore_refused_total", &["limit"],
            "Connections, watches, leases and requests that a limit has refused."),
        backups: IntCounterVec = with(backups),
        backup_times: IntGaugeVec = gauges("metastore_backup_last_success_timestamp_seconds", &["kind"],
            "When this member has written its last backup."),
    }
}

metrics! {
    /// Requests that this member has answered.
    pub struct RequestMetrics {
        pub puts: IntCounter = counter("etcd_mvcc_put_total",
            "Puts that this member has answered."),
        pub deletes: IntCounter = counter("etcd_mvcc_delete_total",
            "Deletions that this member has answered."),
        pub ranges: IntCounter = counter("etcd_mvcc_range_total",
            "Reads that this member has answered."),
        pub txns: IntCounter = counter("etcd_mvcc_txn_total",
            "Transactions that this member has answered."),
    }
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

fn stages(new: &Builder) -> StageMetrics {
    let help =
        "Time of the stages of a request: queue and send of each write, the others of each batch.";
    let buckets = Buckets { first: 0.00001, count: 20 };
    StageMetrics::new(&new.histograms("metastore_request_stage_seconds", &["stage"], buckets, help))
}

/// Alerts need the zeros: they look at increases.
fn backups(new: &Builder) -> IntCounterVec {
    let help = "Scheduled backups that this member has written, or failed to write.";
    let backups = new.counters("metastore_backups_total", &["kind", "result"], help);
    for kind in ["full", "increment"] {
        for result in ["written", "failed"] {
            backups.with_label_values(&[kind, result]);
        }
    }
    backups
}

fn calls(new: &Builder) -> HashMap<String, CallMetrics> {
    let method = ["grpc_type", "grpc_service", "grpc_method"];
    let with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
    let started = new.counters("grpc_server_started_total", &method, "Calls that were started.");
    let handled = new.counters("grpc_server_handled_total", &with_code, "Calls that have ended.");
    let options = HistogramOpts::new("grpc_server_handling_seconds", "Time until calls end.");
    let seconds = new.add(HistogramVec::new(options, &method));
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
            let of_code =
                |code: &&str| handled.with_label_values(&[labels[0], labels[1], labels[2], code]);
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

impl Metrics {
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
