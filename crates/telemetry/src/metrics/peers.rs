//! Metrics of the connections to other members, by the ids of these.

use prometheus::{HistogramVec, IntCounter, IntCounterVec};
use state::MemberId;

use super::table::{Buckets, Builder, metrics};

metrics! {
    pub struct PeerMetrics {
        pub sent_bytes: IntCounterVec = counters("etcd_network_peer_sent_bytes_total", &["To"],
            "Bytes of messages to another member."),
        pub received_bytes: IntCounterVec = counters("etcd_network_peer_received_bytes_total", &["From"],
            "Bytes of messages from another member."),
        pub failures: IntCounterVec = counters("etcd_network_peer_sent_failures_total", &["To"],
            "Connections to another member that could not be opened, or have ended with an error."),
        pub invalid_messages: IntCounter = counter("metastore_peer_invalid_messages_total",
            "Messages of other members that were dropped as invalid."),
        pub round_trip: HistogramVec = histograms("etcd_network_peer_round_trip_time_seconds", &["To"], Buckets { first: 0.0001, count: 16 },
            "Time until another member answers a small request."),
        snapshots_sent: IntCounterVec = counters("etcd_network_snapshot_send_success", &["To"],
            "Snapshots that another member has got from this one."),
        snapshots_not_sent: IntCounterVec = counters("etcd_network_snapshot_send_failures", &["To"],
            "Snapshots that could not be sent."),
        snapshots_received: IntCounterVec = counters("etcd_network_snapshot_receive_success", &["From"],
            "Snapshots that this member has got from another one."),
        snapshots_not_received: IntCounterVec = counters("etcd_network_snapshot_receive_failures", &["From"],
            "Transfers of snapshots that have ended early. The sender goes on."),
    }
}

impl PeerMetrics {
    pub fn snapshot_sent(&self, to: MemberId, is_complete: bool) {
        let sent = if is_complete { &self.snapshots_sent } else { &self.snapshots_not_sent };
        sent.with_label_values(&[&label(to)]).inc();
    }

    pub fn snapshot_received(&self, from: MemberId, is_complete: bool) {
        let received =
            if is_complete { &self.snapshots_received } else { &self.snapshots_not_received };
        received.with_label_values(&[&label(from)]).inc();
    }
}

/// A member in the labels of etcd.
pub fn label(member: MemberId) -> String {
    format!("{:x}", member.0)
}
