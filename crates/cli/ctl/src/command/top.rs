//! `top`: what the members do at this moment, and which keys change the most.
//!
//! ```text
//! Status, /metrics of each member ──▶ Sample ─┬─ now ──▶ a row of the table
//!                                             └─ before
//! /metrics of all members ──▶ the busiest keyspaces
//! watch on all keys ──▶ Changes ──▶ the prefixes that change the most
//! ```

mod keyboard;
mod keyspaces;
mod screen;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use conventions::duration;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::join::join_all;
use ctl_core::output::{Table, Text, print_json, shown, size};
use futures_util::future::join;
use key_tools::findings::{CALLS, SINGLE_CALLS, SYNCS};
use key_tools::metrics::{Metrics, label};
use metastore_proto::calls::{Method, Property};
use metastore_proto::etcdserverpb as pb;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};

use super::clients::Busiest;
use super::watch::Watches;
use crate::http;
use crate::key_range::KeyRange;
use screen::{Narrowing, Screen};

const HANDLED: &str = "grpc_server_handled_total";

/// Codes of answers that are no errors of a member or its limits.
const GOOD_CODES: [&str; 2] = ["OK", "Canceled"];

/// Shows requests, latency and size of the members, the busiest keyspaces, the busiest client, and the keys that change the most.
///
/// All changes are sent to this program. If there are many with large values, name a prefix, or leave the keys out.
/// On a terminal, `q` ends the program.
#[derive(Args, Debug)]
pub(crate) struct Top {
    /// Count only changes of keys with this prefix.
    #[arg(default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
    /// All members of the cluster, instead of those in `--endpoints`.
    #[arg(long)]
    cluster: bool,
    /// The time between two tables.
    #[arg(long, value_parser = duration::parse, default_value = "2s")]
    interval: Duration,
    /// The number of tables; 0 for no end.
    #[arg(long, default_value = "0", hide_default_value = true)]
    count: u64,
    /// How many parts of a key make a prefix.
    #[arg(long, default_value = "2")]
    depth: usize,
    /// Leave out the keys.
    #[arg(long)]
    no_keys: bool,
}

impl Top {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        // The question needs the keyboard first.
        let context = context.with_password_asked()?;
        keyboard::until_quit(self.show(&context)).await
    }

    async fn show(self, context: &Context) -> Result<(), Failure> {
        if context.options.keyspace.is_some() {
            // With a wrong keyspace, all members would seem to be down.
            if let Err(failure) = context.connect().await
                && !failure.is_temporary()
            {
                return Err(failure);
            }
        }
        let endpoints = context.endpoints(self.cluster).await?;
        let mut changes = match self.no_keys {
            true => None,
            // Without a quorum there are no changes to watch, and the table is what matters.
            false => Changes::watch(context, bytes(self.prefix), self.depth).await.ok(),
        };
        let mut members: Vec<Member> = endpoints.into_iter().map(Member::new).collect();
        let mut before = sample(context, &mut members).await;
        check_tls(&members)?;

        let mut tables = 0;
        loop {
            let end = Instant::now() + self.interval;
            let counting = async {
                if let Some(changes) = &mut changes {
                    changes.count_until(end).await?;
                }
                sleep_until(end).await;
                Ok::<_, Failure>(())
            };
            // A learner rejects the call.
            let voter =
                before.iter().position(|it| it.status.as_ref().is_some_and(|it| !it.is_learner));
            let cluster = voter.and_then(|index| members[index].cluster.as_ref());
            let (counted, client) = join(counting, Busiest::measure(cluster, self.interval)).await;
            counted?;
            let now = sample(context, &mut members).await;
            let screen = Screen::measure();
            let mut text = Text::default();
            let loads: Vec<_> =
                now.iter().zip(&before).map(|(now, before)| now.load(before)).collect();
            let rows = now.iter().zip(&loads).map(|(now, load)| now.row(load.as_ref())).collect();
            text.line(screen.table(Table { columns: COLUMNS.into(), rows }, &NARROWING));
            let busiest = keyspaces::busiest(&now, &before);
            if !busiest.is_empty() {
                text.line(screen.table(keyspaces::table(&busiest), &keyspaces::NARROWING));
            }
            let client = client.add(&mut text);
            let prefixes = changes.as_mut().map(|changes| changes.add(&mut text, self.interval));
            let members: Vec<Value> =
                now.iter().zip(loads).map(|(now, load)| now.as_json(load)).collect();
            if context.wants_json() {
                print_json(
                    &json!({"members": members, "keyspaces": busiest, "prefixes": prefixes, "busiest_client": client}),
                )?;
            } else {
                screen.cut(&text).print_on_clear_screen()?;
            }
            before = now;
            tables += 1;
            if tables == self.count {
                return Ok(());
            }
        }
    }
}

