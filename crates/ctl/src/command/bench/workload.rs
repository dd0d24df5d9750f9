//! The requests of `bench`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use futures_util::{StreamExt as _, stream};
use metastore_client::{
    BatchPut, Client, Compare, Error, Get, KeyRange, LeaseId, Put, Rpc, Txn, Watcher,
};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::{Request, Status, Streaming};

use crate::calls::send;

/// The keys of a range, and of a batch.
const REQUEST_KEYS: u32 = 100;
/// Below the size limit of a server without flags.
const BATCH_BYTES_MAX: usize = 512 * 1024;
/// A lease outlives the run by this time, unless it is revoked.
const LEASE_MARGIN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// Writes keys.
    Put,
    /// Writes up to 100 keys with each request.
    Batch,
    /// Reads keys.
    Get,
    /// Reads ranges of up to 100 keys.
    List,
    /// Reads all keys with one answer.
    ListAll,
    /// Reads all keys in pages.
    ListPaged,
    /// Reads all keys as a stream. etcd can do that since 3.7.
    ListStreamed,
    /// Counts all keys.
    Count,
    /// Writes keys in transactions, which compare them first.
    Txn,
    /// Writes keys, and waits until a watch has returned the change.
    Watch,
    /// Creates watchers, and cancels them.
    NewWatcher,
    /// Renews a lease on a stream.
    KeepAlive,
    /// Downloads snapshots.
    Snapshot,
    /// Lets a member compute the hash of its data.
    Hash,
}

// No documentation: it would replace that of the command.
#[derive(Args, Clone, Debug)]
pub(super) struct Data {
    /// The number of different keys.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// The size of a value.
    #[arg(long, default_value = "256")]
    value_bytes: usize,
    /// The prefix of the keys, which are deleted in the end.
    #[arg(long, default_value = "/metastorectl-bench/")]
    pub(super) prefix: String,
}

impl Data {
    /// Writes the keys that the workload reads.
    pub(super) async fn load(&self, client: &Client, workload: Workload) -> Result<(), Error> {
        use Workload::{Batch, KeepAlive, NewWatcher, Put, Watch};
        let mut first = 0;
        while first < self.keys && !matches!(workload, Put | Batch | Watch | NewWatcher | KeepAlive)
        {
            first = self.put_batch(client, first).await?;
        }
        Ok(())
    }

    /// Writes some keys from `first` on, and returns the index after them.
    async fn put_batch(&self, client: &Client, first: u32) -> Result<u32, Error> {
        let fitting = u32::try_from(BATCH_BYTES_MAX / self.value_bytes.max(1)).unwrap_or(u32::MAX);
        let end = first.saturating_add(fitting.clamp(1, REQUEST_KEYS)).min(self.keys);
        let puts = (first..end).map(|index| Put::new(self.key(index), self.value()));
        client.batch_put(BatchPut::new(puts).atomic()).await.map(|_| end)
    }

    fn key(&self, index: u32) -> String {
        format!("{}{index:010}", self.prefix)
    }

    fn value(&self) -> Vec<u8> {
        vec![0; self.value_bytes]
    }

    fn all_keys(&self) -> KeyRange {
        KeyRange::between(self.key(0), self.key(self.keys))
    }
}

/// A client that sends one request of a workload after the other.
pub(super) struct Sender {
    client: Client,
    workload: Workload,
    data: Data,
    /// The duration of the run.
    time: Duration,
    watched: Option<Watched>,
    renewed: Option<Renewed>,
}

impl Sender {
    pub(super) fn new(client: Client, workload: Workload, data: Data, time: Duration) -> Sender {
        Sender { client, workload, data, time, watched: None, renewed: None }
    }

