//! Clients that read and write through any member, one request at a time, and record what they learn.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use hyper_util::rt::TokioIo;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::request_op::Request;
use sim::checks::history::{Action, Operation, Outcome};
use testkit::PATIENCE;
use testkit::block_on;
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::members::Endpoints;

const CLIENTS: u64 = 6;
/// Few, so that every read can return all of them.
const KEYS: u64 = 6;
/// The range of these keys.
const FIRST_KEY: &[u8] = b"key/";
const END_OF_KEYS: &[u8] = b"key0";
/// After this time a client gives up a request, whose outcome stays unknown.
const ANSWER_MAX: Duration = Duration::from_secs(3);
const VALUE_BYTES_MAX: usize = 500;

/// How often the clients send requests.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// For tests of seconds.
    Fast,
    /// For tests of hours, which leave most of the processors to others.
    Moderate,
}

impl Pace {
    /// The pause between two requests of a client: the members of all tests share the processors.
    fn pause(self) -> Duration {
        match self {
            Pace::Fast => Duration::from_millis(5),
            Pace::Moderate => Duration::from_millis(50),
        }
    }
}

/// Running clients.
pub(crate) struct Clients {
    shared: Arc<Shared>,
    thread: JoinHandle<Vec<Operation>>,
}

struct Shared {
    begun: Instant,
    endpoints: Endpoints,
    pace: Pace,
    is_stopped: AtomicBool,
    /// Whether clients wait longer than [`ANSWER_MAX`].
    is_patient: AtomicBool,
    progress: Mutex<Progress>,
    changed: Condvar,
}

#[derive(Default)]
struct Progress {
    /// Acknowledged writes.
    written: u64,
    /// Failed requests, but not those that were never sent.
    errors: Vec<String>,
}

impl Shared {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("nobody panics with it")
    }

    fn request_timeout(&self) -> Duration {
        if self.is_patient.load(Ordering::Relaxed) { PATIENCE } else { ANSWER_MAX }
    }

    /// Microseconds since the start.
    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_micros()).expect("few")
    }
}

impl Clients {
    pub(crate) fn start(endpoints: &Endpoints, seed: u64, pace: Pace) -> Clients {
        let shared = Arc::new(Shared {
            begun: Instant::now(),
            endpoints: Arc::clone(endpoints),
            pace,
            is_stopped: AtomicBool::new(false),
            is_patient: AtomicBool::new(false),
            progress: Mutex::default(),
            changed: Condvar::new(),
        });
        let of_thread = Arc::clone(&shared);
        let run = move || {
            let client = |number| Client::new(&of_thread, number, seed).run();
            block_on(join_all((0..CLIENTS).map(client))).concat()
        };
        Clients { shared, thread: std::thread::spawn(run) }
    }

    /// Waits until so many further writes are acknowledged.
    pub(crate) fn wait_for_writes(&self, count: u64) {
        let progress = self.shared.progress();
        let wanted = progress.written + count;
        let waiting = self
            .shared
            .changed
            .wait_timeout_while(progress, PATIENCE, |progress| progress.written < wanted);
        let written = waiting.expect("nobody panics with it").0.written;
        assert!(written >= wanted, "{} writes are missing", wanted - written);
    }

    /// From now on no client gives up a request because the machine is slow. No member may be paused or cut off.
    pub(crate) fn wait_for_every_response(&self) {
        self.shared.is_patient.store(true, Ordering::Relaxed);
    }

    /// The errors that a client library could not hide.
    pub(crate) fn errors(&self) -> Vec<String> {
        self.shared.progress().errors.clone()
    }

    /// Ends the clients and returns what they have recorded.
    pub(crate) fn stop(self) -> Vec<Operation> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.thread.join().expect("a client does not panic")
    }
}

struct Client {
    shared: Arc<Shared>,
    /// The seed of the load and the number of the client. It makes values unique over several loads.
    name: String,
    rng: fastrand::Rng,
    member: Option<(SocketAddr, KvClient<Channel>)>,
    /// The last member that has failed.
    left: Option<SocketAddr>,
    /// Makes values unique.
    next: u64,
    /// The last known revisions of the keys.
    seen: BTreeMap<Bytes, i64>,
    operations: Vec<Operation>,
}

