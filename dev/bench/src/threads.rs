//! What the threads of a large machine cost the serial threads, which order and apply all writes.
//!
//! Each thread for clients has served a get, and is idle then. So two cores are enough to see work
//! that grows with their number.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::FutureExt as _;
use workload::Values;

use crate::deployment::{Deployment, Layout, Links};
use crate::latency::median;
use crate::prefixes::{self, PREFIX_EVENTS, PREFIXES, VALUE_BYTES};
use crate::process::Program;
use crate::report::{Report, Row, Table};
use crate::servers::Servers;
use crate::thread_times::Threads;

const THREAD_COUNTS: [usize; 2] = [2, 96];
/// Connections go to the threads in turn, so each gets at least two.
const IDLE_CLIENTS: usize = 200;
const RATIO_MAX: f64 = 1.15;
const IDLE: Duration = Duration::from_millis(300);

const SHAPES: [&str; 5] = [
    "creating keys",
    "overwriting keys",
    "one put after the other",
    "deleting all keys",
    "the compaction afterwards",
];

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Divides the number of keys
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    shrink: u32,
    /// Number of repetitions, whose median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    let columns = ["CPU time of the serial threads", "server", "2 threads", "96 threads", "ratio"];
    let mut report = Report::with_columns(out, table, &columns)?;

    for subject in options.servers.all() {
        let mut rounds = [Vec::new(), Vec::new()];
        for _ in 0..options.rounds {
            for (threads, rounds) in THREAD_COUNTS.into_iter().zip(&mut rounds) {
                let program =
                    subject.program.clone().with_flag(&format!("--client-threads={threads}"));
                rounds.push(measure(&program, options).await.context(subject.name.clone())?);
            }
        }

        for (index, shape) in SHAPES.into_iter().enumerate() {
            let [few, many] = rounds.each_ref().map(|it| median(it.iter().map(|ms| ms[index])));
            let ratio = format!("{:.2}×", many / few);
            let cells =
                [shape, &subject.name, &format!("{few:.0} ms"), &format!("{many:.0} ms"), &ratio];

            let row =
                Row::of(cells.map(str::to_owned).into()).shown_in(shape, &subject.name, ratio);
            report.add(&row.limited(many / few, RATIO_MAX, &format!("≤ {RATIO_MAX}×")))?;
        }
    }

    let missed = report.missed();
    options.servers.finish(missed, out)
}

/// The milliseconds of each of the [`SHAPES`].
async fn measure(program: &Program, options: &Options) -> Result<Vec<f64>> {
    let layout = Layout { members: 1, links: Links::Plain, has_slow_syncs: false };
    let deployment = Deployment::start(program, layout, options.servers.folder()?).await?;
    let process = deployment.processes()[0];
    let values = Values::like_objects(VALUE_BYTES);

    let clients = deployment.connect(IDLE_CLIENTS).await?;
    let busy = &clients[0];
    prefixes::overwrite_in_turn(busy, 1, 1, 1).await?;
    for client in &clients {
        prefixes::get(client, 0, 0).await?;
    }

    let count = PREFIXES.div_ceil(options.shrink as usize);
    let shapes = [
        prefixes::load_in_turn(busy, count, &values).boxed_local(),
        prefixes::overwrite_in_turn(busy, count, PREFIX_EVENTS, 256).boxed_local(),
        prefixes::overwrite_in_turn(busy, count, 4, 1).boxed_local(),
        prefixes::delete_all(busy, count).boxed_local(),
        prefixes::compact(busy).boxed_local(),
    ];

    let mut times_ms = Vec::new();
    for (name, shape) in SHAPES.into_iter().zip(shapes) {
        let before = Threads::read(process)?;
        shape.await.context(name)?;
        deployment.wait_until_idle(IDLE / options.shrink).await?;

        let used = Threads::read(process)?.since(&before);
        let serial = used.sum("core") + used.sum("applier");
        ensure!(!serial.is_zero(), "the server has no thread `core` or `applier`");
        times_ms.push(serial.as_secs_f64() * 1e3);
    }
    Ok(times_ms)
}
