//! Runs every recipe of the Rust client on a bad network, and cancels its calls.
//!
//! ```text
//! recipe ─▶ client ─▶ relay: delays, cuts, loses responses ─▶ three embedded members
//!    └────▶ direct client, which tells the truth ─────────────────▲
//! ```
//!
//! A seed chooses the faults and the steps of the recipes, but not the timing of the threads.
//! `CLIENT_SEEDS=100..200` runs other seeds. Seed 0 has no faults, and so no excuse for a loss.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod barriers;
mod cancel;
mod locks;
mod queues;
mod relay;
mod watches;
mod writes;

use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use metastore::Member;
use metastore_client::concurrency::Session;
use metastore_client::{Client, Config, Error};
use tokio::time::{Instant, sleep, timeout};

use relay::Relay;

/// For how long the network is bad.
const FAULTS_TIME: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
const STEP_PAUSE: Duration = Duration::from_millis(20);

type Recipe = fn(Run) -> BoxFuture<'static, ()>;

const RECIPES: [(&str, Recipe); 15] = [
    ("watch", |run| watches::watch(run).boxed()),
    ("mirror", |run| watches::mirror(run).boxed()),
    ("observer", |run| watches::observer(run).boxed()),
    ("streamed range", |run| watches::streamed_range(run).boxed()),
    ("session", |run| locks::session(run).boxed()),
    ("mutex", |run| locks::contend(run, [locks::Kind::Mutex; 2]).boxed()),
    ("rw mutex", |run| locks::contend(run, [locks::Kind::Read, locks::Kind::Write]).boxed()),
    ("election", |run| locks::contend(run, [locks::Kind::Election; 2]).boxed()),
    ("stm loop", |run| writes::transfers(run, writes::Style::Loop).boxed()),
    ("stm closure", |run| writes::transfers(run, writes::Style::Closure).boxed()),
    ("batches", |run| writes::batches(run).boxed()),
    ("queue", |run| queues::jobs(run, queues::AnyQueue::plain).boxed()),
    ("priority queue", |run| queues::jobs(run, queues::AnyQueue::with_priorities).boxed()),
    ("barrier", |run| barriers::single(run).boxed()),
    ("double barrier", |run| barriers::double(run).boxed()),
];

/// One recipe with one seed. It has its own keys and its own relay.
struct Run {
    client: Client,
    direct: Client,
    relay: Relay,
    seed: u64,
    healed: Instant,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_recipe_keeps_its_promises_on_a_bad_network() {
    let members = three_members().await;
    let direct = members[0].client().await.expect("it serves");

    let mut failures = Vec::new();
    for seed in seeds() {
        let mut random = fastrand::Rng::with_seed(seed);
        let runs = RECIPES.map(|(name, recipe)| {
            let start = Run::start(
                &members,
                &direct,
                format!("{seed}/{name}/"),
                seed.min(1) * random.u64(1..),
            );
            async move {
                let run = timeout(FAULTS_TIME + testkit::PATIENCE, recipe(start.await));
                match tokio::spawn(run).await {
                    Ok(Ok(())) => None,
                    Ok(Err(_)) => Some(format!("seed {seed}, {name}: no progress")),
                    Err(panic) => Some(format!("seed {seed}, {name}: {panic}")),
                }
            }
        });

        let (results, ()) = tokio::join!(join_all(runs), compact_once(&direct));
        failures.extend(results.into_iter().flatten());
    }

    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn seeds() -> Range<u64> {
    let text = std::env::var("CLIENT_SEEDS").unwrap_or_else(|_| "0..3".to_owned());
    let (first, end) = text.split_once("..").expect("a range");

    first.parse().expect("a number")..end.parse().expect("a number")
}

async fn three_members() -> Vec<Member> {
    let urls = testkit::ports::free_ports::<3>().map(|port| format!("http://127.0.0.1:{port}"));
    let cluster = format!("m0={},m1={},m2={}", urls[0], urls[1], urls[2]);

    let starts = urls.iter().enumerate().map(|(number, url)| {
        Member::temporary_with([
            format!("--name=m{number}"),
            format!("--initial-cluster={cluster}"),
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            "--max-connection-age=2s".to_owned(),
        ])
    });
    join_all(starts).await.into_iter().map(|member| member.expect("it starts")).collect()
}

async fn compact_once(direct: &Client) {
    sleep(FAULTS_TIME / 2).await;

    let revision = direct.put("compacted", "").await.expect("it writes").revision;
    direct.compact(revision).await.expect("it compacts");
}

impl Run {
    async fn start(members: &[Member], direct: &Client, prefix: String, seed: u64) -> Run {
        let relay = Relay::start(members).await;
        let config = Config::new(relay.endpoints.clone()).request_timeout(REQUEST_TIMEOUT);
        let client = persist(|| Client::connect(config.clone())).await.namespace(prefix.clone());

        let healed = Instant::now() + FAULTS_TIME;
        if seed != 0 {
            relay.disturb_until(healed, seed);
        }

        Run { client, direct: direct.namespace(prefix), relay, seed, healed }
    }

    fn is_healed(&self) -> bool {
        Instant::now() >= self.healed
    }

    async fn session(&self, ttl: Duration) -> Session {
        loop {
            // A short lease may end before its first renewal.
            if let Ok(session) = Session::with_ttl(&self.client, ttl).await {
                return session;
            }
        }
    }
}

/// `None` after an error that a bad network explains.
#[track_caller]
fn tolerate<T>(result: Result<T, Error>) -> Option<T> {
    if let Err(error) = &result {
        assert!(error.is_temporary(), "{error:?}");
    }
    result.ok()
}

async fn persist<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> T {
    loop {
        if let Some(value) = tolerate(call().await) {
            return value;
        }
    }
}
