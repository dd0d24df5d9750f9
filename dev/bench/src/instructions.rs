//! The instructions of one lone write and its watch event, as callgrind counts them.
//!
//! ```text
//! client ── Kubernetes' update of 1 KB ──▶ leader ──▶ two followers, each with a watcher
//! ```
//!
//! The leader has a watcher too. What the idle members run in the same time is subtracted: their
//! timers. Instructions of the kernel do not count, and there is no TLS.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb as pb;
use pb::compare::{CompareTarget, TargetUnion};
use pb::request_op::Request;
use tokio::time::sleep;
use workload::{Connection as _, Values};

use crate::client::{Connection, Responses, method};
use crate::cluster::{Cluster, connect};
use crate::comparison::{Comparison, Limit, Measured};
use crate::latency::median;
use crate::prefixes::{VALUE_BYTES, key, put};
use crate::process::number_after;
use crate::report::{Report, Table};
use crate::servers::{Servers, Subject};

/// The members finish one write before the next, although callgrind slows them down.
const PAUSE: Duration = Duration::from_millis(10);

/// Under valgrind, `prctl` tells a program the address of a vDSO that it does not have.
const WITHOUT_PRCTL: &str =
    "strace -D -f --seccomp-bpf -o /dev/null -e trace=prctl -e inject=prctl:error=EINVAL";

/// A rare job of the member can take as many instructions as 50 writes, so medians count.
const ROUNDS: usize = 5;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// The number of writes in each round, and before the first
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    writes: u32,
    /// Keeps the profiles in this directory, for `callgrind_annotate`
    #[arg(long)]
    profiles: Option<PathBuf>,
}

/// Updates one key, which a watcher at each member sees.
struct Writer {
    connection: Connection,
    watchers: Vec<Responses>,
    values: Values,
    mod_revision: i64,
}

/// # Errors
/// A measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    let mut counts = Vec::new();
    for subject in options.servers.all() {
        counts.push(measure(subject, options).await.context(subject.name.clone())?);
    }

    let mut comparison = Comparison {
        reference: options.servers.reference.as_ref(),
        servers: &options.servers.compared,
        report: Report::with_columns(
            out,
            table,
            &["what", "server", "measured", "of the other's"],
        )?,
    };
    for (index, role) in ["the leader", "a follower"].into_iter().enumerate() {
        let measured = counts.iter().map(|counts| {
            let text = format!("{:.0}", counts[index]);
            Measured { value: counts[index], shown: Some(text.clone()), text }
        });
        let what = format!("instructions of a write and its event on {role}");
        comparison.add(&what, Limit::None, &measured.collect::<Vec<_>>())?;
    }
    Ok(())
}

/// The instructions for each write on the leader, and on a follower.
async fn measure(subject: &Subject, options: &Options) -> Result<Vec<f64>> {
    let folder = options.servers.folder()?;
    let profiles = folder.path().to_owned();
    let callgrind = r#"valgrind -q --tool=callgrind --instr-atstart=no --vgdb-poll=100 "--callgrind-out-file=$PROFILES/%p""#;
    let setup = subject.program.setup(&folder.path().join("data"));
    let setup = setup
        .envs([("PROFILES", &profiles)])
        .flags(["--heartbeat-interval=500", "--election-timeout=5000"])
        .after_shell_line(&format!(r#"exec {WITHOUT_PRCTL} {callgrind} "$0" "$@""#));

    let cluster = Cluster::with_setup(setup, folder)?;
    let leader = cluster.healthy().await?.member;
    let processes = [leader, (leader + 1) % 3].map(|member| cluster.processes()[member]);
    let mut writer = Writer::start(&cluster, leader).await?;
    control(&processes, "instrumentation on")?;
    writer.write(options.writes).await?;

    // Each profile ends at one of these moments: first those with writes, then the idle ones.
    let mut ends = vec![control(&processes, "zero")?];
    for _ in 0..ROUNDS {
        writer.write(options.writes).await?;
        ends.push(control(&processes, "dump")?);
    }
    for _ in 0..ROUNDS {
        sleep(ends[1] - ends[0]).await;
        ends.push(control(&processes, "dump")?);
    }
    ensure!(cluster.healthy().await?.member == leader, "the leader has changed");

    let mut counts = Vec::new();
    for (process, role) in processes.into_iter().zip(["leader", "follower"]) {
        let profile = |dump: usize| profiles.join(format!("{process}.{dump}"));
        let read = |dump| Ok((total(&profile(dump))?, (ends[dump] - ends[dump - 1]).as_secs_f64()));
        let rounds: Vec<_> = (1..ends.len()).map(read).collect::<Result<_>>()?;
        let (busy, idle) = rounds.split_at(ROUNDS);

        let timers_per_s = median(idle.iter().map(|(total, seconds)| total / seconds));
        let of_writes = median(busy.iter().map(|(total, seconds)| total - timers_per_s * seconds));
        counts.push(of_writes / f64::from(options.writes));

        if let Some(kept) = &options.profiles {
            fs::copy(profile(ROUNDS), kept.join(format!("{}-{role}", subject.name)))
                .context("keep a profile")?;
        }
    }
    Ok(counts)
}

/// Sends a command to the callgrind of each process, and returns when that was done.
fn control(processes: &[u32], command: &str) -> Result<Instant> {
    for process in processes {
        let mut vgdb = Command::new("vgdb");
        vgdb.args([&format!("--pid={process}"), "--max-invoke-ms=0"]).args(command.split(' '));

        let output = vgdb.output().context("run vgdb, which is part of valgrind")?;
        ensure!(output.status.success(), "vgdb: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(Instant::now())
}

#[expect(clippy::cast_precision_loss, reason = "it is far below 2^53")]
fn total(profile: &Path) -> Result<f64> {
    let text = fs::read_to_string(profile).context("read a profile")?;
    Ok(number_after(&text, "totals:").context("a profile has no total")? as f64)
}

impl Writer {
    async fn start(cluster: &Cluster, leader: usize) -> Result<Writer> {
        let mut connections = connect(cluster, 0..3).await?;
        let watcher = pb::WatchCreateRequest {
            key: key(0, 0),
            range_end: key(1, 0),
            prev_kv: true,
            ..Default::default()
        };

        let mut watchers = Vec::new();
        for connection in &connections {
            watchers.push(connection.watch(vec![watcher.clone()]).await?);
        }

        let values = Values::like_objects(VALUE_BYTES);
        Ok(Writer {
            connection: connections.swap_remove(leader),
            watchers,
            values,
            mod_revision: 0,
        })
    }

    async fn write(&mut self, count: u32) -> Result<()> {
        for _ in 0..count {
            let written: pb::TxnResponse =
                self.connection.call(method::TXN, &self.update()).await?;
            ensure!(written.succeeded, "an update has failed");
            self.mod_revision = written.header.context("a response has no header")?.revision;

            for watcher in &mut self.watchers {
                ensure!(watcher.watch_response().await?.events.len() == 1, "an event is missing");
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    fn update(&self) -> pb::TxnRequest {
        let is_unchanged = pb::Compare {
            key: key(0, 0),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(self.mod_revision)),
            ..Default::default()
        };
        let get = pb::RangeRequest { key: key(0, 0), ..Default::default() };
        let only = |request| vec![pb::RequestOp { request: Some(request) }];

        pb::TxnRequest {
            compare: vec![is_unchanged],
            success: only(Request::RequestPut(put(key(0, 0), &self.values))),
            failure: only(Request::RequestRange(get)),
        }
    }
}
