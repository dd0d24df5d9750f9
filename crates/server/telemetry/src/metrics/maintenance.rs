//! Metrics of the calls of operators.

use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge};

use super::table::{Buckets, Builder, metrics};

const HASH_SECONDS: Buckets = Buckets { first: 0.01, count: 15 };

metrics! {
    pub struct MaintenanceMetrics {
        pub defragmentations: Histogram = histogram("etcd_disk_backend_defrag_duration_seconds", Buckets { first: 0.1, count: 13 },
            "Time of the calls that return free space to the disk."),
        pub defragmentations_running: IntGauge = gauge("etcd_disk_defrag_inflight",
            "Calls that return free space to the disk at this moment."),
        pub hashes: Histogram = histogram("etcd_mvcc_hash_duration_seconds", HASH_SECONDS,
            "Time to hash all data."),
        pub history_hashes: Histogram = histogram("etcd_mvcc_hash_rev_duration_seconds", HASH_SECONDS,
            "Time to hash the history up to a revision."),
        pub snapshots: Histogram = histogram("etcd_disk_backend_snapshot_duration_seconds", Buckets { first: 0.01, count: 17 },
            "Time to send a snapshot to a client."),
        pub promotions: IntCounter = counter("etcd_server_learner_promote_successes",
            "Learners that were promoted by a request to this member."),
        pub failed_promotions: IntCounterVec = counters("etcd_server_learner_promote_failures", &["Reason"],
            "Requests to this member that have not promoted a learner."),
    }
}
