//! How long a cluster takes no writes while its leader changes.
//!
//! ```text
//! kill -9 the leader ─▶ puts to both others, one each 5 ms ─▶ the first that is acknowledged
//! freeze the leader  ─▶ the same; its connections stay open, as those of a failed machine do
//! transfer           ─▶ puts to all members, one each 2 ms ─▶ the longest time without an acknowledgement
//! ```
//!
//! The clusters of all servers run at the same time, and their leaders change alternately.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::{
    MoveLeaderRequest, MoveLeaderResponse, PutRequest, PutResponse,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};

use crate::client::{Connection, method};
use crate::cluster::{Cluster, Leader, Member, connect};
use crate::process::load_average;
use crate::report::{Report, Row, Table, units};
use crate::servers::{Servers, Subject};

/// The time between two puts after a kill.
const PUT_INTERVAL: Duration = Duration::from_millis(5);
/// The time between two puts around a transfer.
const TRANSFER_PUT_INTERVAL: Duration = Duration::from_millis(2);
/// Puts go on for so long before and after a transfer.
const AROUND_TRANSFER: Duration = Duration::from_millis(200);
/// A cluster that takes no writes for so long fails the run.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The highest acceptable times without writes, in milliseconds.
const KILL_P99_MS: f64 = 1600.0;
const FREEZE_P99_MS: f64 = 2500.0;
const TRANSFER_P99_MS: f64 = 50.0;

type Fault = fn(&mut Cluster, Member);

const FAULTS: [(&str, Fault, f64); 2] = [
    ("the leader is killed", Cluster::kill, KILL_P99_MS),
    ("the leader is frozen", Cluster::freeze, FREEZE_P99_MS),
];

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Number of killed leaders, of frozen ones, and of transfers, for each server
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    times: u32,
}

/// Measures and writes the table to `out` line by line.
///
/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let subjects: Vec<&Subject> = options.servers.all().collect();
    let mut clusters = Vec::new();
    for subject in &subjects {
        let cluster = Cluster::start(&subject.program, options.servers.folder()?);
        clusters.push(cluster.with_context(|| format!("start three members of {}", subject.name))?);
    }
    let mut report = Report::with_columns(
        out,
        table,
        &["milliseconds without a write", "server", "p50", "p99", "longest"],
    )?;
    let mut add = |what: &str, pauses: Vec<Vec<Duration>>, limit: f64| -> Result<()> {
        for (subject, pauses) in subjects.iter().zip(pauses) {
            let limit = (!options.servers.is_reference(subject)).then_some(limit);
            report.add(&row(what, subject, pauses, limit))?;
        }
        Ok(())
    };

    for (what, fault, limit) in FAULTS {
        let mut pauses = vec![Vec::new(); subjects.len()];
        for _ in 0..options.times {
            for (cluster, pauses) in clusters.iter_mut().zip(&mut pauses) {
                pauses.push(after_a_fault(cluster, fault).await.context(what)?);
            }
        }
        add(what, pauses, limit)?;
    }

    let mut pauses = vec![Vec::new(); subjects.len()];
    for _ in 0..options.times {
        for (cluster, pauses) in clusters.iter().zip(&mut pauses) {
            pauses.push(during_a_transfer(cluster).await.context("during a transfer")?);
        }
    }
    add("the leader hands over", pauses, TRANSFER_P99_MS)?;
    let missed = report.missed();
    options.servers.finish(missed, out)
}

fn row(what: &str, subject: &Subject, mut pauses: Vec<Duration>, limit: Option<f64>) -> Row {
    pauses.sort();
    // The smallest pause that is not exceeded by more than this part of all.
    let quantile = |percent: usize| {
        let rank = (pauses.len() * percent).div_ceil(100).max(1);
        pauses[rank - 1].as_secs_f64() * 1e3
    };
    let cells = [quantile(50), quantile(99), quantile(100)].map(|ms| format!("{ms:.0}"));
    let cells = [what.to_owned(), subject.name.clone()].into_iter().chain(cells).collect();
    let shown = |percent: usize| units::time(quantile(percent) / 1e3);
    let row = Row::of(cells)
        .shown_in(&format!("{what}: median pause"), &subject.name, shown(50))
        .shown_in(&format!("{what}: longest pause"), &subject.name, shown(100));
    match limit {
        Some(limit) => row.limited(quantile(99), limit, &format!("p99 ≤ {limit}")),
        None => row,
    }
}

