//! Compares the interfaces of one server: gRPC, the same calls in JSON, and many keys in one request.
//!
//! ```text
//! each round:  gets: gRPC, JSON over HTTP/2, JSON over HTTP/1.1
//!              puts: the same, then batches of 10 and of 100, each by itself and atomic
//! ```
//!
//! Each client has a connection of its own and sends its next request after the answer to the last one. Every ratio compares two runs
//! of one round.

mod clients;
mod http1;

use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::task::JoinSet;
use workload::Values;

use crate::latency::median;
use crate::load::{Data, in_order};
use crate::loaded::Loaded;
use crate::process::{Program, folder, load_average};
use crate::report::{Report, Row, Table, units};
use clients::{Client, Interface};

/// Of the rate of gRPC.
const JSON_RATIO_MIN: f64 = 0.7;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The binary of the server and its flags
    #[arg(long)]
    server: Program,
    /// Clients at the same time
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Duration of each run
    #[arg(long = "seconds", default_value_t = 3.0)]
    seconds: f64,
    /// Number of repetitions, whose median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Folder for the data; the default is that for temporary files
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Exit with 0 even if a limit is missed
    #[arg(long)]
    report_only: bool,
}

/// What each request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Get,
    Put,
    Batch { keys: u64, is_atomic: bool },
}

impl Operation {
    /// The keys in a request.
    fn keys(self) -> u64 {
        match self {
            Operation::Get | Operation::Put => 1,
            Operation::Batch { keys, .. } => keys,
        }
    }
}

/// A line of the table.
struct Workload {
    name: &'static str,
    interface: Interface,
    operation: Operation,
    /// The lowest ratio to the last workload that has none.
    ratio_min: Option<f64>,
}

impl Workload {
    const fn new(
        name: &'static str,
        interface: Interface,
        operation: Operation,
        ratio_min: Option<f64>,
    ) -> Workload {
        Workload { name, interface, operation, ratio_min }
    }

    const fn batch(name: &'static str, keys: u64, is_atomic: bool, ratio_min: f64) -> Workload {
        let operation = Operation::Batch { keys, is_atomic };
        Workload::new(name, Interface::Grpc, operation, Some(ratio_min))
    }
}

const WORKLOADS: [Workload; 10] = [
    Workload::new("gets over gRPC", Interface::Grpc, Operation::Get, None),
    Workload::new(
        "gets in JSON over HTTP/2",
        Interface::JsonOverHttp2,
        Operation::Get,
        Some(JSON_RATIO_MIN),
    ),
    Workload::new(
        "gets in JSON over HTTP/1.1",
        Interface::JsonOverHttp1,
        Operation::Get,
        Some(JSON_RATIO_MIN),
    ),
    Workload::new("puts over gRPC", Interface::Grpc, Operation::Put, None),
    Workload::new(
        "puts in JSON over HTTP/2",
        Interface::JsonOverHttp2,
        Operation::Put,
        Some(JSON_RATIO_MIN),
    ),
    Workload::new(
        "puts in JSON over HTTP/1.1",
        Interface::JsonOverHttp1,
        Operation::Put,
        Some(JSON_RATIO_MIN),
    ),
    Workload::batch("puts in batches of 10", 10, false, 5.0),
    Workload::batch("puts in batches of 100", 100, false, 10.0),
    Workload::batch("puts in atomic batches of 10", 10, true, 5.0),
    Workload::batch("puts in atomic batches of 100", 100, true, 10.0),
];

/// What a run has measured.
#[derive(Clone, Copy, Debug)]
struct Measured {
    /// Keys per second.
    rate: f64,
    /// The processor time of the server for each key.
    server_us: f64,
}

/// Measures and writes the table to `out` line by line.
///
/// # Errors
/// A limit is missed, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let data = Data::new(10_000, 32, Values::like_objects(256));
    let folder = folder(options.dir.as_deref())?;
    let loaded = Loaded::empty(&options.server, folder, data)?;
    loaded.put(loaded.data.keys, in_order).await?;
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let mut round = Vec::new();
        for workload in &WORKLOADS {
            let measured = measure(&loaded, options, workload).await;
            round.push(measured.context(workload.name)?);
        }
        rounds.push(round);
    }

    let mut report = Report::with_columns(out, table, &["what", "keys/s", "server", "ratio"])?;
    let mut reference = 0;
    for (index, workload) in WORKLOADS.iter().enumerate() {
        let median_of = |value: &dyn Fn(&Vec<Measured>) -> f64| median(rounds.iter().map(value));
        let rate = median_of(&|round| round[index].rate);
        let server_us = median_of(&|round| round[index].server_us);
        if workload.ratio_min.is_none() {
            reference = index;
        }
        let ratio = median_of(&|round| round[index].rate / round[reference].rate);
        report.add(&row(workload, Measured { rate, server_us }, ratio))?;
    }
    let missed = report.missed();
    writeln!(out, "\nload average after: {}", load_average())?;
    ensure!(missed == 0 || options.report_only, "limits missed: {missed}");
    Ok(())
}

fn row(workload: &Workload, measured: Measured, ratio: f64) -> Row {
    let (name, Measured { rate, server_us }) = (workload.name, measured);
    let compared = workload.ratio_min.map_or_else(String::new, |_| format!("{ratio:.2}×"));
    let mut row = Row::of(vec![
        name.to_owned(),
        format!("{rate:.0}"),
        format!("{server_us:.1} µs"),
        compared,
    ]);
    if !matches!(workload.interface, Interface::JsonOverHttp1) {
        row = row
            .shown_in(name, "keys", units::rate(rate))
            .shown_in(name, "ratio to gRPC", units::ratio(ratio))
            .shown_in(name, "CPU time per key", units::time(server_us / 1e6));
    }
    match workload.ratio_min {
        Some(least) => row.at_least(ratio, least, &format!("≥ {least}×")),
        None => row,
    }
}

async fn measure(loaded: &Loaded, options: &Options, workload: &Workload) -> Result<Measured> {
    let mut clients = Vec::new();
    for _ in 0..options.clients {
        clients.push(Client::open(workload.interface, loaded.server.address).await?);
    }
    let (begin, busy) = (Instant::now(), loaded.server.processor_time()?);
    let end = begin + Duration::try_from_secs_f64(options.seconds)?;
    let mut running = JoinSet::new();
    for (number, mut client) in (0..).zip(clients) {
        let (data, operation) = (loaded.data.clone(), workload.operation);
        // The clients begin at different keys, and each goes over all of them.
        let mut next = number * data.keys / u64::from(options.clients);
        running.spawn(async move {
            let mut requests = 0_u32;
            while Instant::now() < end {
                client.send(operation, &data, next).await?;
                next += operation.keys();
                requests += 1;
            }
            anyhow::Ok(requests)
        });
    }
    let mut requests = 0.0;
    while let Some(ended) = running.join_next().await {
        requests += f64::from(ended??);
    }
    let lasted = begin.elapsed().as_secs_f64();
    let busy = loaded.server.processor_time()?.saturating_sub(busy);
    let keys = requests * f64::from(u32::try_from(workload.operation.keys())?);
    Ok(Measured { rate: keys / lasted, server_us: busy.as_secs_f64() * 1e6 / keys })
}
