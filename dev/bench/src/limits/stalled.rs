//! Clients that stop reading: the memory they use, and the latency of other clients.

use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    RangeStreamResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::oneshot;

use super::Options;
use crate::activity::all_keys;
use crate::client::{Connection, Responses, method};
use crate::latency::{Latencies, median};
use crate::load::Data;
use crate::loaded::Loaded;
use crate::process::Server;
use crate::report::{Report, Row, units};

/// The maximum memory for one of them.
const GROWTH_MIB_MAX: f64 = 16.0;
/// The maximum ratio of the p99 of others to that without them.
const P99_RATIO_MAX: f64 = 1.2;
/// Several streams make the memory of each measurable.
const STALLED_WATCHERS: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn measure(
    loaded: &Loaded,
    options: &Options,
    report: &mut Report<'_>,
) -> Result<()> {
    let growth_mib = stalled_list(loaded, options).await?;
    let what = format!("memory held by a stream of {} keys that is not read", options.keys);
    let row = Row::at_most(&what, growth_mib, GROWTH_MIB_MAX, " MiB", "maximum during the run");
    report.add(&row.shown(units::size(growth_mib * units::MIB)))?;
    stalled_watchers(loaded, options, report).await
}

/// The growth of the server's memory in MiB.
async fn stalled_list(loaded: &Loaded, options: &Options) -> Result<f64> {
    let connection = Connection::open(loaded.server.address).await?;
    let before = resident_mib(&loaded.server)?;
    let list = all_keys(&loaded.data);
    let mut responses = connection.begin(method::RANGE_STREAM, &list, true).await?;
    responses.message::<RangeStreamResponse>().await?.context("a first message")?;
    let (end, mut most) = (Instant::now() + options.pace().lasting, before);
    while Instant::now() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
        most = most.max(resident_mib(&loaded.server)?);
    }
    // The rest of the list can still be read.
    let mut bytes = 0;
    responses.drain(&mut bytes).await?;
    let values = loaded.data.keys * u64::from(options.value_bytes);
    ensure!(bytes > values, "only {bytes} bytes of {values} came in the end");
    Ok(most - before)
}

/// The growth of the server's memory and the latency of events during puts.
#[derive(Clone, Copy)]
struct Trial {
    growth_mib: f64,
    p99_us: f64,
}

async fn stalled_watchers(
    loaded: &Loaded,
    options: &Options,
    report: &mut Report<'_>,
) -> Result<()> {
    let (mut without, mut with) = (Vec::new(), Vec::new());
    // A first run to fill caches, which is not counted.
    trial(loaded, options, 0).await?;
    for _ in 0..options.rounds {
        without.push(trial(loaded, options, 0).await?);
        with.push(trial(loaded, options, STALLED_WATCHERS).await?);
    }
    let growth = |trials: &[Trial]| median(trials.iter().map(|trial| trial.growth_mib));
    let p99 = |trials: &[Trial]| median(trials.iter().map(|trial| trial.p99_us));
    #[expect(clippy::cast_precision_loss, reason = "a handful")]
    let growth_mib = (growth(&with) - growth(&without)) / STALLED_WATCHERS as f64;
    let detail = format!(
        "{} puts grow the server by {:.1} MiB, and by {:.1} MiB with {STALLED_WATCHERS} of them",
        options.rate * options.seconds,
        growth(&without),
        growth(&with),
    );
    report.add(&Row::at_most(
        "memory held by a watcher of all keys that is not read",
        growth_mib,
        GROWTH_MIB_MAX,
        " MiB",
        &detail,
    ))?;
    let ratio = p99(&with) / p99(&without);
    let detail = format!("{:.0} µs beside {:.0} µs without", p99(&with), p99(&without));
    let what =
        format!("p99 from a put to its event while {STALLED_WATCHERS} other watchers do not read");
    let row = Row::at_most(&what, ratio, P99_RATIO_MAX, "×", &detail);
    report.add(&row.shown(units::slowdown(ratio)))?;
    Ok(())
}

async fn trial(loaded: &Loaded, options: &Options, stalled: u64) -> Result<Trial> {
    let address = loaded.server.address;
    let mut streams = Vec::new();
    for _ in 0..stalled {
        let connection = Connection::open(address).await?;
        streams.push(watch(&connection, &loaded.data).await?);
    }
    let puts = loaded.paced(options.pace());
    let before = resident_mib(&loaded.server)?;
    let (created, is_watching) = oneshot::channel();
    let events = options.rate * options.seconds;
    let reader = read_events(address, &loaded.data, puts.epoch, events, created);
    // Otherwise it would wait for the events that it has missed. If it has failed, its thread says why.
    let _ = is_watching.await;
    puts.run().await?;
    let latencies = reader.join().map_err(|_| anyhow::anyhow!("the watcher panicked"))??;
    let growth_mib = resident_mib(&loaded.server)? - before;
    drop(streams);
    Ok(Trial { growth_mib, p99_us: latencies.p99_us() })
}

/// Opens a watcher of all keys.
async fn watch(connection: &Connection, data: &Data) -> Result<Responses> {
    let create = WatchCreateRequest {
        key: data.key(0),
        range_end: data.end(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut responses = connection.begin(method::WATCH, &request, false).await?;
    let created: WatchResponse = responses.message().await?.context("the watch ended")?;
    ensure!(created.created && !created.canceled, "the watcher was refused: {created:?}");
    Ok(responses)
}

/// Reads `events` events on another thread and returns their latencies.
fn read_events(
    address: SocketAddr,
    data: &Data,
    epoch: Instant,
    events: u64,
    created: oneshot::Sender<()>,
) -> JoinHandle<Result<Latencies>> {
    let data = data.clone();
    let read = async move {
        let connection = Connection::open(address).await?;
        let mut responses = watch(&connection, &data).await?;
        let _ = created.send(());
        let (mut latencies, mut seen) = (Latencies::new(), 0);
        while seen < events {
            let response: WatchResponse = responses.message().await?.context("the watch ended")?;
            let now = epoch.elapsed();
            for event in response.events {
                let value = event.kv.context("an event has a key-value")?.value;
                let stamp = value.first_chunk().context("a value begins with a time")?;
                let due = Duration::from_nanos(u64::from_be_bytes(*stamp));
                latencies.record(now.saturating_sub(due));
                seen += 1;
            }
        }
        Ok(latencies)
    };
    std::thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(read)
    })
}

#[expect(clippy::cast_precision_loss, reason = "for people")]
pub(super) fn resident_mib(server: &Server) -> Result<f64> {
    Ok(server.resident_bytes()? as f64 / f64::from(1 << 20))
}
