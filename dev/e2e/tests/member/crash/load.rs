//! Concurrent clients that write until the member is killed.
//!
//! ```text
//! writers        put, delete, txn on their own keys and on shared keys
//! lease client   grants, attaches keys, renews, revokes
//! compactor      once, at a revision that has been checked
//! watcher        all events after the last checked revision
//!     └──▶ Observations: answered and unanswered requests, events
//! ```
//!
//! Every value is unique, so that at most one request can have caused a put event.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use metastore_proto::etcdserverpb::{CompactionRequest, LeaseGrantRequest, LeaseKeepAliveRequest};
use testkit::Member;
use testkit::PATIENCE;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tonic::{Code, Status};

use crate::crash::keyspace::{Answer, Change, Keyspace, Op};
use crate::crash::leases::{LeaseEvent, TTL_LONG_S};
use crate::crash::member::Client;
use crate::crash::oracle::{Acknowledged, Attempt, History};
use crate::crash::requests::{send, watch_all};

const WRITERS: u64 = 6;
const KEYS_SHARED: u64 = 12;
const KEYS_OWN: u64 = 8;
/// Keys with a common prefix that one request deletes.
const GROUP_KEYS: u64 = 3;
/// The minimum TTL with the default election timeout.
const TTL_SHORT_S: i64 = 2;

/// One run of the clients.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Part of the values.
    pub(crate) cycle: u64,
    pub(crate) seed: u64,
    /// Kill after this many answers ...
    pub(crate) answers: u64,
    /// ... or as soon as a new data file appears in this folder.
    pub(crate) kill_in: Option<PathBuf>,
    pub(crate) value_bytes: Range<usize>,
    /// The revision of a compaction.
    pub(crate) compact_at: Option<i64>,
    /// The keys at `revision`.
    pub(crate) keyspace: Arc<Keyspace>,
    pub(crate) revision: i64,
    pub(crate) leases: Vec<i64>,
}

/// What the clients have observed.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    pub(crate) acknowledged: Vec<Acknowledged>,
    pub(crate) attempts: Vec<Attempt>,
    pub(crate) leases: Vec<LeaseEvent>,
    pub(crate) seen: History,
    pub(crate) compacted: Option<i64>,
    /// From the first answer to the last request that was answered.
    pub(crate) ran: Option<Range<Instant>>,
    /// Errors before the kill.
    pub(crate) errors: Vec<String>,
}

impl Observations {
    fn answered(&mut self, sent: Instant) {
        let ran = self.ran.get_or_insert_with(|| Instant::now()..sent);
        ran.end = ran.end.max(sent);
    }

    fn add(&mut self, other: Observations) {
        self.acknowledged.extend(other.acknowledged);
        self.attempts.extend(other.attempts);
        self.leases.extend(other.leases);
        self.seen.extend(other.seen);
        self.compacted = self.compacted.max(other.compacted);
        self.ran = match (self.ran.take(), other.ran) {
            (Some(ran), Some(other)) => Some(ran.start.min(other.start)..ran.end.max(other.end)),
            (ran, other) => ran.or(other),
        };
        self.errors.extend(other.errors);
    }
}

/// Decides when the member is killed.
#[derive(Debug)]
struct Trigger {
    answers: AtomicU64,
    at: u64,
    kill_in: Option<PathBuf>,
    /// The files of that folder at the start.
    old_files: BTreeSet<PathBuf>,
    fired: Notify,
    killed: AtomicBool,
}

impl Trigger {
    fn answered(&self) {
        let count = self.answers.fetch_add(1, Ordering::Relaxed) + 1;
        if count >= self.at || self.has_new_file() {
            self.fired.notify_one();
        }
    }

    fn has_new_file(&self) -> bool {
        let Some(folder) = &self.kill_in else { return false };
        !data_files(folder).is_subset(&self.old_files)
    }

    fn killed(&self) -> bool {
        self.killed.load(Ordering::Relaxed)
    }
}

