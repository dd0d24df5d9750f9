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
    /// Removes the series of a member that has left the cluster. Tasks look up their series before
    /// they wait, so that one that ends later does not bring them back.
    pub fn remove(&self, own: MemberId, removed: MemberId) {
        // An error means that there is no such series.
        let _ = self.disconnections.remove_label_values(&[label(own), label(removed)]);
        let labels = [label(removed)];
        for counters in [
            &self.sent_bytes,
            &self.received_bytes,
            &self.failures,
            &self.receive_failures,
            &self.snapshots_sent,
            &self.snapshots_not_sent,
            &self.snapshots_received,
            &self.snapshots_not_received,
        ] {
            let _ = counters.remove_label_values(&labels);
        }
        for gauges in [&self.snapshots_sending, &self.snapshots_receiving] {
            let _ = gauges.remove_label_values(&labels);
        }
        for times in [&self.round_trip, &self.snapshot_send_times, &self.snapshot_receive_times] {
            let _ = times.remove_label_values(&labels);
        }
    }

    /// Runs and measures a transfer, which returns whether the whole snapshot has arrived.
    pub async fn send_snapshot(&self, to: MemberId, transfer: impl Future<Output = bool>) -> bool {
        let (labels, begun) = ([label(to)], Instant::now());
        let running = self.snapshots_sending.with_label_values(&labels);
        let _running = Counted::new(&running);
        let times = self.snapshot_send_times.with_label_values(&labels);
        let sent = self.snapshots_sent.with_label_values(&labels);
        let not_sent = self.snapshots_not_sent.with_label_values(&labels);

        let is_complete = transfer.await;
        if is_complete {
            times.observe(begun.elapsed().as_secs_f64());
            sent.inc();
        } else {
            not_sent.inc();
        }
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
        let times = self.snapshot_receive_times.with_label_values(&labels);
        let received = self.snapshots_received.with_label_values(&labels);
        let not_received = self.snapshots_not_received.with_label_values(&labels);

        transfer.await.inspect_err(|_| not_received.inc())?;
        times.observe(begun.elapsed().as_secs_f64());
        received.inc();
        Ok(())
    }
}

/// A member in the labels of etcd.
pub fn label(member: MemberId) -> String {
    format!("{:x}", member.0)
}

#[tokio::test]
async fn a_member_that_is_removed_during_a_transfer_leaves_no_series() {
    let builder = Builder(prometheus::Registry::new());
    let peers = PeerMetrics::new(&builder);
    let [own, kept, removed] = [1, 2, 3].map(MemberId);
    peers.sent_bytes.with_label_values(&[label(kept)]).inc();
    let before = builder.0.gather();

    for counters in
        [&peers.sent_bytes, &peers.received_bytes, &peers.failures, &peers.receive_failures]
    {
        counters.with_label_values(&[label(removed)]).inc();
    }
    peers.disconnections.with_label_values(&[label(own), label(removed)]).inc();
    peers.round_trip.with_label_values(&[label(removed)]).observe(1.0);
    let receiving = peers.receive_snapshot(removed, async {
        peers.remove(own, removed);
        Err(())
    });
    peers.send_snapshot(removed, async { receiving.await.is_ok() }).await;

    assert_eq!(builder.0.gather(), before);
}