    /// Sends a request, and waits for its whole answer.
    pub(super) async fn send(&mut self) -> Result<(), Error> {
        let Sender { client, data, .. } = &*self;
        let index = fastrand::u32(..data.keys);
        let key = data.key(index);
        match self.workload {
            Workload::Put => client.put(key, data.value()).await.map(drop),
            Workload::Batch => data.put_batch(client, index - index % REQUEST_KEYS).await.map(drop),
            Workload::Get => client.get(key).await.map(drop),
            Workload::List => {
                let end = data.key(index.saturating_add(REQUEST_KEYS));
                client.get(KeyRange::between(key, end)).await.map(drop)
            }
            Workload::ListAll => client.get(data.all_keys()).await.map(drop),
            Workload::ListPaged => {
                let mut pages = client.pages(data.all_keys());
                while pages.next().await?.is_some() {}
                Ok(())
            }
            Workload::ListStreamed => {
                let (key, range_end) = (data.key(0).into(), data.key(data.keys).into());
                let request = pb::RangeRequest { key, range_end, ..Default::default() };
                let rpc = Rpc::repeatable("RangeStream");
                let mut parts = client.call(rpc, request, send!(KvClient.range_stream)).await?;
                while parts.message().await.map_err(interrupted)?.is_some() {}
                Ok(())
            }
            Workload::Count => client.get(Get::range(data.all_keys()).count_only()).await.map(drop),
            Workload::Txn => {
                let exists = Compare::version(key.as_str()).is_greater_than(0);
                let put = Put::new(key, data.value());
                client.txn(Txn::new().when(exists).then(put)).await.map(drop)
            }
            Workload::Watch => self.put_and_watch().await,
            Workload::NewWatcher => client.watch(key.as_str()).await.map(drop),
            Workload::KeepAlive => self.keep_alive().await,
            Workload::Snapshot => {
                let mut snapshot = client.maintenance().snapshot().await?;
                while snapshot.next().await?.is_some() {}
                Ok(())
            }
            Workload::Hash => client.maintenance().hash_kv(0).await.map(drop),
        }
    }

    /// Revokes its lease.
    pub(super) async fn finish(self) -> Result<(), Error> {
        match self.renewed {
            Some(renewed) => self.client.revoke(renewed.lease).await,
            None => Ok(()),
        }
    }

    async fn put_and_watch(&mut self) -> Result<(), Error> {
        let watched = match &mut self.watched {
            Some(watched) => watched,
            none => none.insert(Watched::open(&self.client, &self.data.prefix).await?),
        };
        let revision = self.client.put(watched.key.as_str(), self.data.value()).await?.revision;
        while watched.watcher.revision() < revision {
            watched.watcher.next().await?;
        }
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), Error> {
        // After an error, the next request opens another stream.
        let mut renewed = match self.renewed.take() {
            Some(renewed) => {
                // If the stream has ended, its answers say why.
                let _ = renewed.requests.send(pb::LeaseKeepAliveRequest { id: renewed.lease.0 });
                renewed
            }
            None => Renewed::open(&self.client, self.time.saturating_add(LEASE_MARGIN)).await?,
        };
        let answer = renewed.answers.message().await.map_err(interrupted)?;
        if answer.is_none_or(|answer| answer.ttl <= 0) {
            return Err(Error::Protocol { what: "no renewal of the lease" });
        }
        self.renewed = Some(renewed);
        Ok(())
    }
}

/// A key that only one client writes.
struct Watched {
    key: String,
    watcher: Watcher,
}

impl Watched {
    async fn open(client: &Client, prefix: &str) -> Result<Watched, Error> {
        let key = format!("{prefix}watched/{:016x}", fastrand::u64(..));
        let watcher = client.watch(key.as_str()).await?;
        Ok(Watched { key, watcher })
    }
}

/// A lease, and the stream on which it is renewed.
struct Renewed {
    lease: LeaseId,
    requests: UnboundedSender<pb::LeaseKeepAliveRequest>,
    answers: Streaming<pb::LeaseKeepAliveResponse>,
}

impl Renewed {
    /// Grants a lease, and sends the first keep-alive.
    async fn open(client: &Client, ttl: Duration) -> Result<Renewed, Error> {
        let lease = client.grant(ttl).await?.id;
        let open = |channel, request: Request<pb::LeaseKeepAliveRequest>| async move {
            let (requests, mut receiver) = unbounded_channel();
            let rest = stream::poll_fn(move |context| receiver.poll_recv(context));
            let request = request.map(|first| stream::iter([first]).chain(rest));
            let answers = LeaseClient::new(channel).lease_keep_alive(request).await?;
            Ok(answers.map(|answers| Renewed { lease, requests, answers }))
        };
        let first = pb::LeaseKeepAliveRequest { id: lease.0 };
        client.call(Rpc::repeatable("LeaseKeepAlive"), first, open).await
    }
}

fn interrupted(status: Status) -> Error {
    Error::Interrupted { source: status.into() }
}
