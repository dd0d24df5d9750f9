//! Members in several regions, with a proxy that delays their bytes.
//!
//! ```text
//! three voters ── 100 ms ── a standby      puts at a fixed rate ─▶ the age of its data, and the bytes on the link
//! three voters ── 100 ms ── three standbys one put at a time on each side, during a switch ─▶ the longest pause
//! a voter ── 40 ms ── a voter, both 100 ms from a third         one put at a time ─▶ its latency
//! ```

mod sites;

use std::cell::Cell;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::PutResponse;
use testkit::network::Direction;
use testkit::{PATIENCE, http1, metrics};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use workload::Values;

use crate::client::{Connection, method};
use crate::latency::median;
use crate::load::{Data, Paced, puts_due};
use crate::process::{Program, load_average};
use crate::report::{Report, Row, Table, units};
use crate::servers::Servers;
use sites::Sites;

const FAR: Duration = Duration::from_millis(100);
const NEAR: Duration = Duration::from_millis(40);
const RATE: u64 = 5000;
const VALUE_BYTES: usize = 1000;
const LOAD_TIME: Duration = Duration::from_secs(10);
/// The time between two looks at the age of the standby's data.
const AGE_POLL: Duration = Duration::from_millis(100);
const SINGLE_PUTS: u64 = 100;
/// The highest age of a standby's data, and the longest pause of a client, in milliseconds.
const AGE_MS_MAX: f64 = 1000.0;
const PAUSE_MS_MAX: f64 = 1000.0;
/// What a write may take beyond the round trip to the nearest voter.
const WRITE_EXTRA_MS_MAX: f64 = 10.0;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Divides the rate and the numbers of puts
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    shrink: u32,
}

/// Measures and writes the table to `out` line by line.
///
/// # Errors
/// A target is missed, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let mut report = Report::new(out, table)?;
    for subject in &options.servers.compared {
        let program = &subject.program;
        standby_under_load(program, options)
            .await
            .context("a standby")?
            .iter()
            .try_for_each(|row| report.add(row))?;
        report.add(&switch(program, options).await.context("a switch")?)?;
        report.add(&three_regions(program, options).await.context("three regions")?)?;
    }
    let missed = report.missed();
    options.servers.finish(missed, out)
}

fn data() -> Data {
    Data::new(10_000, 32, Values::like_objects(VALUE_BYTES))
}

fn ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

async fn standby_under_load(program: &Program, options: &Options) -> Result<[Row; 2]> {
    let sites =
        Sites::start(program, options.servers.folder()?, &["a", "a", "a"], &["b"], |_, _| FAR)?;
    let (rate, lasting) = (
        RATE.div_ceil(options.shrink.into()),
        (LOAD_TIME / options.shrink).max(Duration::from_secs(1)),
    );
    let (data, port, mut age_ms_max) = (data(), sites.address(4).port(), 0.0);
    let carried =
        || (1..=3).map(|from| sites.network.carried_bytes(Direction { from, to: 4 })).sum::<u64>();
    let age_ms = async || -> Result<Option<f64>> {
        let text = spawn_blocking(move || http1::get(port, "/metrics").1).await?;
        Ok(metrics::value(&text, "metastore_standby_data_age_milliseconds"))
    };
    let begun = Instant::now();
    while age_ms().await?.is_none() {
        anyhow::ensure!(begun.elapsed() < PATIENCE, "the standby does not reach the leader");
        sleep(AGE_POLL).await;
    }
    let (before, begun) = (carried(), Instant::now());
    let puts = Paced { address: sites.address(1), data: &data, rate, lasting, epoch: begun };
    let puts = puts.run();
    tokio::pin!(puts);
    let latencies = loop {
        tokio::select! {
            latencies = &mut puts => break latencies?,
            () = sleep(AGE_POLL) => age_ms_max = age_ms().await?.context("the age is unknown")?.max(age_ms_max),
        }
    };
    let count = puts_due(rate, lasting) as f64;
    let (reached, bytes_each) =
        (count / begun.elapsed().as_secs_f64(), (carried() - before) as f64 / count);
    let what = format!("highest age of a standby's data at {rate} puts/s");
    let measured = format!(
        "{age_ms_max:.0} ms at {reached:.0}/s (p99 of a put: {:.0} µs)",
        latencies.p99_us()
    );
    Ok([
        Row::of(vec![what, measured])
            .shown(units::time(age_ms_max / 1e3))
            .shown_as("rate that these puts reached", units::rate(reached))
            .limited(age_ms_max, AGE_MS_MAX, &format!("≤ {AGE_MS_MAX} ms")),
        Row::plain(
            &format!("bytes sent to the standby for a put of {VALUE_BYTES} bytes"),
            format!("{bytes_each:.0}"),
        )
        .shown(units::size(bytes_each)),
    ])
}

async fn switch(program: &Program, options: &Options) -> Result<Row> {
    let sites = Sites::start(
        program,
        options.servers.folder()?,
        &["a", "a", "a"],
        &["b", "b", "b"],
        |_, _| FAR,
    )?;
    let (data, is_done) = (data(), Cell::new(false));
    let longest_put = async |number| -> Result<Duration> {
        let (connection, mut longest) =
            (Connection::open(sites.address(number)).await?, Duration::ZERO);
        while !is_done.get() {
            longest = longest.max(put(&connection, &data).await?);
        }
        Ok(longest)
    };
    let switching = async {
        let mut command = sites.ctl("region switch b");
        let switched = spawn_blocking(move || sites::succeed(&mut command)).await;
        is_done.set(true);
        switched?
    };
    let (old_side, new_side, ()) = tokio::try_join!(longest_put(1), longest_put(4), switching)?;
    let longest = old_side.max(new_side);
    let row = Row::at_most("longest put during a switch", ms(longest), PAUSE_MS_MAX, "ms", "");
    Ok(row.shown(units::time(longest.as_secs_f64())))
}

async fn three_regions(program: &Program, options: &Options) -> Result<Row> {
    let round_trip = |one: &str, other: &str| if [one, other].contains(&"c") { FAR } else { NEAR };
    let sites =
        Sites::start(program, options.servers.folder()?, &["a", "b", "c"], &[], round_trip)?;
    sites.until("region prefer a", "returns to a")?;
    let begun = Instant::now();
    while metrics::metric(sites.address(1).port(), "etcd_server_is_leader") == 0.0 {
        anyhow::ensure!(begun.elapsed() < PATIENCE, "the preferred region does not lead");
        sleep(AGE_POLL).await;
    }
    let (connection, data, mut latencies) =
        (Connection::open(sites.address(1)).await?, data(), Vec::new());
    for _ in 0..SINGLE_PUTS.div_ceil(options.shrink.into()) {
        latencies.push(ms(put(&connection, &data).await?));
    }
    let what =
        format!("median put with three voting regions, the nearest {} ms away", NEAR.as_millis());
    let median_ms = median(latencies);
    let row = Row::at_most(&what, median_ms, ms(NEAR) + WRITE_EXTRA_MS_MAX, "ms", "");
    Ok(row.shown(units::time(median_ms / 1e3)))
}

/// Returns how long it took. A put that fails ends the run.
async fn put(connection: &Connection, data: &Data) -> Result<Duration> {
    let begun = Instant::now();
    timeout(PATIENCE, connection.call::<PutResponse>(method::PUT, &data.new_put(0))).await??;
    Ok(begun.elapsed())
}
