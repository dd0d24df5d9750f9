//! MetaStore and etcd in turn under the same loads.
//!
//! ```text
//! for each scenario, round and server:  start ─▶ for each case: prepare, count, run, count ─▶ kill
//! medians of the rounds ─▶ tables of figures ─▶ table of targets ─▶ chart
//! ```
//!
//! [`scenarios`] lists the loads and their targets. Each server runs alone, but shares the machine with the client.

mod chart;
mod counters;
mod scenarios;
mod system_calls;
mod tables;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use workload::{Clients, End, Load, Pace};

use crate::deployment::{Deployment, can_delay_syncs};
use crate::latency::median;
use crate::process::{Program, folder};
use crate::progress::Progress;
use counters::{Counters, Counting};
use scenarios::{Case, Figure, Rate, SCENARIOS, Scenario, Server};

/// Before each measurement, so that it finds connections and memory ready.
const WARM_UP: Duration = Duration::from_millis(300);

/// After a preparation, so that an idle cluster has finished what it has caused.
const SETTLE: Duration = Duration::from_secs(2);

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The binary of MetaStore and its flags
    #[arg(long)]
    pub(crate) server: Program,
    /// The binary of etcd and its flags
    #[arg(long)]
    pub(crate) etcd: Option<Program>,
    /// Only these groups, separated by commas: kubernetes, slow-syncs, one, three, watches
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only the loads at a fixed rate, each with both engines
    #[arg(long)]
    fixed_rates: bool,
    /// Leave out RocksDB, for a binary without it
    #[arg(long)]
    pub(crate) without_rocksdb: bool,
    /// Divides all times and all numbers of keys, requests, clients and watchers
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) shrink: u32,
    /// Number of runs of each load, whose median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Exit with 0 even if a target is missed
    #[arg(long)]
    report_only: bool,
}

/// What one server has done in one case.
#[derive(Clone, Debug)]
struct Measured {
    case: &'static Case,
    server: Server,
    runs: Vec<Run>,
}

/// One round of a case.
#[derive(Clone, Debug, Default)]
struct Run {
    /// Requests, or seconds if the case has none.
    operations: f64,
    rate: Option<f64>,
    p50: Option<Duration>,
    counted: Counters,
    resident_bytes: u64,
}

/// The results of all groups.
#[derive(Default)]
pub(crate) struct Results {
    measured: Vec<Measured>,
}

/// Measures, and writes the tables.
///
/// # Errors
/// A target is missed, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write) -> Result<()> {
    let results = measure(options, &mut Progress::new(options.steps())).await?;
    let (targets, missed) = results.targets();
    writeln!(out, "{}\n{}\n{targets}", results.figures(), results.slow_syncs())?;
    ensure!(missed == 0 || options.report_only, "targets missed: {missed}");
    Ok(())
}

pub(crate) async fn measure(options: &Options, progress: &mut Progress) -> Result<Results> {
    for name in &options.only {
        let is_known = SCENARIOS.iter().any(|known| known.name == name);
        ensure!(is_known, "--only: there is no group {name:?}");
    }
    let mut results = Results::default();
    for (scenario, server) in options.runs() {
        let directory = folder(None)?;
        let deployment =
            Deployment::start(&options.program(server)?, scenario.layout, directory).await;
        let deployment = deployment.with_context(|| format!("start {}", server.name()))?;
        for (index, case) in options.cases(scenario, server).into_iter().enumerate() {
            let what = format!("{}: {}", case.name, server.name());
            progress.next(&what);
            let run = measure_case(&deployment, case, index, options.shrink).await;
            results.add(case, server, run.context(what)?);
        }
    }
    Ok(results)
}

async fn measure_case(
    deployment: &Deployment,
    case: &'static Case,
    index: usize,
    shrink: u32,
) -> Result<Run> {
    let sized = |count: usize| count.div_ceil(shrink as usize);
    let connections = deployment.connect(sized(case.connections)).await?;
    let load = Load {
        workload: case.workload,
        clients: sized(case.clients),
        prefix: format!("/registry/benchmark-{index}/"),
        keys: case.keys.div_ceil(shrink),
        value_bytes: scenarios::VALUE_BYTES,
        watch_streams: sized(case.watch_streams),
        stream_watchers: sized(case.stream_watchers),
        time: Duration::from_hours(1),
    };
    let mut clients = Clients::prepare(&load, &connections).await?;
    let pace = |rate, end| Pace { rate, end };
    let time = case.time / shrink;
    let pace = match case.rate {
        Rate::Idle => None,
        Rate::Fixed(rate) => Some(pace(Some(rate), End::After(time))),
        Rate::Highest => Some(pace(None, End::After(time))),
        Rate::HighestFor(count) => Some(pace(None, End::Requests(count / u64::from(shrink)))),
    };
    match pace {
        Some(pace) => drop(clients.run(Pace { end: End::After(WARM_UP / shrink), ..pace }).await),
        None => tokio::time::sleep(SETTLE / shrink).await,
    }
    let counting = Counting::begin(deployment)?;
    let answers = match pace {
        Some(pace) => Some(clients.run(pace).await.complete()?),
        None => {
            tokio::time::sleep(time).await;
            None
        }
    };
    let counted = counting.end()?;
    Ok(Run {
        operations: answers.as_ref().map_or(time.as_secs_f64(), |it| it.samples.len() as f64),
        rate: answers.as_ref().map(workload::Answers::rate),
        p50: answers.and_then(|answers| answers.percentile(50)),
        counted,
        resident_bytes: deployment.resident_bytes()?,
    })
}

