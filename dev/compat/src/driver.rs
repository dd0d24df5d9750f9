//! Sends the steps to both servers and compares the answers.
//!
//! ```text
//!                 ┌─▶ etcd    ─▶ Answer ──────────┐
//! Step ─ both at ─┤                               ├─▶ compare ─▶ differences that nothing explains
//!        once     └─▶ subject ─▶ Answer ─(fault)──┘
//! ```
//!
//! There is one writer, so that both servers have the same revisions. Reads are concurrent.
//!
//! A server can be a cluster. Its members get the requests in turn. Before a step, every member has applied the
//! writes before it, so that the answers do not depend on the delay of a follower.

mod leases;
mod side;
mod watches;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use testkit::grpc::{Call, Connection};

use crate::answer::{Answer, Difference, compare};
use crate::coverage::Coverage;
use crate::explained::Comparison;
use crate::fault::Fault;
use crate::ids::Ids;
use crate::known_state::KnownState;
use crate::neighbors::Neighbors;
use crate::process::End;
use crate::step::{Step, call_text};
use crate::watching::{Log, Recorder, WatchPair};
use crate::{explained, normalise, schema};
pub(crate) use side::Link;
use side::Side;

/// The HTTP/2 window of a stream: more than any answer.
pub(crate) const WINDOW_BYTES: u32 = 64 << 20;

/// The lists of members contain it, so that it must be the same for both servers.
const ADVERTISED_CLIENT_PORT: u16 = 2379;

/// A difference that nothing explains.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The index of the step.
    pub step: usize,
    pub request: String,
    pub difference: Difference,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "step {}: {}\n    {}", self.step, self.request, self.difference)
    }
}

/// Two servers that get the same requests.
#[derive(Debug)]
pub struct Driver {
    etcd: Side,
    subject: Side,
    /// One for each member; none during a restart.
    recorders: Vec<Recorder>,
    /// The member that leads a cluster after a start, by its id.
    first_id: u64,
    /// A member of a cluster may not have applied all writes.
    may_lag: bool,
    log: Log,
    streams: BTreeMap<usize, WatchPair>,
    pub state: KnownState,
    steps_count: usize,
    /// The number of requests that each server got.
    pub requests_count: usize,
    /// Differences that nothing explains.
    pub found: Vec<Finding>,
    /// How often each explanation was used.
    pub explained: BTreeMap<&'static str, usize>,
    pub coverage: Coverage,
    /// Is injected into the first answer of the subject that allows it.
    fault: Option<Fault>,
    has_injected: bool,
}

/// A server and the flags that only it gets.
#[derive(Clone, Copy, Debug)]
pub struct Program<'a> {
    pub binary: &'a Path,
    pub flags: &'a [String],
}

