//! The Rust client as the connection of a workload.

use futures_util::stream::{self, BoxStream, SelectAll};
use futures_util::{StreamExt as _, TryFutureExt as _};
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
    /// After it, streams and new calls fail, except revocations. That ends a preparation too.
    pub(super) interruption: Interruption,
}

pub(super) struct ClusterStream<M, R> {
    /// `None` after the last request.
    requests: Option<UnboundedSender<M>>,
    responses: Streaming<R>,
    interruption: Interruption,
}

/// The numbers of events of watchers, which resume at another member.
pub(super) struct ClusterWatchers {
    events: SelectAll<BoxStream<'static, Result<usize, Error>>>,
    interruption: Interruption,
}

impl Interruption {
    async fn check(&self) -> Result<(), Error> {
        if self.has_arrived() { interrupted().await } else { Ok(()) }
    }

    /// Ends a wait for a stream, which has no time limit. A write must get its response instead.
    async fn abort<T>(&self, wait: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        tokio::select! {
            biased;
            () = self.clone().arrival() => interrupted().await,
            result = wait => result,
        }
    }
}

async fn interrupted<T>() -> Result<T, Error> {
    // Otherwise a client would repeat its call forever, on the thread that must stop the run.
    tokio::task::yield_now().await;
    Err(Error::new("interrupted"))
}

impl Connection for ClusterConnection {
    type Stream<M: Wire, R: Wire> = ClusterStream<M, R>;
    type Watchers = ClusterWatchers;

    async fn call<M: Wire, R: Wire>(&self, method: Method, request: M) -> Result<R, Error> {
        if method != Method::LeaseRevoke {
            self.interruption.check().await?;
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
            Ok(responses.map(|responses| (requests, responses)))
        };

        let opening = self.client.call(Rpc::of(method), first, open).map_err(Error::new);
        let (requests, responses) = self.interruption.abort(opening).await?;
        Ok(ClusterStream { requests, responses, interruption: self.interruption.clone() })
    }

    async fn watch(&self, watchers: Vec<WatchCreateRequest>) -> Result<ClusterWatchers, Error> {
        let mut all = SelectAll::new();
        for WatchCreateRequest { key, range_end, prev_kv, .. } in watchers {
            let watch = match range_end.is_empty() {
                true => Watch::key(key),
                false => Watch::range(KeyRange::between(key, range_end)),
            };
            let watch = if prev_kv { watch.return_previous() } else { watch };
            let next = |mut watcher: Watcher| async move {
                let events = watcher.next().await;
                Some((events.map(|events| events.len()).map_err(Error::new), watcher))
            };

            let opening = self.client.watch(watch).map_err(Error::new);
            all.push(stream::unfold(self.interruption.abort(opening).await?, next).boxed());
        }
        Ok(ClusterWatchers { events: all, interruption: self.interruption.clone() })
    }

    async fn put_all(&self, puts: Vec<PutRequest>) -> Result<(), Error> {
        self.interruption.check().await?;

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
        let broken =
            |status: Status| metastore_client::Error::Interrupted { source: status.into() };

        let response = self.responses.message().map_err(|status| Error::new(broken(status)));
        self.interruption.abort(response).await
    }
}

impl Watchers for ClusterWatchers {
    async fn events(&mut self) -> Result<usize, Error> {
        let next = self.events.next();
        let events = async { next.await.expect("there is a watcher, and its stream has no end") };

        self.interruption.abort(events).await
    }
}

async fn ready(channel: Channel) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    Ok(grpc)
}
