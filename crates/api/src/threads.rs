//! Threads for work that takes long or waits for a disk.
//!
//! Their number is fixed, and further work waits. The work of a cancelled request does not start, or stops at
//! its next step. Clients wait for all of this work, so the threads have the normal priority.

use std::io;
use std::sync::Arc;

use state::view::ReadBudget;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{AbortHandle, JoinHandle};

use super::EtcdError;

/// Clones share the threads.
#[derive(Clone)]
pub(super) struct ReadThreads(Arc<Pool>);

/// The library's own pool for blocking work, apart from the runtimes that serve connections.
struct Pool(Option<Runtime>);

impl ReadThreads {
    /// A pool of at most `threads` threads with this name.
    pub(super) fn new(name: &str, threads: usize) -> io::Result<ReadThreads> {
        let mut builder = Builder::new_current_thread();
        builder.thread_name(name).max_blocking_threads(threads);
        Ok(ReadThreads(Arc::new(Pool(Some(builder.build()?)))))
    }

    /// Begins `work`, which should read within the budget that it is given: that is cancelled together
    /// with the request.
    pub(super) fn start<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<ReadBudget>) -> T + Send + 'static,
    ) -> Running<T> {
        let budget = Arc::new(ReadBudget::until_cancelled());
        let given = Arc::clone(&budget);
        let runtime = self.0.0.as_ref().expect("it is there until the pool is dropped");
        let task = runtime.spawn_blocking(move || work(given));
        let cancel = CancelOnDrop { task: task.abort_handle(), budget };
        Running { task, _cancel: cancel }
    }

    /// Does `work` and waits for it; see [`ReadThreads::start`].
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<ReadBudget>) -> T + Send + 'static,
    ) -> Result<T, EtcdError> {
        self.start(work).finish().await
    }
}

/// Work under way, given up when dropped.
pub(super) struct Running<T> {
    task: JoinHandle<T>,
    _cancel: CancelOnDrop,
}

impl<T> Running<T> {
    /// Waits for the result. Cancel safe: it can be called again.
    ///
    /// # Errors
    /// The member stops.
    pub(super) async fn finish(&mut self) -> Result<T, EtcdError> {
        match (&mut self.task).await {
            Ok(done) => Ok(done),
            // The panic belongs to the request, and is handled there.
            Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
            Err(_cancelled) => Err(EtcdError::Stopped),
        }
    }
}

struct CancelOnDrop {
    task: AbortHandle,
    budget: Arc<ReadBudget>,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.budget.cancel();
        self.task.abort();
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // A task may drop it, and a task must not wait for threads.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn work_whose_request_is_given_up_stops_or_does_not_begin() {
        const READER_THREADS: usize = 3;
        let threads = ReadThreads::new("reader", READER_THREADS).expect("threads");
        let (running, has_begun) = mpsc::channel();
        let (ended, has_ended) = mpsc::channel();
        // All threads are busy until they are cancelled.
        let busy: Vec<_> = (0..READER_THREADS)
            .map(|_| {
                let (running, ended) = (running.clone(), ended.clone());
                threads.start(move |budget| {
                    running.send(()).expect("the test waits");
                    while budget.check().is_ok() {
                        std::thread::yield_now();
                    }
                    ended.send(()).expect("the test waits");
                })
            })
            .collect();
        busy.iter().for_each(|_| has_begun.recv().expect("it begins"));
        let waiting = threads.start(move |_| running.send(()));
        drop(waiting);
        drop(busy);
        (0..READER_THREADS).for_each(|_| has_ended.recv().expect("it ends"));
        assert_eq!(threads.run(|_| 7).await, Ok(7), "the threads are free again");
        assert!(has_begun.try_recv().is_err(), "what was given up has not begun");
    }
}
