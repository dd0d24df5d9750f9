//! Searches for a sequence of legal steps that gets a member killed in a real memory cgroup.
//!
//! ```text
//! a random shape ─▶ fill until refused ─▶ random steps ─▶ delete all, compact ─▶ a put succeeds
//! ```
//!
//! A seed fixes the shape and the steps, but not the timing.
//!
//! ```text
//! bench memory-search --server bin/metastore --first-seed 1000 --minutes 60
//! ```

mod shape;
mod store;

use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use testkit::Setup;
use tokio::time::sleep;

use super::cgroup::Parent;
use super::members::{Folders, Members, entering_cgroup};
use super::retrying::Target;
use super::until_signal;
use shape::{Shape, Step};
use store::Store;

/// How long a client retries a refused request.
const PATIENCE: Duration = Duration::from_secs(30);
/// A member may return to ten million changes, on a busy machine.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(600);
/// A member follows a new limit within this time.
const NEW_LIMIT_DELAY: Duration = Duration::from_secs(2);
/// A lowered limit is this far above the anonymous memory: the kernel needs some for the process.
const HEADROOM_BYTES: usize = 16 << 20;

#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// The binary of MetaStore, with both engines
    #[arg(long)]
    server: PathBuf,
    #[arg(long, default_value_t = 0)]
    first_seed: u64,
    /// The number of seeds
    #[arg(long, default_value_t = 1, conflicts_with = "minutes")]
    seeds: u64,
    /// Begin further seeds for so long
    #[arg(long)]
    minutes: Option<u16>,
    /// The first limit of the members, in place of the one that the seed chooses
    #[arg(long)]
    mib: Option<u16>,
    /// Keep the logs of the members in this folder
    #[arg(long)]
    logs: Option<PathBuf>,
    /// Folder for the data; it must be on a disk, because files in a tmpfs count as memory
    #[arg(long)]
    dir: Option<PathBuf>,
}

pub(crate) async fn run(options: &Options, out: &mut dyn Write) -> Result<()> {
    until_signal(run_seeds(options, out)).await
}

async fn run_seeds(options: &Options, out: &mut dyn Write) -> Result<()> {
    let parent = Parent::open()?;
    let begun = Instant::now();
    let goes_on = |count: &u64| match options.minutes {
        Some(minutes) => begun.elapsed() < Duration::from_secs(60) * minutes.into(),
        None => *count < options.seeds,
    };

    let mut failed = Vec::new();
    for seed in (0..).take_while(goes_on).map(|count| options.first_seed.wrapping_add(count)) {
        if let Err(error) = run_seed(seed, options, &parent, out).await {
            writeln!(out, "seed {seed} fails: {error:#}")?;
            failed.push(seed);
        }
    }

    ensure!(failed.is_empty(), "these seeds fail: {failed:?}");
    Ok(())
}

async fn run_seed(
    seed: u64,
    options: &Options,
    parent: &Parent,
    out: &mut dyn Write,
) -> Result<()> {
    let begun = Instant::now();
    let mut rng = Rng::with_seed(seed);
    let mut shape = Shape::choose(&mut rng);
    shape.container.mib = options.mib.unwrap_or(shape.container.mib);
    writeln!(out, "seed {seed}: {shape}")?;

    let server = &options.server;
    let server = server.canonicalize().with_context(|| format!("find {}", server.display()))?;
    let setup = Setup::of(server).flags(shape.is_in_memory.then_some("--engine=memory"));
    let setup = entering_cgroup(setup, "");
    let folders = Folders { data: options.dir.as_deref(), logs: options.logs.as_deref() };
    let name = format!("seed-{seed}");
    let mut members = Members::spawn_with(setup, &name, shape.container, folders, parent)?;
    members.wait_until_ready().await?;

    let target = Target::new(members.addresses(), PATIENCE);
    let store = Store::create(&target, shape).await?;
    let mut search = Search { members, store, limit_bytes: shape.container.bytes() };

    for step in shape.steps(&mut rng) {
        let result = search.take(step).await;
        // The end of a member explains what its clients have met.
        search.members.sample().and(result).with_context(|| format!("{step:?}"))?;

        let used_mib = search.members.used_bytes()? >> 20;
        let seconds = begun.elapsed().as_secs();
        let keys = search.store.count().await?;
        let limit_mib = search.limit_bytes >> 20;
        let peak_mib = search.members.take_peak_bytes() >> 20;
        let memory = format!("{used_mib} of {limit_mib} MiB, {peak_mib} at the peak");
        writeln!(out, "  {seconds:3} s  {step:?}: {keys} keys, {memory}")?;
    }

    ensure!(search.members.kills()? == 0, "the kernel has killed a member");
    Ok(writeln!(out, "seed {seed} passes")?)
}

struct Search<'a> {
    members: Members,
    store: Store<'a>,
    limit_bytes: usize,
}

impl Search<'_> {
    async fn take(&mut self, step: Step) -> Result<()> {
        let Search { members, store, .. } = self;
        match step {
            Step::Fill => watching(members, store.fill()).await,
            Step::Delete(deletion) => watching(members, store.delete(deletion)).await,
            Step::Compact => watching(members, store.compact()).await,
            Step::Revoke => watching(members, store.revoke()).await,
            Step::Read => watching(members, store.read()).await,
            Step::Recover => watching(members, store.recover()).await,
            Step::Restart { member } => {
                members.kill(member);
                self.start(member).await
            }
            Step::ChurnWithout { member } => {
                members.kill(member);
                store.through = member + 1;
                watching(members, store.churn()).await?;
                self.start(member).await
            }
            Step::AddMemory { mib } => self.set_limit(self.limit_bytes + (mib << 20)).await,
            Step::TakeMemory => {
                let used_bytes = usize::try_from(members.used_bytes()?)?;
                let lowest_bytes = used_bytes + store.leased_bytes().await? + HEADROOM_BYTES;
                let wanted_bytes = lowest_bytes.max(self.limit_bytes / 3 * 2);
                self.set_limit(wanted_bytes.min(self.limit_bytes)).await
            }
        }
    }

    async fn start(&mut self, member: usize) -> Result<()> {
        self.members.start(member)?;
        self.members.wait_until_ready_within(CATCH_UP_TIME_MAX).await?;

        // A linearizable read waits until the member has caught up.
        self.store.through = member;
        watching(&mut self.members, self.store.count()).await.map(drop)
    }

    async fn set_limit(&mut self, limit_bytes: usize) -> Result<()> {
        self.limit_bytes = limit_bytes;
        self.members.set_limit(limit_bytes)?;
        sleep(NEW_LIMIT_DELAY).await;
        Ok(())
    }
}

/// Runs `work` until it ends, or a member does.
async fn watching<T>(members: &mut Members, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        result = Box::pin(work) => result,
        error = members.monitor() => Err(error),
    }
}
