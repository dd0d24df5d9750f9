//! Many clients that behave like etcd's Go client. Each has a connection, a key with a lease, and perhaps a watch.
//!
//! - It renews its lease a third of the TTL after the last response, and gives it up after a whole TTL without one.
//! - If its connection breaks, it connects to the next member, and resumes its watch from the next revision.
//!
//! Each watched prefix has one key, so a version that does not follow the last one shows a lost or repeated event.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::KeyValue;
use pb::watch_request::RequestUnion;
use testkit::PATIENCE;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::{Options, retry};
use crate::client::{Connection, Rejection, Responses, method};
use crate::deployment::{Deployment, Endpoint};

pub(super) const CLIENTS: usize = 2000;
pub(super) const TTL: Duration = Duration::from_secs(9);
/// The values at which a watcher counts as current, and as complete.
pub(super) const FIRST_MARKER: &[u8] = b"first marker";
pub(super) const LAST_MARKER: &[u8] = b"last marker";

/// Clients that start at the same time.
const STARTING_MAX: usize = 20;
/// The pause after a member has rejected a renewal, as in etcd's client.
const RENEWAL_RETRY: Duration = Duration::from_millis(500);
/// gRPC's pauses between attempts to connect. Without them, clients would keep an overloaded member overloaded.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_mins(2);
const BACKOFF_FACTOR: f64 = 1.6;

/// Dropping them ends the clients.
pub(super) struct Sessions {
    tally: watch::Receiver<Tally>,
    /// A client ends only with an error.
    running: JoinSet<Result<Infallible>>,
}

/// The sums over all clients.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) renewals: usize,
    /// Leases.
    pub(super) lost: usize,
    /// Watchers that have received [`FIRST_MARKER`].
    pub(super) current: usize,
    /// Watchers that have received [`LAST_MARKER`].
    pub(super) complete: usize,
}

impl Sessions {
    /// Returns when all have their leases, and watch one of so many prefixes.
    pub(super) async fn start(
        deployment: &Deployment,
        prefixes: Option<usize>,
        options: &Options,
    ) -> Result<Sessions> {
        let endpoints: Arc<[Endpoint]> = deployment.endpoints().collect();
        // Fewer clients renew more often, so that a small run is short.
        let (clients, interval) = (options.sized(CLIENTS), TTL / 3 / options.shrink);
        let (sender, tally) = watch::channel(Tally::default());
        let (mut running, epoch) = (JoinSet::new(), Instant::now());
        for first in (0..clients).step_by(STARTING_MAX) {
            let mut starting = JoinSet::new();
            for index in first..clients.min(first + STARTING_MAX) {
                // Real clients have started at different times.
                let phase = epoch + interval.mul_f64(index as f64 / clients as f64);
                let (endpoints, sender) = (Arc::clone(&endpoints), sender.clone());
                starting.spawn(async move {
                    let start = || async {
                        let connection = endpoints[index % endpoints.len()].connect().await?;
                        let watcher = match prefixes {
                            Some(count) => Some(Watcher::create(&connection, index % count).await?),
                            None => None,
                        };
                        let lease = Lease::register(&connection, index, phase, interval).await?;
                        anyhow::Ok((connection, watcher, lease))
                    };
                    let (connection, watcher, lease) = retry("start a client", start).await?;
                    let session =
                        Session { endpoints, member: index, lease, watcher, tally: sender };
                    anyhow::Ok((session, connection))
                });
            }
            for started in starting.join_all().await {
                let (session, connection) = started?;
                running.spawn(session.run(connection));
            }
        }
        Ok(Sessions { tally, running })
    }

    pub(super) fn tally(&self) -> Tally {
        *self.tally.borrow()
    }