/// Lets the leader fail, and returns the time until a put is acknowledged.
async fn after_a_fault(cluster: &mut Cluster, fault: Fault) -> Result<Duration> {
    let Leader { member: leader, .. } = cluster.healthy().await?;
    let others = connect(cluster, cluster.running().filter(|member| *member != leader)).await?;
    fault(cluster, leader);
    let failed = Instant::now();
    let pause = timeout(WRITE_TIMEOUT, first_put(&others, failed)).await;
    let pause = pause.context("the others take no writes")?;
    cluster.kill(leader);
    cluster.restart(leader)?;
    Ok(pause)
}

/// Sends puts to these members until one is acknowledged, and returns the time since `since`.
pub(crate) async fn first_put(members: &[Connection], since: Instant) -> Duration {
    let mut next = interval(PUT_INTERVAL);
    let mut puts = JoinSet::new();
    loop {
        tokio::select! {
            _ = next.tick() => members.iter().for_each(|member| {
                let member = member.clone();
                puts.spawn(async move { put(&member).await.map(|()| since.elapsed()) });
            }),
            Some(Ok(Ok(elapsed))) = puts.join_next() => return elapsed,
        }
    }
}

async fn put(member: &Connection) -> Result<()> {
    let put = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
    member.call::<PutResponse>(method::PUT, &put).await.map(drop)
}

/// Transfers the leadership, and returns the longest time in which no put was acknowledged.
async fn during_a_transfer(cluster: &Cluster) -> Result<Duration> {
    let Leader { member: leader, ids } = cluster.healthy().await?;
    let members = connect(cluster, cluster.running()).await?;
    let (acknowledged, mut acknowledgements) = mpsc::unbounded_channel();
    let puts = async {
        let mut next = interval(TRANSFER_PUT_INTERVAL);
        let mut puts = JoinSet::new();
        loop {
            next.tick().await;
            for member in members.clone() {
                let acknowledged = acknowledged.clone();
                puts.spawn(async move {
                    // One that fails is not acknowledged, which the pause shows.
                    if put(&member).await.is_ok() {
                        let _ = acknowledged.send(Instant::now());
                    }
                });
            }
        }
    };
    let transfer = async {
        tokio::time::sleep(AROUND_TRANSFER).await;
        let target_id = ids[(leader + 1) % ids.len()];
        let request = MoveLeaderRequest { target_id };
        let moved = members[leader].call::<MoveLeaderResponse>(method::MOVE_LEADER, &request).await;
        tokio::time::sleep(AROUND_TRANSFER).await;
        moved.context("transfer the leadership")
    };
    tokio::select! {
        () = puts => unreachable!("they go on until the transfer has ended"),
        moved = transfer => moved?,
    };
    acknowledgements.close();
    let mut times = Vec::new();
    while let Some(time) = acknowledgements.recv().await {
        times.push(time);
    }
    // The last one: no write at all since then.
    times.push(Instant::now());
    let gaps = times.windows(2).map(|pair| pair[1].saturating_duration_since(pair[0]));
    gaps.max().context("no put was acknowledged")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_quantiles_and_the_limit_of_the_p99() {
        let subject = "m=bin/a".parse().expect("a server");
        let pauses: Vec<Duration> = (1..=30).map(|n| Duration::from_millis(n * 10)).collect();
        let mut table = Vec::new();
        let mut shown = Table::default();
        let mut report = Report::with_columns(&mut table, &mut shown, &["a"]).expect("memory");
        report.add(&row("x", &subject, pauses.clone(), Some(299.0))).expect("memory");
        report.add(&row("x", &subject, pauses, None)).expect("memory");
        assert_eq!(report.missed(), 1);
        let text = String::from_utf8(table).expect("text");
        assert!(text.contains("| x | m | 150 | 300 | 300 | p99 ≤ 299 | **no** |"), "{text}");
    }
}
