//! `cargo xtask compat`: runs the comparison with any number of requests.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use compat::run::{Pair, etcd_folder};
use compat::scenario::Scenario;

/// Compares MetaStore with etcd, request by request.
#[derive(Debug, Parser)]
struct Arguments {
    /// The server under test.
    #[arg(long)]
    subject: PathBuf,
    /// The reference server. The default is the etcd that `compat/build` builds.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Number of requests.
    #[arg(long, default_value_t = 20_000)]
    requests: usize,
    /// Seed of the random requests.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The engine of the server under test.
    #[arg(long)]
    engine: Option<String>,
    /// Compare clusters of three members, which get the requests in turn.
    #[arg(long)]
    cluster: bool,
    /// Compare etcd with a keyspace, while others are busy.
    #[arg(long)]
    keyspace: bool,
    /// Run the scenarios as well, which takes half a minute.
    #[arg(long)]
    scenarios: bool,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let checkout = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let etcd = match arguments.etcd {
        Some(etcd) => etcd,
        None => {
            etcd_folder(checkout)?.context("Go is not installed, which builds etcd")?.join("etcd")
        }
    };
    let subject_flags = arguments.engine.map(|engine| format!("--engine={engine}"));
    let pair = Pair {
        etcd,
        subject: arguments.subject,
        subject_flags: subject_flags.into_iter().collect(),
        is_cluster: arguments.cluster,
        is_in_keyspace: arguments.keyspace,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut out = std::io::stdout();
    for scenario in Scenario::ALL.into_iter().filter(|_| arguments.scenarios) {
        let found = runtime.block_on(scenario.run(&pair, None))?;
        writeln!(out, "{scenario}: {} differences", found.len())?;
        for found in &found {
            writeln!(out, "{found}")?;
        }
        if !found.is_empty() {
            return Ok(ExitCode::FAILURE);
        }
    }
    let report = runtime.block_on(pair.run(arguments.requests, arguments.seed))?;
    for (name, count) in &report.explained {
        writeln!(out, "explained {count} times: {name}")?;
    }
    writeln!(out, "{} requests from seed {}", report.requests_count, arguments.seed)?;
    match report.failure {
        None => Ok(ExitCode::SUCCESS),
        Some(failure) => {
            writeln!(out, "{failure}")?;
            Ok(ExitCode::FAILURE)
        }
    }
}