    /// # Errors
    /// A client has failed, or the condition is not met in time.
    pub(super) async fn wait_for(
        &mut self,
        what: &str,
        is_met: impl FnMut(&Tally) -> bool,
    ) -> Result<Tally> {
        let met = tokio::select! {
            biased;
            Some(ended) = self.running.join_next() => match ended?? {},
            met = timeout(PATIENCE, self.tally.wait_for(is_met)) => met.is_ok(),
        };
        ensure!(met, "waited in vain for {what}: {:?}", self.tally());
        Ok(self.tally())
    }
}

/// The key that the watchers of a prefix get events for.
pub(super) fn watched_key(prefix: usize) -> Bytes {
    format!("/watched/{prefix:04}/state").into()
}

/// The number of clients whose keys exist.
pub(super) async fn registered(connection: &Connection) -> Result<usize> {
    let (key, range_end) = ("/clients/".into(), "/clients0".into());
    let count = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
    Ok(connection.call::<pb::RangeResponse>(method::RANGE, &count).await?.count.try_into()?)
}

struct Session {
    endpoints: Arc<[Endpoint]>,
    /// The index of its endpoint, modulo their number.
    member: usize,
    lease: Lease,
    watcher: Option<Watcher>,
    tally: watch::Sender<Tally>,
}

impl Session {
    async fn run(mut self, mut connection: Connection) -> Result<Infallible> {
        // A run has one failure, so it is never reset.
        let mut backoff = Duration::ZERO;
        loop {
            let watching = async {
                match &mut self.watcher {
                    Some(watcher) => watcher.follow(&connection, &self.tally).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = self.lease.keep(&connection, &self.tally) => {}
                ended = watching => ended?,
            }
            connection = self.reconnect(&mut backoff).await;
        }
    }

    async fn reconnect(&mut self, backoff: &mut Duration) -> Connection {
        self.watcher.iter_mut().for_each(|watcher| watcher.stream = None);
        loop {
            sleep(*backoff).await;
            *backoff = backoff.mul_f64(BACKOFF_FACTOR).clamp(BACKOFF_MIN, BACKOFF_MAX);
            for _ in 0..self.endpoints.len() {
                self.member += 1;
                if let Ok(connection) =
                    self.endpoints[self.member % self.endpoints.len()].connect().await
                {
                    return connection;
                }
            }
        }
    }
}

struct Lease {
    id: i64,
    interval: Duration,
    next_renewal: Instant,
    /// `None` once it is lost.
    deadline: Option<Instant>,
}

impl Lease {
    /// Its first renewal is a multiple of `interval` after `phase`.
    async fn register(
        connection: &Connection,
        client: usize,
        mut phase: Instant,
        interval: Duration,
    ) -> Result<Lease> {
        let grant = pb::LeaseGrantRequest { ttl: TTL.as_secs().cast_signed(), id: 0 };
        let id = connection.call::<pb::LeaseGrantResponse>(method::LEASE_GRANT, &grant).await?.id;
        let granted = Instant::now();
        let key = format!("/clients/{client}").into();
        let put = pb::PutRequest { key, lease: id, ..Default::default() };
        connection.call::<pb::PutResponse>(method::PUT, &put).await?;
        while phase < granted {
            phase += interval;
        }
        Ok(Lease { id, interval, next_renewal: phase, deadline: Some(granted + TTL) })
    }

    /// Returns when the connection breaks.
    async fn keep(&mut self, connection: &Connection, tally: &watch::Sender<Tally>) {
        let mut stream = None;
        while let Some(deadline) = self.deadline {
            sleep_until(self.next_renewal).await;
            match timeout_at(deadline, self.renew(connection, &mut stream)).await {
                Ok(Ok(Some(renewed))) if renewed.ttl > 0 => {
                    let now = Instant::now();
                    (self.next_renewal, self.deadline) = (now + self.interval, Some(now + TTL));
                    tally.send_modify(|tally| tally.renewals += 1);
                }
                Ok(Ok(Some(_))) | Err(_) => {
                    self.deadline = None;
                    tally.send_modify(|tally| tally.lost += 1);
                }
                Ok(Err(error)) if !error.is::<Rejection>() => return,
                Ok(Ok(None) | Err(_)) => {
                    (stream, self.next_renewal) = (None, Instant::now() + RENEWAL_RETRY);
                }
            }
        }
        std::future::pending().await
    }

