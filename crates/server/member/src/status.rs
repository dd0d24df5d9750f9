//! The status of a member in its cluster, for handlers.

mod repairs;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use replication::messages::RaftStatus;
use replication::repair::RepairStatus;
use state::ClusterTime;
use storage::read_back::Damage;
use telemetry::flight;
use telemetry::metrics::METRICS;
use tokio::sync::{Notify, watch};

use crate::coarse_clock;
pub use repairs::member_name;

/// The version of etcd that this member speaks, with the patch number 0.
pub const MEMBER_VERSION: &str = "3.7.0";

/// The content of a reply to `Status`.
#[derive(Clone, Debug, Default)]
pub struct NodeStatus {
    pub leader: u64,
    /// Highest log index known to be committed.
    pub committed: u64,
    /// Highest log index applied.
    pub applied: u64,
    /// Term of the last entry applied.
    pub term: u64,
    /// Bytes allocated for the data.
    pub db_size: u64,
    /// Bytes that hold data.
    pub db_size_in_use: u64,
    /// Decided cluster version, `major.minor.patch`.
    pub cluster_version: Option<String>,
    /// Version to which the cluster is downgraded, if it is.
    pub downgrade_target: Option<String>,
}

impl NodeStatus {
    /// The version of etcd for which snapshots are written.
    pub fn storage_version(&self) -> &str {
        self.cluster_version.as_deref().unwrap_or(MEMBER_VERSION)
    }
}

/// When the leadership has changed, as this member knows it; `None` if it has not since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaderChanges {
    /// Another leader, or none.
    pub last: Option<Instant>,
    /// This member was elected.
    pub elected: Option<Instant>,
}

/// Facts that the core thread publishes for handlers.
#[derive(Debug, Default)]
pub struct SharedStatus {
    /// Each proposal that waits for its outcome has a reference.
    pub(crate) proposals: Arc<()>,
    /// See [`RaftStatus::sole_member`].
    pub sole_member: AtomicBool,
    /// The leader's id, or 0.
    pub leader: AtomicU64,
    pub committed: AtomicU64,
    /// This member has no vote, and is no standby.
    pub is_plain_learner: AtomicBool,
    is_standby: AtomicBool,
    /// Wakes the task that waits for `is_standby`.
    became_standby: Notify,
    /// On a standby: the data has every write from before this time of the [`coarse_clock`], in milliseconds. 0 if that is unknown.
    current_at_ms: AtomicU64,
    /// The data differs from that of the other members: clients must not see it.
    pub has_wrong_data: AtomicBool,
    /// Sends each time that all data has been replaced by that of another member.
    pub(crate) installations: watch::Sender<()>,
    /// What is wrong with the files of the present engine.
    pub(crate) engine_damage: watch::Sender<Option<Damage>>,
    /// The member was removed from its cluster, and stops.
    pub is_removed: AtomicBool,
    /// Sends after each change of the catalog of keyspaces.
    pub catalog_changes: watch::Sender<()>,
    /// What is wrong with this member, as its consensus knows it.
    pub repair: watch::Sender<RepairStatus>,
    /// [`RepairStatus::is_fenced`], which each request reads.
    pub(crate) is_fenced: AtomicBool,
    /// Sends after each change of the repairs that the cluster has recorded.
    pub(crate) recorded_repairs: watch::Sender<()>,
    pub(crate) committed_at_start: AtomicU64,
    /// The member has stopped for good.
    pub stopped: AtomicBool,
    leader_changes: Mutex<LeaderChanges>,
    /// The cluster time minus that of the [`coarse_clock`], in milliseconds.
    time_offset_ms: AtomicI64,
}

fn clock_ms() -> i64 {
    i64::try_from(coarse_clock::now().as_millis()).expect("runs for less than 2^63 ms")
}

impl SharedStatus {
    pub fn set(&self, status: &RaftStatus) {
        let leader = status.leader.map_or(0, |id| id.0);
        if self.leader.swap(leader, Ordering::AcqRel) != leader {
            match status.leader {
                Some(leader) => {
                    METRICS.raft.leader_changes.inc();
                    flight::decided(format!("{leader} leads in term {}", status.term.0));
                    let (id, term) = (leader.0, status.term.0);
                    if status.is_leader {
                        tracing::info!("{id:x} became leader at term {term}");
                    }
                    let etcd = format!("elected leader {id:x} at term {term}");
                    tracing::info!(%leader, term, etcd, "the cluster has a leader")
                }
                None => {
                    flight::decided(format!("no leader in term {}", status.term.0));
                    tracing::info!(term = status.term.0, "the cluster has no leader");
                }
            }
            let last = Some(Instant::now());
            let mut changes = self.leader_changes.lock();
            let elected = if status.is_leader { last } else { changes.elected };
            *changes = LeaderChanges { last, elected };
        }
        self.committed.store(status.committed.0, Ordering::Release);
        self.sole_member.store(status.sole_member, Ordering::Release);
    }

    /// The last entry applied has this cluster time.
    pub fn set_cluster_time(&self, time: ClusterTime) {
        let time_ms = i64::try_from(time.0).unwrap_or(i64::MAX);
        self.time_offset_ms.store(time_ms.saturating_sub(clock_ms()), Ordering::Release);
    }

    /// The cluster time now. That of the last entry stands still while nobody writes.
    pub fn cluster_time(&self) -> ClusterTime {
        let offset_ms = self.time_offset_ms.load(Ordering::Acquire);
        ClusterTime(u64::try_from(offset_ms.saturating_add(clock_ms())).unwrap_or(0))
    }

    pub fn is_standby(&self) -> bool {
        self.is_standby.load(Ordering::Acquire)
    }

    pub(crate) fn set_standby(&self, is_standby: bool) {
        if !self.is_standby.swap(is_standby, Ordering::AcqRel) && is_standby {
            // A voter that has been demoted is as recent as its leader's last message, but has not measured that.
            self.current_at_ms.store(0, Ordering::Release);
            self.became_standby.notify_one();
        }
    }

    pub(crate) async fn until_standby(&self) {
        while !self.is_standby() {
            self.became_standby.notified().await;
        }
    }

    pub(crate) fn set_current_at(&self, time: Duration) {
        self.current_at_ms.store(u64::try_from(time.as_millis()).unwrap_or(0), Ordering::Release);
    }

    pub(crate) fn data_age(&self) -> Option<Duration> {
        let current_at_ms = self.current_at_ms.load(Ordering::Acquire);
        let is_known = self.is_standby() && current_at_ms != 0;
        is_known.then(|| coarse_clock::now().saturating_sub(Duration::from_millis(current_at_ms)))
    }

    pub fn leader_changes(&self) -> LeaderChanges {
        *self.leader_changes.lock()
    }
}
