//! Batches for clusters of etcd, made of the requests that it has.

use bytes::Bytes;
use tokio::task::JoinSet;

use super::{BatchDelete, BatchGet, BatchPut, BatchResponse};
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Delete, Get, GetResponse, Put};
use crate::txn::{Txn, TxnAnswer};

/// The requests in a transaction that etcd accepts by default.
const TXN_REQUESTS_MAX: usize = 128;
/// The requests that are sent at the same time for one batch, if the cluster has no batches. More would not be faster.
const BATCH_REQUESTS_MAX: usize = 256;

/// What a request has changed.
struct Change {
    revision: i64,
    keys: i64,
}

impl Client {
    pub(super) async fn put_each(&self, batch: BatchPut) -> Result<BatchResponse, Error> {
        let puts = batch.0.puts.into_iter().map(Put);
        if batch.0.atomic {
            return self.all_at_once(puts.fold(Txn::new(), Txn::then)).await;
        }
        let requests = puts.map(|put| {
            let client = self.clone();
            async move {
                let answer = client.put_with(put).await?;
                Ok(Change { revision: answer.revision, keys: 1 })
            }
        });
        Ok(one_by_one(requests).await)
    }

    pub(super) async fn delete_each(&self, batch: BatchDelete) -> Result<BatchResponse, Error> {
        let deletes = batch.0.keys.into_iter().map(Delete::key);
        if batch.0.atomic {
            return self.all_at_once(deletes.fold(Txn::new(), Txn::then)).await;
        }
        let requests = deletes.map(|delete| {
            let client = self.clone();
            async move {
                let answer = client.delete(delete).await?;
                Ok(Change { revision: answer.revision, keys: answer.deleted })
            }
        });
        Ok(one_by_one(requests).await)
    }

    async fn all_at_once(&self, txn: Txn) -> Result<BatchResponse, Error> {
        let answer = self.txn(txn).await?;
        let changed = answer.answers.iter().map(|answer| match answer {
            TxnAnswer::Delete(answer) => answer.deleted,
            _ => 1,
        });
        let changed = changed.sum();
        Ok(BatchResponse { revision: answer.revision, changed, results: Vec::new() })
    }

    /// Reads all parts in the revision of the first one.
    pub(super) async fn get_in_parts(&self, batch: BatchGet) -> Result<GetResponse, Error> {
        let (mut revision, mut found) = (batch.0.revision, GetResponse::default());
        for keys in batch.0.keys.chunks(TXN_REQUESTS_MAX) {
            let get = |key: &Bytes| {
                let get = Get::key(key.clone()).revision(revision);
                if batch.0.serializable { get.serializable() } else { get }
            };
            let answer = self.txn(keys.iter().map(get).fold(Txn::new(), Txn::then)).await?;
            if revision == 0 {
                revision = answer.revision;
            }
            // Of the first part: who watches from there on gets every change that the later ones do not show.
            if found.revision == 0 {
                found.revision = answer.revision;
            }
            found.kvs.extend(answer.answers.into_iter().flat_map(|answer| match answer {
                TxnAnswer::Get(answer) => answer.kvs,
                _ => Vec::new(),
            }));
        }
        found.count = i64::try_from(found.kvs.len()).unwrap_or(i64::MAX);
        Ok(found)
    }
}

/// Sends a request for each key, many of them at the same time.
async fn one_by_one<R>(requests: impl Iterator<Item = R>) -> BatchResponse
where
    R: Future<Output = Result<Change, Error>> + Send + 'static,
{
    let mut requests = requests.enumerate();
    let mut answer = BatchResponse::default();
    loop {
        let mut running = JoinSet::new();
        for (index, request) in requests.by_ref().take(BATCH_REQUESTS_MAX) {
            running.spawn(async move { (index, request.await) });
        }
        if running.is_empty() {
            return answer;
        }
        let mut done = running.join_all().await;
        done.sort_unstable_by_key(|(index, _)| *index);
        for (_, result) in done {
            if let Ok(Change { revision, keys }) = &result {
                answer.revision = answer.revision.max(*revision);
                answer.changed += keys;
            }
            answer.results.push(result.map(|change| change.revision));
        }
    }
}
