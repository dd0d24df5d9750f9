//! Comparisons that random requests do not cover, because they need time or a prepared state. Each starts
//! new servers with its own flags.
//!
//! | scenario | what is compared |
//! |---|---|
//! | [`Scenario::Progress`] | periodic progress notifications: which watchers get them, with which revision |
//! | [`Scenario::Expiry`] | expiring leases: which keys are deleted in which revision and order |
//! | [`Scenario::Quota`] | a full member: refused and accepted requests, messages, recovery |
//! | [`Scenario::Permissions`] | users and roles: what each user may do, while permissions change |
//! | [`Scenario::SlowWatcher`] | a watcher whose history is compacted before it has read it |
//! | [`Scenario::Stop`] | SIGTERM: the end of running calls, streams and new calls |
//!
//! ```text
//! Scenario ─▶ Servers ─┬─▶ etcd ──────▶ answers ─┐
//!                      └─▶ metastore ─▶ answers ─┴─▶ compare ─▶ differences
//! ```
//!
//! *Not* compared, because it differs between two runs of etcd:
//!
//! - the number of periodic notifications, and the order of notifications of two watchers;
//! - the order of two leases that expire in the same half second;
//! - how much data fits into a quota: etcd counts pages of a file, MetaStore the size of the data;
//! - the number of events that a slow watcher gets before it is cancelled, which depends on buffers and
//!   timing. They must be the beginning of the history, without a gap;
//! - the duration of a stop, and whether a stream ends with a status or with its connection. Client
//!   libraries report both as `Unavailable`, which is compared.

mod expiry;
mod listener;
mod permissions;
mod progress;
mod quota;
mod slow_watcher;
mod stop;

use std::fmt;
use std::sync::Arc;

use anyhow::Result;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::Connection;

use crate::answer::{Answer, Difference, compare, compare_messages};
use crate::driver::{Driver, Finding};
use crate::fault::Fault;
use crate::run::Pair;
use crate::step::{Step, call, call_text};
use crate::{normalise, schema};
use listener::Listener;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    Progress,
    Expiry,
    Quota,
    Permissions,
    SlowWatcher,
    Stop,
}

impl Scenario {
    pub const ALL: [Scenario; 6] = [
        Scenario::Progress,
        Scenario::Expiry,
        Scenario::Quota,
        Scenario::Permissions,
        Scenario::SlowWatcher,
        Scenario::Stop,
    ];

    /// A fault that this scenario must find.
    pub fn fault(self) -> Fault {
        match self {
            Scenario::Progress => Fault::WrongProgressRevision,
            Scenario::Expiry => Fault::EventWithoutPrevKv,
            Scenario::Quota | Scenario::Permissions => Fault::WrongText,
            Scenario::SlowWatcher => Fault::WrongCompactRevision,
            Scenario::Stop => Fault::WrongStreamEnd,
        }
    }

    /// Runs the scenario with both servers and returns the differences. The fault is injected into the answers
    /// of the subject.
    ///
    /// # Errors
    ///
    /// If a server does not start, stop or listen.
    pub async fn run(self, pair: &Pair, fault: Option<Fault>) -> Result<Vec<Finding>> {
        let mut servers = Servers::start(pair, self.flags(), fault).await?;
        match self {
            Scenario::Progress => progress::run(&mut servers).await?,
            Scenario::Expiry => expiry::run(&mut servers).await?,
            Scenario::Quota => quota::run(&mut servers).await?,
            Scenario::Permissions => permissions::run(&mut servers).await?,
            Scenario::SlowWatcher => slow_watcher::run(&mut servers).await?,
            Scenario::Stop => stop::run(&mut servers).await?,
        }
        servers.driver.check_neighbors()?;
        Ok(servers.driver.found)
    }