const COLUMNS: [&str; 9] = [
    "member",
    "role",
    "revision",
    "requests/s",
    "errors/s",
    "99% of requests",
    "99% of syncs",
    "data",
    "not applied",
];

const NARROWING: Narrowing = Narrowing {
    short_names: &[
        "member", "role", "revision", "req/s", "err/s", "p99", "sync p99", "data", "lag",
    ],
    optional: &["revision", "lag", "data", "sync p99", "err/s", "p99", "req/s"],
};

/// The time in which a member answers if it is not down. The table waits for all of them.
const PATIENCE: Duration = Duration::from_secs(2);

/// A member, with a connection as long as it answers: each one needs a login.
struct Member {
    endpoint: String,
    cluster: Option<Cluster>,
    /// That of the last attempt.
    failure: Option<Failure>,
}

/// With wrong certificates, all members would seem to be down.
fn check_tls(members: &[Member]) -> Result<(), Failure> {
    let tls_failure =
        |member: &Member| member.failure.clone().filter(|it| it.tls_advice().is_some());
    let failures: Option<Vec<Failure>> = members.iter().map(tls_failure).collect();

    failures.and_then(|mut failures| failures.pop()).map_or(Ok(()), Err)
}

async fn sample(context: &Context, members: &mut [Member]) -> Vec<Sample> {
    join_all(members.iter_mut().map(|member| member.sample(context))).await
}

impl Member {
    fn new(endpoint: String) -> Member {
        Member { endpoint, cluster: None, failure: None }
    }

    async fn sample(&mut self, context: &Context) -> Sample {
        let asking = timeout(PATIENCE, self.ask(context)).await;
        self.failure = asking.as_ref().ok().and_then(|asked| asked.as_ref().err().cloned());
        let (status, metrics) = match asking {
            Ok(Ok((status, metrics))) => (Some(status), metrics),
            Ok(Err(_)) | Err(_) => {
                self.cluster = None;
                (None, Metrics::default())
            }
        };
        Sample { endpoint: self.endpoint.clone(), at: Instant::now(), status, metrics }
    }

    async fn ask(&mut self, context: &Context) -> Result<(pb::StatusResponse, Metrics), Failure> {
        let cluster = match &mut self.cluster {
            Some(cluster) => cluster,
            none => none.insert(context.connect_one(&self.endpoint).await?),
        };
        let status = cluster.call(pb::StatusRequest {}).await?;
        // Only some users see the metrics of keyspaces.
        let page = http::fetch_with_login(context, cluster, &self.endpoint, "/metrics").await;
        Ok((status, Metrics::parse(&page.unwrap_or_default())))
    }
}

/// What a member says at one moment.
struct Sample {
    endpoint: String,
    at: Instant,
    status: Option<pb::StatusResponse>,
    /// Empty if they cannot be fetched.
    metrics: Metrics,
}

/// What a member has done between two samples.
#[derive(Serialize)]
struct Load {
    role: &'static str,
    revision: i64,
    requests_per_second: f64,
    errors_per_second: Option<f64>,
    request_seconds_p99: Option<f64>,
    sync_seconds_p99: Option<f64>,
    size_bytes: u64,
    entries_not_applied: u64,
}

impl Sample {
    /// `None` if the member is down.
    fn load(&self, before: &Sample) -> Option<Load> {
        let status = self.status.as_ref()?;
        let header = status.header.unwrap_or_default();
        let role = match status.leader {
            _ if status.is_learner => "learner",
            0 => "no leader",
            leader if leader == header.member_id => "leader",
            _ => "follower",
        };
        let recent = self.metrics.since(&before.metrics);
        let seconds = (self.at - before.at).as_secs_f64();
        let rate = |is_counted: &dyn Fn(&str) -> bool| {
            let handled = recent.series(HANDLED);
            let counted = handled.filter(|(labels, _)| {
                labels.contains(SINGLE_CALLS) && label(labels, "grpc_code").is_some_and(is_counted)
            });
            counted.fold(0.0, |sum, (_, count)| sum + count) / seconds
        };
        let (requests, errors) = match (recent.value(HANDLED), recent.value(keyspaces::REQUESTS)) {
            // Inside a keyspace, a member shows only the metrics of that keyspace.
            (None, Some(count)) => (count / seconds, None),
            _ => (rate(&|_| true), Some(rate(&|code| !GOOD_CODES.contains(&code)))),
        };
        Some(Load {
            role,
            revision: header.revision,
            requests_per_second: requests,
            errors_per_second: errors,
            request_seconds_p99: request_seconds_p99(&recent),
            sync_seconds_p99: recent.quantile(SYNCS, "", 0.99),
            size_bytes: u64::try_from(status.db_size).unwrap_or(0),
            entries_not_applied: status.raft_index.saturating_sub(status.raft_applied_index),
        })
    }

