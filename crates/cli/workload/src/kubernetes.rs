//! What Kubernetes asks of its store.
//!
//! | share | object | requests |
//! |---|---|---|
//! | 60 % | the lease of a node, 500 B | compare and put |
//! | 30 % | a pod, 6 KB | get, then compare and put |
//! | 10 % | a new event, 700 B | compare and put with a lease |
//!
//! Each connection stands for an API server: it watches 40 resources by prefix, with previous values. So every write causes one
//! event on each connection.

use std::time::Duration;

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use pb::compare::{CompareResult, TargetUnion};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::keys::{Keys, put_if};
use crate::{Connection, Error, Method, Values, Watchers as _};

const RESOURCES: usize = 40;

/// How long events may take after the last write.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(60);

/// The index of a kind is that of its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    NodeLease,
    Pod,
    Event,
}

const MIX: [Kind; 10] = {
    use Kind::{Event, NodeLease, Pod};
    [NodeLease, Pod, NodeLease, NodeLease, Pod, NodeLease, Event, NodeLease, Pod, NodeLease]
};

impl Kind {
    fn value_bytes(self) -> usize {
        match self {
            Kind::NodeLease => 500,
            Kind::Pod => 6000,
            Kind::Event => 700,
        }
    }
}

/// The objects that only one client writes.
pub(crate) struct Objects {
    keys: [Bytes; 3],
    values: Values,
    /// The revision of the lease of its node.
    revision: i64,
    events: u64,
    lease: i64,
}

impl Objects {
    pub(crate) async fn create(
        connection: &impl Connection,
        keys: &Keys,
        client: usize,
        lease: i64,
    ) -> Result<Objects, Error> {
        let key = |kind: Kind| {
            let resource = resource(&keys.prefix, kind as usize);
            Bytes::from(format!("{resource}default/object-{:08x}-{client}", keys.run))
        };
        let (keys, values) =
            ([Kind::NodeLease, Kind::Pod, Kind::Event].map(key), keys.values.clone());
        let mut objects = Objects { keys, values, revision: 0, events: 0, lease };
        objects.revision = replace(connection, objects.put(Kind::NodeLease), 0).await?;
        replace(connection, objects.put(Kind::Pod), 0).await?;
        Ok(objects)
    }

    /// Makes the write that has this place in the run.
    pub(crate) async fn write(
        &mut self,
        connection: &impl Connection,
        turn: u64,
    ) -> Result<(), Error> {
        let kind = MIX[usize::try_from(turn % MIX.len() as u64).expect("less than ten")];
        let mut put = self.put(kind);
        match kind {
            Kind::NodeLease => match replace(connection, put.clone(), self.revision).await {
                Ok(revision) => self.revision = revision,
                Err(error) => {
                    // The write may have happened.
                    self.revision = revision_of(connection, put.key).await?;
                    return Err(error);
                }
            },
            Kind::Pod => {
                let revision = revision_of(connection, put.key.clone()).await?;
                replace(connection, put, revision).await?;
            }
            Kind::Event => {
                self.events += 1;
                put.key = [&put.key[..], format!(".{:x}", self.events).as_bytes()].concat().into();
                replace(connection, pb::PutRequest { lease: self.lease, ..put }, 0).await?;
            }
        }
        Ok(())
    }

    fn put(&self, kind: Kind) -> pb::PutRequest {
        let (key, value) = (self.keys[kind as usize].clone(), self.values.of(kind.value_bytes()));
        pb::PutRequest { key, value, ..Default::default() }
    }
}

async fn revision_of(connection: &impl Connection, key: Bytes) -> Result<i64, Error> {
    let get = pb::RangeRequest { key, ..Default::default() };
    let found: pb::RangeResponse = connection.call(Method::Range, get).await?;
    Ok(found.kvs.first().map_or(0, |object| object.mod_revision))
}

/// Makes a put if its key has this revision, or 0 for none. Returns the new one.
async fn replace(
    connection: &impl Connection,
    put: pb::PutRequest,
    revision: i64,
) -> Result<i64, Error> {
    let txn = replace_if_unchanged(put, revision);
    let response: pb::TxnResponse = connection.call(Method::Txn, txn).await?;
    let header = response.header.filter(|_| response.succeeded);
    header.map(|header| header.revision).ok_or_else(|| Error::new("an object has another revision"))
}

/// The transaction with which Kubernetes writes an object. If the key has another revision, it reads the object instead.
pub fn replace_if_unchanged(put: pb::PutRequest, revision: i64) -> pb::TxnRequest {
    let get = pb::RangeRequest { key: put.key.clone(), ..Default::default() };
    let get = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(get)) };
    let txn = put_if(TargetUnion::ModRevision(revision), CompareResult::Equal, put);
    pb::TxnRequest { failure: vec![get], ..txn }
}

fn resource(prefix: &str, index: usize) -> String {
    format!("{prefix}resource-{index:02}/")
}

/// The watch streams of all connections. Dropping them ends the streams.
pub(crate) struct WatchCaches {
    /// The events that each has received, or why it has ended.
    received: Vec<watch::Receiver<Result<u64, Error>>>,
    expected: u64,
    _tasks: JoinSet<()>,
}

pub(crate) async fn watch(
    prefix: &str,
    connections: &[impl Connection],
) -> Result<WatchCaches, Error> {
    let watcher = |index| {
        let key = resource(prefix, index);
        // `0` follows `/`.
        let range_end = format!("{}0", key.trim_end_matches('/')).into();
        pb::WatchCreateRequest { key: key.into(), range_end, prev_kv: true, ..Default::default() }
    };
    let (mut received, mut tasks) = (Vec::new(), JoinSet::new());
    for connection in connections {
        // A member that lags would report writes of the preparation.
        revision_of(connection, watcher(0).key).await?;
        let mut watchers = connection.watch((0..RESOURCES).map(watcher).collect()).await?;
        let (count, receiver) = watch::channel(Ok(0));
        received.push(receiver);
        tasks.spawn(async move {
            let mut total = 0;
            while count.borrow().is_ok() {
                let events = watchers.events().await;
                total += events.as_ref().map_or(0, |events| *events as u64);
                count.send_modify(|count| *count = events.map(|_| total));
            }
        });
    }
    Ok(WatchCaches { received, expected: 0, _tasks: tasks })
}

impl WatchCaches {
    /// Waits until each connection has the events of so many more writes.
    pub(crate) async fn receive(&mut self, writes: u64) -> Result<(), Error> {
        self.expected += writes;
        for received in &mut self.received {
            let all = received.wait_for(|count| !matches!(count, Ok(n) if *n < self.expected));
            let all = tokio::time::timeout(EVENTS_TIMEOUT, all).await;
            all.map_err(|_| Error::new("a watch lacks events"))?.map_err(Error::new)?.clone()?;
        }
        Ok(())
    }
}

#[test]
fn the_mix_has_the_shares_of_the_table() {
    let share = |kind| MIX.iter().filter(|other| **other == kind).count() * 100 / MIX.len();
    assert_eq!([Kind::NodeLease, Kind::Pod, Kind::Event].map(share), [60, 30, 10]);
}
