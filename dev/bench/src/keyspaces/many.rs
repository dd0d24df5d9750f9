//! Many keyspaces on one member: idle, and with puts in all of them.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;
use workload::{End, Pace};

use super::Options;
use super::puts::{self, Destination, Keyspace};
use crate::client::Connection;
use crate::latency::median;
use crate::process::{Program, Server};

const KEYSPACES: u32 = 1000;
/// Before a keyspace is idle.
const PUTS_EACH: u32 = 5;
/// As in the comparison with etcd.
const CONNECTIONS: u32 = 100;
const CLIENTS: u32 = 1000;
/// The allocator keeps freed memory for a second.
const SETTLE: Duration = Duration::from_secs(2);
/// The idle CPU time is read so often, at this interval.
const IDLE_SAMPLES: u32 = 10;
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Each of the two rates is the median of so many runs.
const ROUNDS: usize = 3;
const RUN_TIME: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, Debug)]
pub(super) struct Many {
    pub(super) keyspaces: u32,
    /// The growth of the resident memory since startup, divided by the keyspaces. It includes their data.
    pub(super) kib_each: f64,
    pub(super) idle: IdleCpu,
    pub(super) rate_in_one: f64,
    pub(super) rate_in_all: f64,
}

/// CPU time per second of two members during the same seconds: one with the keyspaces, and one with their puts in `default`.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleCpu {
    pub(super) with_us: f64,
    pub(super) without_us: f64,
    /// The highest sample. A mean below it does not stand out from the noise.
    pub(super) without_us_max: f64,
}

pub(super) async fn measure(program: &Program, options: &Options) -> Result<Many> {
    let directory = options.servers.folder()?;
    let with = Server::start(program, &directory.path().join("with"))?;
    let without = Server::start(program, &directory.path().join("without"))?;
    let count = options.count(KEYSPACES);
    // Otherwise the memory that startup has freed would hide a part of the growth.
    sleep(options.time(SETTLE)).await;
    let empty_bytes = with.resident_bytes()?;
    let keyspaces = puts::create_keyspaces(with.address, count).await?;
    let few = Pace { rate: None, end: End::Requests((count * PUTS_EACH).into()) };
    for (server, keyspaces) in [(&with, &keyspaces[..]), (&without, &[Keyspace::default()])] {
        let connections = connect(server.address, 1).await?;
        puts::run(spread(&connections, keyspaces), options.count(CONNECTIONS), few).await?;
    }
    puts::ensure_all_have_keys(with.address).await?;

    sleep(options.time(SETTLE)).await;
    let idle = idle_cpu(&with, &without, options.time(IDLE_INTERVAL)).await?;
    let grown_bytes = with.resident_bytes()?.saturating_sub(empty_bytes);
    drop(without);

    let connections = connect(with.address, options.count(CONNECTIONS)).await?;
    let highest = Pace { rate: None, end: End::After(options.time(RUN_TIME)) };
    let rate = async |keyspaces: &[Keyspace]| {
        puts::run(spread(&connections, keyspaces), options.count(CLIENTS), highest).await
    };
    let (mut in_one, mut in_all) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        in_one.push(rate(&keyspaces[..1]).await?);
        in_all.push(rate(&keyspaces).await?);
    }
    Ok(Many {
        keyspaces: count,
        kib_each: grown_bytes as f64 / 1024.0 / f64::from(count),
        idle,
        rate_in_one: median(in_one),
        rate_in_all: median(in_all),
    })
}

async fn idle_cpu(with: &Server, without: &Server, interval: Duration) -> Result<IdleCpu> {
    let mut idle = IdleCpu { with_us: 0.0, without_us: 0.0, without_us_max: 0.0 };
    for _ in 0..IDLE_SAMPLES {
        let begin = Instant::now();
        let (with_before, without_before) = (with.processor_time()?, without.processor_time()?);
        sleep(interval).await;
        let us_per_second = |cpu: Duration| cpu.div_duration_f64(begin.elapsed()) * 1e6;
        let with_us = us_per_second(with.processor_time()? - with_before);
        let without_us = us_per_second(without.processor_time()? - without_before);
        idle.with_us += with_us / f64::from(IDLE_SAMPLES);
        idle.without_us += without_us / f64::from(IDLE_SAMPLES);
        idle.without_us_max = idle.without_us_max.max(without_us);
    }
    Ok(idle)
}

async fn connect(address: SocketAddr, count: u32) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(Connection::open(address).await?);
    }
    Ok(connections)
}

/// Destinations that use all connections and all keyspaces.
fn spread(connections: &[Connection], keyspaces: &[Keyspace]) -> Vec<Destination> {
    let pairs = connections.iter().cloned().cycle().zip(keyspaces.iter().cloned().cycle());
    let pairs = pairs.take(connections.len().max(keyspaces.len()));
    pairs.map(|(connection, keyspace)| Destination { connection, keyspace }).collect()
}
