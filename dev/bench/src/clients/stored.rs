//! The time and the CPU time of operations on one member with data, while another client puts keys.
//!
//! ```text
//! 500 prefixes with 400 keys of 1 KB each ─▶ half of them again: the history ─▶ each operation once
//! ```
//!
//! Keys are written in a scattered order, as in a real store. Otherwise the keys of a list would share their blocks on disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use metastore_proto::etcdserverpb as pb;
use pb::request_op::Request;
use tokio::task::JoinSet;
use tokio::time::timeout;
use workload::{Client, Connection as _, End, Error, Pace, Random, Turn, Values};

use super::writer::{OnError, Writer};
use super::{Figure, Options, THREE_MEMBERS, ratio_max};
use crate::client::{Connection, method};
use crate::deployment::{Deployment, Endpoint, Layout};
use crate::prefixes::{
    BATCH_KEYS, PREFIX_EVENTS, PREFIX_KEYS, PREFIXES, VALUE_BYTES, compact, delete_all, get, key,
    list, put,
};
use crate::process::Program;
use crate::security::{disable_authentication, restrict};

/// Concurrent puts while the history is written.
pub(super) const HISTORY_CLIENTS: usize = 256;
const BACKGROUND_PUTS_PER_S: u32 = 100;

const WATCHERS: usize = 200;
/// A watcher whose stream ends so often fails the run.
const RESUME_ATTEMPTS_MAX: u32 = 5;
const NEW_CONNECTIONS: usize = 1000;
/// The clients that open these connections, and those that list at the same time.
const CLIENTS: usize = 20;
/// The number of short ranges, of transactions, and of gets by a user.
const SMALL_REQUESTS: usize = 10_000;
const RANGE_KEYS: usize = 10;
const WATCH_STREAMS: usize = 100;
const STREAM_WATCHERS: usize = 100;
/// One is for the puts in the background, and each other one for a prefix.
const PERMISSIONS: usize = 100;
/// The common name in the certificate of all clients.
const USER: &str = "all";
/// An operation that takes longer fails the run.
const TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug)]
enum Operation {
    ResumeWatches,
    Connect,
    CheckHealth,
    ListAll,
    ListPrefixes { clients: usize },
    Snapshot,
    Compact,
    CreateWatches,
    ShortRange,
    Transact,
    GetAsUser,
    DeleteAll,
}

/// The order matters: the compaction removes the history, transactions add to it, and the deletion leaves no key.
const OPERATIONS: [Operation; 13] = [
    Operation::ResumeWatches,
    Operation::Connect,
    Operation::CheckHealth,
    Operation::ListAll,
    Operation::ListPrefixes { clients: 1 },
    Operation::ListPrefixes { clients: CLIENTS },
    Operation::Snapshot,
    Operation::Compact,
    Operation::CreateWatches,
    Operation::ShortRange,
    Operation::Transact,
    Operation::GetAsUser,
    Operation::DeleteAll,
];

/// A member and its data.
#[derive(Clone)]
struct Store {
    endpoint: Endpoint,
    prefixes: usize,
    values: Values,
    /// The last revision before the history.
    loaded_revision: i64,
}

