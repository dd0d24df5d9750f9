//! How fast a member catches up that was away, and what that costs the clients of the others.
//!
//! ```text
//! kill a follower ─▶ puts ─▶ start it again ─▶ it has applied all of them
//!                                └─ p99 of puts at a fixed rate meanwhile, compared with before
//! ```
//!
//! With small values the member reads the log of the leader. With more than 1 GiB of values MetaStore sends it a snapshot,
//! etcd after 5,000 entries already.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::time::{sleep, timeout};
use workload::Values;

use crate::cluster::{Cluster, Leader};
use crate::latency::Samples;
use crate::load::{Data, Paced, put_all};
use crate::process::load_average;
use crate::report::{Report, Row, Table, units};
use crate::servers::{Servers, Subject};

/// Later puts overwrite these keys.
const KEYS_MAX: u64 = 1_000_000;
/// Puts are measured for so long, again and again.
const TURN: Duration = Duration::from_secs(1);
/// The time between two questions how far the member is.
const POLL: Duration = Duration::from_millis(10);
/// A member that takes longer fails the run.
const TIMEOUT: Duration = Duration::from_mins(10);
/// The highest acceptable ratios to the reference, and to the latency before.
const DURATION_RATIO: f64 = 0.5;
const LATENCY_RATIO: f64 = 1.5;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Puts that the member misses
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    puts: u64,
    /// Bytes of a value
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(8..=1_000_000))]
    value_bytes: u32,
    /// Puts per second when their latency is measured
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
}

/// What a member that was away took.
struct CaughtUp {
    took: Duration,
    /// The latencies of puts to the leader.
    before_us: f64,
    meanwhile_us: f64,
}

/// Measures and writes the table to `out` line by line.
///
/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let columns = ["what", "server", "measured", "ratio"];
    let mut report = Report::with_columns(out, table, &columns)?;
    let mut reference = None;
    for subject in options.servers.all() {
        let is_reference = options.servers.is_reference(subject);
        let CaughtUp { took, before_us, meanwhile_us } =
            measure(subject, options).await.with_context(|| subject.name.clone())?;
        let took = took.as_secs_f64();
        let what = format!("to apply {} puts of {} bytes", options.puts, options.value_bytes);
        let ratio = reference.map(|reference| took / reference);
        let shown = units::compared(&units::time(took), ratio);
        let applied = row(what.clone(), subject, format!("{took:.2} s"), ratio, DURATION_RATIO);
        report.add(&applied.shown_in(&format!("time {what}"), &subject.name, shown))?;
        let what = "p99 of other puts meanwhile".to_owned();
        let text = format!("{meanwhile_us:.0} µs beside {before_us:.0} µs before");
        let ratio = (!is_reference).then_some(meanwhile_us / before_us);
        let latency = row(what, subject, text, ratio, LATENCY_RATIO)
            .shown_in("p99 of other puts before", &subject.name, units::time(before_us / 1e6))
            .shown_in(
                "p99 of other puts meanwhile",
                &subject.name,
                units::time(meanwhile_us / 1e6),
            );
        report.add(&latency)?;
        if is_reference {
            reference = Some(took);
        }
    }
    let missed = report.missed();
    options.servers.finish(missed, out)
}

fn row(what: String, subject: &Subject, text: String, ratio: Option<f64>, limit: f64) -> Row {
    let cells = vec![what, subject.name.clone(), text];
    match ratio {
        Some(ratio) => Row::of([cells, vec![format!("{ratio:.2}×")]].concat()).limited(
            ratio,
            limit,
            &format!("≤ {limit}×"),
        ),
        None => Row::of([cells, vec![String::new()]].concat()),
    }
}

async fn measure(subject: &Subject, options: &Options) -> Result<CaughtUp> {
    let mut cluster = Cluster::start(&subject.program, options.servers.folder()?)?;
    let Leader { member: leader, ids } = cluster.healthy().await?;
    let away = (leader + 1) % ids.len();
    cluster.kill(away);
    let address = cluster.address(leader);
    let bytes = usize::try_from(options.value_bytes)?;
    let data = Data::new(options.puts.min(KEYS_MAX), 32, Values::like_objects(bytes));
    put_all(address, &data, options.puts, |data, turn| turn % data.keys).await?;

    let small = Data::new(1_000, 32, Values::like_objects(100)).under('l');
    let paced = |lasting| {
        let (rate, epoch) = (options.rate, Instant::now());
        Paced { address, data: &small, rate, lasting, epoch }
    };
    let before = paced(4 * TURN).run().await?;
    let begin = Instant::now();
    let expected = cluster.applied(leader).await?;
    let starting = cluster.start_again(away);
    let caught_up = async {
        while !cluster.applied(away).await.is_ok_and(|applied| applied >= expected) {
            sleep(POLL).await;
        }
        Instant::now()
    };
    tokio::pin!(caught_up);
    let mut meanwhile = Samples::default();
    let end = loop {
        let puts = paced(TURN);
        let (puts, end) = tokio::join!(puts.run(), timeout(TURN, &mut caught_up));
        meanwhile.append(puts?);
        match end {
            Ok(end) => break end,
            Err(_) => ensure!(begin.elapsed() < TIMEOUT, "it is still behind after {TIMEOUT:?}"),
        }
    };
    let _started = starting.join().map_err(|_| anyhow!("the thread panicked"))??;
    Ok(CaughtUp {
        took: end - begin,
        before_us: before.p99_us(),
        meanwhile_us: meanwhile.p99_us_until(end),
    })
}
