//! `check perf`: whether a cluster is fast enough.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Progress, Text, Unit, print_json};
use metastore_client::Client;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};

use super::Load;
use crate::command::load::{
    Answers, Cleanup, Interruption, Run, random_key, report_errors, send_all,
};

/// The time in which the writes are measured.
const DURATION: Duration = Duration::from_secs(60);
const KEY_BYTES: usize = 256;
const VALUE_BYTES: usize = 1024;

/// The results of a cluster that is fast enough.
const THROUGHPUT_MIN: f64 = 0.9;
const SLOWEST_SECONDS_MAX: f64 = 0.5;
const DEVIATION_SECONDS_MAX: f64 = 0.1;

#[derive(Args, Debug)]
pub(crate) struct Perf {
    /// The load: s (150 writes in a second), m (1,000), l (8,000) or xl (15,000).
    #[arg(long, default_value = "s")]
    load: String,
    /// The prefix of the keys, which are deleted in the end.
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    prefix: String,
    #[command(flatten)]
    cleanup: Cleanup,
}

impl Perf {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let load = Load::named(&self.load, [150, 1000, 8000, 15_000])?;
        let run = Run::begin(context, &self.prefix).await?;
        let measured = run.measure(measure(&run, load)).await;
        run.end(self.cleanup).await?;
        let (answers, elapsed) = measured?;
        report(context, answers, elapsed, load)
    }
}

async fn measure(run: &Run<'_>, load: Load) -> Result<(Answers, Duration), Failure> {
    let (clients, prefix) = (run.clients(load.clients).await?, run.prefix);
    let started = Instant::now();
    let total = u64::from(load.amount) * DURATION.as_secs();
    let progress = Arc::new(Progress::new("write", Unit::Items("keys"), total));
    let write = |client| {
        write(
            client,
            prefix.to_owned(),
            load,
            started,
            Arc::clone(&progress),
            run.interruption.clone(),
        )
    };
    let answers = send_all(clients, write).await?;
    Ok((answers, started.elapsed()))
}

/// Writes the share of one client.
async fn write(
    client: Client,
    prefix: String,
    load: Load,
    started: Instant,
    progress: Arc<Progress>,
    interruption: Interruption,
) -> Answers {
    let clients = u32::try_from(load.clients).unwrap_or(u32::MAX);
    let mut ticks = interval(Duration::from_secs(1) * clients / load.amount);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut answers = Answers::default();
    while started.elapsed() < DURATION {
        ticks.tick().await;
        if interruption.has_arrived() {
            break;
        }

        let key = random_key(&prefix, KEY_BYTES);
        answers.add(Instant::now(), client.put(key, vec![0; VALUE_BYTES])).await;
        progress.add(1);
    }
    answers
}

fn report(
    context: &Context,
    mut answers: Answers,
    elapsed: Duration,
    load: Load,
) -> Result<(), Failure> {
    let mut text = Text::default();
    let seconds: Vec<f64> = answers.times.iter().map(Duration::as_secs_f64).collect();
    let count = seconds.len() as f64;
    let per_second = count / elapsed.as_secs_f64();
    let mean = seconds.iter().sum::<f64>() / count.max(1.0);
    let squares = seconds.iter().map(|seconds| (seconds - mean).powi(2));
    let deviation = (squares.sum::<f64>() / count.max(1.0)).sqrt();
    let slowest = seconds.iter().copied().fold(0.0, f64::max);
    let mut passes = answers.errors.is_empty();
    report_errors(&mut answers.errors, &mut text);
    let mut judge = |is_good: bool, good: String, bad: String| {
        passes &= is_good;
        text.line(if is_good { good } else { bad });
    };
    judge(
        per_second / f64::from(load.amount) > THROUGHPUT_MIN,
        format!("PASS: Throughput is {per_second:.0} writes/s"),
        format!("FAIL: Throughput too low: {per_second:.0} writes/s"),
    );
    judge(
        slowest <= SLOWEST_SECONDS_MAX,
        format!("PASS: Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    judge(
        deviation <= DEVIATION_SECONDS_MAX,
        format!("PASS: Stddev is {deviation:.6}s"),
        format!("Stddev too high: {deviation:.6}s"),
    );
    text.line(if passes { "PASS" } else { "FAIL" });
    match context.adds_json() {
        true => print_json(&json!({
            "passes": passes,
            "writes_per_second": per_second,
            "slowest_seconds": slowest,
            "deviation_seconds": deviation,
            "errors": answers.errors.len(),
        }))?,
        false => text.print()?,
    }
    if passes { Ok(()) } else { Err(Failure::reported()) }
}
