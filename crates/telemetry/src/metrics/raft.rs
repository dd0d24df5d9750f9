//! Metrics of the consensus and of the requests that wait for it.

use prometheus::{IntCounter, IntGauge};

use super::Builder;

pub struct RaftMetrics {
    pub proposals_failed: IntCounter,
    pub proposals_pending: IntGauge,
    pub leader_changes: IntCounter,
    /// Questions to the leader for the commit index that were asked again.
    pub reads_repeated: IntCounter,
    pub reads_failed: IntCounter,
    pub late_heartbeats: IntCounter,
    pub log_writes: IntGauge,
}

impl RaftMetrics {
    pub(super) fn new(new: &Builder) -> RaftMetrics {
        RaftMetrics {
            proposals_failed: new.counter(
                "etcd_server_proposals_failed_total",
                "Commands that were not applied in time, or refused by the log.",
            ),
            proposals_pending: new.gauge(
                "etcd_server_proposals_pending",
                "Commands whose clients wait for an answer.",
            ),
            leader_changes: new.counter(
                "etcd_server_leader_changes_seen_total",
                "How often this member has got another leader.",
            ),
            reads_repeated: new.counter(
                "etcd_server_slow_read_indexes_total",
                "Questions to the leader, for linearizable reads, that had to be asked again.",
            ),
            reads_failed: new.counter(
                "etcd_server_read_indexes_failed_total",
                "Linearizable reads that were not confirmed in time.",
            ),
            late_heartbeats: new.counter(
                "etcd_server_heartbeat_send_failures_total",
                "Heartbeats that this member, as the leader, has sent too late.",
            ),
            log_writes: new.gauge(
                "metastore_log_writes_in_flight",
                "Writes to the log that are not durable yet.",
            ),
        }
    }
}