    async fn renew(
        &self,
        connection: &Connection,
        stream: &mut Option<Responses>,
    ) -> Result<Option<pb::LeaseKeepAliveResponse>> {
        let request = pb::LeaseKeepAliveRequest { id: self.id };
        let stream = match stream {
            Some(stream) => {
                stream.send(&request);
                stream
            }
            None => {
                stream.insert(connection.begin(method::LEASE_KEEP_ALIVE, &request, false).await?)
            }
        };
        stream.message().await
    }
}

#[derive(Default)]
struct Watcher {
    prefix: usize,
    stream: Option<Responses>,
    /// 0 until the watcher is created.
    next_revision: i64,
    /// Of the key in the last event.
    version: i64,
    is_current: bool,
    is_complete: bool,
}

impl Watcher {
    async fn create(connection: &Connection, prefix: usize) -> Result<Watcher> {
        let mut watcher = Watcher { prefix, ..Watcher::default() };
        let created = watcher.next(connection).await?;
        ensure!(created.created && !created.canceled, "a watcher was rejected: {created:?}");
        watcher.next_revision = created.header.context("a response has no header")?.revision + 1;
        Ok(watcher)
    }

    /// Returns when the stream ends.
    ///
    /// # Errors
    /// An event is wrong, or the server has canceled the watcher.
    async fn follow(
        &mut self,
        connection: &Connection,
        tally: &watch::Sender<Tally>,
    ) -> Result<()> {
        while let Ok(response) = self.next(connection).await {
            ensure!(!response.canceled, "a watcher was canceled: {}", response.cancel_reason);
            for event in response.events {
                self.receive(&event.kv.context("an event has no key")?, tally)?;
            }
        }
        Ok(())
    }

    async fn next(&mut self, connection: &Connection) -> Result<pb::WatchResponse> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let create = pb::WatchCreateRequest {
                    key: format!("/watched/{:04}/", self.prefix).into(),
                    range_end: format!("/watched/{:04}0", self.prefix).into(),
                    start_revision: self.next_revision,
                    ..Default::default()
                };
                let request =
                    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
                none.insert(connection.begin(method::WATCH, &request, false).await?)
            }
        };
        stream.message().await?.context("a watch stream has ended")
    }

    fn receive(&mut self, kv: &KeyValue, tally: &watch::Sender<Tally>) -> Result<()> {
        if kv.version != self.version + 1 {
            bail!("version {} of {:?} has followed version {}", kv.version, kv.key, self.version);
        }
        (self.version, self.next_revision) = (kv.version, kv.mod_revision + 1);
        // A marker is repeated if its transaction has timed out.
        if kv.value == FIRST_MARKER && !std::mem::replace(&mut self.is_current, true) {
            tally.send_modify(|tally| tally.current += 1);
        } else if kv.value == LAST_MARKER && !std::mem::replace(&mut self.is_complete, true) {
            tally.send_modify(|tally| tally.complete += 1);
        }
        Ok(())
    }
}

#[test]
fn a_watcher_finds_lost_and_repeated_events_and_counts_a_marker_once() {
    let (mut watcher, tally) = (Watcher::default(), watch::Sender::new(Tally::default()));
    let mut receive = |version| {
        let value = FIRST_MARKER.into();
        let kv = KeyValue { version, mod_revision: 10 * version, value, ..KeyValue::default() };
        watcher.receive(&kv, &tally).is_ok()
    };
    assert_eq!([1, 2, 2, 4].map(&mut receive), [true, true, false, false]);
    assert_eq!((watcher.next_revision, tally.borrow().current), (21, 1));
}
