//! Checks that three members in small containers do not grow under a constant load.
//!
//! ```text
//! first half: caches and logs fill      third quarter: the peaks ≈ last quarter: the peaks
//! ```
//!
//! The members have mutual TLS, users and scheduled backups, and otherwise their default settings.

mod load;

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testkit::metrics::metric;
use testkit::{Member, Setup};
use tokio::time::{MissedTickBehavior, interval};

use super::cgroup::Parent;
use super::members::entering_cgroup;
use super::{CLUSTER_MIB, cores, until_signal};
use crate::deployment::{Deployment, Layout, Links};
use crate::kubernetes_large::allocated_bytes;
use crate::process::{folder, process_number};
use load::Load;

const LAYOUT: Layout = Layout { members: 3, links: Links::AllTls, has_slow_syncs: false };
const CORES: u16 = 32;
/// A follower keeps 1 GiB of log by default. At this pace, that is full after 20 minutes.
const ROUND: Duration = Duration::from_secs(1);

/// Each resource, and by how much its peak may grow besides a twentieth.
const RESOURCES: [(&str, u64); 4] =
    [("memory, MiB", 4), ("open files", 4), ("threads", 2), ("data directory, MiB", 16)];

/// Of each of the [`RESOURCES`] of one member.
type Usage = [u64; RESOURCES.len()];

#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// The binary of MetaStore
    #[arg(long)]
    server: PathBuf,
    /// In a much shorter run, the caches and the log are still growing
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Folder for the data; it must be on a disk, because files in a tmpfs count as memory
    #[arg(long)]
    dir: Option<PathBuf>,
}

pub(crate) async fn run(options: &Options, out: &mut dyn Write) -> Result<()> {
    until_signal(soak(options, out)).await
}

async fn soak(options: &Options, out: &mut dyn Write) -> Result<()> {
    let parent = Parent::open()?;
    let create = |index| parent.create(&format!("soak-{index}"), usize::from(CLUSTER_MIB) << 20);
    let cgroups = (0..LAYOUT.members).map(create).collect::<Result<Vec<_>>>()?;

    let directory = folder(options.dir.as_deref())?;
    let binary = options.server.canonicalize().context("find the server")?;
    let setup = Setup::of(binary).folder(directory.path());
    let setup = setup.flags(["--backup-store=backups", "--backup-interval=5m", "--backup-keep=2"]);
    let setup = entering_cgroup(setup, &cores::command_prefix(CORES)?);
    let enter =
        |it: Setup, index: usize| it.envs([("CGROUP_PROCS", cgroups[index].processes_file())]);

    let mut deployment = Deployment::start_with(setup, LAYOUT, directory, enter).await?;
    let mut load = Load::start(&deployment).await?;
    let quarter = options.minutes * Duration::from_secs(15);

    writeln!(out, "| quarter | member | {} |", RESOURCES.map(|(name, _)| name).join(" | "))?;
    writeln!(out, "|---|---|{}", "---|".repeat(RESOURCES.len()))?;
    let mut quarters = Vec::new();
    for number in 1..=4 {
        let peaks = measure_peaks(&mut deployment, &mut load, quarter).await?;
        for (member, peak) in peaks.iter().enumerate() {
            writeln!(
                out,
                "| {number} | {member} | {} |",
                peak.map(|it| it.to_string()).join(" | ")
            )?;
        }
        quarters.push(peaks);
    }

    writeln!(out, "\n{load}")?;
    let sum = |name| deployment.metrics_ports().map(|port| metric(port, name)).sum::<f64>();
    let bad_backups = sum("metastore_backups_failing") + sum("metastore_backups_overdue");
    ensure!(bad_backups == 0.0, "backups fail, or are overdue");

    quarters[2].iter().zip(&quarters[3]).try_for_each(|(third, last)| check_growth(third, last))
}

async fn measure_peaks(
    deployment: &mut Deployment,
    load: &mut Load,
    time: Duration,
) -> Result<Vec<Usage>> {
    let end = Instant::now() + time;
    let mut rounds = interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut peaks = vec![Usage::default(); LAYOUT.members];
    while Instant::now() < end {
        rounds.tick().await;
        load.run_round(deployment).await?;

        for (peak, member) in peaks.iter_mut().zip(deployment.members_mut()) {
            let now =
                usage(member).with_context(|| format!("a member has ended:\n{}", member.log()))?;
            *peak = std::array::from_fn(|index| peak[index].max(now[index]));
        }
    }

    Ok(peaks)
}

fn usage(member: &Member) -> Result<Usage> {
    let process = member.process().id();

    Ok([
        process_number(process, "status", "RssAnon:")? >> 10,
        fs::read_dir(format!("/proc/{process}/fd"))?.count() as u64,
        process_number(process, "status", "Threads:")?,
        allocated_bytes(&member.data_dir()) >> 20,
    ])
}

fn check_growth(earlier: &Usage, later: &Usage) -> Result<()> {
    for ((name, slack), (earlier, later)) in RESOURCES.iter().zip(earlier.iter().zip(later)) {
        ensure!(*later <= earlier + earlier / 20 + slack, "{name}: {earlier} have become {later}");
    }

    Ok(())
}

#[test]
fn the_growth_of_each_resource_is_found() {
    check_growth(&[100; 4], &[105; 4]).expect("that is noise");

    for (index, (name, _)) in RESOURCES.iter().enumerate() {
        let mut later = [100; 4];
        later[index] = 125;

        assert!(check_growth(&[100; 4], &later).expect_err(name).to_string().starts_with(name));
    }
}
