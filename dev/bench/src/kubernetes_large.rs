//! The store of a very large Kubernetes: pods of 12 KB in scattered order, and as much history.
//!
//! ```text
//! load ─▶ 300 updates/s: quiet, a compaction, a paged list, a snapshot ─▶ the highest rate: 12 KB, 500 B ─▶ with --recovery, more
//! ```
//!
//! Each server runs alone, on new data for each round. Figures are printed as they arrive, and their medians side by side at the end.

mod disturbances;
mod figures;
mod recovery;
mod resource;
mod stages;

use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use tokio::time::{sleep, timeout};
use workload::Pods;

use crate::client::Connection;
use crate::deployment::{Deployment, Layout, Links};
use crate::process::{load_average, process_number};
use crate::report::Table;
use crate::servers::{Servers, Subject};
use crate::thread_times::{Threads, wait_for_rewriting};
use figures::{Figures, Unit};
use resource::Resource;
use stages::Stages;

/// The updates per second during a disturbance.
const RATE: u32 = 300;
/// The small objects, which stand for the leases of nodes.
const LEASES_MAX: usize = 10_000;
const LEASE_BYTES: usize = 500;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// The size of all values on each member: half are live pods, and half are history
    #[arg(long, default_value_t = 1.5, value_parser = positive)]
    gigabytes: f64,
    /// The sizes of the clusters, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u8).range(1..=7))]
    members: Vec<u8>,
    /// Duration of the quiet run, and of each run at the highest rate
    #[arg(long, default_value_t = 10.0, value_parser = positive)]
    seconds: f64,
    /// Number of repetitions, whose median is reported
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Adds two compactions, a kill, an emptied member, a backup and its restore, for all servers but that of --beside
    #[arg(long)]
    recovery: bool,
}

fn positive(text: &str) -> Result<f64> {
    let number = text.parse::<f64>().ok().filter(|number| (0.001..=10_000.0).contains(number));
    number.context("a number from 0.001 to 10000 is expected")
}

/// # Errors
/// A limit is exceeded, data or events are wrong, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let mut figures = Figures::new(out);
    for members in &options.members {
        for subject in (0..options.rounds).flat_map(|_| options.servers.all()) {
            figures.begin(&subject.name, *members)?;
            let measured = measure(options, subject, usize::from(*members), &mut figures).await;
            measured.with_context(|| format!("{}, members: {members}", subject.name))?;
        }
    }
    let missed = figures.summarize(&options.servers, table)?;
    options.servers.finish(missed, out)
}

async fn measure(
    options: &Options,
    subject: &Subject,
    members: usize,
    figures: &mut Figures<'_>,
) -> Result<()> {
    #[expect(clippy::cast_possible_truncation, reason = "at most 10,000 GB")]
    let bytes = (options.gigabytes * 1e9) as usize;
    // etcd's file is twice as large as its values, and the runs at the highest rate add history.
    let quota = format!("--quota-backend-bytes={}", 2 * bytes + (8 << 30));
    let program = subject.program.clone().with_flag(&quota);
    let layout = Layout { members, links: Links::AllTls, has_slow_syncs: false };
    let deployment = Deployment::start(&program, layout, options.servers.folder()?).await?;
    let pods = Resource::new("pods", bytes / 2 / Pods::VALUE_BYTES, Pods::VALUE_BYTES);
    let mut run = Run {
        deployment,
        pods,
        figures,
        period: Duration::from_secs_f64(options.seconds),
        timeout: Duration::from_mins(2).mul_f64(1.0 + options.gigabytes),
        quiet_p99s: None,
    };
    run.load().await.context("load")?;
    run.disturbances().await?;
    run.highest_rates().await.context("the highest rate")?;
    let peak = run.peak_bytes()?;
    run.figures.show("peak memory of a member", peak, Unit::Bytes)?;
    if options.recovery && !options.servers.is_reference(subject) {
        recovery::measure(&mut run, &program).await?;
    }
    Ok(())
}

/// One round of one server.
struct Run<'a, 'out> {
    deployment: Deployment,
    pods: Arc<Resource>,
    figures: &'a mut Figures<'out>,
    /// See `--seconds`.
    period: Duration,
    /// A disturbance that takes longer fails the run.
    timeout: Duration,
    /// Of puts and of events, in seconds.
    quiet_p99s: Option<[f64; 2]>,
}

impl Run<'_, '_> {
    async fn load(&mut self) -> Result<()> {
        let (connection, begin) = (self.connect().await?, Instant::now());
        self.pods.write(&connection, 2 * self.pods.count).await?;
        self.figures.note("load: time", begin.elapsed().as_secs_f64(), Unit::Seconds)?;
        self.settle().await?;
        let bytes = self.directory_bytes();
        self.figures.show("directory with history", bytes, Unit::Bytes)
    }

    async fn disturbances(&mut self) -> Result<()> {
        let period = self.period;
        let quiet = async move {
            sleep(period).await;
            anyhow::Ok(())
        };
        self.beside("quiet", quiet).await?;
        self.compact("compaction").await?;
        let list = disturbances::list(self.deployment.endpoint(0), Arc::clone(&self.pods));
        let rate = self.beside("list", list).await?;
        self.figures.show("list: rate", rate, Unit::BytesPerSecond)?;
        let snapshot = disturbances::snapshot(self.deployment.endpoint(0), self.pods.bytes());
        let time = self.beside("snapshot", snapshot).await?;
        self.figures.show("snapshot: time", time.as_secs_f64(), Unit::Seconds)
    }