impl Options {
    /// The steps that [`measure`] reports.
    pub(crate) fn steps(&self) -> usize {
        let cases = self.runs().map(|(scenario, server)| self.cases(scenario, server).len());
        cases.sum()
    }

    fn runs(&self) -> impl Iterator<Item = (&'static Scenario, Server)> {
        let scenarios = SCENARIOS.iter().filter(|scenario| self.wants(scenario.name));
        let scenarios = scenarios.filter(|it| !it.layout.has_slow_syncs || can_delay_syncs());
        // The servers alternate, so that a change of the machine's speed affects all of them.
        let rounds = scenarios.flat_map(|scenario| (0..self.rounds).map(move |_| scenario));
        let runs = rounds.flat_map(|scenario| Server::ALL.map(|server| (scenario, server)));
        runs.filter(|(scenario, server)| {
            let is_present = match server {
                Server::Rocks => !self.without_rocksdb,
                Server::Etcd => self.etcd.is_some(),
                Server::Memory | Server::Bare => true,
            };
            is_present && !self.cases(scenario, *server).is_empty()
        })
    }

    fn cases(&self, scenario: &Scenario, server: Server) -> Vec<&'static Case> {
        if !self.fixed_rates {
            return scenario.cases_of(server).collect();
        }

        let is_wanted =
            |case: &&Case| matches!(case.rate, Rate::Fixed(_)) && server != Server::Bare;
        scenario.cases_of(Server::Memory).filter(is_wanted).collect()
    }

    fn wants(&self, group: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == group)
    }

    fn program(&self, server: Server) -> Result<Program> {
        Ok(match server {
            Server::Etcd => self.etcd.clone().context("--etcd is missing")?,
            Server::Memory if self.server.is_rocksdb() => self.server.clone(),
            Server::Memory => self.server.clone().with_flag("--engine=memory"),
            Server::Rocks => self.server.clone().with_flag("--engine=rocksdb"),
            Server::Bare => Program::of(std::env::current_exe()?.with_file_name("bare-grpc")),
        })
    }
}

impl Measured {
    /// The median of the runs that have measured it.
    fn figure(&self, figure: Figure) -> Option<f64> {
        let values: Vec<f64> = self.runs.iter().filter_map(|run| run.figure(figure)).collect();
        (!values.is_empty()).then(|| median(values))
    }
}

impl Run {
    /// `None` if it was not measured. Times are in microseconds, and counts are those of one operation.
    fn figure(&self, figure: Figure) -> Option<f64> {
        let each = |count: u64| count as f64 / self.operations;
        let Counters { cpu, system_calls, context_switches, syncs, allocations, disk_bytes } =
            self.counted;
        match figure {
            Figure::Rate => self.rate,
            Figure::P50 => self.p50.map(|p50| p50.as_secs_f64() * 1e6),
            Figure::Cpu => Some(cpu.as_secs_f64() * 1e6 / self.operations),
            Figure::SystemCalls => system_calls.map(each),
            Figure::ContextSwitches => Some(each(context_switches)),
            Figure::Allocations => allocations.map(each),
            Figure::Syncs => syncs.map(each),
            Figure::DiskBytes => disk_bytes.map(each),
            Figure::Memory => Some(self.resident_bytes as f64 / f64::from(1 << 20)),
        }
    }
}

impl Results {
    fn add(&mut self, case: &'static Case, server: Server, run: Run) {
        match self.measured.iter_mut().find(|it| it.case.name == case.name && it.server == server) {
            Some(measured) => measured.runs.push(run),
            None => self.measured.push(Measured { case, server, runs: vec![run] }),
        }
    }

    /// The results of MetaStore with the memory engine.
    fn ours(&self) -> impl Iterator<Item = &Measured> {
        self.measured.iter().filter(|measured| measured.server == Server::Memory)
    }

    fn of(&self, case: &Case, server: Server) -> Option<&Measured> {
        self.measured.iter().find(|it| it.case.name == case.name && it.server == server)
    }

    /// A figure of a result, divided by that of etcd.
    fn ratio(&self, measured: &Measured, figure: Figure) -> Option<f64> {
        let etcd = self.of(measured.case, Server::Etcd)?.figure(figure)?;
        Some(measured.figure(figure)? / etcd).filter(|ratio| ratio.is_finite())
    }
}

#[test]
fn each_figure_is_the_median_of_the_rounds_of_its_server() {
    let case = SCENARIOS[0].cases_of(Server::Etcd).next().expect("a case");
    let mut results = Results::default();
    for (ours, etcd) in [(9.0, 4.0), (2.0, 1.0), (1.0, 8.0)] {
        results.add(case, Server::Etcd, Run { rate: Some(etcd), ..Run::default() });
        results.add(case, Server::Memory, Run { rate: Some(ours), ..Run::default() });
    }
    let ratios = |figure| results.ours().map(|it| results.ratio(it, figure)).collect::<Vec<_>>();
    assert_eq!((ratios(Figure::Rate), ratios(Figure::P50)), (vec![Some(0.5)], vec![None]));
}
