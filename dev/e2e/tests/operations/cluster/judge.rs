//! The load of a test, and the verdict on what clients and watchers have seen.

use std::collections::BTreeSet;
use std::fmt;
use std::io::Write as _;

use bytes::Bytes;
use e2e::until;
use futures_util::future::join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use sim::checks::history::{self, Change, Operation, Outcome};
use sim::checks::watches::{self, Response};
use sim::checks::{Violation, search};

use crate::cluster::clients::{Clients, Pace, is_of_clients};
use crate::cluster::members::Cluster;
use crate::cluster::watchers::{self, Watchers};

/// Operations that the search for an order looks at: it takes exponential time.
const SEARCHED_OPERATIONS_MAX: usize = 60;

/// Clients and watchers of a cluster.
pub(crate) struct Load {
    pub(crate) clients: Clients,
    watchers: Watchers,
    first: i64,
}

/// What was seen, for the checkers.
pub(crate) struct Observations {
    pub(crate) operations: Vec<Operation>,
    watched: Vec<Vec<Response>>,
    /// All changes of the keys from the revision `first` on. Before it, the clients had no keys.
    changes: Vec<Change>,
    first: i64,
    /// The newest revision when the clients had ended.
    last: i64,
}

impl Load {
    pub(crate) fn start(cluster: &Cluster, seed: u64) -> Load {
        Load::start_at(cluster, seed, 1, Pace::Fast)
    }

    /// Starts a load whose watchers begin at the revision `first`. The clients must have no keys before it.
    pub(crate) fn start_at(cluster: &Cluster, seed: u64, first: i64, pace: Pace) -> Load {
        Load {
            clients: Clients::start(&cluster.endpoints, seed, pace),
            watchers: Watchers::start(&cluster.endpoints, seed, first),
            first,
        }
    }

    /// Ends the load. All members must have the same data, and it must explain all answers. The faults must be over.
    pub(crate) fn judge(self, cluster: &Cluster) {
        let observations = self.observe(cluster);
        let _ = writeln!(std::io::stdout(), "{observations}");
        observations.must_hold(cluster);
    }

    /// Ends the load. All members must have the same data. The faults must be over.
    pub(crate) fn observe(self, cluster: &Cluster) -> Observations {
        let operations = self.clients.stop();
        let last = newest_revision(cluster);
        let watched = self.watchers.stop(last);
        // A write without an answer can come late. It may have been watched already.
        let changes = compare_members(cluster, self.first);
        Observations { operations, watched, changes, first: self.first, last }
    }
}

impl Observations {
    /// Fails the test if the data of the members does not explain all answers.
    pub(crate) fn must_hold(&self, cluster: &Cluster) {
        if let Err(violation) = self.check() {
            let file = cluster.folder().join("operations.txt");
            let lines = self.operations.iter().map(|operation| format!("{operation:?}\n"));
            // The violation is the reason of the failure.
            let _ = std::fs::write(&file, lines.collect::<String>());
            panic!("{violation}\nall operations are in {}", file.display());
        }
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let mut of_clients = self.changes.clone();
        of_clients.retain(|change| is_of_clients(&change.key));
        history::check(&of_clients, &self.operations)?;
        for responses in &self.watched {
            watches::check(&self.changes, self.first, responses, self.last)?;
        }
        self.search()
    }

    /// Looks for an order of the first operations without their revisions.
    fn search(&self) -> Result<(), Violation> {
        let known: BTreeSet<&Bytes> =
            self.operations.iter().filter_map(|operation| operation.action.value()).collect();
        let is_of_earlier_load = |change: &Change| {
            is_of_clients(&change.key)
                && change.value.as_ref().is_some_and(|value| !known.contains(value))
        };
        if self.changes.iter().any(is_of_earlier_load) {
            // A late write without an answer, which is in no operation of this load.
            return Ok(());
        }
        let mut first = self.operations.clone();
        first.sort_by_key(|operation| operation.called);
        first.truncate(SEARCHED_OPERATIONS_MAX);
        let Some(end) = first.last().map(|last| last.called) else { return Ok(()) };
        // An answer that came later may depend on operations that are left out.
        for operation in first.iter_mut().filter(|operation| operation.returned > end) {
            operation.outcome = Outcome::Unknown;
        }
        search::check(&first, &|revision| {
            let mut changes = self.changes.iter();
            changes.find(|change| change.revision == revision)?.value.clone()
        })
    }
}

impl fmt::Display for Observations {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |outcome: &Outcome| {
            self.operations.iter().filter(|operation| operation.outcome == *outcome).count()
        };
        let (unknown, refused) = (count(&Outcome::Unknown), count(&Outcome::Refused));
        let watched = |response: &&Response| matches!(response, Response::Changes(_));
        let watched = self.watched.iter().flatten().filter(watched).count();
        write!(
            formatter,
            "{} operations, {unknown} without an answer, {refused} refused; {} changes, {watched} responses to \
             watchers",
            self.operations.len(),
            self.changes.len(),
        )
    }
}

/// The newest revision, as a linearizable read shows it.
fn newest_revision(cluster: &Cluster) -> i64 {
    until("a linearizable read", async || read(cluster, *cluster.serving().first()?).await)
}

async fn read(cluster: &Cluster, member: u16) -> Option<i64> {
    let mut client = KvClient::new(cluster.channel(member));
    let any = pb::RangeRequest { key: "any".into(), ..pb::RangeRequest::default() };
    let answer = client.range(any).await.ok()?.into_inner();
    Some(answer.header.expect("a header").revision)
}

/// Compares the data of all members, and returns all changes that have led to it, from the revision `first` on.
fn compare_members(cluster: &Cluster, first: i64) -> Vec<Change> {
    let members = cluster.serving();
    until("the history of each member", async || {
        // After a linearizable read at each member, all have everything up to the lowest of their revisions.
        let read = members.iter().map(|member| read(cluster, *member));
        let revisions = join_all(read).await.into_iter().collect::<Option<Vec<i64>>>()?;
        let revision = revisions.into_iter().min().expect("there are members");
        let hashes = members.iter().map(async |member| {
            let mut client = MaintenanceClient::new(cluster.channel(*member));
            let hash = client.hash_kv(pb::HashKvRequest { revision }).await.ok()?.into_inner();
            Some((hash.hash, hash.hash_revision, hash.compact_revision))
        });
        let hashes = join_all(hashes).await.into_iter().collect::<Option<Vec<_>>>()?;
        // One that has not compacted yet has more to hash.
        hashes.iter().all(|(_, _, compacted)| *compacted == hashes[0].2).then_some(())?;
        let are_equal = hashes.iter().all(|hash| *hash == hashes[0]);
        assert!(are_equal, "the data of the members {members:?} differs: {hashes:?}");
        let histories = members.iter().map(async |member| {
            let channel = cluster.channel(*member);
            watchers::history(channel, first, revision).await.ok()
        });
        let histories = join_all(histories).await.into_iter().collect::<Option<Vec<_>>>()?;
        let mut histories = histories.into_iter().map(|mut changes| {
            changes.retain(|change| change.revision <= revision);
            changes
        });
        let changes = histories.next()?;
        assert!(histories.all(|other| other == changes), "the histories of the members differ");
        Some(changes)
    })
}
