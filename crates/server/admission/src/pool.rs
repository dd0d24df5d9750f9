//! Threads for work that takes long or waits for a disk: reads, snapshots, passwords and TLS handshakes.
//!
//! Their number is fixed, and further work waits. The work of a cancelled request does not start, or stops at
//! its next step. Clients wait for all of this work, so the threads have the normal priority.

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use state::view::ReadBudget;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::task::JoinHandle;

/// The limit of [`Pool::start_with_permit`]: enough that the threads have work while the callers are woken.
const PERMITS_PER_THREAD: usize = 4;

/// Clones share the threads.
#[derive(Clone)]
pub struct Pool(Arc<Threads>);

/// The library's own pool for blocking work, apart from the runtimes that serve connections.
struct Threads {
    runtime: Option<Runtime>,
    permits: Semaphore,
}

/// The threads have ended, because the member stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopped;

impl Pool {
    /// A pool of at most `threads` threads with this name.
    pub fn new(name: &str, threads: usize) -> io::Result<Pool> {
        let mut builder = thread_group::runtime();
        builder.thread_name(name).max_blocking_threads(threads);
        let permits = Semaphore::new(threads * PERMITS_PER_THREAD);
        Ok(Pool(Arc::new(Threads { runtime: Some(builder.build()?), permits })))
    }

    /// Begins `work`, which should read within the budget that it is given: that is cancelled together
    /// with the request.
    pub fn start<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<ReadBudget>) -> T + Send + 'static,
    ) -> Running<T> {
        let budget = Arc::new(ReadBudget::until_cancelled());
        let given = Arc::clone(&budget);
        let runtime = self.0.runtime.as_ref().expect("it is there until the pool is dropped");
        Running { task: runtime.spawn_blocking(move || work(given)), budget }
    }

    /// Like [`Pool::start`], for large results, which would pile up while the caller's thread is busy. Only a few such calls are
    /// under way, each until that thread has seen its end. A caller that does not take its result delays nobody.
    pub fn start_with_permit<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<ReadBudget>) -> T + Send + 'static,
    ) -> Running<Result<T, Stopped>> {
        let budget = Arc::new(ReadBudget::until_cancelled());
        let (pool, given) = (self.clone(), Arc::clone(&budget));
        let task = tokio::spawn(async move {
            let _permit = pool.permit().await;
            pool.run(move |_| work(given)).await
        });
        Running { task, budget }
    }

    /// The same limit for a caller that is sure to take its result. It keeps the permit until then.
    pub async fn permit(&self) -> SemaphorePermit<'_> {
        self.0.permits.acquire().await.expect("it is never closed")
    }

    /// Does `work` and waits for it; see [`Pool::start`].
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<ReadBudget>) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.start(work).finish().await
    }

    /// Like [`Pool::run`], for work off the hot path. It boxes the closure and the result, so that
    /// tokio's code for tasks is not compiled for each caller.
    pub async fn run_boxed<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<ReadBudget>) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let work: Box<dyn FnOnce(Arc<ReadBudget>) -> Box<dyn Any + Send> + Send> =
            Box::new(|budget| Box::new(work(budget)));

        Ok(*self.run(work).await?.downcast().expect("the work has returned this type"))
    }

    /// Polls a future that computes much on these threads. While it waits, it holds none.
    pub async fn drive<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Stopped> {
        let (mut future, woken) = (Box::pin(future), Arc::new(Woken::default()));
        loop {
            let (waker, runtime) = (Waker::from(Arc::clone(&woken)), Handle::current());
            let poll = move |_| {
                // Its timers and sockets belong to the runtime of the caller.
                let _runtime = runtime.enter();
                (future.as_mut().poll(&mut Context::from_waker(&waker)), future)
            };
            future = match self.run(poll).await? {
                (Poll::Ready(done), _) => return Ok(done),
                (Poll::Pending, future) => future,
            };
            woken.0.notified().await;
        }
    }
}

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Work under way, given up when dropped.
pub struct Running<T> {
    task: JoinHandle<T>,
    budget: Arc<ReadBudget>,
}

impl<T> Running<T> {
    /// Waits for the result. Cancel safe: it can be called again.
    ///
    /// # Errors
    /// The member stops.
    pub async fn finish(&mut self) -> Result<T, Stopped> {
        match (&mut self.task).await {
            Ok(done) => Ok(done),
            // The panic belongs to the request, and is handled there.
            Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
            Err(_cancelled) => Err(Stopped),
        }
    }
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        self.budget.cancel();
        self.task.abort();
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // A task may drop it, and a task must not wait for threads.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn work_with_a_permit_waits_for_the_thread_of_its_callers_but_not_for_a_caller() {
        let pool = Pool::new("reader", 1).expect("threads");
        let (open, gate) = mpsc::channel::<()>();
        let _blocked = pool.start(move |_| gate.recv());
        let (done, order) = mpsc::channel::<bool>();
        let mut running = Vec::new();
        for _ in 0..3 * PERMITS_PER_THREAD {
            let done = done.clone();
            running.push(pool.start_with_permit(move |_| done.send(true).is_ok()));
        }
        tokio::spawn(async {}).await.expect("the tasks before it have begun");
        let _other = pool.start(move |_| done.send(false));
        drop(open);
        assert_eq!(order.iter().take_while(|has_permit| *has_permit).count(), PERMITS_PER_THREAD);
        assert_eq!(running.last_mut().expect("several").finish().await, Ok(Ok(true)));
    }

    #[tokio::test]
    async fn a_future_runs_on_the_pool_holds_no_thread_while_it_waits_and_ends_with_its_caller() {
        let pool = Pool::new("handshakes", 1).expect("threads");
        let (begun, has_begun) = tokio::sync::oneshot::channel();
        let (socket, closed) = tokio::sync::oneshot::channel::<()>();
        let waiting = pool.drive(async move {
            let _socket = socket;
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            begun.send(std::thread::current().name().map(str::to_owned)).expect("the test waits");
            std::future::pending::<()>().await;
        });
        let other = async { (has_begun.await.expect("it runs"), pool.drive(async { 7 }).await) };
        tokio::select! {
            ended = waiting => panic!("{ended:?}"),
            other = other => assert_eq!(other, (Some("handshakes".to_owned()), Ok(7))),
        }
        closed.await.expect_err("the socket is dropped");
    }

    #[tokio::test]
    async fn work_whose_request_is_given_up_stops_or_does_not_begin() {
        const READER_THREADS: usize = 3;
        let threads = Pool::new("reader", READER_THREADS).expect("threads");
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
