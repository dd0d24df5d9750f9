//! Metrics of the consensus and of the requests that wait for it.

use prometheus::{IntCounter, IntGauge};

use super::table::{Builder, metrics};

metrics! {
    pub struct RaftMetrics {
        pub proposals_failed: IntCounter = counter("etcd_server_proposals_failed_total",
            "Commands that were not applied in time, or refused by the log."),
        pub proposals_pending: IntGauge = gauge("etcd_server_proposals_pending",
            "Commands whose clients wait for an answer."),
        pub leader_changes: IntCounter = counter("etcd_server_leader_changes_seen_total",
            "How often this member has got another leader."),
        /// Questions to the leader for the commit index that were asked again.
        pub reads_repeated: IntCounter = counter("etcd_server_slow_read_indexes_total",
            "Questions to the leader, for linearizable reads, that had to be asked again."),
        pub reads_failed: IntCounter = counter("etcd_server_read_indexes_failed_total",
            "Linearizable reads that were not confirmed in time."),
        pub late_heartbeats: IntCounter = counter("etcd_server_heartbeat_send_failures_total",
            "Heartbeats that this member, as the leader, has sent too late."),
        pub log_writes: IntGauge = gauge("metastore_log_writes_in_flight",
            "Writes to the log that are not durable yet."),
    }
}
