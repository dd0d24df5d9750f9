//! The Rust client as the connection of a workload.

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream, SelectAll};
use http::uri::PathAndQuery;
use metastore_client::{BatchPut, Client, KeyRange, Put, Rpc, Watch, Watcher};
use metastore_proto::etcdserverpb::{PutRequest, WatchCreateRequest};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;
use workload::{Connection, Error, Method, Stream, Watchers, Wire};

use crate::command::load::Interruption;

#[derive(Clone)]
pub(super) struct ClusterConnection {
    pub(super) client: Client,
    /// After it, calls fail, except those that revoke leases. That ends a preparation too.
    pub(super) interruption: Interruption,
}

pub(super) struct ClusterStream<M, R> {
    /// `None` after the last request.
    requests: Option<UnboundedSender<M>>,
    responses: Streaming<R>,
}

/// The numbers of events of watchers, which resume at another member.
pub(super) struct ClusterWatchers(SelectAll<BoxStream<'static, Result<usize, Error>>>);

impl ClusterConnection {
    async fn check_interruption(&self) -> Result<(), Error> {
        if !self.interruption.has_arrived() {
            return Ok(());
        }

        // Otherwise a client would repeat its call forever, on the thread that must stop the run.
        tokio::task::yield_now().await;
        Err(Error::new("interrupted"))
    }
}

impl Connection for ClusterConnection {
    type Stream<M: Wire, R: Wire> = ClusterStream<M, R>;
    type Watchers = ClusterWatchers;

    async fn call<M: Wire, R: Wire>(&self, method: Method, request: M) -> Result<R, Error> {
        if method != Method::LeaseRevoke {
            self.check_interruption().await?;
        }

        let path = || PathAndQuery::from_static(method.path());
        let send = |channel, request| async move {
            ready(channel).await?.unary(request, path(), ProstCodec::default()).await
        };
        self.client.call(Rpc::of(method), request, send).await.map_err(Error::new)
    }

    async fn open<M: Wire, R: Wire>(
        &self,
        method: Method,
        first: M,
        is_last: bool,
    ) -> Result<ClusterStream<M, R>, Error> {
        let path = || PathAndQuery::from_static(method.path());
        let open = |channel, request: Request<M>| async move {
            let (requests, mut receiver) = unbounded_channel();
            let requests = (!is_last).then_some(requests);
            let rest = stream::poll_fn(move |context| receiver.poll_recv(context));
            let request = request.map(|first| stream::iter([first]).chain(rest));
            let mut grpc = ready(channel).await?;
            let responses = grpc.streaming(request, path(), ProstCodec::default()).await?;
            Ok(responses.map(|responses| ClusterStream { requests, responses }))
        };
        self.client.call(Rpc::of(method), first, open).await.map_err(Error::new)
    }

    async fn watch(&self, watchers: Vec<WatchCreateRequest>) -> Result<ClusterWatchers, Error> {
        let mut all = SelectAll::new();
        for WatchCreateRequest { key, range_end, prev_kv, .. } in watchers {
            self.check_interruption().await?;

            let watch = match range_end.is_empty() {
                true => Watch::key(key),
                false => Watch::range(KeyRange::between(key, range_end)),
            };
            let watch = if prev_kv { watch.return_previous() } else { watch };
            let next = |mut watcher: Watcher| async move {
                let events = watcher.next().await;
                Some((events.map(|events| events.len()).map_err(Error::new), watcher))
            };
            all.push(
                stream::unfold(self.client.watch(watch).await.map_err(Error::new)?, next).boxed(),
            );
        }
        Ok(ClusterWatchers(all))
    }

    async fn put_all(&self, puts: Vec<PutRequest>) -> Result<(), Error> {
        self.check_interruption().await?;

        let batch = BatchPut::new(puts.into_iter().map(|put| Put::new(put.key, put.value)));
        self.client.batch_put(batch.atomic()).await.map(drop).map_err(Error::new)
    }
}

impl<M: Wire, R: Wire> Stream<M, R> for ClusterStream<M, R> {
    fn send(&mut self, request: M) {
        if let Some(requests) = &self.requests {
            // If the call has ended, its responses say why.
            let _ = requests.send(request);
        }
    }

    async fn next(&mut self) -> Result<Option<R>, Error> {
        let interrupted =
            |status: Status| metastore_client::Error::Interrupted { source: status.into() };
        self.responses.message().await.map_err(|status| Error::new(interrupted(status)))
    }
}

impl Watchers for ClusterWatchers {
    async fn events(&mut self) -> Result<usize, Error> {
        self.0.next().await.expect("there is a watcher, and its stream has no end")
    }
}

async fn ready(channel: Channel) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    Ok(grpc)
}
