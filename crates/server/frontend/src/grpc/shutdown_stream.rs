//! Streams that end when the member stops, or when it has no leader and the client needs one.
//!
//! Clients keep watches and keep-alives open, so the member ends them with `Unavailable`: after that code a client
//! continues on another member. After a reset stream it might give up.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::FuturesUnordered;
use tokio_stream::Stream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::stream_end::StreamEnd;

/// Forwards the inner stream until its end comes or the stream fails.
pub(crate) struct ShutdownStream<S> {
    /// `None` once it has ended.
    stream: Option<Pin<Box<S>>>,
    /// A single future, in a set that polls it only when it was woken: polling it locks the token, which the streams
    /// of all threads share.
    ended: FuturesUnordered<WaitForCancellationFutureOwned>,
    end: StreamEnd,
    /// The last poll found nothing to send. Mostly an item has woken the task now, so it comes first.
    is_idle: bool,
}

impl<S> ShutdownStream<S> {
    pub(crate) fn new(stream: S, end: StreamEnd) -> ShutdownStream<S> {
        let ended = [end.token.clone().cancelled_owned()].into_iter().collect();
        ShutdownStream { stream: Some(Box::pin(stream)), ended, end, is_idle: false }
    }

    /// The status, when the end has come.
    fn poll_end<T>(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Status>>> {
        std::task::ready!(Pin::new(&mut self.ended).poll_next(context));
        self.stream = None;
        Poll::Ready(Some(Err(self.end.reason().into())))
    }
}

impl<S: Stream<Item = Result<T, Status>>, T> Stream for ShutdownStream<S> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        let was_idle = std::mem::take(&mut this.is_idle);
        if this.stream.is_some()
            && !was_idle
            && let Poll::Ready(end) = this.poll_end(context)
        {
            return Poll::Ready(end);
        }
        let Some(stream) = &mut this.stream else { return Poll::Ready(None) };
        match stream.as_mut().poll_next(context) {
            Poll::Ready(item) => {
                if !matches!(item, Some(Ok(_))) {
                    this.stream = None;
                }
                Poll::Ready(item)
            }
            Poll::Pending => {
                this.is_idle = true;
                if was_idle { this.poll_end(context) } else { Poll::Pending }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_busy_stream_and_an_idle_one_end() {
        let end = StreamEnd::default();
        let busy = tokio_stream::iter(std::iter::repeat_with(|| Ok(())));
        let idle = tokio_stream::pending::<Result<(), Status>>();
        let mut busy = ShutdownStream::new(busy, end.clone());
        let mut idle = ShutdownStream::new(idle, end.clone());
        assert!(matches!(busy.next().await, Some(Ok(()))));
        let token = end.token.clone();
        let (ended, ()) = tokio::join!(idle.next(), async { token.cancel() });
        assert!(matches!(ended, Some(Err(_))), "{ended:?}");
        assert!(idle.next().await.is_none());
        let last = busy.skip_while(Result::is_ok).next().await;
        assert!(matches!(last, Some(Err(_))), "{last:?}");
    }
}
