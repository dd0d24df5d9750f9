//! Reads all data of a running member and compares it with the expected data.
//!
//! ```text
//! watch from the compacted revision on ─▶ Oracle        every event once, without gaps
//! range at three revisions             ─▶ Keyspace      the newest, the oldest, one between them
//! range of a key at its revision       ─▶ each write since the last check
//! leases, time to live                 ─▶ LeaseOracle
//! HashKV                               ─▶ equal to the hash before the kill
//! ```

use std::time::Instant;

use bytes::Bytes;
use metastore_proto::etcdserverpb::{
    HashKvRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, RangeRequest,
};
use metastore_proto::mvccpb::event::EventType;
use metastore_proto::mvccpb::{Event, KeyValue};
use testkit::PATIENCE;
use tokio::task::JoinSet;

use crate::crash::leases::{LeaseOracle, LeaseReport};
use crate::crash::load::Observations;
use crate::crash::member::Client;
use crate::crash::oracle::{History, Oracle, Violation};
use crate::crash::requests::watch_all;

/// Concurrent reads.
const READERS: usize = 8;

/// The expected data of a member.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    pub(crate) oracle: Oracle,
    pub(crate) leases: LeaseOracle,
    /// The revision of the last compaction.
    pub(crate) compacted: i64,
    hash: Option<Hash>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Hash {
    revision: i64,
    compacted: i64,
    hash: u32,
}

/// A compaction that a client has requested.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compaction {
    pub(crate) revision: i64,
    /// Whether it was answered. Otherwise it may not have happened.
    pub(crate) acknowledged: bool,
}

/// What a check has compared.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checked {
    pub(crate) revision: i64,
    pub(crate) revisions_replayed: usize,
    pub(crate) writes_read: usize,
    pub(crate) leases: usize,
    pub(crate) hash_compared: bool,
}

impl Checker {
    pub(crate) fn add(&mut self, observations: Observations) -> Result<(), Violation> {
        for done in observations.acknowledged {
            self.oracle.acknowledge(done)?;
        }
        for attempt in observations.attempts {
            self.oracle.attempt(attempt);
        }
        self.oracle.saw(observations.seen);
        for event in observations.leases {
            self.leases.add(event);
        }
        if let Some(run) = observations.ran {
            self.leases.add_run(run);
        }
        let errors = observations.errors;
        assert!(errors.is_empty(), "errors before the kill: {errors:?}");
        Ok(())
    }

    /// Compares all data. `compaction` is a compaction that was requested since the last check.
    pub(crate) async fn check(
        &mut self,
        client: &mut Client,
        compaction: Option<Compaction>,
    ) -> Result<Checked, Violation> {
        let known = self.oracle.revision();
        let revision = self.read_compaction(client, compaction).await;
        let from = 2.max(self.compacted + 1);
        let replayed = replay(client, from, revision).await;
        let may_have_ended = self.leases.may_have_ended(Instant::now());
        self.oracle.check(&replayed, from, revision, &may_have_ended)?;
        self.check_ranges(client).await;
        let new = self.oracle.history(from.max(known + 1));
        let new = new.flat_map(|(revision, events)| events.iter().map(move |e| (revision, e)));
        let new: Vec<(i64, Event)> =
            new.map(|(revision, event)| (revision, event.clone())).collect();
        let writes_read = new.len();
        read_back(client, new).await;
        let leases = self.check_leases(client).await;
        let hash_compared = self.check_hash(client).await;
        let revisions_replayed = replayed.len();
        Ok(Checked { revision, revisions_replayed, writes_read, leases, hash_compared })
    }

    /// Reads the newest and the compacted revision, and returns the first.
    async fn read_compaction(&mut self, client: &mut Client, requested: Option<Compaction>) -> i64 {
        let answer = hash_at(client, 0).await;
        let (revision, compacted) = (answer.hash_revision, answer.compact_revision.max(0));
        match requested {
            Some(Compaction { revision, .. }) if compacted == revision => {}
            Some(Compaction { revision, acknowledged: true }) => {
                panic!("the compaction at {revision} was acknowledged, the member has {compacted}")
            }
            _ => assert_eq!(compacted, self.compacted, "a compaction without a request"),
        }
        self.compacted = compacted;
        revision
    }

    /// Compares all keys at the newest and the oldest revision, and at one between them.
    async fn check_ranges(&self, client: &mut Client) {
        let revision = self.oracle.revision();
        let oldest = self.compacted.max(1);
        for at in [revision, oldest, oldest.midpoint(revision)] {
            let found = range(client, &Bytes::from_static(b"\0"), b"\0", at).await;
            let expected = self.oracle.keyspace_at(at).all();
            assert_eq!(found, expected, "all keys at revision {at}");
        }
    }

