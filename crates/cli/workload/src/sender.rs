//! A client that sends the requests of a workload.

use std::sync::Arc;

use metastore_proto::etcdserverpb as pb;
use pb::compare::{CompareResult, TargetUnion};

use crate::keys::{Keys, REQUEST_KEYS, put_if};
use crate::kubernetes::Objects;
use crate::{
    Client, Connection, Error, Load, Method, Stream as _, Turn, Watchers as _, Wire, Workload,
};

/// The keys of a page, as in the Rust client.
const PAGE_KEYS: i64 = 1000;

type KeepAlives<C> =
    <C as Connection>::Stream<pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse>;

pub(crate) struct Sender<C: Connection> {
    connection: C,
    /// Its index among the clients.
    client: usize,
    load: Load,
    keys: Keys,
    /// The lease that it renews or uses.
    lease: Option<i64>,
    objects: Option<Objects>,
    /// For its watch streams.
    connections: Arc<[C]>,
    /// After an error there are none, and the next request opens new streams.
    watch_streams: Vec<C::Watchers>,
    keep_alives: Option<KeepAlives<C>>,
}

impl<C: Connection> Sender<C> {
    pub(crate) fn new(load: &Load, keys: Keys, connections: Arc<[C]>, client: usize) -> Sender<C> {
        Sender {
            connection: connections[client % connections.len()].clone(),
            client,
            load: load.clone(),
            keys,
            lease: None,
            objects: None,
            connections,
            watch_streams: Vec::new(),
            keep_alives: None,
        }
    }

    /// Creates what its requests need. After a failure, it may still have a lease to revoke.
    pub(crate) async fn prepare(&mut self) -> Result<(), Error> {
        match self.load.workload {
            Workload::Watch => self.watch_streams = self.watch().await?,
            Workload::KeepAlive => self.keep_alive().await?,
            Workload::Kubernetes => {
                let lease = *self.lease.insert(grant(&self.connection, &self.load).await?);
                let objects = Objects::create(&self.connection, &self.keys, self.client, lease);
                self.objects = Some(objects.await?);
            }
            _ => {}
        }

        Ok(())
    }

    /// Closes its streams at once, and returns a future that revokes its lease.
    pub(crate) fn finish(self) -> impl Future<Output = Result<(), Error>> + Send {
        let Sender { connection, lease, .. } = self;

        async move {
            let Some(id) = lease else { return Ok(()) };
            revoke(&connection, id).await
        }
    }

    /// A watcher of the key that only this client writes.
    fn watcher(&self) -> pb::WatchCreateRequest {
        let key =
            format!("{}watched/{:08x}-{}", self.keys.prefix, self.keys.run, self.client).into();
        pb::WatchCreateRequest { key, ..Default::default() }
    }

    async fn watch(&mut self) -> Result<Vec<C::Watchers>, Error> {
        let mut streams = Vec::new();
        for index in self.client..self.client + self.load.watch_streams {
            let connection = &self.connections[index % self.connections.len()];
            streams.push(connection.watch(vec![self.watcher(); self.load.stream_watchers]).await?);
        }
        Ok(streams)
    }

    async fn put_and_watch(&mut self) -> Result<(), Error> {
        let mut streams = std::mem::take(&mut self.watch_streams);
        if streams.is_empty() {
            streams = self.watch().await?;
        }
        let put = self.keys.put(self.watcher().key);
        self.connection.call::<_, pb::PutResponse>(Method::Put, put).await?;
        for stream in &mut streams {
            let mut events = 0;
            while events < self.load.stream_watchers {
                events += stream.events().await?;
            }
        }
        self.watch_streams = streams;
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), Error> {
        let mut stream = match self.keep_alives.take().zip(self.lease) {
            Some((mut stream, id)) => {
                stream.send(pb::LeaseKeepAliveRequest { id });
                stream
            }
            // After an error the lease may have expired, and so may the token of the user.
            None => {
                let id = grant(&self.connection, &self.load).await?;
                if let Some(earlier) = self.lease.replace(id) {
                    // This fails if it has expired.
                    let _ = revoke(&self.connection, earlier).await;
                }

                let first = pb::LeaseKeepAliveRequest { id };
                self.connection.open(Method::LeaseKeepAlive, first, false).await?
            }
        };
        if stream.next().await?.is_none_or(|renewed| renewed.ttl <= 0) {
            return Err(Error::new("the lease was not renewed"));
        }
        self.keep_alives = Some(stream);
        Ok(())
    }
}

