//! Streams that yield to other requests on their thread.
//!
//! A stream of prepared bytes always has a next message. The connection would send them one after the other until
//! the window of the client is full: milliseconds in which no other connection of the thread is served. So the
//! task yields after each message.
//!
//! Yielding is not enough on a machine with few cores: a stream of hundreds of megabytes a second costs CPU time in the kernel
//! and the client too. So a long stream also has a [`DutyCycle`].

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use admission::DutyCycle;
use tokio::time::Sleep;
use tokio_stream::Stream;

/// Bytes of key-values in one message of a range stream. At most two are in memory.
pub(super) const STREAM_CHUNK_BYTES: usize = 128 << 10;

/// The time a long stream works between two decisions whether to pause: a put may wait this long. A pause takes at
/// least a millisecond, the resolution of the runtime's clock.
const WORK_MIN: Duration = Duration::from_micros(250);

/// The longest time of one item that counts as work: a message of [`STREAM_CHUNK_BYTES`] takes this long to encode
/// and send. More is waiting for the client.
const ITEM_TIME_MAX: Duration = Duration::from_micros(200);

/// Forwards the inner stream, at most one item for each poll.
pub(crate) struct FairStream<S> {
    stream: S,
    /// When work on the last item began; it ends when the connection asks for the next one.
    item_started: Option<Instant>,
    duty_cycle: Option<DutyCycle>,
    /// Time spent on items since the last decision about a pause.
    worked: Duration,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S> FairStream<S> {
    /// Without a duty cycle it never pauses: for one large message, which its client waits for.
    pub(crate) fn new(stream: S, duty_cycle: Option<DutyCycle>) -> FairStream<S> {
        FairStream { stream, item_started: None, duty_cycle, worked: Duration::ZERO, pause: None }
    }

    /// Adds the time of one item, and starts a pause if one is due.
    fn add_work(&mut self, item_time: Duration) {
        // An item that takes longer waits for a client that does not read.
        self.worked += item_time.min(ITEM_TIME_MAX);
        if let Some(duty_cycle) = self.duty_cycle.as_mut().filter(|_| self.worked >= WORK_MIN) {
            let pause = duty_cycle.pause_after(std::mem::take(&mut self.worked));
            self.pause = (!pause.is_zero()).then(|| Box::pin(tokio::time::sleep(pause)));
        }
    }
}

impl<S: Stream + Unpin> Stream for FairStream<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        if let Some(started) = self.item_started.take() {
            self.add_work(started.elapsed());
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        let started = Instant::now();
        let item = ready!(Pin::new(&mut self.stream).poll_next(context));
        self.item_started = item.is_some().then_some(started);
        Poll::Ready(item)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use admission::Busy;
    use tokio_stream::StreamExt;

    use super::*;

    #[tokio::test]
    async fn two_streams_on_one_thread_alternate() {
        let order = RefCell::new(String::new());
        let run = async |name: char| {
            let mut stream = FairStream::new(tokio_stream::iter(0..3), None);
            while stream.next().await.is_some() {
                order.borrow_mut().push(name);
            }
        };
        tokio::join!(run('a'), run('b'));
        // Either may start a round, but none sends twice in it.
        let order = order.into_inner();
        assert_eq!(order.len(), 6);
        for round in [&order[0..2], &order[2..4], &order[4..6]] {
            assert!(["ab", "ba"].contains(&round), "{order}");
        }
    }

    /// The time that a stream pauses, on a clock that only moves for sleeping tasks. `other_requests` runs after
    /// each item.
    async fn time_paused(other_requests: impl Fn(&Busy)) -> Duration {
        const ITEMS: u32 = 10;
        let busy = Busy::default();
        let started = tokio::time::Instant::now();
        let mut stream = FairStream::new(tokio_stream::iter(0..ITEMS), Some(busy.duty_cycle()));
        while stream.next().await.is_some() {
            let item_started = stream.item_started.as_mut().expect("an item was sent");
            *item_started = item_started.checked_sub(ITEM_TIME_MAX / 2).expect("long after");
            other_requests(&busy);
        }
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_pauses_only_while_other_requests_arrive() {
        assert_eq!(time_paused(|_| ()).await, Duration::ZERO);
        let worked = 10 * (ITEM_TIME_MAX / 2);
        let paused = time_paused(Busy::note).await;
        assert!(paused >= 3 * worked, "paused {paused:?} for {worked:?}");
        // However slow the machine is, no item counts for more than its limit. Timers round up.
        let paused_max = 10 * (3 * ITEM_TIME_MAX + Duration::from_millis(1));
        assert!(paused <= paused_max, "paused {paused:?} for {worked:?}");
    }
}
