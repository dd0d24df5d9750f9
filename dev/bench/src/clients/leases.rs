//! What renewals of leases cost on three members without data.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb as pb;
use tokio::task::JoinSet;

use super::sessions::{CLIENTS, Sessions};
use super::{Figure, Options, THREE_MEMBERS, Unit, ratio_max};
use crate::client::{Connection, method};
use crate::comparison::Limit;
use crate::deployment::{Deployment, Layout, can_delay_syncs};
use crate::process::{Program, disk_written_bytes};

/// The renewals of each client that are measured.
const RENEWALS_EACH: usize = 4;
const DISK_KB_PER_S_MAX: f64 = 100.0;

/// The leases of the client that renews one after the other.
const LEASES: usize = 500;
/// Longer than their renewals take.
const TTL_S: i64 = 120;

pub(super) async fn measure(program: &Program, options: &Options) -> Result<Vec<Figure>> {
    let deployment = options.start(program, THREE_MEMBERS).await?;
    let mut figures = one_by_one(&deployment, "", options).await?;
    let many = many_clients(&deployment, options).await?;
    drop(deployment);
    if can_delay_syncs() {
        let slow = options.start(program, Layout { has_slow_syncs: true, ..THREE_MEMBERS }).await?;
        figures.extend(one_by_one(&slow, ", with slow syncs", options).await?);
    }
    figures.extend(many);
    Ok(figures)
}

/// Each renewal is a call of its own for another lease, like `KeepAliveOnce` of etcd's client.
async fn one_by_one(
    deployment: &Deployment,
    suffix: &str,
    options: &Options,
) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (connection, member) in
        deployment.connect(2).await?.iter().zip(["the leader", "a follower"])
    {
        let grants = vec![pb::LeaseGrantRequest { ttl: TTL_S, id: 0 }; options.sized(LEASES)];
        let leases: Vec<pb::LeaseGrantResponse> =
            call_all(connection, method::LEASE_GRANT, grants).await?;
        for renewals in ["first renewals", "later renewals"] {
            options.settle(deployment).await?;
            let what = format!("{renewals} one after the other at {member}{suffix}");
            let each = renew_each(connection, &leases).await?;
            figures.push(Figure::microseconds(what, each, ratio_max(1.0)));
        }
        // They would expire during a later measurement.
        let revokes = leases.iter().map(|lease| pb::LeaseRevokeRequest { id: lease.id }).collect();
        call_all::<_, pb::LeaseRevokeResponse>(connection, method::LEASE_REVOKE, revokes).await?;
    }
    Ok(figures)
}

/// Returns the mean time of a renewal.
async fn renew_each(
    connection: &Connection,
    leases: &[pb::LeaseGrantResponse],
) -> Result<Duration> {
    let begin = Instant::now();
    for lease in leases {
        let request = pb::LeaseKeepAliveRequest { id: lease.id };
        let renewed: pb::LeaseKeepAliveResponse =
            connection.call(method::LEASE_KEEP_ALIVE, &request).await?;
        ensure!(renewed.ttl == TTL_S, "a renewed lease has a TTL of {} s", renewed.ttl);
    }
    Ok(begin.elapsed() / u32::try_from(leases.len())?)
}

async fn call_all<M: workload::Wire, R: workload::Wire>(
    connection: &Connection,
    method: &'static str,
    requests: Vec<M>,
) -> Result<Vec<R>> {
    let mut calls = JoinSet::new();
    for request in requests {
        let connection = connection.clone();
        calls.spawn(async move { connection.call(method, &request).await });
    }
    calls.join_all().await.into_iter().collect()
}

async fn many_clients(deployment: &Deployment, options: &Options) -> Result<Vec<Figure>> {
    let clients = options.sized(CLIENTS);
    let mut sessions = Sessions::start(deployment, None, options).await?;
    let mut renew = async |count| {
        let end = sessions.tally().renewals + count;
        let tally = sessions.wait_for("renewals", |it| it.renewals >= end || it.lost > 0).await?;
        ensure!(tally.lost == 0, "a lease was lost");
        Ok(())
    };
    renew(clients).await?;
    // Otherwise the disk would count what the grants have left in the page cache.
    deployment.sync_file_system()?;
    let written_before = disk_written_bytes(deployment.directory())?;
    let (begin, cpu_before) = (Instant::now(), deployment.cpu_time()?);
    renew(clients * RENEWALS_EACH).await?;
    let (time, cpu) = (begin.elapsed(), deployment.cpu_time()? - cpu_before);
    let written = disk_written_bytes(deployment.directory())?.zip(written_before);
    let written_kb = written.map_or(f64::NAN, |(after, before)| (after - before) as f64 / 1e3);
    let what = format!("{clients} clients renew a lease each");
    let cpu_each = cpu / u32::try_from(clients * RENEWALS_EACH)?;
    Ok(vec![
        Figure::microseconds(format!("{what}: CPU time per renewal"), cpu_each, ratio_max(0.6)),
        Figure {
            what: format!("{what}: disk writes of a member"),
            value: written_kb / time.as_secs_f64() / THREE_MEMBERS.members as f64,
            unit: Unit::KilobytesPerSecond,
            limit: Limit::AtMost(DISK_KB_PER_S_MAX),
        },
    ])
}
