//! `bench`: how many requests a cluster answers, and how fast.
//!
//! One thread sends all requests. For more than some ten thousand in a second, start several programs.

mod workload;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use interop::duration;

use super::load::{Answers, Cleanup, Run, send_all};
use crate::cluster::Context;
use crate::failure::Failure;
use crate::output::Text;
use workload::{Data, Sender, Workload};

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
    #[command(flatten)]
    data: Data,
    #[command(flatten)]
    cleanup: Cleanup,
}

impl Bench {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let run = Run::begin(context, &self.data.prefix).await?;
        let measured = self.measure(&run).await;
        run.end(self.cleanup).await?;
        let (mut answers, elapsed) = measured?;
        answers.times.sort_unstable();
        let mut text = Text::default();
        let rate = answers.times.len() as f64 / elapsed.as_secs_f64();
        text.line(format_args!("{rate:.0} requests/s"));
        for percent in [50, 90, 99, 100] {
            let index = (answers.times.len() * percent).div_ceil(100).saturating_sub(1);
            if let Some(time) = answers.times.get(index) {
                let milliseconds = time.as_secs_f64() * 1000.0;
                text.line(format_args!("{percent:>3} % within {milliseconds:.2} ms"));
            }
        }
        answers.report_errors(&mut text);
        text.print()?;
        if answers.errors.is_empty() { Ok(()) } else { Err(Failure::reported()) }
    }

    async fn measure(&self, run: &Run<'_>) -> Result<(Answers, Duration), Failure> {
        let clients = run.clients(self.clients).await?;
        self.data.load(&run.cluster.client, self.workload).await?;
        let (started, time, rate) = (Instant::now(), self.time, self.rate);
        let schedule = Arc::new(Schedule { started, time, rate, requests_count: 0.into() });
        let send = |client| {
            let mut sender = Sender::new(client, self.workload, self.data.clone(), time);
            let schedule = Arc::clone(&schedule);
            async move {
                let mut answers = Answers::default();
                while let Some(due) = schedule.next().await {
                    answers.add(due, sender.send()).await;
                }
                answers.errors.extend(sender.finish().await.err().map(|error| error.to_string()));
                answers
            }
        };
        let answers = send_all(clients, send).await?;
        // At a fixed rate, the last request is due before the end.
        Ok((answers, started.elapsed().max(time)))
    }
}

/// When the requests of all clients are due.
struct Schedule {
    started: Instant,
    time: Duration,
    /// Requests per second.
    rate: Option<u32>,
    requests_count: AtomicU64,
}

impl Schedule {
    /// Waits until the next request is due, and returns when its latency begins. `None` at the end of the run.
    async fn next(&self) -> Option<Instant> {
        let (elapsed, index) =
            (self.started.elapsed(), self.requests_count.fetch_add(1, Ordering::Relaxed));
        let due = self.rate.map_or(elapsed, |rate| Duration::from_secs(index) / rate);
        // Even the shortest run has a request.
        if index > 0 && due.max(elapsed) >= self.time {
            return None;
        }
        if due <= elapsed {
            return Some(self.started + due);
        }
        tokio::time::sleep(due - elapsed).await;
        // Timers are late by a millisecond or more, which is not the latency of the cluster.
        Some(Instant::now())
    }
}

#[tokio::test]
async fn a_late_request_keeps_the_time_at_which_it_was_due() {
    let started = Instant::now().checked_sub(Duration::from_secs(1)).expect("an earlier time");
    let time = Duration::from_secs(3600);
    let schedule = Schedule { started, time, rate: Some(10), requests_count: 5.into() };
    assert_eq!(schedule.next().await, Some(started + Duration::from_millis(500)));
    schedule.requests_count.store(36_000, Ordering::Relaxed);
    assert_eq!(schedule.next().await, None);
}
