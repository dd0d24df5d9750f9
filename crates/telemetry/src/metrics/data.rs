//! Metrics of what a member holds: leases, watch streams, saved states, the engine, and the memory that each part takes.
//!
//! Those that are no counters are published by the thread that owns the data, a few times a second. Those of the engine are measured at
//! each scrape: while RocksDB takes no writes, that thread waits for it.

use std::sync::{Mutex, PoisonError, Weak};

use prometheus::{Histogram, IntCounter, IntGauge, IntGaugeVec, Opts};

use super::{Builder, options};

pub struct DataMetrics {
    pub leases_granted: IntCounter,
    pub leases_renewed: IntCounter,
    /// All that have ended, for any reason.
    pub leases_ended: IntCounter,
    pub leases_expired: IntCounter,
    /// From the turn that applied a change until its events leave the queue of a watch stream.
    pub watch_delay: Histogram,
    pub watch_streams: IntGauge,
    pub watch_streams_behind: IntGauge,
    /// The times of states that were saved.
    pub saves: Histogram,
    pub saves_failed: IntCounter,
    /// From a compaction until its versions are removed.
    pub compactions_ms: Histogram,
    pub engine: EngineMetrics,
    memory: IntGaugeVec,
}

/// The background work of RocksDB. All are 0 for the memory engine, which has none.
pub struct EngineMetrics {
    pub compaction_backlog_bytes: IntGauge,
    pub compactions: IntGauge,
    pub flushes: IntGauge,
    pub stops_writes: IntGauge,
    /// The engine that was opened last. It is weak, so that the metrics do not keep the engine open.
    engine: Mutex<Option<Weak<dyn MeasuredEngine>>>,
}

/// An engine with metrics of its own.
pub trait MeasuredEngine: Send + Sync {
    /// Updates them. It must not wait for the disk.
    fn measure(&self);
}

impl DataMetrics {
    pub(super) fn new(new: &Builder) -> DataMetrics {
        DataMetrics {
            leases_granted: new
                .counter("etcd_debugging_lease_granted_total", "Leases that were granted."),
            leases_renewed: new.counter(
                "etcd_debugging_lease_renewed_total",
                "Renewals of leases that this member has answered.",
            ),
            leases_ended: new.counter(
                "etcd_debugging_lease_revoked_total",
                "Leases that were revoked or have expired.",
            ),
            leases_expired: new
                .counter("etcd_debugging_server_lease_expired_total", "Leases that have expired."),
            watch_delay: new.add(Histogram::with_opts(options(
                "metastore_watch_delay_seconds",
                "Time from the application of a change until its event is sent; a sample of all events.",
                0.0001,
                18,
            ))),
            watch_streams: new.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams."),
            watch_streams_behind: new.gauge(
                "etcd_debugging_mvcc_slow_watcher_total",
                "Watch streams whose clients read too slowly, and which go on from the history.",
            ),
            saves: new.histogram(
                "etcd_debugging_snap_save_total_duration_seconds",
                "Time to save the state outside the log.",
            ),
            saves_failed: new.counter(
                "metastore_snapshot_failures_total",
                "States that could not be saved. The log grows until one is.",
            ),
            compactions_ms: new.add(Histogram::with_opts(options(
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                "Time from a compaction until its data is removed. Those that overlap count as one.",
                100.0,
                14,
            ))),
            engine: EngineMetrics::new(new),
            memory: new.add(IntGaugeVec::new(
                Opts::new("metastore_memory_bytes", "Memory by what it is used for."),
                &["owner"],
            )),
        }
    }

    /// The memory that `owner` takes at the moment.
    pub fn set_memory(&self, owner: &str, bytes: u64) {
        self.memory.with_label_values(&[owner]).set(signed(bytes));
    }
}

impl EngineMetrics {
    fn new(new: &Builder) -> EngineMetrics {
        EngineMetrics {
            compaction_backlog_bytes: new.gauge(
                "metastore_engine_compaction_backlog_bytes",
                "Bytes that compactions of RocksDB still have to rewrite.",
            ),
            compactions: new
                .gauge("metastore_engine_compactions", "Compactions of RocksDB that run now."),
            flushes: new.gauge("metastore_engine_flushes", "Flushes of RocksDB that run now."),
            stops_writes: new.gauge(
                "metastore_engine_writes_stopped",
                "Whether RocksDB takes no writes, because its compactions are behind.",
            ),
            engine: Mutex::default(),
        }
    }

    /// From now on, the metrics are those of this engine.
    pub fn set_engine(&self, engine: Weak<dyn MeasuredEngine>) {
        *self.engine.lock().unwrap_or_else(PoisonError::into_inner) = Some(engine);
    }

    /// Updates the metrics, if an engine has any.
    pub fn measure(&self) {
        let engine = self.engine.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(engine) = engine.as_ref().and_then(Weak::upgrade) {
            engine.measure();
        }
    }
}

/// Gauges are signed. No memory and no queue is that large.
pub fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
