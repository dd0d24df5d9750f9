//! Measures several servers alternately in one run, and compares them with a reference.
//!
//! ```text
//! for each server:  1 M keys ─▶ bytes written, memory, restarts
//!                   1 M overwrites of 10,000 keys ─▶ bytes written
//! then alternately: A B C A B C …   counts, lists, new watchers
//!                   A B C A B C …   p99 of puts at a fixed rate, alone and during a compaction, a list
//!                                   of 500 MB, a snapshot
//! ```
//!
//! A server is `NAME=COMMAND`; `--beside` is the reference. The servers with a million keys run at the same time for
//! all measurements but the overwrites, which use new servers.
//!
//! ```text
//! bench beside --server memory=bin/metastore --server 'rocksdb=bin/metastore --engine=rocksdb' \
//!     --beside etcd=compat/bin/etcd
//! ```
//!
//! What it does not do: it does not measure the throughput of puts and gets; `bench compare` does. Unary lists and leases
//! are in `bench clients`.

mod footprint;
mod lists;
mod overwrites;
mod steady;
mod watchers;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result};
use workload::Values;

use crate::comparison::Comparison;
use crate::load::Data;
use crate::loaded::{Loaded, Pace};
use crate::process::load_average;
use crate::report::{Report, Table};
use crate::servers::{Servers, Subject};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Group {
    /// Bytes written, memory and restart with a million keys.
    Footprint,
    /// Bytes written by overwrites of few keys.
    Overwrites,
    /// Counts and lists.
    Lists,
    Watchers,
    /// Puts at a fixed rate during a compaction, a list and a snapshot.
    Steady,
}

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Only these groups, separated by commas
    #[arg(long, value_delimiter = ',')]
    only: Vec<Group>,
    /// Divides all numbers of keys and watchers
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    shrink: u64,
    /// Duration of each run of puts
    #[arg(long = "seconds", default_value = "4", value_parser = seconds)]
    lasting: Duration,
    /// Puts per second when their latency is measured
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// Number of repetitions, whose median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds between the last put and the measurement of the memory, and the limit of waiting for
    /// background writes
    #[arg(long, default_value = "30", value_parser = seconds)]
    settle: Duration,
    /// Use incompressible values instead of values like real objects
    #[arg(long)]
    incompressible: bool,
}

fn seconds(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}

impl Options {
    fn wants(&self, group: Group) -> bool {
        self.only.is_empty() || self.only.contains(&group)
    }

    /// Divides a number by `shrink`.
    fn sized(&self, count: u64) -> u64 {
        count.div_ceil(self.shrink)
    }

    fn pace(&self) -> Pace {
        Pace { rate: self.rate, lasting: self.lasting }
    }

    /// Data with keys of 64 bytes.
    fn data(&self, keys: u64, value_bytes: usize) -> Data {
        let values = match self.incompressible {
            true => Values::incompressible(value_bytes),
            false => Values::like_objects(value_bytes),
        };
        Data::new(keys, 64, values)
    }

    /// Starts a server without data.
    fn start(&self, subject: &Subject, data: Data) -> Result<Loaded> {
        Loaded::empty(&subject.program, self.servers.folder()?, data)
            .with_context(|| format!("start {}", subject.name))
    }
}

/// Measures and writes the table to `out` line by line.
///
/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let columns = ["what", "server", "measured", "of the other's"];
    let mut comparison = Comparison {
        reference: options.servers.reference.as_ref(),
        servers: &options.servers.compared,
        report: Report::with_columns(out, table, &columns)?,
    };
    if options.wants(Group::Overwrites) {
        overwrites::measure(options, &mut comparison).await.context("overwrites")?;
    }
    let others = [Group::Footprint, Group::Lists, Group::Watchers, Group::Steady];
    if others.into_iter().any(|group| options.wants(group)) {
        measure_loaded(options, &mut comparison).await?;
    }
    let missed = comparison.report.missed();
    options.servers.finish(missed, out)
}

/// The measurements with a million keys.
async fn measure_loaded(options: &Options, comparison: &mut Comparison<'_>) -> Result<()> {
    let loaded = footprint::load_and_measure(options, comparison).await.context("footprint")?;
    if options.wants(Group::Lists) {
        lists::measure(&loaded, options, comparison).await.context("lists")?;
    }
    if options.wants(Group::Watchers) {
        watchers::measure(&loaded, options, comparison).await.context("watchers")?;
    }
    if options.wants(Group::Steady) {
        steady::measure(&loaded, options, comparison).await.context("steady puts")?;
    }
    Ok(())
}