    fn flags(self) -> &'static [&'static str] {
        match self {
            Scenario::Progress => &["--watch-progress-notify-interval=100ms"],
            // The shortest lease has 1.5 election timeouts, in whole seconds.
            Scenario::Expiry => &["--heartbeat-interval=50", "--election-timeout=500"],
            Scenario::Quota => &["--quota-backend-bytes=1048576"],
            Scenario::Permissions => &["--bcrypt-cost=4"],
            Scenario::SlowWatcher => &[],
            // etcd waits for open streams for the request timeout: 5 s and two election timeouts.
            Scenario::Stop => &["--heartbeat-interval=20", "--election-timeout=100"],
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The two servers of a scenario.
struct Servers {
    driver: Driver,
    fault: Option<Fault>,
}

impl Servers {
    async fn start(pair: &Pair, flags: &[&str], fault: Option<Fault>) -> Result<Servers> {
        let mut all = vec!["--unsafe-no-fsync".to_owned()];
        all.extend(flags.iter().map(|flag| (*flag).to_owned()));
        // What they compare does not depend on the number of members.
        let pair = Pair { is_cluster: false, ..pair.clone() };
        let mut driver = pair.start_with(&all).await?;
        driver.set_fault(fault);
        Ok(Servers { driver, fault })
    }

    /// Sends a request to both and compares the answers.
    async fn call(&mut self, method: &str, request: &impl Message) -> Result<()> {
        self.driver.step(&Step::call(&path(method), request)).await
    }

    /// Sends each server its own request and only compares codes and messages. Returns the answers of etcd
    /// and of the subject.
    async fn call_each(
        &mut self,
        method: &str,
        (etcd, subject): (&impl Message, &impl Message),
    ) -> (Answer, Answer) {
        let (one, other) = self.connections();
        let (etcd, subject) = (call(&path(method), etcd), call(&path(method), subject));
        let (one, other) = tokio::join!(one.call(&etcd), other.call(&subject));
        let mut answers = [(&etcd, one), (&subject, other)].map(|(call, reply)| {
            let mut answer = Answer::of(&call.path, reply);
            normalise::normalise(&mut answer);
            answer
        });
        self.inject(&mut answers[1]);
        let [one, other] = answers;
        let only_statuses = |answer: &Answer| Answer { messages: Vec::new(), ..answer.clone() };
        for difference in compare(&only_statuses(&one), &only_statuses(&other)) {
            self.driver.report(call_text(&etcd), difference);
        }
        (one, other)
    }

    fn inject(&mut self, answer: &mut Answer) {
        if self.fault.is_some_and(|fault| fault.inject(answer)) {
            self.fault = None;
        }
    }

    fn connections(&self) -> (Connection, Connection) {
        let (etcd, subject) = self.driver.connections();
        (etcd.clone(), subject.clone())
    }

    /// Opens a watch stream on each connection.
    async fn listen(
        &self,
        (etcd, subject): (&Connection, &Connection),
    ) -> Result<(Listener, Listener)> {
        let etcd = Listener::open(etcd, Arc::default(), None).await?;
        Ok((etcd, Listener::open(subject, self.driver.subject_ids(), self.fault).await?))
    }

    /// Compares two observations as text.
    fn compare(&mut self, place: &str, etcd: impl fmt::Display, subject: impl fmt::Display) {
        let difference = Difference::new(place, etcd, subject);
        if difference.etcd != difference.subject {
            self.driver.report("in this scenario".to_owned(), difference);
        }
    }

    /// Compares two lists of watch responses, field by field.
    fn compare_responses(
        &mut self,
        place: &str,
        etcd: &[pb::WatchResponse],
        subject: &[pb::WatchResponse],
    ) {
        self.compare(&format!("{place}.len"), texts(etcd), texts(subject));
        for (index, (one, other)) in etcd.iter().zip(subject).enumerate() {
            let mut found = Vec::new();
            let (one, other) = (dynamic(one), dynamic(other));
            compare_messages(&format!("{place}[{index}]"), &one, &other, &mut found);
            for difference in found {
                self.driver.report("in this scenario".to_owned(), difference);
            }
        }
    }
}

/// The path of `Service.Method`.
fn path(method: &str) -> String {
    format!("/etcdserverpb.{}", method.replace('.', "/"))
}

fn dynamic(response: &pb::WatchResponse) -> prost_reflect::DynamicMessage {
    schema::dynamic("etcdserverpb.WatchResponse", response)
}

/// Watcher, revision and number of events of each response.
fn texts(responses: &[pb::WatchResponse]) -> String {
    let texts = responses.iter().map(|response| {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        format!("watch {} at {revision}: {}", response.watch_id, response.events.len())
    });
    texts.collect::<Vec<_>>().join(", ")
}

fn put(key: impl AsRef<[u8]>, value: impl Into<bytes::Bytes>) -> pb::PutRequest {
    let key = bytes::Bytes::copy_from_slice(key.as_ref());
    pb::PutRequest { key, value: value.into(), ..pb::PutRequest::default() }
}