pub(super) async fn measure(program: &Program, options: &Options) -> Result<Vec<Figure>> {
    let layout = Layout { members: 1, ..THREE_MEMBERS };
    // A periodic check of the files would count for whichever operation it meets.
    let program = program.clone().with_flag("--corrupt-check-time=0s");
    let deployment = options.start(&program, layout).await?;
    let values = Values::like_objects(VALUE_BYTES);
    let store = Store::load(&deployment, options.sized(PREFIXES), &values).await.context("load")?;
    let put = move |index| put(format!("/other/{}", index % PREFIX_KEYS).into(), &values);
    let writer = deployment.connect(1).await?;
    let mut figures = Vec::new();
    options.settle(&deployment).await?;
    for operation in OPERATIONS {
        let what = operation.name(options);
        let open = deployment.connect(operation.open_connections()).await?;
        if matches!(operation, Operation::GetAsUser) {
            let mut folders = vec!["/other".to_owned()];
            folders.extend((0..PERMISSIONS - 1).map(|prefix| format!("/stored/{prefix:04}")));
            restrict(&open[0], USER, &folders).await.context("enable authentication")?;
        }
        let writer =
            Writer::start(writer.clone(), BACKGROUND_PUTS_PER_S, OnError::Stop, put.clone());
        let (begin, cpu_before) = (Instant::now(), deployment.cpu_time()?);
        let done = timeout(TIMEOUT, store.run(operation, &open, options)).await;
        let time = begin.elapsed();
        done.unwrap_or_else(|late| Err(late.into())).with_context(|| what.clone())?;
        writer.stop()?;

        if matches!(operation, Operation::Compact) {
            begin_rewriting(&deployment, &open[0]).await.context("begin the rewriting")?;
        }
        options.settle(&deployment).await?;
        let cpu = deployment.cpu_time()? - cpu_before;
        if matches!(operation, Operation::GetAsUser) {
            disable_authentication(&open[0]).await.context("disable authentication")?;
        }
        let (time_max, cpu_max) = match operation {
            Operation::ResumeWatches => (0.7, 1.0),
            Operation::Connect | Operation::CheckHealth => (1.0, 0.6),
            _ => (1.0, 0.8),
        };
        figures.push(Figure::milliseconds(format!("{what}: time"), time, ratio_max(time_max)));
        figures.push(Figure::milliseconds(format!("{what}: CPU time"), cpu, ratio_max(cpu_max)));
    }
    Ok(figures)
}

/// MetaStore rewrites its files some time after a compaction, during a later operation. This makes
/// it begin now. etcd rewrites nothing by itself, so it is not asked to.
async fn begin_rewriting(deployment: &Deployment, connection: &Connection) -> Result<()> {
    let (_, metrics) = testkit::http1::get(deployment.leader_metrics_port()?, "/metrics");
    if metrics.contains("\nmetastore_") {
        connection.call::<()>(method::DEFRAGMENT, &pb::DefragmentRequest {}).await?;
    }
    Ok(())
}

impl Operation {
    fn name(self, options: &Options) -> String {
        let (prefixes, connections) = (options.sized(PREFIXES), options.sized(NEW_CONNECTIONS));
        let requests = options.sized(SMALL_REQUESTS);
        match self {
            Operation::ResumeWatches => {
                let (watchers, events) = (options.sized(WATCHERS), prefixes * PREFIX_EVENTS);
                format!("{watchers} clients resume a watch from {events} events ago")
            }
            Operation::Connect => format!("{connections} gets, each on a new connection"),
            Operation::CheckHealth => {
                format!("{connections} of `/health`, each on a new connection")
            }
            Operation::ListAll => format!("a list of all {} keys", prefixes * PREFIX_KEYS),
            Operation::ListPrefixes { clients: 1 } => format!("{prefixes} lists of one prefix"),
            Operation::ListPrefixes { clients } => format!("the same by {clients} clients at once"),
            Operation::Snapshot => "a snapshot".to_owned(),
            Operation::Compact => "a compaction of the whole history".to_owned(),
            Operation::CreateWatches => {
                format!("creating {} watches", options.sized(WATCH_STREAMS) * STREAM_WATCHERS)
            }
            Operation::ShortRange => format!("{requests} ranges of {RANGE_KEYS} keys"),
            Operation::Transact => format!("{requests} transactions of 5 operations"),
            Operation::GetAsUser => {
                format!("{requests} gets by a user with {PERMISSIONS} permissions")
            }
            Operation::DeleteAll => "a deletion of all keys".to_owned(),
        }
    }

