//! Opens a stream for each watch, all on one connection. Some keys are then put with leases.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse,
};

use super::{Run, concurrently, put};
use crate::client::method;
use crate::containers::dataset::WrongData;
use crate::containers::retrying::Client;
use crate::containers::watcher::Watcher;

const PREFIX: &str = "services/";
/// A container of 384 MiB gets 9,000 streams.
const CONTAINER_BYTES_PER_WATCH: usize = (384 << 20) / 9000;
/// One in so many watched keys is written. An event on every stream would get etcd killed.
const WRITTEN_INTERVAL: usize = 9;
const VALUE_BYTES: usize = 256;
/// No lease expires during the load.
const TTL_SECONDS: i64 = 3600;
const REVOKED_LEASES: usize = 100;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let watch_count = run.container_bytes / CONTAINER_BYTES_PER_WATCH;
    let watched = run.dataset.pairs(PREFIX, watch_count, VALUE_BYTES);
    let creations = watched
        .keys()
        .map(|key| async move { Watcher::create(client, str::from_utf8(key)?, 0).await });
    let mut watchers = concurrently(creations).await?;

    let pairs: Vec<_> = watched.into_iter().step_by(WRITTEN_INTERVAL).collect();
    let leases =
        concurrently(pairs.iter().map(|(key, value)| register(client, key, value))).await?;
    for (watcher, (key, value)) in watchers.iter_mut().step_by(WRITTEN_INTERVAL).zip(&pairs) {
        watcher.expect_put(key, value).await?;
    }
    run.probe.check_during_load().await;

    let revocations = leases.iter().take(REVOKED_LEASES).map(|&id| async move {
        client.call::<LeaseRevokeResponse>(method::LEASE_REVOKE, &LeaseRevokeRequest { id }).await
    });
    concurrently(revocations).await.context("revoke a lease")?;
    run.verify(PREFIX, &pairs.into_iter().skip(REVOKED_LEASES).collect()).await
}

/// Puts the key with a new lease, renews the lease, and returns its id.
async fn register(client: &Client<'_>, key: &Bytes, value: &Bytes) -> Result<i64> {
    let grant = LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 };
    let LeaseGrantResponse { id, .. } =
        client.call(method::LEASE_GRANT, &grant).await.context("grant a lease")?;

    let request = PutRequest { lease: id, ..put(key, value) };
    client.call::<PutResponse>(method::PUT, &request).await.context("put")?;

    let renewal = LeaseKeepAliveRequest { id };
    let LeaseKeepAliveResponse { ttl, .. } =
        client.call(method::LEASE_KEEP_ALIVE, &renewal).await.context("renew a lease")?;
    ensure!(ttl > 0, WrongData(format!("the lease of {key:?} is gone")));
    Ok(id)
}