    async fn compact(&mut self, name: &str) -> Result<()> {
        let (endpoint, processes) = (self.deployment.endpoint(0), self.deployment.processes());
        let work = disturbances::compact(endpoint, processes, self.period / 2, self.timeout / 2);
        let times = self.beside(name, work).await?;
        for (what, time) in [("the call", times.call), ("with the rewriting", times.whole)] {
            self.figures.note(&format!("{name}: {what}"), time.as_secs_f64(), Unit::Seconds)?;
        }
        let bytes = self.directory_bytes();
        self.figures.note(&format!("{name}: directory afterwards"), bytes, Unit::Bytes)
    }

    /// Updates pods until `work` ends. It runs on another thread, so that it does not delay the client of the updates. The first
    /// call must be the quiet one.
    async fn beside<T: Send + 'static>(
        &mut self,
        name: &str,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (connection, port) = (self.connect().await?, self.deployment.leader_metrics_port()?);
        let watch = self.pods.watch(&connection).await?;
        let (stages, cpu, limit) = (Stages::read(port)?, self.deployment.cpu_time()?, self.timeout);
        let thread =
            std::thread::spawn(move || testkit::block_on(async { timeout(limit, work).await }));
        let updates =
            self.pods.update(&connection, watch, Some(RATE), &|| thread.is_finished()).await;
        let updates = updates.with_context(|| format!("{name}: updates"))?;
        let ended = thread.join().map_err(|_| anyhow!("{name} has panicked"))?;
        let result = ended.unwrap_or_else(|late| Err(late.into())).context(name.to_owned())?;
        let cpu = self.deployment.cpu_time()? - cpu;

        let p99s = [updates.puts.p99_us() / 1e6, updates.events.p99_us() / 1e6];
        for (index, kind) in ["puts", "events"].into_iter().enumerate() {
            let what = format!("{name}: p99 of {kind}");
            self.figures.show(&what, p99s[index], Unit::Seconds)?;
            if let Some(quiet) = self.quiet_p99s {
                let ratio = p99s[index] / quiet[index];
                self.figures.note(&format!("{what} to the quiet one"), ratio, Unit::Slowdown)?;
            }
        }
        self.quiet_p99s.get_or_insert(p99s);
        let longest = updates.puts.max_us() / 1e6;
        self.figures.note(&format!("{name}: longest put"), longest, Unit::Seconds)?;
        self.figures.note(&format!("{name}: CPU time"), cpu.as_secs_f64(), Unit::Seconds)?;
        for (stage, p99) in Stages::read(port)?.p99s_since(&stages) {
            self.figures.note(&format!("{name}: p99 of `{stage}`, at most"), p99, Unit::Seconds)?;
        }
        Ok(result)
    }

    async fn highest_rates(&mut self) -> Result<()> {
        let pods = Arc::clone(&self.pods);
        self.highest_rate("updates of 12 KB", &pods).await?;
        let leases = Resource::new("leases", pods.count.min(LEASES_MAX), LEASE_BYTES);
        leases.write(&self.connect().await?, leases.count).await?;
        self.highest_rate("updates of 500 B", &leases).await
    }

    async fn highest_rate(&mut self, name: &str, resource: &Arc<Resource>) -> Result<()> {
        self.settle().await?;
        let connection = self.connect().await?;
        let (watch, leader) = (resource.watch(&connection).await?, self.deployment.processes()[0]);
        let (threads, cpu) = (Threads::read(leader)?, self.deployment.cpu_time()?);
        let (begin, period) = (Instant::now(), self.period);
        let updates =
            resource.update(&connection, watch, None, &|| begin.elapsed() > period).await?;
        let count = updates.puts.count() as f64;
        let rate = count / begin.elapsed().as_secs_f64();
        let (threads, cpu) =
            (Threads::read(leader)?.since(&threads), self.deployment.cpu_time()? - cpu);

        self.figures.show(&format!("{name}: highest rate"), rate, Unit::PerSecond)?;
        let each = cpu.as_secs_f64() / count;
        self.figures.show(&format!("{name}: CPU time of one"), each, Unit::Seconds)?;
        let Some(busiest) = threads.busiest() else { return Ok(()) };
        for (thread, time) in threads.by_name().into_iter().filter(|it| it.1 > busiest / 100) {
            let what = format!("{name}: CPU time of one on the leader's `{thread}`");
            self.figures.note(&what, time.as_secs_f64() / count, Unit::Seconds)?;
        }
        let what = format!("{name}: bound of the leader's busiest thread");
        self.figures.show(&what, count / busiest.as_secs_f64(), Unit::PerSecond)
    }

    /// A new connection to the leader, which becomes the first member.
    async fn connect(&mut self) -> Result<Connection> {
        self.deployment.find_leader().await?;
        self.deployment.endpoint(0).connect().await
    }

    async fn settle(&self) -> Result<()> {
        let processes = self.deployment.processes();
        wait_for_rewriting(&processes, self.period / 10, self.timeout).await?;
        self.deployment.wait_until_idle(self.period / 10).await
    }

    /// The highest resident memory that a running member has had.
    fn peak_bytes(&self) -> Result<f64> {
        let mut peak_kib = 0_u64;
        for process in self.deployment.processes() {
            peak_kib = peak_kib.max(process_number(process, "status", "VmHWM:")?);
        }
        Ok(peak_kib as f64 * 1024.0)
    }

    /// The mean of the members.
    fn directory_bytes(&self) -> f64 {
        allocated_bytes(self.deployment.directory()) as f64
            / self.deployment.processes().len() as f64
    }
}

/// Ignores errors, because the members delete files meanwhile.
pub(crate) fn allocated_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| allocated_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512 / file.nlink().max(1)),
    }
}
