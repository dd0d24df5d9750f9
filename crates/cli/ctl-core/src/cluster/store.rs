//! A cluster as the [`Store`] of the crate `key-tools`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use key_tools::backoff::admitted_from;
use key_tools::store::{Listed, Refusal, Selection, Store};
use metastore_client::{Get, KeyRange, Reason, Rpc};
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb::KeyValue;
use tokio::sync::mpsc;
use tonic::{Response, Streaming};

use super::Cluster;
use crate::calls::Call as _;
use crate::failure::{Failure, of_status};
use crate::output::{Progress, Unit};

/// Requests of a watch stream that wait for the connection: more than people type.
const WATCH_REQUESTS_MAX: usize = 64;

/// A member responds to a request for progress after it has sent the whole history, and ignores it before.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

pub struct WatchStream {
    requests: mpsc::Sender<pb::WatchRequest>,
    pub responses: Streaming<pb::WatchResponse>,
}

impl Cluster {
    /// The same cluster. Until it is dropped, a terminal shows how much it has read as a [`Store`].
    pub fn with_progress(&self) -> Cluster {
        let progress = Progress::new("read", Unit::Bytes, 0);
        Cluster { progress: Some(Arc::new(progress)), ..self.clone() }
    }

    /// Adds a key that was read to the progress.
    pub fn count(&self, kv: &KeyValue) {
        if let Some(progress) = &self.progress {
            progress.add((kv.key.len() + kv.value.len()) as u64);
        }
    }

    /// Opens a stream with its first watcher.
    pub async fn open_watch(&self, create: pb::WatchCreateRequest) -> Result<WatchStream, Failure> {
        let first = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let send = |channel, request: tonic::Request<pb::WatchRequest>| async move {
            let (requests, mut more) = mpsc::channel(WATCH_REQUESTS_MAX);
            // The channel is empty, and its receiver is here.
            let _ = requests.try_send(request.get_ref().clone());
            let stream = stream::poll_fn(move |context| more.poll_recv(context));
            let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
            let responses = client.watch(request.map(|_| stream)).await?.into_inner();
            Ok(Response::new(WatchStream { requests, responses }))
        };
        self.open(Rpc::of(Method::Watch), first, send).await
    }
}

impl WatchStream {
    /// The end of the stream shows in its responses.
    pub async fn send(&mut self, request: RequestUnion) {
        let _ = self.requests.send(pb::WatchRequest { request_union: Some(request) }).await;
    }

    async fn next_with_progress(&mut self) -> Result<pb::WatchResponse, Failure> {
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, self.responses.message()).await {
                Ok(Ok(Some(response))) if response.canceled && response.compact_revision == 0 => {
                    return Err(Failure::refusal(response.cancel_reason));
                }
                Ok(Ok(Some(response))) => return Ok(response),
                Ok(Ok(None)) => return Err(Failure::error("the member has ended the watch")),
                Ok(Err(status)) => return Err(Failure::refusal(of_status(&status))),
                Err(_) => {
                    self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await
                }
            }
        }
    }
}

impl Store for Cluster {
    type Error = Failure;

    fn refusal(error: &Failure) -> Option<Refusal> {
        Some(match error.reason()? {
            Reason::Compacted => Refusal::Compacted,
            Reason::LeaseNotFound => Refusal::LeaseNotFound,
            Reason::PermissionDenied => Refusal::PermissionDenied,
            Reason::RequestTooLarge | Reason::TooManyOps => Refusal::TooLarge,
            Reason::TooManyRequests | Reason::RateExceeded => Refusal::TooManyRequests,
            _ => return None,
        })
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        self.call(request).await
    }

    fn list(&self, keys: &Selection, revision: i64, has_values: bool) -> Listed<'_, Failure> {
        let range = match keys {
            Selection::Key(key) => KeyRange::key(key.clone()),
            Selection::Prefix(prefix) => KeyRange::prefix(prefix.clone()),
            Selection::Range { start, end } => KeyRange::between(start.clone(), end.clone()),
        };
        let get = Get::range(range).revision(revision);
        let pages = self.client.pages(if has_values { get } else { get.keys_only() });
        let pages = stream::try_unfold(pages, |pages| async move {
            let (pages, page) = admitted_from::<Cluster, _, _, _>(pages, |mut pages| async move {
                let page = pages.next().await.map_err(Failure::from);
                (pages, page)
            })
            .await;

            let page = page?.map(|page| page.into_iter().map(message).map(Ok));
            Ok::<_, Failure>(page.map(|page| (stream::iter(page), pages)))
        });
        pages.try_flatten().inspect_ok(|kv| self.count(kv)).boxed()
    }

    fn watch(
        &self,
        request: pb::WatchCreateRequest,
    ) -> BoxStream<'_, Result<pb::WatchResponse, Failure>> {
        let responses = |watch: WatchStream| {
            stream::try_unfold(watch, |mut watch| async move {
                Ok(Some((watch.next_with_progress().await?, watch)))
            })
        };
        let count = |response: &pb::WatchResponse| {
            response.events.iter().flat_map(|event| &event.kv).for_each(|kv| self.count(kv));
        };
        stream::once(self.open_watch(request))
            .map_ok(responses)
            .try_flatten()
            .inspect_ok(count)
            .boxed()
    }

    /// Without the size limit of this client: whatever was stored can be written again.
    async fn txn(&self, request: pb::TxnRequest) -> Result<bool, Failure> {
        Ok(request.send_to(&self.client).await?.succeeded)
    }

    async fn has_lease(&self, id: i64) -> Result<bool, Failure> {
        Ok(self.call(pb::LeaseTimeToLiveRequest { id, keys: false }).await?.granted_ttl > 0)
    }
}

fn message(kv: metastore_client::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease.map_or(0, |id| id.0),
    }
}
