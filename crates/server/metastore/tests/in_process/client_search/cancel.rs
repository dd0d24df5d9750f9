//! Two ways in which programs drop futures.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::time::timeout;

use super::relay::DELAY;

/// Drops a call at its first wait, the next call at its second, and so on until one finishes. Each
/// wait counts twice: when it begins, and when the call is woken but has not seen why.
#[derive(Default)]
pub(super) struct EveryWait {
    steps_max: usize,
}

impl EveryWait {
    pub(super) async fn run<T>(&mut self, call: impl Future<Output = T>) -> Option<T> {
        self.steps_max += 1;
        let mut steps = 0..self.steps_max;
        let mut call = pin!(call);

        let output = poll_fn(|context| {
            if steps.next().is_none() {
                return Poll::Ready(None);
            }
            match call.as_mut().poll(context) {
                Poll::Pending if steps.next().is_none() => Poll::Ready(None),
                poll => poll.map(Some),
            }
        });

        let output = output.await;
        if output.is_some() {
            self.steps_max = 0;
        }
        output
    }

    /// Also drops the call before any response can arrive, as a timer in `select!` may. A call that
    /// is cancel safe makes progress nevertheless.
    pub(super) async fn run_briefly<T>(&mut self, call: impl Future<Output = T>) -> Option<T> {
        timeout(DELAY * 3 / 2, self.run(call)).await.ok()?
    }
}
