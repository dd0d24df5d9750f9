//! Metrics of what a member holds: leases, watch streams, saved states, the engine, and the memory that each part takes.
//!
//! Those that are no counters are published by the thread that owns the data, a few times a second. Those of the engine are measured at
//! each scrape: while RocksDB takes no writes, that thread waits for it.

use std::sync::Weak;

use parking_lot::Mutex;
use prometheus::{Histogram, IntCounter, IntGauge, IntGaugeVec};

use super::buffered::Buffered;
use super::table::{Buckets, Builder, DISK_SECONDS, metrics};

metrics! {
    pub struct DataMetrics {
        pub leases_granted: IntCounter = counter("etcd_debugging_lease_granted_total",
            "Leases that were granted."),
        pub leases_renewed: Buffered<IntCounter> = buffered_counter("etcd_debugging_lease_renewed_total",
            "Renewals of leases that this member has answered."),
        pub lease_ttls: Histogram = histogram("etcd_debugging_lease_ttl_total", Buckets { first: 1.0, count: 24 },
            "Lifetimes in seconds of the leases that were granted."),
        /// All that have ended, for any reason.
        pub leases_ended: IntCounter = counter("etcd_debugging_lease_revoked_total",
            "Leases that were revoked or have expired."),
        pub leases_expired: IntCounter = counter("etcd_debugging_server_lease_expired_total",
            "Leases that have expired."),
        /// From the turn that applied a change until its events leave the queue of a watch stream.
        pub watch_delay: Histogram = histogram("metastore_watch_delay_seconds", Buckets { first: 0.0001, count: 18 },
            "Time from the application of a change until its event is sent; a sample of all events."),
        pub watch_streams: IntGauge = gauge("etcd_debugging_mvcc_watch_stream_total",
            "Open watch streams."),
        pub watch_streams_behind: IntGauge = gauge("etcd_debugging_mvcc_slow_watcher_total",
            "Watch streams whose clients read too slowly, and which go on from the history."),
        /// The times of states that were saved.
        pub saves: Histogram = histogram("etcd_debugging_snap_save_total_duration_seconds", DISK_SECONDS,
            "Time to save the state outside the log."),
        pub snapshot_encodings: Histogram = histogram("etcd_debugging_snap_save_marshalling_duration_seconds", DISK_SECONDS,
            "Time to encode the state for a snapshot file."),
        pub snapshot_syncs: Histogram = histogram("etcd_snap_fsync_duration_seconds", DISK_SECONDS,
            "Time to make a snapshot file durable after its last byte."),
        pub installations_running: IntGauge = gauge("etcd_server_snapshot_apply_in_progress_total",
            "Whether the snapshot of another member is being loaded."),
        pub put_bytes: IntGauge = gauge("etcd_debugging_mvcc_total_put_size_in_bytes",
            "Bytes of the keys and values of all puts that this member has applied."),
        pub saves_failed: IntCounter = counter("metastore_snapshot_failures_total",
            "States that could not be saved. The log grows until one is."),
        pub read_back_bytes: IntCounter = counter("metastore_read_back_bytes_total",
            "Bytes of stored data that were read back to find damage."),
        pub damaged_files: IntCounter = counter("metastore_damaged_files_total",
            "Files that the running member has found damaged."),
        pub rewritten_files: IntCounter = counter("metastore_rewritten_files_total",
            "Damaged files that it has replaced."),
        /// From a compaction until its versions are removed.
        pub compactions_ms: Histogram = histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", Buckets { first: 100.0, count: 14 },
            "Time from a compaction until its data is removed. Those that overlap count as one."),
        pub compaction_pauses_ms: Histogram = histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", Buckets { first: 1.0, count: 13 },
            "Time for which one step of a compaction holds up writes."),
        pub compacted_versions: IntCounter = counter("etcd_debugging_mvcc_db_compaction_keys_total",
            "Versions of keys that compactions have removed."),
        pub last_compaction: IntGauge = gauge("etcd_debugging_mvcc_db_compaction_last",
            "When the last compaction has ended, in seconds since 1970; 0 if none has since startup."),
        pub data_memory_bytes: IntGauge = gauge("metastore_data_memory_bytes",
            "Estimated memory for the data and its index, without caches."),
        pub data_memory_max_bytes: IntGauge = gauge("metastore_data_memory_max_bytes",
            "What the memory limit leaves for the data. Beyond it, writes may be rejected."),
        pub memory_used_bytes: IntGauge = gauge("metastore_memory_used_bytes",
            "Memory of the process that the kernel cannot take back."),
        pub memory_limit_bytes: IntGauge = gauge("metastore_memory_limit_bytes",
            "Memory that the process may use."),
        pub memory_limit_unknown: IntGauge = gauge("metastore_memory_limit_unknown",
            "Whether the container has no memory limit, and cannot see that of its pod or task."),
        pub engine: EngineMetrics = with(EngineMetrics::new),
        memory: IntGaugeVec = gauges("metastore_memory_bytes", &["owner"],
            "Memory by what it is used for."),
    }
}

metrics! {
    /// The engine, and its background work. The memory engine has none.
    pub struct EngineMetrics {
        pub in_use: IntGaugeVec = gauges("metastore_engine_in_use", &["engine"],
            "1 for the storage engine of this member."),
        pub compaction_backlog_bytes: IntGauge = gauge("metastore_engine_compaction_backlog_bytes",
            "Bytes that compactions of RocksDB still have to rewrite."),
        pub compactions: IntGauge = gauge("metastore_engine_compactions",
            "Compactions of RocksDB that run now."),
        pub flushes: IntGauge = gauge("metastore_engine_flushes",
            "Flushes of RocksDB that run now."),
        pub stops_writes: IntGauge = gauge("metastore_engine_writes_stopped",
            "Whether RocksDB takes no writes, because its compactions are behind."),
        /// The engine that was opened last. It is weak, so that the metrics do not keep the engine open.
        engine: Mutex<Option<Weak<dyn MeasuredEngine>>> = with(|_| Mutex::default()),
    }
}

/// An engine with metrics of its own.
pub trait MeasuredEngine: Send + Sync {
    /// Updates them. It must not wait for the disk.
    fn measure(&self);
}

impl DataMetrics {
    /// The memory that `owner` takes at the moment.
    pub fn set_memory(&self, owner: &str, bytes: u64) {
        self.memory.with_label_values(&[owner]).set(signed(bytes));
    }
}

impl EngineMetrics {
    /// From now on, the metrics are those of this engine.
    pub fn set_engine(&self, engine: Weak<dyn MeasuredEngine>) {
        *self.engine.lock() = Some(engine);
    }

    /// Updates the metrics, if an engine has any.
    pub fn measure(&self) {
        let engine = self.engine.lock().clone();
        if let Some(engine) = engine.as_ref().and_then(Weak::upgrade) {
            engine.measure();
        }
    }
}

/// Gauges are signed. No memory and no queue is that large.
pub fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