    fn row(&self, load: Option<&Load>) -> Vec<String> {
        let Some(load) = load else {
            let missing = std::iter::repeat_n(String::new(), COLUMNS.len() - 2);
            return [self.endpoint.clone(), "down".to_owned()].into_iter().chain(missing).collect();
        };
        let latency = |seconds: Option<f64>| {
            seconds.map_or("-".to_owned(), |it| format!("{:.1} ms", it * 1000.0))
        };
        vec![
            self.endpoint.clone(),
            load.role.to_owned(),
            load.revision.to_string(),
            format!("{:.0}", load.requests_per_second),
            load.errors_per_second.map_or("-".to_owned(), |rate| format!("{rate:.0}")),
            latency(load.request_seconds_p99),
            latency(load.sync_seconds_p99),
            size(load.size_bytes),
            load.entries_not_applied.to_string(),
        ]
    }

    fn as_json(&self, load: Option<Load>) -> Value {
        let mut object = load.map_or(json!({"role": "down"}), |load| json!(load));
        object["endpoint"] = self.endpoint.clone().into();
        object
    }
}

fn request_seconds_p99(recent: &Metrics) -> Option<f64> {
    let waiting: Vec<_> = Method::with(Property::Waits).map(Method::name).collect();
    recent.without("grpc_method", &waiting).quantile(CALLS, SINGLE_CALLS, 0.99)
}

/// Counts changes by the prefix of their keys.
struct Changes {
    watches: Watches,
    depth: usize,
    by_prefix: BTreeMap<String, u64>,
    /// Why the server does not send them.
    refused: Option<String>,
}

/// The prefixes that are printed.
const PREFIXES_MAX: usize = 10;

impl Changes {
    async fn watch(context: &Context, prefix: Vec<u8>, depth: usize) -> Result<Changes, Failure> {
        let range = KeyRange::prefix(prefix);
        let request = pb::WatchCreateRequest {
            key: range.key.into(),
            range_end: range.end.into(),
            ..Default::default()
        };
        let watches = Watches::open(&context.connect().await?, request, Vec::new()).await?;
        Ok(Changes { watches, depth, by_prefix: BTreeMap::new(), refused: None })
    }

    async fn count_until(&mut self, end: Instant) -> Result<(), Failure> {
        while self.refused.is_none() {
            let response = tokio::select! {
                response = self.watches.next() => response?,
                () = sleep_until(end) => return Ok(()),
            };
            if response.canceled {
                self.refused = Some(response.cancel_reason);
                break;
            }
            for key in response.events.iter().filter_map(|event| Some(&event.kv.as_ref()?.key)) {
                let key = String::from_utf8_lossy(key);
                // Keys of Kubernetes begin with a slash, which is no part.
                let begin = usize::from(key.starts_with('/'));
                let parts = key[begin..].split_inclusive('/').take(self.depth);
                let length = begin + parts.map(str::len).sum::<usize>();
                *self.by_prefix.entry(key[..length].to_owned()).or_default() += 1;
            }
        }
        sleep_until(end).await;
        Ok(())
    }

    /// Adds the changes since the last call to the text, and returns them as JSON.
    fn add(&mut self, text: &mut Text, interval: Duration) -> Value {
        if let Some(why) = &self.refused {
            text.line(format_args!("Changes of keys are not shown: {why}"));
            return Value::Null;
        }
        let mut counts: Vec<(String, u64)> =
            std::mem::take(&mut self.by_prefix).into_iter().collect();
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let rates = counts.iter().take(PREFIXES_MAX).map(|(prefix, count)| {
            let rate = *count as f64 / interval.as_secs_f64().max(0.001);
            text.line(format_args!("{rate:>8.1} changes/s  {}", shown(prefix.as_bytes())));
            json!({"prefix": prefix, "changes_per_second": rate})
        });
        rates.collect()
    }
}

#[test]
fn calls_that_wait_on_purpose_have_no_latency() {
    let p99_with = |slow_method: &str| {
        let buckets = [("Put", 1, 10), ("Put", 9, 10), (slow_method, 1, 0), (slow_method, 9, 10)];
        let lines = buckets.map(|(method, end, count)| {
            format!(
                "{CALLS}_bucket{{grpc_method=\"{method}\",{SINGLE_CALLS},le=\"{end}\"}} {count}\n"
            )
        });
        request_seconds_p99(&Metrics::parse(&lines.concat())).map(f64::round)
    };

    assert_eq!(["Lock", "Campaign", "ClientList"].map(p99_with), [Some(1.0); 3]);
    assert_eq!(p99_with("Unlock"), Some(9.0));
}