impl Client {
    fn new(shared: &Arc<Shared>, number: u64, seed: u64) -> Client {
        Client {
            shared: Arc::clone(shared),
            name: format!("{seed}.{number}"),
            rng: fastrand::Rng::with_seed(seed ^ (number << 32)),
            member: None,
            left: None,
            next: 0,
            seen: BTreeMap::new(),
            operations: Vec::new(),
        }
    }

    async fn run(mut self) -> Vec<Operation> {
        let mut pause = interval(self.shared.pace.pause());
        pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.shared.is_stopped.load(Ordering::Relaxed) {
            pause.tick().await;
            let Some(mut client) = self.member().await else { continue };
            let action = self.choose_action();
            let called = self.shared.now();
            let answer = timeout(self.shared.request_timeout(), send(&mut client, &action)).await;
            let outcome = match answer {
                Ok(Ok(outcome)) => {
                    self.succeeded(&action, &outcome);
                    outcome
                }
                Ok(Err(status)) if is_unsent(&status) => {
                    // A client library sends it to another member by itself.
                    self.leave_member();
                    continue;
                }
                Ok(Err(status)) => {
                    self.leave_member();
                    self.shared.progress().errors.push(format!("{action:?}: {status:?}"));
                    outcome_of(&status)
                }
                Err(_) => {
                    self.leave_member();
                    self.shared.progress().errors.push(format!("{action:?}: no answer"));
                    Outcome::Unknown
                }
            };
            let returned = self.shared.now();
            self.operations.push(Operation { called, returned, action, outcome });
        }
        self.operations
    }

    /// The client of a member, mostly of the same one as before. `None` if a new one does not answer.
    async fn member(&mut self) -> Option<KvClient<Channel>> {
        if let Some((_, client)) = &self.member
            && self.rng.u8(..100) > 0
        {
            return Some(client.clone());
        }
        let left = self.member.take().map(|(address, _)| address).or(self.left);
        let mut addresses = self.shared.endpoints.lock().expect("nobody panics with it").clone();
        addresses.retain(|address| Some(*address) != left);
        let address = addresses[self.rng.usize(..addresses.len())];
        let mut client = KvClient::new(connect_once(address));
        // Client libraries use a connection when the server has answered on it.
        let read = Action::Read { is_serializable: true };
        if !matches!(timeout(ANSWER_MAX, send(&mut client, &read)).await, Ok(Ok(_))) {
            self.left = Some(address);
            return None;
        }
        self.member = Some((address, client.clone()));
        Some(client)
    }

    fn leave_member(&mut self) {
        self.left = self.member.take().map(|(address, _)| address);
    }

    fn choose_action(&mut self) -> Action {
        let key = Bytes::from(format!("key/{}", self.rng.u64(..KEYS)));
        match self.rng.u8(..20) {
            0..=7 => Action::Put { key, value: self.value() },
            8 | 9 => Action::Delete { key },
            10..=13 => {
                let mod_revision = self.seen.get(&key).copied().unwrap_or(0);
                Action::CompareAndPut { key, mod_revision, value: self.value() }
            }
            14 | 15 => Action::Read { is_serializable: true },
            _ => Action::Read { is_serializable: false },
        }
    }

    fn value(&mut self) -> Bytes {
        self.next += 1;
        let mut value = format!("{}.{}.", self.name, self.next).into_bytes();
        value.resize(value.len() + self.rng.usize(..VALUE_BYTES_MAX), b'.');
        value.into()
    }

    fn succeeded(&mut self, action: &Action, outcome: &Outcome) {
        match (action, outcome) {
            (
                Action::Put { key, .. } | Action::CompareAndPut { key, .. },
                Outcome::Written { revision, has_changed: true },
            ) => drop(self.seen.insert(key.clone(), *revision)),
            (_, Outcome::Read { keys, .. }) => {
                self.seen = keys.iter().map(|(key, _, at)| (key.clone(), *at)).collect();
            }
            _ => {}
        }
        if matches!(outcome, Outcome::Written { .. }) {
            self.shared.progress().written += 1;
            self.shared.changed.notify_all();
        }
    }
}

