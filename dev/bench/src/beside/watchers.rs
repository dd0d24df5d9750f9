//! How fast watchers are created.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::task::JoinSet;

use super::Options;
use super::footprint::per_s;
use crate::client::{Connection, Responses, method};
use crate::comparison::{Comparison, Limit, Measured};
use crate::latency::median;
use crate::load::Data;
use crate::loaded::Loaded;

const STREAMS_PER_CONNECTION: usize = 10;
const WATCHERS: u64 = 10_000;
/// The numbers of streams for these watchers.
const WATCH_STREAMS: [u64; 2] = [1, 100];

/// The number of new watchers per second, each for another key, when each stream requests all its watchers at once.
pub(super) async fn measure(
    servers: &[Loaded],
    options: &Options,
    comparison: &mut Comparison<'_>,
) -> Result<()> {
    let watchers = options.sized(WATCHERS);
    for streams in WATCH_STREAMS.map(|streams| streams.min(watchers)) {
        let mut samples = vec![Vec::new(); servers.len()];
        for _ in 0..options.rounds {
            for (loaded, samples) in servers.iter().zip(&mut samples) {
                samples.push(watchers_per_s(loaded, streams, watchers / streams).await?);
            }
        }
        let what = format!("{watchers} new watchers, streams: {streams}");
        comparison.add(&what, Limit::None, &rates(samples))?;
    }
    Ok(())
}

async fn watchers_per_s(loaded: &Loaded, streams: u64, each: u64) -> Result<f64> {
    let connections = connect(loaded.server.address, streams).await?;
    let begin = Instant::now();
    let mut running = JoinSet::new();
    for (number, connection) in (0_u64..).zip(connections) {
        let data = loaded.data.clone();
        running.spawn(async move { watchers_on_one(&connection, &data, number, each).await });
    }
    // All streams stay open until all watchers have been created.
    let mut open = Vec::new();
    while let Some(stream) = running.join_next().await {
        open.push(stream??);
    }
    Ok(per_s(streams * each, begin.elapsed()))
}

async fn watchers_on_one(
    connection: &Connection,
    data: &Data,
    stream: u64,
    watchers: u64,
) -> Result<Responses> {
    let create = |watcher: u64| {
        let key = data.key(data.scattered(stream * watchers + watcher));
        let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let mut responses = connection.begin(method::WATCH, &create(0), false).await?;
    for watcher in 1..watchers {
        responses.send(&create(watcher));
    }
    for _ in 0..watchers {
        let created: WatchResponse = responses.message().await?.context("the watch ended")?;
        ensure!(created.created && !created.canceled, "a watcher was refused: {created:?}");
    }
    Ok(responses)
}

/// A connection for each stream. Ten streams share one.
async fn connect(address: SocketAddr, streams: u64) -> Result<Vec<Connection>> {
    let streams = usize::try_from(streams)?;
    let mut connections = Vec::with_capacity(streams);
    while connections.len() < streams {
        let connection = Connection::open(address).await?;
        let shared = STREAMS_PER_CONNECTION.min(streams - connections.len());
        connections.extend(std::iter::repeat_n(connection, shared));
    }
    Ok(connections)
}

fn rates(samples: Vec<Vec<f64>>) -> Vec<Measured> {
    let medians = samples.into_iter().map(median);
    medians.map(|value| Measured { value, text: format!("{value:.0}/s"), shown: None }).collect()
}
