//! The metrics of this process, with the names, labels and buckets of etcd, so that its dashboards and alert rules work.
//!
//! Counters and histograms are here, and those of each request are [`buffered`]. Values that can be looked up, such as the
//! size of the data, are read for each request to `/metrics`: see `http/metrics.rs`.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use metastore_proto::calls::Method;
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::MetricFamily;
use prometheus::{
    Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry,
};

use super::prefixes::Prefixes;
use super::stages::StageMetrics;
use backup_times::BackupTimes;
use buffered::Buffered;
pub use calls::CallMetrics;
use data::DataMetrics;
use maintenance::MaintenanceMetrics;
use peers::PeerMetrics;
use probes::ProbeMetrics;
use raft::RaftMetrics;
use requests::{RequestMetrics, WORK_SECONDS};
use table::{Buckets, Builder, DISK_SECONDS, metrics};
use watches::WatchMetrics;

pub mod applied;
pub mod backup_times;
pub mod baseline;
pub mod buffered;
mod calls;
pub mod data;
pub mod inner_calls;
pub mod last_hour;
pub mod maintenance;
pub mod peers;
pub mod probes;
pub mod raft;
pub mod requests;
mod table;
pub mod watches;

pub static METRICS: LazyLock<Metrics> = LazyLock::new(|| {
    let new = Builder(Registry::new());
    new.0.register(Box::new(ProcessCollector::for_self())).expect("each name is used once");
    let versions =
        new.gauges("etcd_server_version", &["server_version"], "The version of etcd's API.");
    versions.with_label_values(&[config::ETCD_VERSION]).set(1);
    let mut metrics = Metrics::new(&new);
    metrics.calls = calls::of_all_methods(&new, &metrics.requests);
    metrics
});

metrics! {
    pub struct Metrics {
        registry: Registry = with(|new| new.0.clone()),
        calls: Vec<CallMetrics> = with(|_| Vec::new()),
        pub received_bytes: Buffered<IntCounter> = buffered_counter("etcd_network_client_grpc_received_bytes_total",
            "Bytes of the messages that clients have sent."),
        pub sent_bytes: Buffered<IntCounter> = buffered_counter("etcd_network_client_grpc_sent_bytes_total",
            "Bytes of the messages that clients were sent."),
        pub requests: RequestMetrics = with(RequestMetrics::new),
        pub raft: RaftMetrics = with(RaftMetrics::new),
        pub slow_applies: IntCounter = counter("etcd_server_slow_apply_total",
            "Turns that took longer than --warning-apply-duration."),
        log_sync: Histogram = histogram("etcd_disk_wal_fsync_duration_seconds", DISK_SECONDS,
            "Time of the syncs that make the log durable."),
        log_write: Histogram = histogram("etcd_disk_wal_write_duration_seconds", DISK_SECONDS,
            "Time of the writes to the log, without their syncs."),
        pub log_bytes: IntGauge = gauge("etcd_disk_wal_write_bytes_total",
            "Bytes that were appended to the log."),
        applied_commands: HistogramVec = histograms("etcd_server_apply_duration_seconds", &["version", "op", "success"], WORK_SECONDS,
            "Time to apply a command: the mean of the commands that were applied together."),
        apply: Histogram = histogram("etcd_disk_backend_commit_duration_seconds", DISK_SECONDS,
            "Time to apply the committed commands of a turn, and to commit them to the engine."),
        pub stages: StageMetrics = with(stages),
        pub maintenance: MaintenanceMetrics = with(MaintenanceMetrics::new),
        pub watches: WatchMetrics = with(WatchMetrics::new),
        pub probes: ProbeMetrics = with(ProbeMetrics::new),
        pub peers: PeerMetrics = with(PeerMetrics::new),
        pub data: DataMetrics = with(DataMetrics::new),
        pub prefixes: Prefixes = with(|_| Prefixes::default()),
        pub connections: IntGauge = gauge("metastore_connections",
            "Open connections of clients, of other members, and for monitoring."),
        pub(crate) allocations: IntCounter = counter("metastore_allocations_total",
            "Blocks of memory that were allocated or resized, without those of RocksDB."),
        pub panics: IntCounter = counter("metastore_panics_total",
            "Defects that have ended a request or a task. The log and the flight record have more."),
        refused: IntCounterVec = counters("metastore_refused_total", &["limit"],
            "Connections, watches, leases and requests that a limit has refused."),
        pub holds_ended: IntCounterVec = counters("metastore_holds_ended_total", &["owner", "cause"],
            "Reads, backups and snapshots that were ended to free the old data that they kept."),
        pub certificate_expiry: IntGaugeVec = gauges("metastore_certificate_expiry_timestamp_seconds", &["flag"],
            "When the first certificate expires that this member has loaded for a flag."),
        pub certificate_notice: IntGauge = gauge("metastore_certificate_warning_seconds",
            "The value of --cert-expiry-warning."),
        pub tls_reload_failed: IntGaugeVec = gauges("metastore_tls_reload_failed", &["flag"],
            "Whether the TLS files of a flag cannot be loaded, or other members would reject them. A restart would need them."),
        backups: IntCounterVec = with(backups),
        backup_times: IntGaugeVec = gauges("metastore_backup_last_success_timestamp_seconds", &["kind"],
            "When this member has written its last backup."),
        pub backups_failing: IntGauge = gauge("metastore_backups_failing",
            "Keyspaces whose last scheduled backup has failed, if this member writes the backups."),
        pub backups_overdue: IntGauge = gauge("metastore_backups_overdue",
            "Keyspaces whose scheduled backup is overdue, if this member writes the backups."),
        pub backup_writer: IntGaugeVec = gauges("metastore_backup_writer", &["store", "store_id"],
            "Whether this member writes the backups. Absent without --backup-store; the labels are its hash and the id in the store."),
        pub keyspace_backups: BackupTimes = with(|_| BackupTimes::default()),
    }
}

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

impl Metrics {
    /// The present values of all series.
    pub fn gather(&self) -> Vec<MetricFamily> {
        buffered::flush();
        self.registry.gather()
    }

    /// A limit has refused something.
    pub fn refused(&self, limit: &str) {
        self.refused.with_label_values(&[limit]).inc();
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
        buffered::flush();
        let calls = self.calls.iter().filter(|call| call.has_one_answer == has_one_answer);
        calls.map(|call| call.started.flushed()).sum()
    }

    /// Counts the start of a call. For JSON and REST see [`inner_calls`].
    pub fn call_started(&self, method: Method) -> &CallMetrics {
        let call = self.call(method);
        call.started.inc();
        call
    }

    pub fn call(&self, method: Method) -> &CallMetrics {
        &self.calls[method as usize]
    }

    /// A write to the log is durable. Its sync took no time if syncs are off.
    pub fn log_persisted(&self, write_time: Duration, sync_time: Duration) {
        self.log_write.observe(write_time.as_secs_f64());
        if !sync_time.is_zero() {
            self.log_sync.observe(sync_time.as_secs_f64());
        }
    }

    /// Commands were applied.
    pub fn applied(&self, time: Duration) {
        self.apply.observe(time.as_secs_f64());
    }
}

/// Counts something in a gauge as long as it exists.
pub struct Counted<'a>(&'a IntGauge);

impl Counted<'_> {
    pub fn new(gauge: &IntGauge) -> Counted<'_> {
        gauge.inc();
        Counted(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