    /// The connections that exist before the measurement.
    fn open_connections(self) -> usize {
        match self {
            Operation::ResumeWatches | Operation::Connect | Operation::CheckHealth => 0,
            Operation::ListAll
            | Operation::Snapshot
            | Operation::Compact
            | Operation::DeleteAll => 1,
            Operation::ListPrefixes { clients } => clients,
            Operation::CreateWatches
            | Operation::ShortRange
            | Operation::Transact
            | Operation::GetAsUser => CLIENTS,
        }
    }
}

impl Store {
    async fn load(deployment: &Deployment, prefixes: usize, values: &Values) -> Result<Store> {
        let endpoint = deployment.endpoint(0);
        let connection = endpoint.connect().await?;
        let mut random = Random(1);
        for batch in random.permutation(prefixes * PREFIX_KEYS).chunks(BATCH_KEYS) {
            let puts = batch.iter().map(|it| put(key(it % prefixes, it / prefixes), values));
            connection.put_all(puts.collect()).await?;
        }
        let loaded_revision = get(&connection, 0, 0).await?;
        let order = random.permutation(prefixes * PREFIX_EVENTS).into();
        let history = History { connection, prefixes, order, values: values.clone() };
        let pace = Pace { rate: None, end: End::Requests((prefixes * PREFIX_EVENTS) as u64) };
        workload::run(&mut vec![history; HISTORY_CLIENTS], pace).await.complete()?;
        Ok(Store { endpoint, prefixes, values: values.clone(), loaded_revision })
    }