/// Incomplete snapshots, and files of RocksDB.
fn data_files(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.map(|entry| entry.path());
    let is_data = |file: &PathBuf| file.extension().is_some_and(|e| e == "tmp" || e == "sst");
    files.filter(is_data).collect()
}

/// Runs the clients against a member and kills it as planned.
pub(crate) async fn run(member: &mut Member, plan: &Plan) -> Observations {
    let trigger = Arc::new(Trigger {
        answers: AtomicU64::new(0),
        at: plan.answers,
        kill_in: plan.kill_in.clone(),
        old_files: plan.kill_in.as_deref().map(data_files).unwrap_or_default(),
        fired: Notify::new(),
        killed: AtomicBool::new(false),
    });
    let mut tasks = JoinSet::new();
    let (watching, ready) = tokio::sync::oneshot::channel();
    tasks.spawn(watcher(Client::of(member).await, plan.revision + 1, watching));
    ready.await.expect("the watch is created");
    for number in 0..WRITERS {
        let worker = Worker::new(Client::of(member).await, &trigger, plan, number);
        tasks.spawn(worker.write());
    }
    tasks.spawn(Worker::new(Client::of(member).await, &trigger, plan, WRITERS).hold_leases());
    if let Some(revision) = plan.compact_at {
        tasks.spawn(compactor(Client::of(member).await, Arc::clone(&trigger), revision));
    }
    // If it times out, the errors of the clients say why.
    let fired = tokio::time::timeout(PATIENCE, trigger.fired.notified()).await;
    member.kill();
    trigger.killed.store(true, Ordering::Relaxed);
    let mut observations = Observations::default();
    let all = async {
        while let Some(done) = tasks.join_next().await {
            observations.add(done.expect("a client does not panic"));
        }
    };
    tokio::time::timeout(PATIENCE, all).await.expect("clients of a killed member end");
    let errors = &observations.errors;
    assert!(fired.is_ok(), "too few answers; {errors:?}; the log:\n{}", member.log());
    observations
}

struct Worker {
    client: Client,
    trigger: Arc<Trigger>,
    plan: Plan,
    number: u64,
    rng: fastrand::Rng,
    /// The number of the next value, which makes it unique.
    next: u64,
    /// The newest revision in an answer.
    revision: i64,
    /// The last known revisions of shared keys.
    shared: BTreeMap<Bytes, i64>,
    observations: Observations,
}

impl Worker {
    fn new(client: Client, trigger: &Arc<Trigger>, plan: &Plan, number: u64) -> Worker {
        Worker {
            client,
            trigger: Arc::clone(trigger),
            number,
            rng: fastrand::Rng::with_seed(plan.seed ^ (number << 32)),
            next: 0,
            revision: plan.revision,
            shared: BTreeMap::new(),
            observations: Observations::default(),
            plan: plan.clone(),
        }
    }

    async fn write(mut self) -> Observations {
        while !self.trigger.killed() {
            let change = self.next_change();
            if self.request(change).await.is_none() {
                break;
            }
        }
        self.observations
    }

    fn next_change(&mut self) -> Change {
        match self.rng.u8(..100) {
            0..40 => {
                let key = self.own_key();
                Change::Write(vec![self.put(key, 0)])
            }
            40..60 => {
                let key = self.shared_key();
                Change::Write(vec![self.put(key, 0)])
            }
            60..68 => Change::Write(vec![delete_one(&self.shared_key())]),
            68..72 => Change::Write(vec![self.delete_group()]),
            72..84 => {
                let group = (0..GROUP_KEYS).map(|at| self.group_key(at)).collect::<Vec<_>>();
                let mut ops: Vec<Op> = group.into_iter().map(|key| self.put(key, 0)).collect();
                ops.push(delete_one(&self.shared_key()));
                Change::Write(ops)
            }
            _ => self.branch(),
        }
    }

