//! What grows with the number of keys: the memory of a member, its restart, and the time in which another one joins.
//!
//! ```text
//! load ─▶ stop, start ─▶ random gets and puts ─▶ kill, start ─▶ a learner joins under puts ─▶ equal hashes
//! ```
//!
//! There is no quota, and no step has a timeout. Memory is the resident memory of the whole process. The kernel's file cache does
//! not count, and is neither limited nor emptied.

mod join;
mod keys;
mod member;
mod traffic;

use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::value_parser;
use metastore_proto::etcdserverpb::RangeResponse;

use crate::client::method;
use crate::process::{Program, folder};
use crate::progress::Progress;
use crate::report::{Report, Row, Table, units};
use keys::Keys;
use member::Member;
use traffic::{Requests, Traffic};

/// The targets apply from this size on. With fewer keys, the fixed costs of a member hide those of its keys.
const TARGET_KEYS: u64 = 50_000_000;
const KEY_MEMORY_BYTES_MAX: f64 = 80.0;
/// Shares of the time to load the keys.
const RESTART_PERCENT_MAX: f64 = 1.0;
const JOIN_PERCENT_MAX: f64 = 5.0;
/// The load reports its progress after so many keys.
const PROGRESS_KEYS: u64 = 2_000_000;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The binary of the server and its flags
    #[arg(long)]
    server: Program,
    #[command(flatten)]
    shape: keys::Shape,
    /// Loads the keys in transactions of this size. 1 means plain puts
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=128))]
    puts_per_txn: u64,
    /// Random gets whose CPU time is measured, and as many puts
    #[arg(long, default_value_t = 500_000, value_parser = value_parser!(u64).range(1..))]
    requests: u64,
    /// Puts per second while a member joins
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// The --max-memory-bytes of each member in MiB, and the target for its peak memory
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    limit_mib: Option<u32>,
    /// Seconds to wait at most for the end of background work, before memory or CPU time is measured
    #[arg(long, default_value_t = 60)]
    settle: u64,
    /// Directory for the data; the default is that for temporary files
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Saves the logs of both members in this file
    #[arg(long)]
    log: Option<PathBuf>,
    /// Exit with 0 even if a target is missed
    #[arg(long)]
    report_only: bool,
}

/// Measures, and writes the table to `out` line by line.
///
/// # Errors
/// A target is missed, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    let folder = folder(options.dir.as_deref())?;
    let mut program = options.server.clone().with_flag("--quota-backend-bytes=-1");
    if let Some(mib) = options.limit_mib {
        program = program.with_flag(&format!("--max-memory-bytes={}", u64::from(mib) << 20));
    }
    let [mut first, mut second] = Member::pair(&program, folder.path());
    let (shape, loading) = (options.shape, Requests::Load { puts_per_txn: options.puts_per_txn });
    writeln!(out, "{program}\n{shape}\n{}\n", loading.description())?;
    let (keys, report) = (Keys::new(shape), Report::new(out, table)?);
    let mut scale = Scale { options, keys, report, load_time: Duration::ZERO };
    let measured = scale.measure(&mut first, &mut second).await;
    if let Some(path) = &options.log {
        let logs = first.log(usize::MAX) + &second.log(usize::MAX);
        std::fs::write(path, logs).with_context(|| format!("write {}", path.display()))?;
    }
    measured.with_context(|| format!("the run has failed\n{}{}", first.log(20), second.log(20)))?;
    let missed = scale.report.missed();
    ensure!(missed == 0 || options.report_only, "targets missed: {missed}");
    Ok(())
}

struct Scale<'a> {
    options: &'a Options,
    keys: Keys,
    report: Report<'a>,
    load_time: Duration,
}

/// Whether the manual has a measurement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manual {
    Shows,
    Omits,
}