    async fn run(
        &self,
        operation: Operation,
        open: &[Connection],
        options: &Options,
    ) -> Result<()> {
        let (clients, requests) = match operation {
            Operation::ResumeWatches => (options.sized(WATCHERS), options.sized(WATCHERS)),
            Operation::Connect | Operation::CheckHealth => {
                (CLIENTS, options.sized(NEW_CONNECTIONS))
            }
            Operation::ListPrefixes { clients } => (clients, self.prefixes),
            Operation::ListAll
            | Operation::Snapshot
            | Operation::Compact
            | Operation::DeleteAll => (1, 1),
            Operation::CreateWatches => (CLIENTS, options.sized(WATCH_STREAMS)),
            Operation::ShortRange | Operation::Transact | Operation::GetAsUser => {
                (CLIENTS, options.sized(SMALL_REQUESTS))
            }
        };
        let mut running = JoinSet::new();
        for client in 0..clients {
            let (store, connection) = (self.clone(), open.get(client).cloned());
            running.spawn(async move {
                for index in (client..requests).step_by(clients) {
                    store.request(operation, connection.clone(), index).await?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(client) = running.join_next().await {
            client??;
        }
        Ok(())
    }

    /// Opens a connection for this request if it gets none.
    async fn request(
        &self,
        operation: Operation,
        open: Option<Connection>,
        index: usize,
    ) -> Result<()> {
        let connect = async || match open {
            Some(connection) => Ok(connection),
            None => self.endpoint.connect().await,
        };
        let (prefix, keys) = (index % self.prefixes, self.prefixes * PREFIX_KEYS);
        let first = index / self.prefixes * RANGE_KEYS % PREFIX_KEYS;
        match operation {
            Operation::ResumeWatches => self.resume(prefix).await,
            Operation::Connect => get(&connect().await?, prefix, 0).await.map(drop),
            Operation::CheckHealth => self.endpoint.check_health().await,
            Operation::ListAll => list(&connect().await?, 0, self.prefixes).await,
            Operation::ListPrefixes { .. } => list(&connect().await?, prefix, 1).await,
            Operation::Snapshot => snapshot(&connect().await?, keys * VALUE_BYTES).await,
            Operation::Compact => compact(&connect().await?).await,
            Operation::CreateWatches => create_watches(&connect().await?, prefix).await,
            Operation::ShortRange => short_range(&connect().await?, prefix, first).await,
            Operation::Transact => transact(&connect().await?, prefix, first, &self.values).await,
            Operation::GetAsUser => {
                get(&connect().await?, prefix % (PERMISSIONS - 1), 0).await.map(drop)
            }
            Operation::DeleteAll => delete_all(&connect().await?, self.prefixes).await,
        }
    }

    /// Like etcd's client, it resumes again if its connection breaks. An overloaded etcd closes new connections.
    async fn resume(&self, prefix: usize) -> Result<()> {
        let keys = key(prefix, 0)..key(prefix + 1, 0);
        let (mut revision, mut events) = (self.loaded_revision, 0);
        for _ in 0..RESUME_ATTEMPTS_MAX {
            let watcher = pb::WatchCreateRequest {
                key: keys.start.clone(),
                range_end: keys.end.clone(),
                start_revision: revision + 1,
                ..Default::default()
            };
            let connection = self.endpoint.connect().await?;
            let Ok(mut stream) = connection.watch(vec![watcher]).await else { continue };
            while let Ok(response) = stream.watch_response().await {
                for event in response.events {
                    let kv = event.kv.context("an event has no key")?;
                    let is_next =
                        kv.mod_revision > revision && kv.version == 2 && keys.contains(&kv.key);
                    ensure!(
                        is_next && kv.value.len() == VALUE_BYTES,
                        "a wrong event for {:?}",
                        kv.key
                    );
                    (revision, events) = (kv.mod_revision, events + 1);
                }
                if events == PREFIX_EVENTS {
                    return Ok(());
                }
            }
        }
        bail!("a watch has ended {RESUME_ATTEMPTS_MAX} times, and has received {events} events")
    }
}

/// A client that writes keys for the second time.
#[derive(Clone)]
struct History {
    connection: Connection,
    prefixes: usize,
    order: Arc<[usize]>,
    values: Values,
}

impl Client for History {
    async fn send(&mut self, turn: Turn) -> Result<(), Error> {
        let turn = self.order[usize::try_from(turn.index).map_err(Error::new)?];
        let put = put(key(turn % self.prefixes, turn / self.prefixes * 2), &self.values);
        self.connection
            .call::<pb::PutResponse>(method::PUT, &put)
            .await
            .map(drop)
            .map_err(Error::new)
    }
}

/// Opens a stream, waits until its watchers exist, and closes it.
async fn create_watches(connection: &Connection, prefix: usize) -> Result<()> {
    let watcher = |index| pb::WatchCreateRequest { key: key(prefix, index), ..Default::default() };
    let watchers: Vec<_> = (0..STREAM_WATCHERS).map(watcher).collect();
    connection.watch(watchers).await?;
    Ok(())
}

async fn short_range(connection: &Connection, prefix: usize, first: usize) -> Result<()> {
    let (key, range_end) = (key(prefix, first), key(prefix, first + RANGE_KEYS));
    let range = pb::RangeRequest { key, range_end, ..Default::default() };
    let found: pb::RangeResponse = connection.call(method::RANGE, &range).await?;
    ensure!(found.kvs.len() == RANGE_KEYS, "a range has {} keys", found.kvs.len());
    Ok(())
}

/// Reads two keys and writes three.
async fn transact(
    connection: &Connection,
    prefix: usize,
    first: usize,
    values: &Values,
) -> Result<()> {
    let mut txn = pb::TxnRequest::default();
    for offset in 0..5 {
        let key = key(prefix, first + offset);
        let request = match offset {
            0 | 1 => Request::RequestRange(pb::RangeRequest { key, ..Default::default() }),
            _ => Request::RequestPut(put(key, values)),
        };
        txn.success.push(pb::RequestOp { request: Some(request) });
    }
    let done: pb::TxnResponse = connection.call(method::TXN, &txn).await?;
    ensure!(done.responses.len() == txn.success.len(), "a transaction lacks responses");
    Ok(())
}

async fn snapshot(connection: &Connection, bytes_min: usize) -> Result<()> {
    let mut bytes = 0;
    let parts = connection.begin(method::SNAPSHOT, &pb::SnapshotRequest {}, true).await?;
    parts.drain(&mut bytes).await?;
    ensure!(bytes > bytes_min as u64, "{bytes} bytes came, and the values alone are {bytes_min}");
    Ok(())
}
