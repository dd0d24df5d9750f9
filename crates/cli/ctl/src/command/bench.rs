//! `bench`: how many requests a cluster answers, and how fast.
//!
//! One thread sends all requests. For more than some ten thousand in a second, start several programs.

mod connection;

use std::time::Duration;

use clap::Args;
use conventions::duration;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::Text;
use serde_json::json;
use workload::{Answers, Clients, End, Load, Pace, Workload};

use super::load::{Cleanup, Run, report_errors};
use connection::ClusterConnection;

/// No server takes larger requests.
const VALUE_BYTES_MAX: u32 = 1 << 30;

/// Sends requests for a while, and prints how many were answered and how fast.
#[derive(Args, Debug)]
pub(crate) struct Bench {
    workload: Workload,
    /// Clients with a connection each, which send one request after the other.
    #[arg(long, default_value = "10")]
    clients: usize,
    /// The time in which requests are sent.
    #[arg(long, value_parser = duration::parse, default_value = "10s")]
    time: Duration,
    /// Requests per second of all clients together, instead of as many as possible. If all clients are busy when a request
    /// is due, its latency contains the wait.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// The number of different keys.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// The size of a value.
    #[arg(long, default_value = "256", value_parser = parse_value_size)]
    value_bytes: u32,
    /// For `watch`: the watchers of each client's key, spread over all connections.
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..))]
    watchers: u16,
    /// The prefix of the keys, which are deleted in the end.
    #[arg(long, default_value = "/metastorectl-bench/")]
    prefix: String,
    #[command(flatten)]
    cleanup: Cleanup,
}

impl Bench {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let run = Run::begin(context, &self.prefix).await?;
        let measured = run.measure(self.measure(&run)).await;
        run.end(self.cleanup).await?;
        let answers = measured?;
        let mut text = Text::default();
        text.line(format_args!("{:.0} requests/s", answers.rate()));
        let mut latencies_ms = serde_json::Map::new();
        for percent in [50, 90, 99, 100] {
            if let Some(time) = answers.percentile(percent) {
                let milliseconds = time.as_secs_f64() * 1000.0;
                text.line(format_args!("{percent:>3} % within {milliseconds:.2} ms"));
                latencies_ms.insert(format!("p{percent}"), milliseconds.into());
            }
        }
        let mut errors: Vec<String> = answers.errors.iter().map(ToString::to_string).collect();
        report_errors(&mut errors, &mut text);
        context.report(&text, &json!({"requests_per_second": answers.rate(), "latencies_ms": latencies_ms, "errors": errors.len()}))?;
        if errors.is_empty() { Ok(()) } else { Err(Failure::reported()) }
    }

    async fn measure(&self, run: &Run<'_>) -> Result<Answers, Failure> {
        let clients = run.clients(self.clients).await?;
        let connect = |client| ClusterConnection { client, interruption: run.interruption.clone() };
        let connections: Vec<_> = clients.into_iter().map(connect).collect();
        let load = Load {
            workload: self.workload,
            clients: connections.len(),
            prefix: self.prefix.clone(),
            keys: self.keys,
            value_bytes: self.value_bytes as usize,
            watch_streams: self.watchers.into(),
            stream_watchers: 1,
            time: self.time,
        };
        let prepared = Clients::prepare(&load, &connections).await;
        let mut clients = prepared.map_err(|error| match error.0.downcast_ref() {
            Some(error) => Failure::request(error, None),
            None => Failure::error(error.to_string()),
        })?;
        let pace = Pace { rate: self.rate, end: End::After(self.time) };
        let mut answers = clients.run_until(pace, run.interruption.clone().arrival()).await;
        answers.errors.extend(clients.finish().await.err());
        Ok(answers)
    }
}

fn parse_value_size(text: &str) -> Result<u32, &'static str> {
    let bytes = u32::try_from(conventions::parse_size(text)?).ok();
    bytes.filter(|it| *it <= VALUE_BYTES_MAX).ok_or("the maximum is 1GiB")
}