/// A channel that does not connect again: like a client library, [`Client::member`] wants an answer on each connection first.
fn connect_once(address: SocketAddr) -> Channel {
    let mut is_used = false;
    let connector = tower::service_fn(move |_| {
        let is_again = std::mem::replace(&mut is_used, true);
        async move {
            if is_again {
                return Err(io::Error::from(io::ErrorKind::ConnectionRefused));
            }
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            Ok(TokioIo::new(socket))
        }
    });
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector)
}

async fn send(client: &mut KvClient<Channel>, action: &Action) -> Result<Outcome, Status> {
    let revision = |header: Option<pb::ResponseHeader>| header.expect("a header").revision;
    let put = |key: &Bytes, value: &Bytes| pb::PutRequest {
        key: key.clone(),
        value: value.clone(),
        ..pb::PutRequest::default()
    };
    match action {
        Action::Put { key, value } => {
            let answer = client.put(put(key, value)).await?.into_inner();
            Ok(Outcome::Written { revision: revision(answer.header), has_changed: true })
        }
        Action::Delete { key } => {
            let delete =
                pb::DeleteRangeRequest { key: key.clone(), ..pb::DeleteRangeRequest::default() };
            let answer = client.delete_range(delete).await?.into_inner();
            let has_changed = answer.deleted > 0;
            Ok(Outcome::Written { revision: revision(answer.header), has_changed })
        }
        Action::CompareAndPut { key, mod_revision, value } => {
            let compare = pb::Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(*mod_revision)),
                ..pb::Compare::default()
            };
            let request = Some(Request::RequestPut(put(key, value)));
            let success = vec![pb::RequestOp { request }];
            let txn = pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() };
            let answer = client.txn(txn).await?.into_inner();
            let has_changed = answer.succeeded;
            Ok(Outcome::Written { revision: revision(answer.header), has_changed })
        }
        Action::Read { is_serializable } => {
            let all = pb::RangeRequest {
                key: Bytes::from_static(FIRST_KEY),
                range_end: Bytes::from_static(END_OF_KEYS),
                serializable: *is_serializable,
                ..pb::RangeRequest::default()
            };
            let answer = client.range(all).await?.into_inner();
            let keys = answer.kvs.into_iter().map(|kv| (kv.key, kv.value, kv.mod_revision));
            Ok(Outcome::Read { revision: revision(answer.header), keys: keys.collect() })
        }
    }
}

/// Deletes all keys of clients, and returns the revision after that.
pub(crate) async fn delete_keys(channel: Channel) -> Option<i64> {
    let all = pb::DeleteRangeRequest {
        key: Bytes::from_static(FIRST_KEY),
        range_end: Bytes::from_static(END_OF_KEYS),
        ..pb::DeleteRangeRequest::default()
    };
    let answer = KvClient::new(channel).delete_range(all).await.ok()?.into_inner();
    Some(answer.header.expect("a header").revision)
}

/// Whether the clients write this key.
pub(crate) fn is_of_clients(key: &[u8]) -> bool {
    key.starts_with(FIRST_KEY)
}

/// What an error says about the effect of a request.
fn outcome_of(status: &Status) -> Outcome {
    match status.message() {
        // The members promise that it has none.
        "etcdserver: no leader" | "etcdserver: too many requests" => Outcome::Refused,
        _ => Outcome::Unknown,
    }
}

/// Whether no member has executed the request: the connection was refused or closed before, or the member has said so.
fn is_unsent(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        let refused = error.downcast_ref::<io::Error>();
        let closed = error.downcast_ref::<hyper::Error>();
        let left_out = error.downcast_ref::<h2::Error>();
        if refused.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
            || closed.is_some_and(hyper::Error::is_canceled)
            || left_out.is_some_and(|error| error.is_go_away() && error.is_remote())
        {
            return true;
        }
        cause = error.source();
    }
    false
}
