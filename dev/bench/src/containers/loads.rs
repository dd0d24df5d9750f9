//! The loads, and the steps that they share. Most scale with the container by the size of their
//! values, so a larger container needs no more requests.

mod churn;
mod deletions;
mod full;
mod history;
mod lists;
mod logins;
mod readers;
mod watches;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    RequestOp,
};
use metastore_proto::mvccpb::KeyValue;

use super::dataset::{Dataset, Pairs, prefix_range, verify_pairs};
use super::probe::Probe;
use super::retrying::{Client, Target};
use crate::client::method;

/// The default quota of both servers.
const QUOTA_BYTES: usize = 2 << 30;
/// So many small values have the size of the container. etcd keeps its last 5,000 requests in
/// memory, so larger values or batches would get it killed, and leave nothing to compare with.
const SMALL_VALUES: usize = 20_480;
/// So many large values have the size of the container.
const LARGE_VALUES: usize = 2048;
/// The most requests that a client has in flight. They share the syncs of the server.
const REQUESTS_MAX: usize = 128;
/// The most bytes of values in the puts in flight, and in a page of a list.
const BATCH_BYTES_MAX: usize = 2 << 20;

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// History without compaction, up to three times the container or the quota
    History,
    /// Kubernetes' churn with compaction
    Churn,
    /// Many watches and leases
    Watches,
    /// Logins among writes
    Logins,
    /// Frozen and slow readers
    Readers,
    /// Large deletions under prev_kv
    Deletions,
    /// Lists in every order
    Lists,
    /// Full, then compacted and defragmented
    Full,
}

/// What a load works with.
pub(super) struct Run<'a> {
    pub(super) target: &'a Target,
    pub(super) probe: &'a Probe<'a>,
    pub(super) dataset: &'a Dataset,
    pub(super) container_bytes: usize,
}

impl Load {
    /// Does what must precede the first probe.
    pub(super) async fn prepare(self, run: &Run<'_>) -> Result<()> {
        if self == Load::Logins {
            logins::enable_authentication(run).await?;
        }
        Ok(())
    }

    /// Succeeds if the load has finished and its data is verified.
    pub(super) async fn run(self, run: &Run<'_>) -> Result<()> {
        let client = &run.target.connect(0).await?;
        match self {
            Load::History => Box::pin(history::run(run, client)).await,
            Load::Churn => Box::pin(churn::run(run, client)).await,
            Load::Watches => Box::pin(watches::run(run, client)).await,
            Load::Logins => Box::pin(logins::run(run, client)).await,
            Load::Readers => Box::pin(readers::run(run, client)).await,
            Load::Deletions => Box::pin(deletions::run(run, client)).await,
            Load::Lists => Box::pin(lists::run(run, client)).await,
            Load::Full => Box::pin(full::run(run, client)).await,
        }
    }
}

impl Run<'_> {
    fn small_pairs(&self, prefix: &str, count: usize) -> Pairs {
        self.dataset.pairs(prefix, count, self.container_bytes / SMALL_VALUES)
    }

    fn large_pairs(&self, prefix: &str, count: usize) -> Pairs {
        self.dataset.pairs(prefix, count, self.container_bytes / LARGE_VALUES)
    }

    /// Every member must have exactly these pairs under the prefix.
    async fn verify(&self, prefix: &str, expected: &Pairs) -> Result<()> {
        self.verify_at(0, prefix, expected).await
    }

    async fn verify_at(&self, revision: i64, prefix: &str, expected: &Pairs) -> Result<()> {
        let limit = batch_count(expected).try_into()?;
        for member in 0..self.target.addresses.len() {
            let client = self.target.connect(member).await?;
            let request = RangeRequest { revision, limit, ..prefix_range(prefix) };
            verify_pairs(&list_in_pages(&client, request).await?, expected)?;
        }
        Ok(())
    }
}

async fn list_in_pages(client: &Client<'_>, mut request: RangeRequest) -> Result<Vec<KeyValue>> {
    let mut found = Vec::new();
    loop {
        let page: RangeResponse =
            client.call(method::RANGE, &request).await.context("read a page")?;
        found.extend(page.kvs);
        match found.last() {
            Some(last) if page.more && last.key >= request.key => {
                request.key = [&last.key[..], b"\0"].concat().into();
            }
            _ => return Ok(found),
        }
    }
}

async fn put_all(client: &Client<'_>, pairs: &Pairs) -> Result<()> {
    let puts = stream::iter(pairs).map(|(key, value)| async move {
        client.call::<PutResponse>(method::PUT, &put(key, value)).await.map(drop)
    });
    puts.buffer_unordered(batch_count(pairs)).try_collect().await.context("put")
}

/// Returns the previous pairs if `prev_kv` is set.
async fn delete_prefix(client: &Client<'_>, prefix: &str, prev_kv: bool) -> Result<Vec<KeyValue>> {
    let RangeRequest { key, range_end, .. } = prefix_range(prefix);
    let request = DeleteRangeRequest { key, range_end, prev_kv };
    let response = client.call::<DeleteRangeResponse>(method::DELETE_RANGE, &request).await;
    Ok(response.context("delete")?.prev_kvs)
}

/// Runs [`REQUESTS_MAX`] steps at a time, and returns their results in order.
async fn concurrently<T>(steps: impl Iterator<Item: Future<Output = Result<T>>>) -> Result<Vec<T>> {
    stream::iter(steps).buffered(REQUESTS_MAX).try_collect().await
}

fn batch_count(pairs: &Pairs) -> usize {
    let value_bytes_max = pairs.values().map(Bytes::len).fold(1, usize::max);
    (BATCH_BYTES_MAX / value_bytes_max).clamp(1, REQUESTS_MAX)
}

fn put(key: &Bytes, value: &Bytes) -> PutRequest {
    PutRequest { key: key.clone(), value: value.clone(), ..Default::default() }
}

fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}
