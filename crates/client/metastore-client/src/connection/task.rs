//! A background task that ends with its owner.

use futures_core::future::BoxFuture;
use tokio::task::JoinHandle;

#[derive(Debug)]
pub(crate) struct Task<T = ()>(JoinHandle<T>);

/// Work that continues when the call that waits for it is cancelled. The next call gets its result.
/// Otherwise a timer that is shorter than the work would start it again for ever.
#[derive(Debug)]
pub(crate) struct Resumable<T>(Option<Task<T>>);

impl<T: Send + 'static> Task<T> {
    pub(crate) fn start(work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        // tokio compiles its code for tasks for each type of future.
        let work: BoxFuture<'static, T> = Box::pin(work);
        Task(tokio::spawn(work))
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl<T: Send + 'static> Resumable<T> {
    pub(crate) fn new() -> Resumable<T> {
        Resumable(None)
    }

    /// Waits for the work of an earlier call, or else for new `work`. Cancel safe.
    pub(crate) async fn finish<W>(&mut self, mut work: impl FnMut() -> W) -> T
    where
        W: Future<Output = T> + Send + 'static,
    {
        loop {
            let Task(handle) = self.0.get_or_insert_with(|| Task::start(work()));
            let ended = handle.await;
            self.0 = None;

            match ended {
                Ok(result) => return result,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime of the task has ended.
                Err(_) => tokio::task::yield_now().await,
            }
        }
    }
}
