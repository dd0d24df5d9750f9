//! The workloads and their sizes.

use std::time::Duration;

use clap::ValueEnum;
use metastore_proto::etcdserverpb as pb;

/// A lease outlives the runs by this time, unless it is revoked.
const LEASE_MARGIN: Duration = Duration::from_secs(60);

/// What one request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// Writes keys.
    Put,
    /// Writes up to 100 keys with each request.
    Batch,
    /// Reads keys.
    Get,
    /// Reads ranges of up to 100 keys.
    List,
    /// Reads all keys with one answer.
    ListAll,
    /// Reads all keys in pages.
    ListPaged,
    /// Reads all keys as a stream. etcd can do that since 3.7.
    ListStreamed,
    /// Counts all keys.
    Count,
    /// Writes keys in transactions, which compare them first.
    Txn,
    /// Writes keys, and waits until a watch has returned the change.
    Watch,
    /// Creates watchers, and cancels them.
    NewWatcher,
    /// Grants leases. They expire a minute after the run.
    Grant,
    /// Renews a lease on a stream.
    KeepAlive,
    /// Downloads snapshots.
    Snapshot,
    /// Lets a member compute the hash of its data.
    Hash,
    /// Writes and watches like Kubernetes, with its own keys and sizes.
    Kubernetes,
}

/// A workload and its sizes.
#[derive(Clone, Debug)]
pub struct Load {
    pub workload: Workload,
    /// They share the connections in turn.
    pub clients: usize,
    /// All keys begin with it.
    pub prefix: String,
    /// The number of different keys, at least 1.
    pub keys: u32,
    pub value_bytes: usize,
    /// For [`Workload::Watch`]: how often each client calls [`Connection::watch`](crate::Connection::watch) for its key, on all connections in turn.
    pub watch_streams: usize,
    /// The watchers of each of these calls.
    pub stream_watchers: usize,
    /// The duration of all runs, which leases must outlive.
    pub time: Duration,
}

impl Load {
    pub(crate) fn grant(&self) -> pb::LeaseGrantRequest {
        let seconds = self.time.saturating_add(LEASE_MARGIN).as_secs();
        pb::LeaseGrantRequest { ttl: i64::try_from(seconds).unwrap_or(i64::MAX), id: 0 }
    }
}
