//! Lets the secondary answer what the primary has answered.
//!
//! ```text
//! changes     7 ── 8 ── 9 ─────────────── 10 ── 11      from the watch of the primary, several at once
//! questions             └─ asked when the secondary has revision 9
//! ```
//!
//! A change that was observed as a request is executed as this request, so that its answer can be compared. Others, such as the
//! end of a lease, are repeated from their events. A change waits until the answers to all earlier requests are known, because
//! a transaction that has changed nothing must be repeated before it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::time::{Duration, Instant};

use conventions::signals;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use ctl_core::output::quoted;
use metastore_client::{Client, Error, Event, LeaseId};
use metastore_proto::calls::{Method, Shape};
use metastore_proto::etcdserverpb as pb;
use migrate::{Changes, Target, request_of, revision_of};
use prost::Message as _;
use tokio::time::{Interval, MissedTickBehavior, interval_at};

use super::answers::Answer;
use super::question::{COMPACTED, Call, FUTURE_REVISION, Question, Write};
use super::report::Report;
use super::secondary::{ask, refusal};
use super::traffic::Traffic;

/// The time between two lines of the report.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The interval in which the secondary gets its requests. Together they need fewer wake-ups and syncs, which would take
/// processor and disk from the clients.
const OBSERVE_INTERVAL: Duration = Duration::from_millis(50);

/// Questions that the secondary answers at the same time.
const QUESTIONS_AT_ONCE: usize = 32;

/// Questions, and writes, that wait for their revision. Those that come when there are more are left out.
const CALLS_WAITING_MAX: usize = 10_000;
/// The same for the bytes of their requests.
const CALLS_BYTES_MAX: usize = 256 << 20;

/// The interval in which the secondary loses the leases that have ended, if no hashes are compared.
const LEASES_INTERVAL: Duration = Duration::from_secs(60);

/// Refusals that mean that only one cluster has a lease.
const OTHER_LEASES: [&str; 2] =
    ["etcdserver: requested lease not found", "etcdserver: lease already exists"];

pub(super) struct Observer {
    primary: Client,
    secondary: Target,
    /// The revision of the last compaction of the secondary.
    compacted: i64,
    traffic: Traffic,
    watched: Changes,
    /// Changes that the secondary does not have.
    changes: VecDeque<Change>,
    /// By the revisions of their changes.
    writes: BTreeMap<i64, Write>,
    questions: BTreeMap<Position, Question>,
    questions_count: u64,
    /// The revisions with a question that precedes the next change.
    barriers: BTreeSet<i64>,
    /// The newest revision in an answer to a client.
    answered: i64,
    report: Report,
}

struct Change {
    events: Vec<Event>,
    arrived: Instant,
}

/// The order in which questions are asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    revision: i64,
    index: u64,
}

impl Observer {
    pub(super) async fn new(
        primary: Client,
        secondary: Target,
        traffic: Traffic,
        report: Report,
    ) -> Result<Observer, Failure> {
        let watched = Changes::after(&primary, secondary.revision()).await?;
        let compacted = secondary.client().maintenance().hash_kv(0).await?.compact_revision;
        Ok(Observer {
            primary,
            secondary,
            compacted,
            traffic,
            watched,
            changes: VecDeque::new(),
            writes: BTreeMap::new(),
            questions: BTreeMap::new(),
            questions_count: 0,
            barriers: BTreeSet::new(),
            answered: 0,
            report,
        })
    }

