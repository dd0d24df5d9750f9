//! When requests are sent, and how long their responses take.
//!
//! Each client waits for a response before its next request. At a fixed rate, a request that finds all clients busy counts its
//! latency from when it was due. So a pause of the server delays as many requests as it would with independent clients.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::SetOnce;

use crate::Error;

/// How fast and how long requests are sent.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Requests per second of all clients together; `None` means as many as possible.
    pub rate: Option<u32>,
    pub end: End,
}

/// The end of a run.
#[derive(Clone, Copy, Debug)]
pub enum End {
    After(Duration),
    Requests(u64),
}

/// The place of a request in its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    pub index: u64,
    /// When its latency begins.
    pub due: Instant,
}

/// Sends requests, one after the other.
pub trait Client: Send + 'static {
    /// Sends a request, and waits for its whole response.
    fn send(&mut self, turn: Turn) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The latency of a request that has succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub begin: Instant,
    pub latency: Duration,
}

/// The results of a run.
#[derive(Debug, Default)]
pub struct Answers {
    /// The fastest first.
    pub samples: Vec<Sample>,
    pub errors: Vec<Error>,
    pub elapsed: Duration,
}

impl Answers {
    /// Successful requests per second.
    pub fn rate(&self) -> f64 {
        self.samples.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// The latency within which so many of a hundred requests have succeeded.
    pub fn percentile(&self, percent: usize) -> Option<Duration> {
        let index = (self.samples.len() * percent).div_ceil(100).saturating_sub(1);
        self.samples.get(index).map(|sample| sample.latency)
    }

    /// # Errors
    /// The first error, if a request has failed.
    pub fn complete(self) -> Result<Answers, Error> {
        self.errors.first().cloned().map_or(Ok(self), Err)
    }
}

/// Lets the clients send requests until the end.
///
/// # Panics
/// If a client panics.
pub async fn run<C: Client>(clients: &mut Vec<C>, pace: Pace) -> Answers {
    run_until(clients, pace, std::future::pending()).await
}

/// The same, but no request begins after `stop`. Those that have begun get their responses.
pub(crate) async fn run_until<C: Client>(
    clients: &mut Vec<C>,
    pace: Pace,
    stop: impl Future<Output = ()>,
) -> Answers {
    let schedule =
        Schedule { started: Instant::now(), pace, next: 0.into(), stopped: SetOnce::new() };
    let schedule = Arc::new(schedule);

    let mut sending = pin!(send_all(clients, &schedule));
    tokio::select! {
        answers = &mut sending => return answers,
        () = stop => schedule.stopped.set(()).expect("a run stops once"),
    }
    sending.await
}

async fn send_all<C: Client>(clients: &mut Vec<C>, schedule: &Arc<Schedule>) -> Answers {
    let spawn = |mut client: C| {
        let schedule = Arc::clone(schedule);
        tokio::spawn(async move {
            let mut answers = Answers::default();
            while let Some(turn) = schedule.next().await {
                let begin = turn.due;
                match client.send(turn).await {
                    Ok(()) => answers.samples.push(Sample { begin, latency: begin.elapsed() }),
                    Err(error) => answers.errors.push(error),
                }
            }
            (client, answers)
        })
    };
    let tasks: Vec<_> = clients.drain(..).map(spawn).collect();
    let mut all = Answers::default();
    for task in tasks {
        let (client, answers) = task.await.expect("a client does not panic");
        clients.push(client);
        all.samples.extend(answers.samples);
        all.errors.extend(answers.errors);
    }
    all.elapsed = match schedule.pace.end {
        // At a fixed rate, the last request is due before the end.
        End::After(time) if !schedule.stopped.initialized() => schedule.started.elapsed().max(time),
        End::After(_) | End::Requests(_) => schedule.started.elapsed(),
    };
    all.samples.sort_unstable_by_key(|sample| sample.latency);
    all
}

/// When the requests of all clients are due.
struct Schedule {
    started: Instant,
    pace: Pace,
    next: AtomicU64,
    stopped: SetOnce<()>,
}

impl Schedule {
    /// Waits until the next request is due. `None` at the end of the run.
    async fn next(&self) -> Option<Turn> {
        let (elapsed, index) = (self.started.elapsed(), self.next.fetch_add(1, Ordering::Relaxed));
        let due = self.pace.rate.map_or(elapsed, |rate| Duration::from_secs(index) / rate);
        let has_ended = match self.pace.end {
            // Even the shortest run has a request.
            End::After(time) => index > 0 && due.max(elapsed) >= time,
            End::Requests(count) => index >= count,
        };
        if has_ended || self.stopped.initialized() {
            return None;
        }
        if due <= elapsed {
            return Some(Turn { index, due: self.started + due });
        }
        tokio::select! {
            () = tokio::time::sleep(due - elapsed) => {}
            () = self.stopped.wait() => return None,
        }
        // Timers are late by a millisecond or more, which is not the latency of the cluster.
        Some(Turn { index, due: Instant::now() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_late_request_keeps_the_time_at_which_it_was_due() {
        let started = Instant::now().checked_sub(Duration::from_secs(1)).expect("an earlier time");
        let pace = Pace { rate: Some(10), end: End::After(Duration::from_secs(3600)) };
        let schedule = Schedule { started, pace, next: 5.into(), stopped: SetOnce::new() };
        let due = started + Duration::from_millis(500);
        assert_eq!(schedule.next().await, Some(Turn { index: 5, due }));
        schedule.next.store(36_000, Ordering::Relaxed);
        assert_eq!(schedule.next().await, None);
    }

    /// Fails every tenth request.
    struct Counting(Vec<u64>);

    impl Client for Counting {
        async fn send(&mut self, turn: Turn) -> Result<(), Error> {
            tokio::task::yield_now().await;
            self.0.push(turn.index);
            if turn.index.is_multiple_of(10) { Err(Error::new("refused")) } else { Ok(()) }
        }
    }

    #[tokio::test]
    async fn each_request_is_sent_once_and_only_successes_have_a_latency() {
        let mut clients: Vec<_> = (0..3).map(|_| Counting(Vec::new())).collect();
        let answers = run(&mut clients, Pace { rate: None, end: End::Requests(100) }).await;
        let mut sent: Vec<u64> = clients.iter().flat_map(|client| client.0.clone()).collect();
        sent.sort_unstable();
        assert_eq!(sent, Vec::from_iter(0..100));
        assert_eq!((answers.samples.len(), answers.errors.len()), (90, 10));
        assert_eq!(answers.percentile(100), answers.samples.iter().map(|it| it.latency).max());
        assert_eq!(answers.complete().expect_err("some have failed").to_string(), "refused");
    }
}