    /// Compare-and-swap of a shared key.
    fn branch(&mut self) -> Change {
        let key = self.shared_key();
        let known = self.shared.get(&key).copied();
        let mod_revision = known.unwrap_or_else(|| self.plan.keyspace.mod_revision(&key));
        let own = self.own_key();
        let then = vec![self.put(key.clone(), 0), self.put(own.clone(), 0), self.delete_group()];
        let otherwise = vec![self.put(own, 0), delete_one(&key)];
        Change::Branch { key, mod_revision, then, otherwise }
    }

    fn put(&mut self, key: Bytes, lease: i64) -> Op {
        self.next += 1;
        let mut value = format!("{}.{}.{}", self.plan.cycle, self.number, self.next).into_bytes();
        // Leases live long, and large values of their keys would soon be most of the data.
        let bytes = if lease == 0 { self.plan.value_bytes.clone() } else { 0..200 };
        let bytes = self.rng.usize(bytes);
        value.resize(value.len().max(bytes), self.rng.alphanumeric() as u8);
        Op::Put { key, value: value.into(), lease }
    }

    fn own_key(&mut self) -> Bytes {
        format!("own/{}/{}", self.number, self.rng.u64(..KEYS_OWN)).into()
    }

    fn shared_key(&mut self) -> Bytes {
        format!("shared/{}", self.rng.u64(..KEYS_SHARED)).into()
    }

    fn group_key(&self, at: u64) -> Bytes {
        format!("group/{}/{at}", self.number).into()
    }

    fn delete_group(&self) -> Op {
        let (from, to) = (format!("group/{}/", self.number), format!("group/{}0", self.number));
        Op::Delete { from: from.into(), to: to.into() }
    }

    /// Sends the change and records the result: `None` if the member is gone, `false` if the change was
    /// refused.
    async fn request(&mut self, change: Change) -> Option<bool> {
        let sent = Instant::now();
        let attempt = Attempt { after: self.revision, change: change.clone() };
        match send(&mut self.client, &change).await {
            Ok((revision, answer)) => {
                self.learn(&change, revision, answer);
                self.observations.acknowledged.push(Acknowledged { revision, change, answer });
                self.answered(sent);
                Some(true)
            }
            // The lease has expired: nothing was written.
            Err(status) if status.code() == Code::NotFound => Some(false),
            Err(status) => {
                self.observations.attempts.push(attempt);
                self.failed(&status);
                None
            }
        }
    }

    fn learn(&mut self, change: &Change, revision: i64, answer: Answer) {
        self.revision = self.revision.max(revision);
        let Change::Branch { key, .. } = change else { return };
        self.shared.insert(key.clone(), if answer.succeeded { revision } else { 0 });
    }

    fn answered(&mut self, sent: Instant) {
        self.observations.answered(sent);
        self.trigger.answered();
    }

    fn failed(&mut self, status: &Status) {
        if !self.trigger.killed() {
            self.observations.errors.push(format!("client {}: {status}", self.number));
        }
    }

    /// Uses leases. No other client writes their keys.
    async fn hold_leases(mut self) -> Observations {
        let mut leases = self.plan.leases.clone();
        let mut granted: i64 = 0;
        while !self.trigger.killed() {
            let answered = match self.rng.u8(..10) {
                0..3 => {
                    granted += 1;
                    let cycle = i64::try_from(self.plan.cycle).expect("few cycles");
                    let is_short = self.rng.u8(..3) == 0;
                    let lease = (cycle + 1) * 1000 + granted;
                    let ttl_s = if is_short { TTL_SHORT_S } else { TTL_LONG_S + granted };
                    let answered = self.grant(lease, ttl_s).await;
                    if answered.is_some() && !is_short {
                        leases.push(lease);
                    }
                    answered
                }
                3..7 if !leases.is_empty() => {
                    let lease = leases[self.rng.usize(..leases.len())];
                    self.attach(lease).await
                }
                7..9 if !leases.is_empty() => {
                    let lease = leases[self.rng.usize(..leases.len())];
                    self.renew(lease).await
                }
                9 if leases.len() > 20 => {
                    let lease = leases.swap_remove(self.rng.usize(..leases.len()));
                    self.revoke(lease).await
                }
                _ => Some(()),
            };
            if answered.is_none() {
                break;
            }
            // A branch without a request does not yield.
            tokio::task::yield_now().await;
        }
        self.observations
    }