impl Driver {
    /// Starts both servers, or two clusters, with empty data directories and these flags. With `is_in_keyspace`,
    /// the requests for the subject go to a keyspace while others are busy.
    ///
    /// # Errors
    ///
    /// If one does not start.
    pub async fn start(
        etcd: Program<'_>,
        subject: Program<'_>,
        flags: &[String],
        is_cluster: bool,
        is_in_keyspace: bool,
    ) -> Result<Driver> {
        let with = |program: Program<'_>| {
            [program.flags, flags, &[advertise_flag(ADVERTISED_CLIENT_PORT)]].concat()
        };
        let etcd = Side::start(etcd.binary, &with(etcd), is_cluster).await?;
        let mut subject = if is_in_keyspace {
            Side::start_keyspace(subject.binary, &with(subject), is_cluster).await?
        } else {
            Side::start(subject.binary, &with(subject), is_cluster).await?
        };
        let mut first_id = 0;
        if is_cluster {
            let members = etcd.members().await?;
            let first = members.members.iter().find(|member| member.name == "m1");
            first_id = first.context("the first member is not in the list")?.id;
        }
        // A keyspace has a cluster id of its own.
        if is_cluster || is_in_keyspace {
            subject.translate(Ids::of(&etcd.members().await?, &subject.members().await?));
        }
        let mut driver = Driver {
            etcd,
            subject,
            recorders: Vec::new(),
            first_id,
            may_lag: false,
            log: Log::new(),
            streams: BTreeMap::new(),
            state: KnownState::new(),
            steps_count: 0,
            requests_count: 0,
            found: Vec::new(),
            explained: BTreeMap::new(),
            coverage: Coverage::default(),
            fault: None,
            has_injected: false,
        };
        driver.begin().await?;
        Ok(driver)
    }

    /// Brings both servers into the same state after a start, and records all events from now on.
    async fn begin(&mut self) -> Result<()> {
        if self.etcd.is_cluster() {
            tokio::try_join!(self.etcd.lead(self.first_id), self.subject.lead(self.first_id))?;
            self.catch_up().await;
        }
        for (etcd, subject) in self.etcd.links.iter().zip(&self.subject.links) {
            self.recorders.push(Recorder::open(etcd, subject, self.log.revision()).await?);
        }
        Ok(())
    }

    /// Executes a step with both servers.
    ///
    /// # Errors
    ///
    /// If a server does not start again after a restart, or if another keyspace was disturbed.
    pub async fn step(&mut self, step: &Step) -> Result<()> {
        if self.may_lag && self.etcd.is_cluster() {
            self.catch_up().await;
        }
        self.may_lag = !matches!(step, Step::Together(_) | Step::Settle);
        match step {
            Step::Call(call) => self.call(step, call).await,
            Step::Together(calls) => self.together(calls).await,
            Step::Restart(end) => self.restart(step, *end).await?,
            Step::LeaseWithoutId { ttl } => self.lease_without_id(step, *ttl).await,
            Step::ShortLease { id, ttl } => self.short_lease(step, *id, *ttl).await,
            Step::Watch { slot, action } => self.watch(step, *slot, action).await?,
            Step::Settle => self.settle(step).await,
        }
        self.steps_count += 1;
        self.requests_count += step.requests_count();
        self.check_neighbors()
    }

    /// Fails if the requests have disturbed another keyspace.
    pub(crate) fn check_neighbors(&self) -> Result<()> {
        self.subject.neighbors.as_ref().map_or(Ok(()), Neighbors::check)
    }

    /// Only `default` may move the leader, so a keyspace does not get this call.
    fn is_left_out(&self, call: &Call) -> bool {
        self.subject.neighbors.is_some() && call.path.ends_with("/MoveLeader")
    }

    pub(crate) fn subject_ids(&self) -> Arc<Ids> {
        Arc::clone(&self.subject.link(0).ids)
    }

    /// Waits until every member has applied all writes: then it answers a linearizable read, with their revision.
    async fn catch_up(&mut self) {
        let read = pb::RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
        let read = crate::step::call("/etcdserverpb.KV/Range", &read);
        for index in 0..self.etcd.links.len() {
            let (etcd, subject) = (self.etcd.link(index), self.subject.link(index));
            let (etcd, subject) =
                tokio::join!(etcd.answer_with_leader(&read), subject.answer_with_leader(&read));
            let written = self.state.revision;
            if [&etcd, &subject].iter().any(|answer| answer.revision().is_some_and(|r| r < written))
            {
                let place =
                    format!("the revision {written} in a read through member {}", index + 1);
                let revision = |answer: &Answer| answer.revision().unwrap_or(0);
                let difference = Difference::new(place, revision(&etcd), revision(&subject));
                self.report(call_text(&read), difference);
            }
            self.check(&read, etcd, subject);
        }
        self.may_lag = false;
    }

    /// The connections to the first members of etcd and of the subject.
    pub(crate) fn connections(&self) -> (&Connection, &Connection) {
        (&self.etcd.link(0).connection, &self.subject.link(0).connection)
    }

    /// Sends SIGTERM to both, without waiting.
    pub(crate) fn terminate(&self) -> Result<()> {
        self.etcd.terminate().and(self.subject.terminate())
    }

    /// Sends a request to the server under test only.
    pub async fn ask_subject(&self, call: &Call) -> Answer {
        self.subject.link(0).answer(call).await
    }

    /// Sets the fault that is injected into the answers of the subject.
    pub fn set_fault(&mut self, fault: Option<Fault>) {
        self.fault = fault;
        self.has_injected = false;
        self.streams.values_mut().for_each(|pair| pair.set_fault(fault));
    }

    /// Whether the fault has changed an answer.
    pub fn has_injected(&self) -> bool {
        self.has_injected || self.streams.values().any(WatchPair::has_injected)
    }

    async fn call(&mut self, step: &Step, call: &Call) {
        if self.is_left_out(call) {
            return;
        }
        if call.path.ends_with("/Compact") {
            // A watcher that has not read the history loses it, which depends on timing.
            self.settle(step).await;
        }
        let (etcd, subject) = self.ask(0, call, call).await;
        self.check(call, etcd, subject);
    }

    /// Sends a request with other headers to each server, and compares the answers.
    pub(crate) async fn call_as(
        &mut self,
        call: &Call,
        etcd: &[(String, Bytes)],
        subject: &[(String, Bytes)],
    ) {
        if self.is_left_out(call) {
            return;
        }
        let with = |headers: &[(String, Bytes)]| Call { headers: headers.to_vec(), ..call.clone() };
        let (etcd, subject) = self.ask(0, &with(etcd), &with(subject)).await;
        self.check(call, etcd, subject);
        self.steps_count += 1;
    }

    /// Sends each server its call, the `index`th of this step.
    async fn ask(&self, index: usize, etcd: &Call, subject: &Call) -> (Answer, Answer) {
        let index = self.steps_count + index;
        tokio::join!(self.etcd.link(index).answer(etcd), self.subject.link(index).answer(subject))
    }

    async fn together(&mut self, calls: &[Call]) {
        let ask = |side: &Side, index: usize, call: &Call| {
            let (link, call) = (side.link(self.steps_count + index).clone(), call.clone());
            tokio::spawn(async move { link.answer(&call).await })
        };
        let calls_in_order = calls.iter().enumerate();
        let pairs: Vec<_> = calls_in_order
            .map(|(index, call)| (ask(&self.etcd, index, call), ask(&self.subject, index, call)))
            .collect();
        for (call, (etcd, subject)) in calls.iter().zip(pairs) {
            let (etcd, subject) = (etcd.await, subject.await);
            let ended = "a call does not panic";
            self.check(call, etcd.expect(ended), subject.expect(ended));
        }
    }

    async fn restart(&mut self, step: &Step, end: End) -> Result<()> {
        self.settle(step).await;
        // Streams are closed before the servers stop.
        self.streams.clear();
        self.recorders.clear();
        let begun = Instant::now();
        let member = self.steps_count % self.etcd.links.len();
        let (etcd, subject) =
            tokio::join!(self.etcd.restart(member, end), self.subject.restart(member, end));
        etcd.and(subject)?;
        self.begin().await?;
        self.state.restart(begun.elapsed());
        Ok(())
    }

    /// Compares two answers to a call, and updates the known state from etcd's.
    fn check(&mut self, call: &Call, mut etcd: Answer, mut subject: Answer) {
        self.state.learn(call, &etcd);
        self.log.compact(self.state.compacted);
        normalise::normalise(&mut etcd);
        normalise::normalise(&mut subject);
        let is_changed =
            !self.has_injected && self.fault.is_some_and(|fault| fault.inject(&mut subject));
        self.has_injected |= is_changed;
        self.record(call, &etcd, &subject);
        let (found_count, mut is_explained) = (self.found.len(), false);
        for difference in compare(&etcd, &subject) {
            if normalise::is_timing(&difference, self.state.restarts_s) {
                continue;
            }
            let comparison = Comparison {
                state: &self.state,
                call,
                etcd: Some(&etcd),
                subject: Some(&subject),
                difference: &difference,
            };
            match explained::explanation(comparison) {
                Some(name) => {
                    *self.explained.entry(name).or_default() += 1;
                    is_explained = true;
                }
                None => self.report(call_text(call), difference),
            }
        }
        if is_changed && is_explained && self.found.len() == found_count {
            // An accepted difference hides the fault, so that it is injected again.
            self.has_injected = false;
        }
    }

    pub(crate) fn report(&mut self, request: String, difference: Difference) {
        self.found.push(Finding { step: self.steps_count, request, difference });
    }

    fn record(&mut self, call: &Call, etcd: &Answer, subject: &Answer) {
        self.coverage.answer(&call.path, etcd.code.unwrap_or(-1));
        let input = schema::method(&call.path).map(|method| method.input());
        for request in &call.requests {
            let message = input.clone().and_then(|input| schema::decode(input, request));
            message.iter().for_each(|message| self.coverage.sent(message));
        }
        for (one, other) in etcd.messages.iter().zip(&subject.messages) {
            self.coverage.answered(one, other);
        }
    }
}

fn advertise_flag(port: u16) -> String {
    format!("--advertise-client-urls=http://127.0.0.1:{port}")
}
