//! Metrics of the connections to other members, by the ids of these.

use prometheus::{HistogramVec, IntCounter, IntCounterVec};
use state::MemberId;

use super::{Builder, options};

pub struct PeerMetrics {
    pub sent_bytes: IntCounterVec,
    pub received_bytes: IntCounterVec,
    pub failures: IntCounterVec,
    pub invalid_messages: IntCounter,
    pub round_trip: HistogramVec,
    snapshots_sent: IntCounterVec,
    snapshots_not_sent: IntCounterVec,
    snapshots_received: IntCounterVec,
    snapshots_not_received: IntCounterVec,
}

impl PeerMetrics {
    pub(super) fn new(new: &Builder) -> PeerMetrics {
        PeerMetrics {
            sent_bytes: new.counters(
                "etcd_network_peer_sent_bytes_total",
                "Bytes of messages to another member.",
                &["To"],
            ),
            received_bytes: new.counters(
                "etcd_network_peer_received_bytes_total",
                "Bytes of messages from another member.",
                &["From"],
            ),
            failures: new.counters(
                "etcd_network_peer_sent_failures_total",
                "Connections to another member that could not be opened, or have ended with an error.",
                &["To"],
            ),
            invalid_messages: new.counter("metastore_peer_invalid_messages_total", "Messages of other members that were dropped as invalid."),
            round_trip: new.histograms(
                options(
                    "etcd_network_peer_round_trip_time_seconds",
                    "Time until another member answers a small request.",
                    0.0001,
                    16,
                ),
                "To",
            ),
            snapshots_sent: new.counters(
                "etcd_network_snapshot_send_success",
                "Snapshots that another member has got from this one.",
                &["To"],
            ),
            snapshots_not_sent: new.counters(
                "etcd_network_snapshot_send_failures",
                "Snapshots that could not be sent.",
                &["To"],
            ),
            snapshots_received: new.counters(
                "etcd_network_snapshot_receive_success",
                "Snapshots that this member has got from another one.",
                &["From"],
            ),
            snapshots_not_received: new.counters(
                "etcd_network_snapshot_receive_failures",
                "Transfers of snapshots that have ended early. The sender goes on.",
                &["From"],
            ),
        }
    }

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
