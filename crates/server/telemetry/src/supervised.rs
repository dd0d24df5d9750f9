//! What happens when a part of the member panics, which is always a defect.
//!
//! | part | effect |
//! |---|---|
//! | a request | its client gets an error ([`contain`]) |
//! | a task beside the requests, such as the automatic compaction or the flight recorder | it starts again ([`spawn`], [`run_thread`]) |
//! | the consensus, the applier, the log, and tasks that own a socket or a queue ([`vital`]) | the member stops, and the reason is in its log and its flight record |
//!
//! For each, the log has a line with the place and the functions.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use thread_group::{Local, task};
use tokio_util::sync::CancellationToken;

/// The pause before a task that has panicked starts again.
const TASK_RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Runs a task in the background. If it panics, `start` makes a new one.
pub fn spawn<T>(name: &'static str, start: impl FnMut() -> T + Send + 'static)
where
    T: Future<Output = ()> + Send + 'static,
{
    spawn_until(name, CancellationToken::new(), start);
}

/// Like [`spawn`], but `stop` ends the task.
pub fn spawn_until<T>(
    name: &'static str,
    stop: CancellationToken,
    mut start: impl FnMut() -> T + Send + 'static,
) where
    T: Future<Output = ()> + Send + 'static,
{
    spawn_boxed(name, stop, Box::new(move || start().boxed()));
}

fn spawn_boxed(
    name: &'static str,
    stop: CancellationToken,
    start: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
) {
    task::spawn(stop.run_until_cancelled_owned(run(name, start)));
}

/// Runs a task until it ends without a panic.
pub async fn run<T: Future<Output = ()>>(name: &str, mut start: impl FnMut() -> T) {
    while contain(name, start()).await.is_none() {
        tokio::time::sleep(TASK_RESTART_PAUSE).await;
    }
}

/// The same for the work of a thread.
pub fn run_thread(name: &str, mut work: impl FnMut()) {
    while contain(name, async { work() }).now_or_never().expect("it does not wait").is_none() {
        std::thread::sleep(TASK_RESTART_PAUSE);
    }
}

/// Cancelled when a vital part has panicked.
static FAILED: Local<CancellationToken> = Local::new(CancellationToken::new);

/// Runs a task that cannot start again, because its socket or its queue ends with it. If it panics, the member stops.
pub async fn vital<T>(name: &str, work: impl Future<Output = T>) {
    if contain(name, work).await.is_none() {
        FAILED.with(CancellationToken::cancel);
    }
}

/// The same for the work of a thread.
pub fn vital_thread(name: &str, work: impl FnOnce()) {
    vital(name, async { work() }).now_or_never().expect("it does not wait");
}

/// Waits until a [`vital`] part has panicked.
pub async fn failure() -> anyhow::Error {
    FAILED.with(Clone::clone).cancelled().await;
    anyhow::anyhow!("a part that the member needs has panicked: the log names it")
}

/// The result of `work`, or `None` if it panics. It must leave nothing half done that others use.
pub async fn contain<T>(name: &str, work: impl Future<Output = T>) -> Option<T> {
    let done = AssertUnwindSafe(work).catch_unwind().await;
    done.inspect_err(|_| tracing::error!(part = name, "a part of the member has panicked")).ok()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use thread_group::{Files, Group};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_starts_again_until_it_ends() {
        let starts = Cell::new(0);
        let start = || {
            starts.set(starts.get() + 1);
            let number = starts.get();
            async move { assert!(number > 2, "a defect, made on purpose") }
        };
        run("test", start).await;
        assert_eq!(starts.get(), 3);
        assert_eq!(contain("test", async { 7 }).await, Some(7));
    }

    #[test]
    fn the_work_of_a_thread_starts_again_as_well() {
        let mut starts = 0;
        run_thread("test", || {
            starts += 1;
            assert!(starts > 1, "a defect, made on purpose");
        });
        assert_eq!(starts, 2);
    }

    #[test]
    fn a_vital_part_that_panics_is_a_failure_of_its_member_alone() {
        vital_thread("test", || {});
        assert!(failure().now_or_never().is_none());
        vital_thread("test", || panic!("a defect, made on purpose"));
        assert!(failure().now_or_never().is_some());
        let other = Group::start("other", Files::Durable, || failure().now_or_never());
        assert!(other.expect("a thread").1.join().expect("no panic").is_none());
    }
}