    /// Compares until it is interrupted.
    pub(super) async fn run(mut self, check_interval: Option<Duration>) -> Result<(), Failure> {
        let (mut lines, mut observations) = (every(REPORT_INTERVAL), every(OBSERVE_INTERVAL));
        let mut checks = every(check_interval.unwrap_or(LEASES_INTERVAL).max(OBSERVE_INTERVAL));
        let mut interrupted = pin!(signals::ctrl_c());
        self.print()?;
        loop {
            tokio::select! {
                events = self.watched.next() => {
                    let (arrived, events) = (Instant::now(), events?);
                    let changes = events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision);
                    self.changes.extend(changes.map(|events| Change { events: events.to_vec(), arrived }));
                }
                _ = observations.tick() => {
                    let complete_until = self.observe()?;
                    self.ask_questions().await?;
                    while self.repeat_changes(complete_until).await? {
                        self.ask_questions().await?;
                    }
                }
                _ = checks.tick() => {
                    // The next check may succeed, for example after a compaction of the primary has overtaken the secondary.
                    if let Err(failure) = self.secondary.match_leases(&self.primary).await {
                        self.report.note(format_args!("the leases were not copied: {}", failure.message()))?;
                    }
                    if check_interval.is_some() && let Err(failure) = self.compare_hashes().await {
                        self.report.note(format_args!("the hashes were not compared: {}", failure.message()))?;
                    }
                    checks.reset();
                }
                _ = lines.tick() => self.print()?,
                _ = &mut interrupted => return self.print(),
            }
        }
    }

    fn print(&mut self) -> Result<(), Failure> {
        let watched = self.changes.back().map_or(0, |change| revision_of(&change.events));
        let behind = (self.answered.max(watched) - self.secondary.revision()).max(0);
        self.report.print(behind)
    }

    /// Gives the secondary the compaction of the primary, and compares all their data.
    async fn compare_hashes(&mut self) -> Result<(), Failure> {
        let (client, revision) = (self.secondary.client(), self.secondary.revision());
        let expected = self.primary.maintenance().hash_kv(revision).await?;
        if expected.compact_revision > self.compacted {
            client.compact(expected.compact_revision).await?;
            self.compacted = expected.compact_revision;
        }
        let found = client.maintenance().hash_kv(revision).await?;
        if found.compact_revision != expected.compact_revision {
            return self
                .report
                .note("the hashes were not compared: they have different compactions");
        }
        if found == expected {
            return self.report.note(format_args!("equal hashes at revision {revision}"));
        }
        self.report.different += 1;
        self.report.note(format_args!("different hashes at revision {revision}"))
    }

    /// Takes the calls that have passed the relay. Returns the time before which all answers are known.
    fn observe(&mut self) -> Result<Instant, Failure> {
        let observed = self.traffic.observe();
        observed.found.latencies.into_iter().for_each(|latency| self.report.primary.add(latency));
        self.report.left_out += observed.found.left_out_count;
        let mut bytes = self.waiting_bytes();
        for exchange in observed.found.exchanges {
            bytes += exchange.request.len();
            match Call::of(exchange) {
                _ if bytes > CALLS_BYTES_MAX => self.report.left_out += 1,
                Ok(Call::Write(write)) if self.writes.len() < CALLS_WAITING_MAX => {
                    self.answered = self.answered.max(write.revision);
                    self.writes.insert(write.revision, write);
                }
                Ok(Call::Question(question)) if self.questions.len() < CALLS_WAITING_MAX => {
                    self.add_question(question);
                }
                _ => self.report.left_out += 1,
            }
        }
        if observed.dropped_count > 0 {
            let count = observed.dropped_count;
            self.report.note(format_args!(
                "the comparison is too slow: {count} connections are left out"
            ))?;
        }
        Ok(observed.complete_until)
    }

    fn waiting_bytes(&self) -> usize {
        let writes = self.writes.values().map(|write| write.request.encoded_len());
        writes.chain(self.questions.values().map(|question| question.request.len())).sum()
    }

    fn add_question(&mut self, question: Question) {
        self.answered = self.answered.max(question.revision);
        // The others keep the order of their answers.
        let revision =
            if question.needs_own_revision() { question.revision } else { self.answered };
        if question.precedes_next_change() {
            self.barriers.insert(revision);
        }
        self.questions_count += 1;
        self.questions.insert(Position { revision, index: self.questions_count }, question);
    }

    /// Executes some changes, up to the next barrier. Returns whether there were any.
    async fn repeat_changes(&mut self, complete_until: Instant) -> Result<bool, Failure> {
        let next = self.secondary.revision() + 1;
        while self.changes.front().is_some_and(|change| revision_of(&change.events) < next) {
            self.changes.pop_front();
        }
        let waiting = self.writes.split_off(&next);
        self.report.left_out += std::mem::replace(&mut self.writes, waiting).len() as u64;
        self.barriers = self.barriers.split_off(&next);
        let last = self.barriers.first().copied().unwrap_or(i64::MAX);
        let is_ready = |change: &&Change| {
            change.arrived < complete_until && revision_of(&change.events) <= last
        };
        let ready = self.changes.iter().take(self.secondary.in_flight_max()).take_while(is_ready);
        let ready: Vec<Vec<Event>> = ready.map(|change| change.events.clone()).collect();
        let requests = ready.iter().map(|events| match self.writes.get(&revision_of(events)) {
            Some(write) => write.request.clone(),
            None => request_of(events),
        });
        let (events, requests) = (ready.concat(), requests.collect());
        let answers = self.secondary.execute(&self.primary, &events, requests).await?;
        for (index, (events, answer)) in ready.iter().zip(answers).enumerate() {
            let is_out_of_order = answer.is_out_of_order();
            if is_out_of_order && index > 0 {
                // It has overtaken the one before it, and is sent again with the next ones.
                break;
            }
            let is_executed = answer.response.is_ok();
            let is_unreachable = matches!(answer.response, Err(Error::Unreachable { .. }));
            if !is_out_of_order
                && !is_unreachable
                && let Some(write) = self.writes.remove(&revision_of(events))
            {
                self.report.secondary.add(answer.latency);
                let found = answer.response.map_or_else(|error| refusal(&error), Answer::of_txn);
                let what = || format!("the change of {}", quoted(&events[0].kv.key));
                self.report.compare(&write.expected, &found, write.revision, what)?;
            }
            if !is_executed {
                self.secondary.replay(&self.primary, events).await?;
                break;
            }
        }
        Ok(!ready.is_empty())
    }

    /// Asks all questions whose revision the secondary has.
    async fn ask_questions(&mut self) -> Result<(), Failure> {
        loop {
            let questions = self.take_questions();
            if questions.is_empty() {
                return Ok(());
            }
            let secondary = &self.secondary;
            let answers = join_all(questions.iter().map(|question| async move {
                let asked = Instant::now();
                (ask(secondary, question).await, asked.elapsed())
            }));
            for (question, (found, latency)) in questions.iter().zip(answers.await) {
                self.take_answer(question, &found?, latency)?;
            }
        }
    }

    /// The next questions that can be asked at the same time.
    fn take_questions(&mut self) -> Vec<Question> {
        let mut taken: Vec<Question> = Vec::new();
        while taken.len() < QUESTIONS_AT_ONCE
            && let Some(next) = self.questions.first_entry()
            && next.key().revision <= self.secondary.revision()
            && taken.first().is_none_or(|first| first.is_independent_of(next.get()))
        {
            let question = next.remove();
            match self.is_comparable(&question) {
                true => taken.push(question),
                false => self.report.left_out += 1,
            }
        }
        taken
    }

    /// Whether the secondary has the same revisions that the primary had, as far as the question depends on them.
    fn is_comparable(&self, question: &Question) -> bool {
        let newest = self.secondary.revision();
        let Some(revision) = question.history_revision else {
            return !question.needs_own_revision() || question.revision == newest;
        };
        match &question.expected {
            Answer::Refused(message) if message == FUTURE_REVISION => revision > newest,
            Answer::Refused(message) if message == COMPACTED => revision < self.compacted,
            _ => revision >= self.compacted,
        }
    }

    fn take_answer(
        &mut self,
        question: &Question,
        found: &Answer,
        latency: Duration,
    ) -> Result<(), Failure> {
        let request = question.request.clone();
        match (question.method, found) {
            (Method::Compact, Answer::Content(_)) => {
                let compaction = pb::CompactionRequest::decode(request);
                self.compacted = compaction.map_or(self.compacted, |request| request.revision);
            }
            (Method::LeaseRevoke, Answer::Content(_)) => {
                if let Ok(revoke) = pb::LeaseRevokeRequest::decode(request) {
                    self.secondary.forget_lease(LeaseId(revoke.id));
                }
            }
            _ => {}
        }
        // Leases that did not pass the relay, and those that `match_leases` has copied or removed, exist at other times.
        let has_other_leases = match found {
            Answer::Refused(message) => OTHER_LEASES.contains(&message.as_str()),
            found => *found == Answer::NoLease,
        };
        if has_other_leases && question.method != Method::Txn {
            self.report.left_out += 1;
            return Ok(());
        }
        if question.method.shape() != Shape::Bidirectional {
            self.report.secondary.add(latency);
        }
        let revision =
            if question.revision > 0 { question.revision } else { self.secondary.revision() };
        self.report.compare(&question.expected, found, revision, || question.description())
    }
}

/// Its first tick is after one period.
fn every(period: Duration) -> Interval {
    let mut interval = interval_at(tokio::time::Instant::now() + period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
