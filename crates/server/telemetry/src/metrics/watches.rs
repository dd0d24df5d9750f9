//! Metrics of what watch streams send.

use prometheus::{Histogram, IntCounter, IntGauge};

use super::buffered::Buffered;
use super::table::{Builder, DISK_SECONDS, metrics};

metrics! {
    pub struct WatchMetrics {
        pub events: Buffered<IntCounter> = buffered_counter("etcd_debugging_mvcc_events_total",
            "Events that were sent to watchers."),
        pub pending_events: IntGauge = gauge("etcd_debugging_mvcc_pending_events_total",
            "Events that a watch stream still has to send, each counted once."),
        pub event_steps: Histogram = histogram("etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", DISK_SECONDS,
            "Time in which a stream builds its next responses with events; a sample."),
        pub event_steps_per_event: Histogram = histogram("etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", DISK_SECONDS,
            "The same time, divided by the events."),
        pub requests: Histogram = histogram("etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", DISK_SECONDS,
            "Time in which a stream creates or cancels a watcher, or takes a request for progress."),
        pub progress_steps: Histogram = histogram("etcd_debugging_server_watch_send_loop_progress_duration_seconds", DISK_SECONDS,
            "Time in which a stream handles its timer for progress notifications."),
    }
}