    async fn check_leases(&mut self, client: &mut Client) -> usize {
        let from = Instant::now();
        let listed = client.lease.lease_leases(LeaseLeasesRequest {}).await;
        let listed = listed.expect("leases").into_inner().leases;
        let mut reports = Vec::new();
        for lease in listed {
            let request = LeaseTimeToLiveRequest { id: lease.id, keys: true };
            let answer = client.lease.lease_time_to_live(request).await;
            let answer = answer.expect("time to live").into_inner();
            // The TTL of a lease that has just expired is negative.
            if answer.ttl >= 0 {
                let (granted_s, remaining_s) = (answer.granted_ttl, answer.ttl);
                let keys = answer.keys;
                reports.push(LeaseReport { lease: lease.id, granted_s, remaining_s, keys });
            }
        }
        let keyspace = self.oracle.keyspace();
        self.leases
            .check(&reports, keyspace, from..Instant::now())
            .unwrap_or_else(|violation| panic!("{violation}"));
        reports.len()
    }

    /// Compares HashKV with the last check, and returns whether that was possible.
    async fn check_hash(&mut self, client: &mut Client) -> bool {
        let compared = match self.hash {
            Some(before) if before.revision > self.compacted => {
                let answer = hash_at(client, before.revision).await;
                let compacted = answer.compact_revision.max(0);
                let same = before.compacted == compacted;
                if same {
                    assert_eq!(answer.hash, before.hash, "HashKV at revision {}", before.revision);
                }
                same
            }
            _ => false,
        };
        let revision = self.oracle.revision();
        let answer = hash_at(client, revision).await;
        let compacted = answer.compact_revision.max(0);
        self.hash = Some(Hash { revision, compacted, hash: answer.hash });
        compared
    }
}

async fn hash_at(
    client: &mut Client,
    revision: i64,
) -> metastore_proto::etcdserverpb::HashKvResponse {
    let answer = client.maintenance.hash_kv(HashKvRequest { revision }).await;
    answer.unwrap_or_else(|status| panic!("HashKV at {revision}: {status}")).into_inner()
}

/// The history from `from` to `through`, read by a watch.
pub(crate) async fn replay(client: &mut Client, from: i64, through: i64) -> History {
    let mut history = History::new();
    if from > through {
        return history;
    }
    let read = async {
        let mut stream = watch_all(client, from).await.expect("a watch");
        while history.last_key_value().is_none_or(|(last, _)| *last < through) {
            let answer = stream.message().await.expect("a response");
            let answer = answer.expect("the stream does not end");
            assert!(!answer.canceled, "the watch from {from} was canceled: {answer:?}");
            for event in answer.events {
                let revision = event.kv.as_ref().expect("an event has a key").mod_revision;
                history.entry(revision).or_default().push(event);
            }
        }
    };
    let read = tokio::time::timeout(PATIENCE, read).await;
    assert!(read.is_ok(), "a watch from {from} has not reached {through}");
    // A lease may have expired meanwhile.
    history.split_off(&(through + 1));
    history
}

/// Reads the key of each event at its revision.
async fn read_back(client: &Client, events: Vec<(i64, Event)>) {
    let mut readers = JoinSet::new();
    for part in events.chunks(events.len().div_ceil(READERS).max(1)) {
        let (mut client, part) = (client.clone(), part.to_vec());
        readers.spawn(async move {
            for (revision, event) in part {
                let kind = event.r#type();
                let kv = event.kv.expect("an event has a key");
                let found = range(&mut client, &kv.key, b"", revision).await;
                let expected = if kind == EventType::Put { vec![kv.clone()] } else { Vec::new() };
                assert_eq!(found, expected, "{:?} at revision {revision}", kv.key);
            }
        });
    }
    while let Some(done) = readers.join_next().await {
        done.expect("the values are equal");
    }
}

async fn range(
    client: &mut Client,
    key: &Bytes,
    range_end: &'static [u8],
    revision: i64,
) -> Vec<KeyValue> {
    let range_end = Bytes::from_static(range_end);
    let request = RangeRequest { key: key.clone(), range_end, revision, ..RangeRequest::default() };
    let answer = client.kv.range(request).await;
    answer.unwrap_or_else(|status| panic!("range at {revision}: {status}")).into_inner().kvs
}