impl<C: Connection> Client for Sender<C> {
    async fn send(&mut self, turn: Turn) -> Result<(), Error> {
        let (connection, keys) = (&self.connection, &self.keys);
        let index = fastrand::u32(..keys.count);
        let key = keys.key(index);
        let range = |request| connection.call::<_, pb::RangeResponse>(Method::Range, request);
        match self.load.workload {
            Workload::Put => {
                connection.call::<_, pb::PutResponse>(Method::Put, keys.put(key)).await.map(drop)
            }
            Workload::Batch => connection.put_all(keys.batch(index - index % REQUEST_KEYS)).await,
            Workload::Get => range(pb::RangeRequest { key, ..Default::default() }).await.map(drop),
            Workload::List => {
                range(keys.range(index, index.saturating_add(REQUEST_KEYS))).await.map(drop)
            }
            Workload::ListAll => range(keys.all()).await.map(drop),
            Workload::ListPaged => list_in_pages(connection, keys.all()).await,
            Workload::ListStreamed => {
                read::<_, pb::RangeStreamResponse>(connection, Method::RangeStream, keys.all())
                    .await
            }
            Workload::Count => {
                range(pb::RangeRequest { count_only: true, ..keys.all() }).await.map(drop)
            }
            Workload::Txn => {
                let txn = put_if(TargetUnion::Version(0), CompareResult::Greater, keys.put(key));
                connection.call::<_, pb::TxnResponse>(Method::Txn, txn).await.map(drop)
            }
            Workload::Watch => self.put_and_watch().await,
            Workload::NewWatcher => {
                let watcher = pb::WatchCreateRequest { key, ..Default::default() };
                connection.watch(vec![watcher]).await.map(drop)
            }
            Workload::Grant => grant(connection, &self.load).await.map(drop),
            Workload::KeepAlive => self.keep_alive().await,
            Workload::Snapshot => {
                let request = pb::SnapshotRequest {};
                read::<_, pb::SnapshotResponse>(connection, Method::Snapshot, request).await
            }
            Workload::Hash => {
                let request = pb::HashKvRequest { revision: 0 };
                connection.call::<_, pb::HashKvResponse>(Method::HashKV, request).await.map(drop)
            }
            Workload::Kubernetes => {
                let objects = self.objects.as_mut().expect("they were created");
                objects.write(connection, turn.index).await
            }
        }
    }
}

async fn grant(connection: &impl Connection, load: &Load) -> Result<i64, Error> {
    let granted: pb::LeaseGrantResponse = connection.call(Method::LeaseGrant, load.grant()).await?;
    Ok(granted.id)
}

async fn revoke(connection: &impl Connection, id: i64) -> Result<(), Error> {
    let request = pb::LeaseRevokeRequest { id };
    connection.call::<_, pb::LeaseRevokeResponse>(Method::LeaseRevoke, request).await.map(drop)
}

/// Reads all responses of a call with one request.
async fn read<M: Wire, R: Wire>(
    connection: &impl Connection,
    method: Method,
    request: M,
) -> Result<(), Error> {
    let mut responses = connection.open::<M, R>(method, request, true).await?;
    while responses.next().await?.is_some() {}
    Ok(())
}

async fn list_in_pages(connection: &impl Connection, all: pb::RangeRequest) -> Result<(), Error> {
    let mut request = pb::RangeRequest { limit: PAGE_KEYS, ..all };
    loop {
        let page: pb::RangeResponse = connection.call(Method::Range, request.clone()).await?;
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
        request.key = [&last.key[..], &[0]].concat().into();
        if request.revision == 0 {
            request.revision = page.header.unwrap_or_default().revision;
        }
    }
}
