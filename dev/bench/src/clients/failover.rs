//! Clients with a watch and a lease each lose their member, under writes.
//!
//! ```text
//! kill -9 the leader ─▶ a put succeeds ─▶ a marker in each prefix ─▶ every watcher has it: the time
//!                                                                 ─▶ a TTL later: the leases lost ─▶ no watcher lacks an event
//! ```
//!
//! The clients are spread evenly, and the leader gets the first. So no member has more of them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use metastore_proto::etcdserverpb::PutRequest;
use testkit::PATIENCE;
use tokio::time::{sleep, timeout};
use workload::{Connection as _, Values};

use super::sessions::{CLIENTS, FIRST_MARKER, LAST_MARKER, Sessions, TTL, registered, watched_key};
use super::writer::{OnError, Writer};
use super::{Figure, Options, THREE_MEMBERS, Unit, ratio_max, retry};
use crate::client::Connection;
use crate::comparison::Limit;
use crate::failover::first_put;
use crate::process::Program;

/// Each has 20 watchers. One transaction writes to all of them.
const PREFIXES: usize = 100;
const PUTS_PER_S: u32 = 100;
const VALUE_BYTES: usize = 1000;
/// The time of puts before the kill.
const WARM_UP: Duration = Duration::from_secs(3);

pub(super) async fn measure(program: &Program, options: &Options) -> Result<Vec<Figure>> {
    let mut deployment = options.start(program, THREE_MEMBERS).await?;
    let (clients, prefixes) = (options.sized(CLIENTS), options.sized(PREFIXES));
    let mut sessions = Sessions::start(&deployment, Some(prefixes), options).await?;
    // If it has changed, one server would have an election, and the other none.
    deployment.find_leader().await?;
    let followers = deployment.connect(THREE_MEMBERS.members).await?.split_off(1);
    let values = Values::like_objects(VALUE_BYTES);
    let writer = Writer::start(followers.clone(), PUTS_PER_S, OnError::Continue, move |index| {
        put(index % prefixes, values.next())
    });
    sleep(WARM_UP / options.shrink).await;

    let (killed, cpu_before) = (Instant::now(), deployment.kill_leader()?);
    let pause =
        timeout(PATIENCE, first_put(&followers, killed)).await.context("no put succeeds")?;
    mark(&followers[0], prefixes, FIRST_MARKER).await?;
    sessions.wait_for("current watchers", |tally| tally.current == clients).await?;
    let (time, cpu) = (killed.elapsed(), deployment.cpu_time()? - cpu_before);

    sleep(TTL / options.shrink).await;
    writer.stop()?;
    mark(&followers[0], prefixes, LAST_MARKER).await?;
    let tally = sessions.wait_for("the last events", |tally| tally.complete == clients).await?;
    let registered = retry("count the clients' keys", || registered(&followers[0])).await?;
    let lost = tally.lost.max(clients.saturating_sub(registered));
    Ok(vec![
        Figure::milliseconds("time until a put succeeds".to_owned(), pause, Limit::None),
        Figure::milliseconds(
            format!("time until all {clients} watchers are current"),
            time,
            ratio_max(0.5),
        ),
        Figure::milliseconds("CPU time until then".to_owned(), cpu, ratio_max(1.0)),
        Figure {
            what: "leases lost".to_owned(),
            value: lost as f64,
            unit: Unit::Count,
            limit: Limit::AtMost(0.0),
        },
    ])
}

fn put(prefix: usize, value: Bytes) -> PutRequest {
    PutRequest { key: watched_key(prefix), value, ..PutRequest::default() }
}

async fn mark(connection: &Connection, prefixes: usize, marker: &'static [u8]) -> Result<()> {
    let puts: Vec<_> = (0..prefixes).map(|prefix| put(prefix, marker.into())).collect();
    retry("write the markers", || async { Ok(connection.put_all(puts.clone()).await?) }).await
}
