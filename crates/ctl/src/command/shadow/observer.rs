//! Lets the secondary answer what the primary has answered.
//!
//! The watch of the primary says which changes there are, in their order. A change that was observed as a request is executed
//! as this request, so that its answer can be compared; others, such as the end of a lease, are repeated from their events.
//! Several can be on their way at once.
//! A read waits until the secondary has the revision at which the primary has answered.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::pin::pin;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use metastore_client::{Client, Error, Event, Rpc};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use tokio::signal;
use tokio::time::{MissedTickBehavior, interval};

use super::answers::{Call, revision, same_read, same_txn};
use super::relay::Part;
use super::report::Report;
use super::tap::Tap;
use crate::cluster::send;
use crate::command::migrate::{Changes, Target, request_of, revision_of};
use crate::failure::Failure;
use crate::output::Text;

/// The time between two lines of the report.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long a change waits for the request that has caused it.
const REQUEST_WAIT: Duration = Duration::from_millis(100);

/// The interval in which copies are observed. To wake this thread for each of them would cost clients time.
const OBSERVE_INTERVAL: Duration = Duration::from_millis(10);

/// Copies that are observed before the changes are looked at again.
const PARTS_AT_ONCE: usize = 10_000;

/// Reads that the secondary answers at the same time.
const READS_AT_ONCE: usize = 32;

/// Reads, and writes, that wait for their revision. Those that come when there are more are not compared.
const CALLS_WAITING_MAX: usize = 10_000;

pub(super) struct Observer {
    primary: Client,
    secondary: Target,
    parts: Receiver<Part>,
    /// Whether there were no other copies when the last ones were observed.
    has_all_parts: bool,
    watched: Changes,
    /// The connections of clients; `None` for one that cannot be observed.
    taps: HashMap<u64, Option<Tap>>,
    /// Changes that the secondary does not have, with the times of their arrival.
    changes: VecDeque<(Instant, Vec<Event>)>,
    /// Requests by the revisions of their changes.
    writes: BTreeMap<i64, (pb::TxnRequest, pb::TxnResponse)>,
    reads: VecDeque<(pb::RangeRequest, pb::RangeResponse)>,
    /// The last revision of the primary that was observed.
    newest: i64,
    report: Report,
}

/// A change that the secondary has to execute.
struct Change {
    events: Vec<Event>,
    /// The request that has caused it, if it came through the relay, and its answer.
    write: Option<(pb::TxnRequest, pb::TxnResponse)>,
}

impl Observer {
    pub(super) async fn new(
        primary: Client,
        secondary: Target,
        parts: Receiver<Part>,
    ) -> Result<Observer, Failure> {
        let watched = Changes::after(&primary, secondary.revision()).await?;
        Ok(Observer {
            primary,
            secondary,
            parts,
            has_all_parts: true,
            watched,
            taps: HashMap::new(),
            changes: VecDeque::new(),
            writes: BTreeMap::new(),
            reads: VecDeque::new(),
            newest: 0,
            report: Report::default(),
        })
    }

