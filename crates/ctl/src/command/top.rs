//! `top`: what the members do at this moment, and which keys change the most.
//!
//! ```text
//! Status, /metrics of each member ──▶ Sample ─┬─ now ──▶ a row of the table
//!                                             └─ before
//! /metrics of all members ──▶ the busiest keyspaces
//! watch on all keys ──▶ Changes ──▶ the prefixes that change the most
//! ```

mod keyspaces;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::output::{Table, Text, shown, size};
use futures_util::future::join_all;
use interop::duration;
use interop::findings::{CALLS, SINGLE_CALLS, SYNCS};
use interop::metrics::{Metrics, label};
use metastore_proto::etcdserverpb as pb;
use tokio::time::{Instant, sleep_until, timeout};

use super::watch::Watches;
use crate::http;
use crate::key_range::KeyRange;

/// Moves to the first line of a terminal, and clears it.
const CLEAR: &str = "\x1b[H\x1b[2J";

const HANDLED: &str = "grpc_server_handled_total";

/// Codes of answers that are no errors of a member or its limits.
const GOOD_CODES: [&str; 2] = ["OK", "Canceled"];

/// Shows requests, latency and size of the members, the busiest keyspaces, and the keys that change the most.
///
/// All changes are sent to this program. If there are many with large values, name a prefix, or leave the keys out.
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
        let mut tables = 0;
        loop {
            let end = Instant::now() + self.interval;
            match &mut changes {
                Some(changes) => changes.count_until(end).await?,
                None => sleep_until(end).await,
            }
            let now = sample(context, &mut members).await;
            let mut text = Text::default();
            if std::io::stdout().is_terminal() {
                text.bytes(CLEAR.as_bytes());
            }
            let rows = now.iter().zip(&before).map(|(now, before)| now.row(before)).collect();
            text.line(Table { columns: COLUMNS.into(), rows }.framed().trim_end());
            if let Some(table) = keyspaces::table(&now, &before) {
                text.line(table.framed().trim_end());
            }
            if let Some(changes) = &mut changes {
                changes.add(&mut text, self.interval);
            }
            text.print()?;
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

/// The time in which a member answers if it is not down. The table waits for all of them.
const PATIENCE: Duration = Duration::from_secs(2);

/// A member, with a connection as long as it answers: each one needs a login.
struct Member {
    endpoint: String,
    cluster: Option<Cluster>,
}

async fn sample(context: &Context, members: &mut [Member]) -> Vec<Sample> {
    join_all(members.iter_mut().map(|member| member.sample(context))).await
}

impl Member {
    fn new(endpoint: String) -> Member {
        Member { endpoint, cluster: None }
    }

    async fn sample(&mut self, context: &Context) -> Sample {
        let asking = timeout(PATIENCE, self.ask(context)).await;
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

impl Sample {
    fn row(&self, before: &Sample) -> Vec<String> {
        let Some(status) = &self.status else {
            let missing = std::iter::repeat_n(String::new(), COLUMNS.len() - 2);
            return [self.endpoint.clone(), "down".to_owned()].into_iter().chain(missing).collect();
        };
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
            let sum: f64 = counted.map(|(_, count)| count).sum();
            format!("{:.0}", sum / seconds)
        };
        let latency = |histogram, label| match recent.quantile(histogram, label, 0.99) {
            Some(seconds) => format!("{:.1} ms", seconds * 1000.0),
            None => "-".to_owned(),
        };
        let (requests, errors) = match (recent.value(HANDLED), recent.value(keyspaces::REQUESTS)) {
            // Inside a keyspace, a member shows only the metrics of that keyspace.
            (None, Some(count)) => (format!("{:.0}", count / seconds), "-".to_owned()),
            _ => (rate(&|_| true), rate(&|code| !GOOD_CODES.contains(&code))),
        };
        vec![
            self.endpoint.clone(),
            role.to_owned(),
            header.revision.to_string(),
            requests,
            errors,
            latency(CALLS, SINGLE_CALLS),
            latency(SYNCS, ""),
            size(u64::try_from(status.db_size).unwrap_or(0)),
            status.raft_index.saturating_sub(status.raft_applied_index).to_string(),
        ]
    }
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

    /// Prints the changes since the last call.
    fn add(&mut self, text: &mut Text, interval: Duration) {
        if let Some(why) = &self.refused {
            text.line(format_args!("Changes of keys are not shown: {why}"));
            return;
        }
        let mut counts: Vec<(String, u64)> =
            std::mem::take(&mut self.by_prefix).into_iter().collect();
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        for (prefix, count) in counts.iter().take(PREFIXES_MAX) {
            let rate = *count as f64 / interval.as_secs_f64().max(0.001);
            text.line(format_args!("{rate:>8.1} changes/s  {}", shown(prefix.as_bytes())));
        }
    }
}
