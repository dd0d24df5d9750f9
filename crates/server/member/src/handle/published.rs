//! What the applier and the core thread have published, apart from keys and leases.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use state::ClusterTime;
use state::catalog::Catalog;
use state::outcome::{AlarmMember, AlarmType};
use state::view::Published;
use tokio::sync::watch;

use super::MemberInfo;
use crate::status::NodeStatus;

impl MemberInfo {
    /// The status of this member, as the core thread and the applier have published it, with the size of the keyspace.
    pub fn status(&self) -> NodeStatus {
        let (status, size) = (&self.status, self.inspect(|published| published.size));
        self.inspect_cluster(|cluster| NodeStatus {
            leader: status.leader.load(Ordering::Acquire),
            committed: status.committed.load(Ordering::Acquire).max(cluster.applied.0),
            applied: cluster.applied.0,
            term: cluster.term.0,
            db_size: size.total_bytes,
            db_size_in_use: size.in_use_bytes,
            cluster_version: cluster.tables.cluster_version.clone(),
            downgrade_target: cluster.tables.downgrade_target.clone(),
        })
    }

    /// Those of the keyspace. A tenant also has those of the cluster that refuse its writes.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        let mut alarms: BTreeSet<AlarmMember> =
            self.inspect(|published| published.tables.alarms.iter().collect());
        let is_shared =
            |it: &AlarmMember| [AlarmType::NO_SPACE, AlarmType::CORRUPT].contains(&it.alarm);
        self.inspect_cluster(|cluster| {
            alarms.extend(cluster.tables.alarms.iter().filter(is_shared))
        });
        alarms.into_iter().collect()
    }

    /// The keyspaces of the cluster.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.inspect_cluster(|cluster| Arc::clone(&cluster.tables.catalog))
    }

    /// Tells of each change of the [`catalog`](MemberInfo::catalog).
    pub fn catalog_changes(&self) -> watch::Receiver<()> {
        self.status.catalog_changes.subscribe()
    }

    /// The cluster time now. That of the last entry stands still while nobody writes.
    pub fn cluster_time(&self) -> ClusterTime {
        self.status.cluster_time()
    }

    /// The published state except the keys: users and roles, alarms, cluster time.
    pub fn published(&self) -> Arc<Published> {
        self.reader.published()
    }

    /// Looks at the published state for a moment.
    pub fn inspect<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        self.reader.inspect(look)
    }

    /// The same for the state of `default`, which has the members, the keyspaces and the last entry.
    pub fn inspect_cluster<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        self.reader.inspect_cluster(look)
    }
}
