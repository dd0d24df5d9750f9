//! Metrics of the connections to other members, by the ids of these.

use std::time::Instant;

use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec};
use state::MemberId;

use super::Counted;
use super::table::{Buckets, Builder, DISK_SECONDS, metrics};

const TRANSFER_SECONDS: Buckets = Buckets { first: 0.1, count: 10 };

metrics! {
    pub struct PeerMetrics {
        pub sent_bytes: IntCounterVec = counters("etcd_network_peer_sent_bytes_total", &["To"],
            "Bytes of messages to another member."),
        pub received_bytes: IntCounterVec = counters("etcd_network_peer_received_bytes_total", &["From"],
            "Bytes of messages from another member."),
        pub failures: IntCounterVec = counters("etcd_network_peer_sent_failures_total", &["To"],
            "Connections to another member that could not be opened, or have ended with an error."),
        pub receive_failures: IntCounterVec = counters("etcd_network_peer_received_failures_total", &["From"],
            "Messages of another member that were dropped: invalid, too large, or without memory."),
        pub disconnections: IntCounterVec = counters("etcd_network_disconnected_peers_total", &["Local", "Remote"],
            "How often the connection to another member was lost."),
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
        snapshots_sending: IntGaugeVec = gauges("etcd_network_snapshot_send_inflights_total", &["To"],
            "Snapshots that are being sent."),
        snapshots_receiving: IntGaugeVec = gauges("etcd_network_snapshot_receive_inflights_total", &["From"],
            "Snapshots that are being received."),
        snapshot_send_times: HistogramVec = histograms("etcd_network_snapshot_send_total_duration_seconds", &["To"], TRANSFER_SECONDS,
            "Time to send a snapshot to another member."),
        snapshot_receive_times: HistogramVec = histograms("etcd_network_snapshot_receive_total_duration_seconds", &["From"], TRANSFER_SECONDS,
            "Time to receive a snapshot, or its rest after a broken connection."),
        pub snapshot_saves: Histogram = histogram("etcd_snap_db_save_total_duration_seconds", TRANSFER_SECONDS,
            "Time to write a received snapshot, or its rest, and to make it durable."),
        pub snapshot_syncs: Histogram = histogram("etcd_snap_db_fsync_duration_seconds", DISK_SECONDS,
            "Time to make a received snapshot durable after its last byte."),
    }
}

impl PeerMetrics {
    /// Runs and measures a transfer, which returns whether the whole snapshot has arrived.
    pub async fn send_snapshot(&self, to: MemberId, transfer: impl Future<Output = bool>) -> bool {
        let (labels, begun) = ([label(to)], Instant::now());
        let running = self.snapshots_sending.with_label_values(&labels);
        let _running = Counted::new(&running);
        let is_complete = transfer.await;
        if is_complete {
            self.snapshot_send_times
                .with_label_values(&labels)
                .observe(begun.elapsed().as_secs_f64());
        }
        let sent = if is_complete { &self.snapshots_sent } else { &self.snapshots_not_sent };
        sent.with_label_values(&labels).inc();
        is_complete
    }

    /// Runs and measures a transfer.
    ///
    /// # Errors
    /// Those of the transfer.
    pub async fn receive_snapshot<E>(
        &self,
        from: MemberId,
        transfer: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let (labels, begun) = ([label(from)], Instant::now());
        let running = self.snapshots_receiving.with_label_values(&labels);
        let _running = Counted::new(&running);
        transfer
            .await
            .inspect_err(|_| self.snapshots_not_received.with_label_values(&labels).inc())?;
        self.snapshot_receive_times
            .with_label_values(&labels)
            .observe(begun.elapsed().as_secs_f64());
        self.snapshots_received.with_label_values(&labels).inc();
        Ok(())
    }
}

/// A member in the labels of etcd.
pub fn label(member: MemberId) -> String {
    format!("{:x}", member.0)
}
