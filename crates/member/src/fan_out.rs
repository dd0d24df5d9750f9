//! Limits how often a thread wakes hundreds of watch streams at once.
//!
//! ```text
//! changes     │   │ │ │   │ │            │
//! wake-ups    ●─ pause ─●─ pause ─●      ●
//! ```
//!
//! A wake-up and a frame cost server and client much more than another event in the same frame. So after a large fan-out, the
//! next one waits for a moment, and each stream then sends all its events together. Meanwhile the thread serves requests.
//!
//! The first change after a quiet time does not wait, nor does one that few streams watch.

use std::task::Waker;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

/// Watch streams of one thread that make a fan-out large. Fewer take less time than the shortest pause of a timer.
const FAN_OUT_STREAMS_MIN: usize = 128;

/// The pause after a large fan-out is this many times as long as the fan-out.
const FAN_OUT_PAUSE_FACTOR: u32 = 2;

/// The longest such pause, and so the longest delay of an event.
const FAN_OUT_PAUSE_MAX: Duration = Duration::from_millis(8);

/// Wakes the watch streams of one thread.
pub(super) struct FanOut {
    /// A stream is in it once: it registers again only after it was woken.
    large: mpsc::UnboundedSender<Vec<Waker>>,
}

impl FanOut {
    /// Starts a task on the current thread, which ends when the result is dropped.
    pub(super) fn start() -> FanOut {
        let (large, mut waiting) = mpsc::unbounded_channel::<Vec<Waker>>();
        tokio::spawn(telemetry::supervised::vital("fan-out", async move {
            while let Some(mut streams) = waiting.recv().await {
                while let Ok(more) = waiting.try_recv() {
                    streams.extend(more);
                }
                let begun = Instant::now();
                streams.into_iter().for_each(Waker::wake);
                // This task continues after the streams have run.
                tokio::task::yield_now().await;
                tokio::time::sleep(FAN_OUT_PAUSE_MAX.min(FAN_OUT_PAUSE_FACTOR * begun.elapsed()))
                    .await;
            }
        }));
        FanOut { large }
    }

    pub(super) fn wake(&self, streams: Vec<Waker>) {
        if streams.len() < FAN_OUT_STREAMS_MIN {
            streams.into_iter().for_each(Waker::wake);
        } else {
            // The task ends early only with its runtime, and so do the streams.
            let _ = self.large.send(streams);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::Wake;
    use std::time::Duration;

    use tokio::sync::Notify;
    use tokio::time::Instant;

    use super::*;

    #[derive(Default)]
    struct Stream(Notify);

    impl Wake for Stream {
        fn wake(self: Arc<Self>) {
            self.0.notify_one();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_large_fan_out_right_after_another_one_waits() {
        let fan_out = FanOut::start();
        let delay = async |count| {
            let (stream, begun) = (Arc::new(Stream::default()), Instant::now());
            fan_out.wake(vec![Waker::from(Arc::clone(&stream)); count]);
            stream.0.notified().await;
            begun.elapsed()
        };
        assert_eq!(delay(100_000).await, Duration::ZERO);
        assert_eq!(delay(FAN_OUT_STREAMS_MIN - 1).await, Duration::ZERO);
        let pause = delay(FAN_OUT_STREAMS_MIN).await;
        assert!(!pause.is_zero() && pause <= FAN_OUT_PAUSE_MAX, "{pause:?}");
    }
}
