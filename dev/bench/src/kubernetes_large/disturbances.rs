//! What runs beside the updates, each on a connection of its own. Responses are counted and discarded, to use little CPU time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb as pb;
use tokio::time::{sleep, timeout};

use super::resource::Resource;
use crate::client::{Connection, method};
use crate::deployment::Endpoint;
use crate::thread_times::wait_for_rewriting;

/// A member has caught up when it serves a linearizable read within this time.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(100);

pub(super) struct CompactionTimes {
    pub(super) call: Duration,
    /// Until RocksDB has rewritten its files.
    pub(super) whole: Duration,
}

/// Removes all history, and then calls [`wait_for_rewriting`].
pub(super) async fn compact(
    endpoint: Endpoint,
    processes: Vec<u32>,
    idle: Duration,
    wait_max: Duration,
) -> Result<CompactionTimes> {
    let connection = endpoint.connect().await?;
    // The watch must be past the revision, or the compaction cancels it.
    let request = pb::CompactionRequest { revision: revision(&connection).await?, physical: true };
    sleep(POLL).await;
    let begin = Instant::now();
    connection.call::<pb::CompactionResponse>(method::COMPACT, &request).await?;
    let call = begin.elapsed();
    let rewriting = wait_for_rewriting(&processes, idle, wait_max).await?;
    Ok(CompactionTimes { call, whole: call + rewriting })
}

/// Returns the bytes per second.
pub(super) async fn list(endpoint: Endpoint, resource: Arc<Resource>) -> Result<f64> {
    let connection = endpoint.connect().await?;
    let pages = resource.pages(revision(&connection).await?);
    let (begin, mut bytes) = (Instant::now(), 0_u64);
    for page in pages {
        connection.begin(method::RANGE, &page, true).await?.drain(&mut bytes).await?;
    }
    ensure!(bytes > resource.bytes(), "the list has only {bytes} bytes");
    Ok(bytes as f64 / begin.elapsed().as_secs_f64())
}

pub(super) async fn snapshot(endpoint: Endpoint, bytes_min: u64) -> Result<Duration> {
    let connection = endpoint.connect().await?;
    let (begin, mut bytes) = (Instant::now(), 0_u64);
    let parts = connection.begin(method::SNAPSHOT, &pb::SnapshotRequest {}, true).await?;
    parts.drain(&mut bytes).await?;
    ensure!(bytes > bytes_min, "the snapshot has only {bytes} bytes");
    Ok(begin.elapsed())
}

/// Waits for a member that has just been started. The caller limits the time.
pub(super) async fn catch_up(endpoint: Endpoint) -> Result<Duration> {
    let begin = Instant::now();
    loop {
        let read = async { revision(&endpoint.connect().await?).await };
        if matches!(timeout(READ_TIMEOUT, read).await, Ok(Ok(_))) {
            return Ok(begin.elapsed());
        }
        sleep(POLL).await;
    }
}

async fn revision(connection: &Connection) -> Result<i64> {
    let get = pb::RangeRequest { key: "/".into(), ..Default::default() };
    let found: pb::RangeResponse = connection.call(method::RANGE, &get).await?;
    Ok(found.header.context("a response has no header")?.revision)
}