impl Scale<'_> {
    async fn measure(&mut self, first: &mut Member, second: &mut Member) -> Result<()> {
        first.start().await?;
        self.load(first).await.context("load the keys")?;
        self.memory(first, "after loading", Manual::Shows).await?;
        let bytes = first.disk_bytes();
        self.add("data directory", format!("{} MB", bytes / 1_000_000), units::size(bytes as f64))?;

        let hash = first.hash(0).await?;
        let begin = Instant::now();
        first.stop().await?;
        let seconds = begin.elapsed().as_secs_f64();
        self.add("shutdown", format!("{seconds:.2} s"), units::time(seconds))?;
        self.share("restart", first.start().await?, RESTART_PERCENT_MAX)?;
        self.memory(first, "after the restart", Manual::Shows).await?;
        ensure!(first.hash(0).await? == hash, "the restart has changed the hash");

        self.cpu_time(first, Requests::Gets, "get").await?;
        self.cpu_time(first, Requests::Puts, "put").await?;
        self.memory(first, "after the gets and puts", Manual::Omits).await?;
        let hash = first.hash(0).await?;
        first.kill();
        self.share("restart after a kill", first.start().await?, RESTART_PERCENT_MAX)?;
        ensure!(first.hash(0).await? == hash, "the kill has changed the hash");
        self.join(first, second).await.context("add a member")
    }

    async fn load(&mut self, member: &Member) -> Result<()> {
        let (count, puts_per_txn) = (self.keys.count(), self.options.puts_per_txn);
        let traffic = Traffic::new(&self.keys, Requests::Load { puts_per_txn });
        let (requests, step) = (count.div_ceil(puts_per_txn), PROGRESS_KEYS.div_ceil(puts_per_txn));
        let mut progress = Progress::new(usize::try_from(requests.div_ceil(step))?);
        let begin = Instant::now();
        for first in (0..requests).step_by(usize::try_from(step)?) {
            let mib = member.resident_bytes()? >> 20;
            progress.next(&format!("{} keys are loaded, in {mib} MiB", first * puts_per_txn));
            traffic.send(member.address(), first..requests.min(first + step), None).await?;
        }
        self.load_time = begin.elapsed();
        drop(progress);
        let seconds = self.load_time.as_secs_f64();
        let (rate, rejections) = (count as f64 / seconds, traffic.rejections());
        let text = format!("{seconds:.1} s, {rate:.0} keys/s{rejections}");
        let shown = format!("{} at {}{rejections}", units::time(seconds), units::rate(rate));
        self.add(&format!("loading {count} keys"), text, shown)
    }

    async fn cpu_time(&mut self, member: &Member, requests: Requests, name: &str) -> Result<()> {
        let (traffic, count) = (Traffic::new(&self.keys, requests), self.options.requests);
        let (begin, before) = (Instant::now(), member.cpu_time()?);
        traffic.send(member.address(), 0..count, None).await?;
        let each_us = (member.cpu_time()? - before).as_secs_f64() * 1e6 / count as f64;
        let rate = count as f64 / begin.elapsed().as_secs_f64();
        let text = format!("{each_us:.1} µs, at {rate:.0}/s{}", traffic.rejections());
        let shown = format!("{} at {}", units::time(each_us / 1e6), units::rate(rate));
        self.add(
            &format!("CPU time of a random {name}"),
            text,
            shown + traffic.rejections().as_str(),
        )
    }

    async fn join(&mut self, leader: &Member, new: &mut Member) -> Result<()> {
        let (puts, rate) = (Traffic::new(&self.keys, Requests::Puts), self.options.rate);
        let id = join::add_learner(leader, new).await?;
        let begin = Instant::now();
        tokio::select! {
            failed = puts.send(leader.address(), self.options.requests..u64::MAX, Some(rate)) => failed?,
            joined = join::catch_up(leader, new) => joined?,
        }
        let took = begin.elapsed();
        self.share(&format!("join under {rate} puts/s"), took, JOIN_PERCENT_MAX)?;
        let reached = puts.completed() as f64 / took.as_secs_f64();
        let text = format!("{reached:.0}/s, longest {:.0?}{}", puts.longest(), puts.rejections());
        let row = Row::plain("puts during the join", text)
            .shown(units::rate(reached) + puts.rejections().as_str())
            .shown_as("longest put during the join", units::time(puts.longest().as_secs_f64()));
        self.report.add(&row)?;
        self.memory(leader, "of the leader after the join", Manual::Omits).await?;
        self.memory(new, "of the new member", Manual::Shows).await?;

        // A learner serves no linearizable read.
        join::promote(leader, id).await?;
        let counted: RangeResponse = new.call(method::RANGE, &Keys::count_all()).await?;
        let found = u64::try_from(counted.count)?;
        ensure!(found == self.keys.count(), "the new member has {found} keys");
        let revision = counted.header.context("a response has no header")?.revision;
        let (old, new) = (leader.hash(revision).await?, new.hash(revision).await?);
        ensure!(old == new, "at revision {revision}, the hashes are {old} and {new}");
        let text = format!("equal ({old} at revision {revision})");
        self.report.add(&Row::plain("hashes of both members", text))
    }

    /// The peak is that since the process has started.
    async fn memory(&mut self, member: &Member, when: &str, manual: Manual) -> Result<()> {
        member.settle(Duration::from_secs(self.options.settle)).await?;
        let count = self.keys.count() as f64;
        let text =
            |bytes: u64| format!("{} MiB, {:.0} B per key", bytes >> 20, bytes as f64 / count);
        let shown = |bytes: f64| {
            format!("{}, or {} per key", units::size(bytes), units::size(bytes / count))
        };
        let is_shown = manual == Manual::Shows;
        let (now, peak) = (member.resident_bytes()?, member.peak_resident_bytes()?);
        let row =
            Row::plain(&format!("memory {when}"), text(now)).shown_if(is_shown, shown(now as f64));
        self.add_with_target(row, now as f64 / count, KEY_MEMORY_BYTES_MAX, " B")?;
        let mut row = Row::plain(&format!("peak memory {when}"), text(peak))
            .shown_if(is_shown, shown(peak as f64));
        if let Some(mib) = self.options.limit_mib {
            row =
                row.limited(peak as f64 / f64::from(1 << 20), mib.into(), &format!("≤ {mib} MiB"));
        }
        self.report.add(&row)
    }

    fn share(&mut self, what: &str, took: Duration, percent_max: f64) -> Result<()> {
        let percent = 100.0 * took.div_duration_f64(self.load_time);
        let text = format!("{:.2} s, {percent:.1}% of the time to load", took.as_secs_f64());
        let row = Row::plain(what, text).shown(units::time(took.as_secs_f64()));
        self.add_with_target(row, percent, percent_max, "%")
    }

    fn add_with_target(&mut self, mut row: Row, value: f64, max: f64, unit: &str) -> Result<()> {
        if self.keys.count() >= TARGET_KEYS {
            row = row.limited(value, max, &format!("≤ {max}{unit}"));
        }
        self.report.add(&row)
    }

    fn add(&mut self, what: &str, text: String, shown: String) -> Result<()> {
        self.report.add(&Row::plain(what, text).shown(shown))
    }
}