    /// Compares until it is interrupted.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let mut lines = interval(REPORT_INTERVAL);
        lines.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut observations = interval(OBSERVE_INTERVAL);
        observations.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut interrupted = pin!(signal::ctrl_c());
        loop {
            tokio::select! {
                _ = observations.tick() => self.observe_all().await,
                events = self.watched.next() => {
                    let (now, events) = (Instant::now(), events?);
                    self.newest = self.newest.max(events.last().map_or(0, |last| last.kv.mod_revision));
                    let changes = events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision);
                    self.changes.extend(changes.map(|change| (now, change.to_vec())));
                }
                _ = lines.tick() => self.print()?,
                _ = &mut interrupted => return self.print(),
            }
            self.repeat_changes().await?;
            self.repeat_reads().await;
        }
    }

    fn print(&mut self) -> Result<(), Failure> {
        let mut text = Text::default();
        let behind = (self.newest - self.secondary.revision()).max(0);
        text.line(format_args!("{}; {behind} changes behind", self.report));
        self.report.begin_line();
        text.print()
    }

    /// Observes the copies that wait.
    async fn observe_all(&mut self) {
        self.has_all_parts = false;
        for _ in 0..PARTS_AT_ONCE {
            let Ok(part) = self.parts.try_recv() else {
                self.has_all_parts = true;
                return;
            };
            self.observe(part).await;
        }
    }

    async fn observe(&mut self, part: Part) {
        if part.bytes.is_empty() {
            self.taps.remove(&part.connection);
            return;
        }
        let tap = match self.taps.entry(part.connection) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Tap::open().await.ok()),
        };
        let Some(readable) = tap else { return };
        let Ok(exchanges) = readable.push(part.side, part.bytes.clone(), part.at).await else {
            *tap = None;
            return;
        };
        for exchange in exchanges {
            self.report.primary.add(exchange.latency);
            match Call::of(exchange) {
                Ok(Call::Write { request, response }) if self.writes.len() < CALLS_WAITING_MAX => {
                    let revision = revision(response.header.as_ref());
                    self.newest = self.newest.max(revision);
                    self.writes.insert(revision, (request, response));
                }
                Ok(Call::Read { request, response }) if self.reads.len() < CALLS_WAITING_MAX => {
                    self.newest = self.newest.max(revision(response.header.as_ref()));
                    self.reads.push_back((request, response));
                }
                _ => self.report.left_out += 1,
            }
        }
    }

    async fn repeat_changes(&mut self) -> Result<(), Failure> {
        loop {
            let ready = self.take_ready();
            if ready.is_empty() {
                break;
            }
            let events: Vec<Event> =
                ready.iter().flat_map(|change| change.events.clone()).collect();
            let requests = ready.iter().map(|change| match &change.write {
                Some((request, _)) => request.clone(),
                None => request_of(&change.events),
            });
            let requests = requests.collect();
            let answers = self.secondary.execute(&self.primary, &events, requests).await?;
            for (change, answer) in ready.iter().zip(answers) {
                let Some((_, expected)) = &change.write else { continue };
                if answer.is_out_of_order() {
                    self.report.left_out += 1;
                    continue;
                }
                self.report.secondary.add(answer.latency);
                let is_same = answer.response.as_ref().is_ok_and(|found| same_txn(found, expected));
                let refusal = answer.response.err().map(|error| error.to_string());
                let key =
                    change.events.first().map_or(String::new(), |event| event.kv.key_str().into());
                let what = format!("the change of {key}");
                self.count(is_same, &what, revision_of(&change.events), refusal)?;
            }
            // Repeats only what was not executed.
            self.secondary.replay(&self.primary, &events).await?;
        }
        // Those that are left have a revision that came without them.
        let late = self.writes.split_off(&(self.secondary.revision() + 1));
        self.report.left_out += self.writes.len() as u64;
        self.writes = late;
        Ok(())
    }

    /// The next changes whose requests are known, or will not come any more.
    fn take_ready(&mut self) -> Vec<Change> {
        let mut ready = Vec::new();
        while ready.len() < self.secondary.in_flight_max()
            && let Some((arrived, events)) = self.changes.front_mut()
        {
            let write = self.writes.remove(&revision_of(events));
            if write.is_none() && (arrived.elapsed() < REQUEST_WAIT || !self.has_all_parts) {
                break;
            }
            ready.push(Change { events: std::mem::take(events), write });
            self.changes.pop_front();
        }
        ready
    }

    async fn repeat_reads(&mut self) {
        let known = self.secondary.revision();
        while self.reads.front().is_some_and(|(_, read)| revision(read.header.as_ref()) <= known) {
            let count = self.reads.len().min(READS_AT_ONCE);
            let reads: Vec<_> = self.reads.drain(..count).collect();
            let (now, later): (Vec<_>, Vec<_>) =
                reads.into_iter().partition(|(_, read)| revision(read.header.as_ref()) <= known);
            later.into_iter().rev().for_each(|read| self.reads.push_front(read));
            let client = self.secondary.client();
            let ask = |request: pb::RangeRequest| async move {
                let asked = Instant::now();
                let rpc = Rpc::repeatable("Range");
                let answer: Result<pb::RangeResponse, Error> =
                    client.call(rpc, request, send!(KvClient.range)).await;
                (answer, asked.elapsed())
            };
            let answers = join_all(now.iter().map(|(request, _)| ask(request.clone()))).await;
            for ((request, expected), (found, latency)) in now.iter().zip(answers) {
                self.report.secondary.add(latency);
                let is_same = found.as_ref().is_ok_and(|found| same_read(found, expected));
                let key = String::from_utf8_lossy(&request.key);
                let refusal = found.err().map(|error| error.to_string());
                // The reader of the lines may have gone: the next report ends the command.
                let _ =
                    self.count(is_same, &format!("the read of {key}"), request.revision, refusal);
            }
        }
    }

    fn count(
        &mut self,
        is_same: bool,
        what: &str,
        revision: i64,
        refusal: Option<String>,
    ) -> Result<(), Failure> {
        self.report.compared += 1;
        if is_same {
            return Ok(());
        }
        self.report.different += 1;
        let refusal = refusal.map_or(String::new(), |refusal| format!(": {refusal}"));
        let mut text = Text::default();
        text.line(format_args!("different answers to {what} at revision {revision}{refusal}"));
        text.print()
    }
}
