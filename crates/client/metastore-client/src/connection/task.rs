//! A background task that ends with its owner.

use futures_core::future::BoxFuture;
use tokio::task::JoinHandle;

#[derive(Debug)]
pub(crate) struct Task(JoinHandle<()>);

impl Task {
    pub(crate) fn start(work: impl Future<Output = ()> + Send + 'static) -> Task {
        // tokio compiles its code for tasks for each type of future.
        let work: BoxFuture<'static, ()> = Box::pin(work);
        Task(tokio::spawn(work))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
