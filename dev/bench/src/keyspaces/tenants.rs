//! Tenants that write at a fixed rate, each with a connection to each of three members.
//!
//! Their puts alternate at even intervals. If all tenants wrote at the same moment, a shared cluster would need only one sync for them.

use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result};
use workload::{End, Pace};

use super::Options;
use super::puts::{self, Destination, Keyspace};
use crate::client::Connection;
use crate::cluster::Cluster;
use crate::process::{Program, cpu_time, number_after};

const TENANTS: u32 = 20;
/// Puts per second of one tenant.
pub(super) const RATE_EACH: u32 = 50;
/// Enough to keep the rate with latencies of up to half a second.
const CLIENTS_EACH: u32 = RATE_EACH / 2;
const MEMBERS: usize = 3;
/// So that the CPU time of startup is not counted.
const WARM_UP: Duration = Duration::from_secs(2);
const RUN_TIME: Duration = Duration::from_secs(8);

/// What all members together have used for the tenants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) tenants: u32,
    /// The puts per second that have succeeded. It is lower than planned if the machine is too small.
    pub(super) rate: f64,
    /// For one second.
    pub(super) cpu_ms: f64,
    pub(super) memory_mib: f64,
}

/// One cluster, with a keyspace for each tenant.
pub(super) async fn in_keyspaces(program: &Program, options: &Options) -> Result<Usage> {
    let cluster = Cluster::start(program, options.servers.folder()?)?;
    let leader = cluster.address(cluster.healthy().await?.member);
    let keyspaces = puts::create_keyspaces(leader, options.count(TENANTS)).await?;
    // A follower rejects a keyspace until it has applied its creation.
    cluster.healthy().await?;
    let tenants: Vec<_> =
        keyspaces.into_iter().map(|keyspace| Tenant { cluster: &cluster, keyspace }).collect();
    let usage = measure(&tenants, &cluster.processes(), options).await?;
    puts::ensure_all_have_keys(leader).await?;
    Ok(usage)
}

/// A cluster for each tenant.
pub(super) async fn in_clusters(program: &Program, options: &Options) -> Result<Usage> {
    // One after the other, each would wait for its election timeout.
    let clusters: Vec<Cluster> = thread::scope(|scope| {
        let start = || Cluster::start(program, options.servers.folder()?);
        let threads: Vec<_> = (0..options.count(TENANTS)).map(|_| scope.spawn(start)).collect();
        let joined = threads.into_iter().map(|it| it.join().expect("a startup does not panic"));
        joined.collect::<Result<_>>()
    })?;
    let tenants: Vec<_> =
        clusters.iter().map(|cluster| Tenant { cluster, keyspace: Keyspace::default() }).collect();
    let processes: Vec<u32> = clusters.iter().flat_map(Cluster::processes).collect();
    measure(&tenants, &processes, options).await
}

struct Tenant<'a> {
    cluster: &'a Cluster,
    keyspace: Keyspace,
}

async fn measure(tenants: &[Tenant<'_>], processes: &[u32], options: &Options) -> Result<Usage> {
    let mut destinations = Vec::new();
    for member in 0..MEMBERS {
        for Tenant { cluster, keyspace } in tenants {
            let connection = Connection::open(cluster.address(member)).await?;
            destinations.push(Destination { connection, keyspace: keyspace.clone() });
        }
    }
    let count = u32::try_from(tenants.len())?;
    let run = async |time: Duration| {
        // Even a shrunk run reaches every destination.
        let time = options.time(time).max(Duration::from_millis(100));
        let pace = Pace { rate: Some(count * RATE_EACH), end: End::After(time) };
        puts::run(destinations.clone(), count * CLIENTS_EACH, pace).await
    };
    let cpu = || processes.iter().copied().map(cpu_time).sum::<Result<Duration>>();
    run(WARM_UP).await?;
    let (begin, cpu_before) = (Instant::now(), cpu()?);
    let rate = run(RUN_TIME).await?;
    let cpu_ms = (cpu()? - cpu_before).div_duration_f64(begin.elapsed()) * 1e3;
    let memory_kib = processes.iter().copied().map(proportional_kib).sum::<Result<u64>>()?;
    Ok(Usage { tenants: count, rate, cpu_ms, memory_mib: memory_kib as f64 / 1024.0 })
}

/// The proportional set size. A sum of resident sizes would count the binary once for each process.
fn proportional_kib(process: u32) -> Result<u64> {
    let path = format!("/proc/{process}/smaps_rollup");
    let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    number_after(&text, "Pss:").with_context(|| format!("find Pss in {path}"))
}
