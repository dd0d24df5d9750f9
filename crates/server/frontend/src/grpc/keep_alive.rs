//! `Lease.LeaseKeepAlive`: a stream of renewals, answered in their order.
//!
//! A first renewal waits for the log, and clients send those of all their leases on one stream. So the requests that have arrived
//! are renewed together, and share an entry. One after the other, a thousand leases would take a thousand syncs.

use std::collections::VecDeque;
use std::sync::Arc;

use api::{Caller, EtcdError, KeyspaceApi};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use futures_util::stream::try_unfold;
use metastore_proto::etcdserverpb::LeaseKeepAliveRequest;
use state::LeaseId;
use tokio_stream::Stream;
use tonic::Status;

use super::body::frame;
use super::messages::MessageReader;
use super::response;

/// Keep-alives of one stream that are renewed together if they have arrived. The thread serves others after some 200 µs.
const KEEP_ALIVES_TOGETHER: usize = 256;

/// Memory that is charged for each keep-alive of such a group: its future and its query.
const KEEP_ALIVE_BYTES: u64 = 1 << 10;

/// The framed answers of one stream.
pub(super) fn answers(
    api: Arc<KeyspaceApi>,
    caller: Caller,
    requests: MessageReader,
) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let stream = KeepAlives { api, caller, requests, waiting: VecDeque::new(), end: None };
    try_unfold(Box::new(stream), async |mut stream| {
        Ok(stream.next().await?.map(|answers| (answers, stream)))
    })
}

struct KeepAlives {
    api: Arc<KeyspaceApi>,
    caller: Caller,
    requests: MessageReader,
    /// Leases whose requests were read.
    waiting: VecDeque<LeaseId>,
    /// How the stream ends after them.
    end: Option<Result<(), Status>>,
}

impl KeepAlives {
    /// The answers to one request or more.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.waiting.is_empty() {
            let Some(first) = self.request().await else {
                return self.end.take().transpose().map(|_| None);
            };
            self.waiting.push_back(first);
            while self.waiting.len() < KEEP_ALIVES_TOGETHER
                && let Some(Some(lease)) = self.request().now_or_never()
            {
                self.waiting.push_back(lease);
            }
        }
        let renew = |lease| renew(&self.api, &self.caller, lease);
        let bytes = self.waiting.len() as u64 * KEEP_ALIVE_BYTES;
        let memory = (self.waiting.len() > 1).then(|| self.caller.memory().reserve(bytes));
        let Some(Ok(_memory)) = memory else {
            // Without memory for the group, one is renewed after the other.
            let first = self.waiting.pop_front().expect("one has arrived");
            return Ok(Some(renew(first).await?));
        };
        let mut answers = Vec::new();
        for answer in join_all(self.waiting.drain(..).map(renew)).await {
            match answer {
                Ok(answer) => answers.extend_from_slice(&answer),
                Err(error) if answers.is_empty() => return Err(error.into()),
                Err(error) => {
                    self.end = Some(Err(error.into()));
                    break;
                }
            }
        }
        Ok(Some(answers.into()))
    }

    /// `None` at the end of the stream. Cancel safe.
    async fn request(&mut self) -> Option<LeaseId> {
        if self.end.is_none() {
            self.end = Some(match self.requests.next::<LeaseKeepAliveRequest>().await {
                Ok(Some(request)) => return Some(LeaseId(request.id)),
                Ok(None) => Ok(()),
                Err(status) => Err(status),
            });
        }
        None
    }
}

async fn renew(api: &KeyspaceApi, caller: &Caller, lease: LeaseId) -> Result<Bytes, EtcdError> {
    let reply = api.lease_keep_alive(caller, lease).await?;
    Ok(frame(&response::lease_keep_alive(lease.0, reply)))
}