    /// Grants a lease and attaches a first key.
    async fn grant(&mut self, lease: i64, ttl_s: i64) -> Option<()> {
        let sent = Instant::now();
        let request = LeaseGrantRequest { id: lease, ttl: ttl_s };
        match self.client.lease.lease_grant(request).await {
            Ok(answer) => {
                let (ttl_s, during) = (answer.into_inner().ttl, sent..Instant::now());
                self.observations.leases.push(LeaseEvent::Granted { lease, ttl_s, during });
                self.answered(sent);
            }
            Err(status) => {
                let during = sent..Instant::now();
                self.observations.leases.push(LeaseEvent::MaybeGranted { lease, ttl_s, during });
                self.failed(&status);
                return None;
            }
        }
        self.attach(lease).await
    }

    async fn attach(&mut self, lease: i64) -> Option<()> {
        let key = Bytes::from(format!("lease/{lease}/{}", self.rng.u8(..3)));
        let put = self.put(key, lease);
        self.request(Change::Write(vec![put])).await.map(|_| ())
    }

    async fn renew(&mut self, lease: i64) -> Option<()> {
        let sent = Instant::now();
        let requests = tokio_stream::once(LeaseKeepAliveRequest { id: lease });
        let answer = async {
            let mut answers = self.client.lease.lease_keep_alive(requests).await?.into_inner();
            answers.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))
        };
        match answer.await {
            Ok(answer) => {
                if answer.ttl <= 0 {
                    self.observations.errors.push(format!("lease {lease} could not be renewed"));
                }
                let during = sent..Instant::now();
                self.observations.leases.push(LeaseEvent::Renewed { lease, during });
                // A renewal is answered before the clock is logged, so that it does not extend `ran`.
                self.trigger.answered();
                Some(())
            }
            Err(status) => {
                let until = Instant::now();
                self.observations.leases.push(LeaseEvent::MaybeRenewed { lease, until });
                self.failed(&status);
                None
            }
        }
    }

    async fn revoke(&mut self, lease: i64) -> Option<()> {
        let answered = self.request(Change::EndLease(lease)).await.map(|_| ());
        self.observations.leases.push(match answered {
            Some(()) => LeaseEvent::Revoked { lease },
            None => LeaseEvent::MaybeRevoked { lease },
        });
        answered
    }
}

fn delete_one(key: &Bytes) -> Op {
    let to = [key, &b"\0"[..]].concat();
    Op::Delete { from: key.clone(), to: to.into() }
}

async fn compactor(mut client: Client, trigger: Arc<Trigger>, revision: i64) -> Observations {
    let mut observations = Observations::default();
    let request = CompactionRequest { revision, physical: revision % 2 == 0 };
    match client.kv.compact(request).await {
        Ok(_) => observations.compacted = Some(revision),
        Err(_) if trigger.killed() => {}
        Err(status) => observations.errors.push(format!("compaction at {revision}: {status}")),
    }
    observations
}

/// Watches all keys until the member is killed.
async fn watcher(
    mut client: Client,
    from: i64,
    watching: tokio::sync::oneshot::Sender<()>,
) -> Observations {
    let mut observations = Observations::default();
    let mut stream = watch_all(&mut client, from).await.expect("a ready member takes watches");
    let _ = watching.send(());
    while let Ok(Some(answer)) = stream.message().await {
        for event in answer.events {
            let revision = event.kv.as_ref().expect("an event has a key").mod_revision;
            observations.seen.entry(revision).or_default().push(event);
        }
    }
    observations
}
