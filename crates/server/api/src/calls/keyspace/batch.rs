//! Many keys in one request.
//!
//! An atomic batch is a transaction without conditions, and so is a read. Other batches are single requests that go into the
//! log together, each with a result of its own.

use futures_util::future::join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::metastore::v1::{BatchDeleteRequest, BatchGetRequest, BatchPutRequest};
use state::Revision;
use state::outcome::{RangeOutcome, TxnResponse};
use tonic::Code;

use super::lock_queue::op;
use crate::{Caller, EtcdError, KeyspaceApi, PartialReply, Reply, Result};

/// The requests of a batch that wait together. `join_all` gives each request a waker of its own if there are more.
const JOINED_REQUESTS: usize = 30;

/// What a batch has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOutcome {
    pub changed: i64,
    /// The revision or the error of each key. Empty for an atomic batch.
    pub results: Vec<Result<i64>>,
}

/// The result for one key of a batch that is not atomic.
struct KeyResult {
    revision: i64,
    /// 0 or 1.
    changed: i64,
}

impl KeyspaceApi {
    pub async fn batch_put(
        &self,
        caller: &Caller,
        request: BatchPutRequest,
    ) -> Result<Reply<BatchOutcome>> {
        self.check_batch_keys(request.puts.len())?;
        if request.atomic {
            let changed = i64::try_from(request.puts.len()).expect("it was checked");
            let puts = request.puts.into_iter().map(Request::RequestPut);
            let Reply { header, .. } = self.all_at_once(caller, puts).await?.reply;
            return Ok(Reply { header, outcome: BatchOutcome { changed, results: Vec::new() } });
        }
        let puts = request.puts.into_iter().map(|put| async {
            let reply = self.put(caller, put).await?;
            Ok(KeyResult { revision: reply.header.revision, changed: 1 })
        });
        self.one_by_one(join_in_groups(puts).await)
    }

    pub async fn batch_delete(
        &self,
        caller: &Caller,
        request: BatchDeleteRequest,
    ) -> Result<Reply<BatchOutcome>> {
        self.check_batch_keys(request.keys.len())?;
        let deletes = request.keys.into_iter();
        let deletes = deletes.map(|key| pb::DeleteRangeRequest { key, ..Default::default() });
        if request.atomic {
            let done =
                self.all_at_once(caller, deletes.map(Request::RequestDeleteRange)).await?.reply;
            let deleted = |response: &TxnResponse| match response {
                TxnResponse::DeleteRange(deleted) => deleted.deleted,
                _ => 0,
            };
            let changed = done.outcome.iter().map(deleted).sum();
            let outcome = BatchOutcome { changed, results: Vec::new() };
            return Ok(Reply { header: done.header, outcome });
        }
        let deletes = deletes.map(|delete| async {
            let reply = self.delete_range(caller, delete).await?;
            Ok(KeyResult { revision: reply.header.revision, changed: reply.outcome.deleted })
        });
        self.one_by_one(join_in_groups(deletes).await)
    }

    /// Reads keys at one revision. Those that do not exist are missing in the answer.
    pub async fn batch_get(
        &self,
        caller: &Caller,
        request: BatchGetRequest,
    ) -> Result<PartialReply<RangeOutcome>> {
        self.check_batch_keys(request.keys.len())?;
        let BatchGetRequest { keys, revision, serializable } = request;
        let gets = keys.into_iter().map(|key| {
            let get = pb::RangeRequest { key, revision, serializable, ..Default::default() };
            Request::RequestRange(get)
        });
        let PartialReply { reply, unread } = self.all_at_once(caller, gets).await?;
        let Reply { header, outcome: responses } = reply;
        let found = responses.into_iter().flat_map(|response| match response {
            TxnResponse::Range(found) => found.kvs,
            _ => Vec::new(),
        });
        let kvs: Vec<_> = found.collect();
        let count = i64::try_from(kvs.len()).expect("it was checked");
        let revision = Revision(header.revision);
        let outcome = RangeOutcome { revision, kvs, more: false, count };
        Ok(PartialReply { reply: Reply { header, outcome }, unread })
    }

    fn check_batch_keys(&self, keys: usize) -> Result<()> {
        if keys <= self.config().limits.batch_keys { Ok(()) } else { Err(EtcdError::TooManyOps) }
    }

    async fn all_at_once(
        &self,
        caller: &Caller,
        operations: impl Iterator<Item = Request>,
    ) -> Result<PartialReply<Vec<TxnResponse>>> {
        let keys_max = self.config().limits.batch_keys;
        let success = operations.map(op).collect();
        let txn = pb::TxnRequest { success, ..pb::TxnRequest::default() };
        let PartialReply { reply, unread } =
            self.txn_with_limit(caller, txn, keys_max.into()).await?;
        Ok(PartialReply {
            reply: Reply { header: reply.header, outcome: reply.outcome.responses },
            unread,
        })
    }

    fn one_by_one(&self, done: Vec<Result<KeyResult>>) -> Result<Reply<BatchOutcome>> {
        if let Some(error) = login_error(&done) {
            return Err(error);
        }
        let changed = done.iter().flatten().map(|key| key.changed).sum();
        let results = done.into_iter().map(|done| done.map(|key| key.revision)).collect();
        Ok(self.reply(BatchOutcome { changed, results }))
    }
}

/// The error of the whole batch, if the caller must log in and nothing was written. Clients then log in and send it again.
fn login_error(done: &[Result<KeyResult>]) -> Option<EtcdError> {
    let mut found = None;
    for result in done {
        match *result.as_ref().err()? {
            error @ (EtcdError::UserEmpty
            | EtcdError::InvalidAuthToken
            | EtcdError::AuthOldRevision) => found = Some(error),
            error if error.row().0 == Code::InvalidArgument => {}
            _ => return None,
        }
    }
    found
}

/// Executes all requests at the same time, as `join_all` does for half the processor time: many answers come at once, and
/// wake a group instead of each request.
async fn join_in_groups<R: Future>(
    mut requests: impl ExactSizeIterator<Item = R>,
) -> Vec<R::Output> {
    if requests.len() <= JOINED_REQUESTS {
        return join_all(requests).await;
    }
    let groups = 0..requests.len().div_ceil(JOINED_REQUESTS);
    let groups = groups.map(|_| join_all(requests.by_ref().take(JOINED_REQUESTS)));
    join_all(groups).await.into_iter().flatten().collect()
}
