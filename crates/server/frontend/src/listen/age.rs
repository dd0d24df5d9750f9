//! The maximum age of a connection. Without it, the clients of a load balancer never return to a member that has restarted.
//!
//! ```text
//! opened ── age, with jitter ──▶ GOAWAY, or the last response of HTTP/1 ── grace ──▶ closed
//! ```

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The age varies by this part in both directions, as in gRPC. Otherwise clients that came together would reconnect together.
const JITTER: f64 = 0.1;

/// `--max-connection-age` and its grace time. `None` means no limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct AgeLimit {
    pub age: Option<Duration>,
    pub grace: Option<Duration>,
}

/// When one connection stops taking requests, and when it is closed.
pub(super) struct AgeDeadlines {
    pub(super) drain: Option<Instant>,
    pub(super) close: Option<Instant>,
}

impl AgeLimit {
    /// The deadlines of a connection that begins now.
    pub(super) fn begin(self) -> AgeDeadlines {
        self.deadlines(Instant::now(), fastrand::f64())
    }

    /// Gives a request that begins now the whole grace. Only its response can tell a client of
    /// HTTP/1 that the connection is old.
    pub(super) fn postpone(self, close: &Mutex<Option<Instant>>) {
        if let Some(close) = &mut *close.lock()
            && let Some(end) = self.grace.and_then(|grace| Instant::now().checked_add(grace))
        {
            *close = end.max(*close);
        }
    }

    /// `random` is between 0 and 1.
    fn deadlines(self, opened: Instant, random: f64) -> AgeDeadlines {
        let factor = 1.0 + JITTER * (2.0 * random - 1.0);
        let drain = self.age.and_then(|age| opened.checked_add(age.mul_f64(factor)));
        let close = drain.zip(self.grace).and_then(|(drain, grace)| drain.checked_add(grace));
        AgeDeadlines { drain, close }
    }
}

/// Waits for a deadline that may be postponed meanwhile.
pub(super) async fn until_passed(deadline: &Mutex<Option<Instant>>) {
    let read = || *deadline.lock();
    while read().is_none_or(|deadline| Instant::now() < deadline) {
        wait_until(read(), std::future::pending()).await;
    }
}

/// Waits for `event`, but not beyond `deadline`.
pub(super) async fn wait_until(deadline: Option<Instant>, event: impl Future<Output = ()>) {
    let Some(deadline) = deadline else { return event.await };
    tokio::select! {
        () = event => {}
        // The box keeps connections without a deadline small.
        () = Box::pin(sleep_until(deadline)) => {}
    }
}

#[test]
fn the_age_varies_by_a_tenth_and_the_grace_time_follows_it() {
    let opened = Instant::now();
    for (age, grace, random, expected) in [
        (None, Some(5), 0.5, [None, None]),
        (Some(100), None, 0.5, [Some(100), None]),
        (Some(100), Some(5), 0.0, [Some(90), Some(95)]),
        (Some(100), Some(5), 1.0, [Some(110), Some(115)]),
    ] {
        let limit =
            AgeLimit { age: age.map(Duration::from_secs), grace: grace.map(Duration::from_secs) };
        let AgeDeadlines { drain, close } = limit.deadlines(opened, random);
        assert_eq!([drain, close].map(|time| time.map(|time| (time - opened).as_secs())), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_request_gets_the_whole_grace() {
    let grace = Duration::from_secs(10);
    let limit = AgeLimit { age: Some(Duration::ZERO), grace: Some(grace) };
    let begun = Instant::now();
    let close = Mutex::new(limit.begin().close);

    tokio::join!(until_passed(&close), async {
        sleep_until(begun + grace / 2).await;
        limit.postpone(&close);
    });
    assert_eq!(begun.elapsed().as_secs(), 15);
}
