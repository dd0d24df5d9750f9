//! What clients do all at once after a failure, and what those with a lease do all day. The clients have mutual TLS.
//!
//! ```text
//! stored     one member with data   ─▶ resumed watches, new connections, lists, a snapshot, a compaction, small requests
//! in-turn    the same, in order     ─▶ lists, a deletion of all keys, and the compaction after it
//! leases     three members          ─▶ one renewal after the other, also with slow syncs; 2,000 clients that renew
//! locks      three members          ─▶ a free lock is taken, and handed over
//! failover   three members          ─▶ 2,000 clients with a watch and a lease each lose the leader
//! ```
//!
//! Each server runs alone, on new data for each group and round. A measurement fails if a response lacks a key or an event.

mod failover;
mod in_turn;
mod leases;
mod locks;
mod sessions;
mod stored;
mod writer;

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;
use testkit::PATIENCE;
use tokio::time::{sleep, timeout};

use crate::comparison::{Comparison, Limit, Measured};
use crate::deployment::{Deployment, Layout, Links};
use crate::latency::median;
use crate::process::{Program, load_average};
use crate::report::{Report, Table, units};
use crate::servers::Servers;

/// A server that uses little CPU time for so long has finished its background work.
const IDLE: Duration = Duration::from_secs(1);
/// The time between two attempts of a request.
const RETRY: Duration = Duration::from_millis(10);

/// Without TLS between the members, so that three of etcd have enough CPU time for 2,000 clients on a small machine.
const THREE_MEMBERS: Layout = Layout { members: 3, links: Links::ClientTls, has_slow_syncs: false };

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Group {
    /// Resumed watches, new connections, lists, a snapshot and a compaction.
    Stored,
    /// Lists, a deletion and a compaction of keys that were written in a regular order.
    InTurn,
    /// Renewals of leases.
    Leases,
    /// A lock is taken and handed over.
    Locks,
    /// Clients with watches and leases lose their member.
    Failover,
}

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Only these groups, separated by commas
    #[arg(long, value_delimiter = ',')]
    only: Vec<Group>,
    /// Divides all times and all numbers of keys, requests and clients
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    shrink: u32,
    /// Number of repetitions, whose median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

/// One result of one round. Lower is better.
struct Figure {
    what: String,
    value: f64,
    unit: Unit,
    limit: Limit,
}

#[derive(Clone, Copy, Debug)]
enum Unit {
    Count,
    Microseconds,
    Milliseconds,
    KilobytesPerSecond,
}

/// Measures and writes the table to `out` group by group.
///
/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let mut comparison = Comparison {
        reference: options.servers.reference.as_ref(),
        servers: &options.servers.compared,
        report: Report::with_columns(
            out,
            table,
            &["what", "server", "measured", "of the other's"],
        )?,
    };
    for group in Group::value_variants() {
        if options.only.is_empty() || options.only.contains(group) {
            compare(*group, options, &mut comparison).await?;
        }
    }
    let missed = comparison.report.missed();
    options.servers.finish(missed, out)
}

async fn compare(group: Group, options: &Options, comparison: &mut Comparison<'_>) -> Result<()> {
    // For each server, for each round, the same figures in the same order.
    let mut servers: Vec<Vec<Vec<Figure>>> = comparison.subjects().map(|_| Vec::new()).collect();
    for _ in 0..options.rounds {
        for (subject, rounds) in comparison.subjects().zip(&mut servers) {
            let figures = match group {
                Group::Stored => stored::measure(&subject.program, options).await,
                Group::InTurn => in_turn::measure(&subject.program, options).await,
                Group::Leases => leases::measure(&subject.program, options).await,
                Group::Locks => locks::measure(&subject.program, options).await,
                Group::Failover => failover::measure(&subject.program, options).await,
            };
            rounds.push(figures.with_context(|| format!("{group:?}: {}", subject.name))?);
        }
    }
    for (index, Figure { what, unit, limit, .. }) in servers[0][0].iter().enumerate() {
        let measured = servers.iter().map(|rounds| {
            let values = rounds.iter().map(|figures| figures[index].value);
            let value = match unit {
                // A median would hide the leases that one round has lost.
                Unit::Count => values.sum(),
                _ => median(values),
            };
            Measured { value, text: unit.format(value), shown: Some(unit.shown(value)) }
        });
        comparison.add(what, *limit, &measured.collect::<Vec<_>>())?;
    }
    Ok(())
}

impl Options {
    fn sized(&self, count: usize) -> usize {
        count.div_ceil(self.shrink as usize)
    }

    async fn start(&self, program: &Program, layout: Layout) -> Result<Deployment> {
        Deployment::start(program, layout, self.servers.folder()?).await.context("start")
    }

    async fn settle(&self, deployment: &Deployment) -> Result<()> {
        deployment.wait_until_idle(IDLE / self.shrink).await
    }
}

impl Figure {
    fn milliseconds(what: String, time: Duration, limit: Limit) -> Figure {
        Figure { what, value: time.as_secs_f64() * 1e3, unit: Unit::Milliseconds, limit }
    }

    fn microseconds(what: String, time: Duration, limit: Limit) -> Figure {
        Figure { what, value: time.as_secs_f64() * 1e6, unit: Unit::Microseconds, limit }
    }
}

impl Unit {
    /// The text in the manual.
    fn shown(self, value: f64) -> String {
        match self {
            Unit::Count => self.format(value),
            Unit::Microseconds => units::time(value / 1e6),
            Unit::Milliseconds => units::time(value / 1e3),
            Unit::KilobytesPerSecond => units::with_unit(value * 1e3 / units::KIB, " KiB/s"),
        }
    }

    fn format(self, value: f64) -> String {
        match self {
            _ if value.is_nan() => "not measured".to_owned(),
            Unit::Count => format!("{value:.0}"),
            Unit::Microseconds => format!("{value:.0} µs"),
            Unit::Milliseconds => format!("{value:.0} ms"),
            Unit::KilobytesPerSecond => format!("{value:.0} KB/s"),
        }
    }
}

/// On a busy machine, etcd closes new connections, and further elections fail requests.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(
    what: &'static str,
    request: impl Fn() -> F,
) -> Result<T> {
    let begin = Instant::now();
    loop {
        match timeout(PATIENCE, request()).await.context(what)? {
            Err(_) if begin.elapsed() < PATIENCE => sleep(RETRY).await,
            result => return result.context(what),
        }
    }
}

/// The same limit for both engines.
const fn ratio_max(most: f64) -> Limit {
    Limit::OfReference { memory: Some(most), rocksdb: Some(most) }
}
