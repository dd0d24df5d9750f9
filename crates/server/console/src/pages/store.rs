//! The keyspace of a visit as the [`Store`] of the crate `key-tools`, with the rights of the visitor.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use api::limits::memory_budget::MemoryReservation;
use api::{AuthorizedWatch, EtcdError};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use key_tools::store::{Listed, Refusal, Selection, Store};
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use watch::{Outbox, WatchCreate, WatchRequest};

use super::listing::decode;
use crate::{Problem, Result, Visit};

const LIST_STEP_BYTES: usize = 256 << 10;
const OUTBOX_BYTES: usize = 256 << 10;
const OUTBOX_RESPONSES: usize = 64;

/// A watcher ignores a request for progress while it is behind, so the request is repeated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(10);

impl Store for Visit {
    type Error = Problem;

    fn refusal(problem: &Problem) -> Option<Refusal> {
        let Problem::Api(error) = problem else { return None };
        Some(match error {
            EtcdError::Compacted => Refusal::Compacted,
            EtcdError::LeaseNotFound => Refusal::LeaseNotFound,
            EtcdError::PermissionDenied => Refusal::PermissionDenied,
            EtcdError::RequestTooLarge | EtcdError::TooManyOps => Refusal::TooLarge,
            EtcdError::TooManyRequests | EtcdError::RateExceeded => Refusal::TooManyRequests,
            _ => return None,
        })
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        let reply = self.api.range(&self.caller, request).await?;
        Ok(pb::RangeResponse {
            header: Some(pb::ResponseHeader {
                revision: reply.header.revision,
                ..Default::default()
            }),
            kvs: reply.outcome.kvs.into_iter().map(decode).collect(),
            more: reply.outcome.more,
            count: reply.outcome.count,
        })
    }

    fn list(&self, keys: &Selection, revision: i64, has_values: bool) -> Listed<'_, Problem> {
        let request = pb::RangeRequest { revision, keys_only: !has_values, ..keys.range() };
        let chunks = |list| {
            stream::try_unfold(Some(list), |list: Option<api::List>| async move {
                let Some(mut list) = list else { return Ok::<_, EtcdError>(None) };
                tokio::task::yield_now().await;
                let chunk = list.next(LIST_STEP_BYTES).await?;
                let kvs = stream::iter(chunk.kvs).map(decode).map(Ok::<_, EtcdError>);
                Ok(Some((kvs, chunk.end.is_none().then_some(list))))
            })
        };
        let list = stream::once(self.api.range_stream(&self.caller, request));
        list.map_ok(chunks).try_flatten().try_flatten().err_into().boxed()
    }

    fn watch(&self, request: pb::WatchCreateRequest) -> BoxStream<'_, Result<pb::WatchResponse>> {
        let responses = |watcher: Watcher| {
            stream::try_unfold(watcher, |mut watcher| async move {
                let responses = stream::iter(watcher.next().await?).map(Ok::<_, Problem>);
                Ok::<_, Problem>(Some((responses, watcher)))
            })
        };
        stream::iter([Watcher::open(self, request)])
            .map_ok(responses)
            .try_flatten()
            .try_flatten()
            .boxed()
    }

    async fn txn(&self, request: pb::TxnRequest) -> Result<bool> {
        self.check_writable()?;
        Ok(self.api.txn(&self.caller, request).await?.outcome.succeeded)
    }

    async fn has_lease(&self, id: i64) -> Result<bool> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        Ok(self.api.lease_time_to_live(&self.caller, request).await?.outcome.is_some())
    }
}

struct Watcher {
    watch: AuthorizedWatch,
    outbox: Outbox,
    _memory: MemoryReservation,
}

impl Watcher {
    fn open(visit: &Visit, request: pb::WatchCreateRequest) -> Result<Watcher> {
        let mut watcher = Watcher {
            watch: AuthorizedWatch::open(Arc::clone(&visit.api), visit.caller.clone())?,
            outbox: Outbox::new(OUTBOX_BYTES, OUTBOX_RESPONSES),
            _memory: visit.caller.memory().reserve(OUTBOX_BYTES as u64)?,
        };
        let pb::WatchCreateRequest { key, range_end, start_revision, filters, .. } = request;
        let create = WatchCreate { key, range_end, start_revision, ..Default::default() };
        watcher
            .watch
            .request(WatchRequest::Create(create.filtered(&filters)), &mut watcher.outbox)?;
        Ok(watcher)
    }

    async fn next(&mut self) -> Result<Vec<pb::WatchResponse>> {
        while self.outbox.is_empty() {
            tokio::task::yield_now().await;
            let step = poll_fn(|context| self.watch.poll_step(context, &mut self.outbox));
            match tokio::time::timeout(PROGRESS_INTERVAL, step).await {
                Ok(stepped) => stepped?,
                Err(_) => self.watch.request(WatchRequest::Progress, &mut self.outbox)?,
            }
        }
        let decoded = |bytes| {
            let response = pb::WatchResponse::decode(bytes).expect("the stream has encoded it");
            match response.canceled && response.compact_revision == 0 {
                true if response.cancel_reason.contains("permission denied") => {
                    Err(EtcdError::PermissionDenied.into())
                }
                true => Err(Problem::refused(response.cancel_reason)),
                false => Ok(response),
            }
        };
        self.watch.take_messages(&mut self.outbox).await?.into_iter().map(decoded).collect()
    }
}
