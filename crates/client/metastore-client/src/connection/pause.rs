//! The pauses between attempts.

use std::time::Duration;

use tokio::time::{Sleep, sleep};

use crate::error::Error;

/// The pause before the second attempt. It doubles with each attempt.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(25);
/// The longest pause: a member that is back is used again within this time.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Pauses that grow with each attempt.
#[derive(Debug)]
pub(crate) struct Pause {
    next: Duration,
    attempts_count: usize,
}

impl Pause {
    pub(crate) fn new() -> Pause {
        Pause { next: RETRY_PAUSE_MIN, attempts_count: 0 }
    }

    /// There is no pause until every endpoint has been tried.
    pub(super) fn next(&mut self, endpoints_count: usize) -> Duration {
        self.attempts_count += 1;
        if self.attempts_count < endpoints_count {
            return Duration::ZERO;
        }
        // Clients that were interrupted together do not come back together.
        let pause = self.next.mul_f64(0.5 + fastrand::f64() / 2.0);
        self.next = (self.next * 2).min(RETRY_PAUSE_MAX);
        pause
    }

    pub(crate) fn wait(&mut self) -> Sleep {
        sleep(self.next(1))
    }
}

/// Repeats a request for as long as no member can serve it. For calls that wait for other programs anyway.
pub(crate) async fn until_answered<T, A>(request: impl Fn() -> A) -> Result<T, Error>
where
    A: Future<Output = Result<T, Error>>,
{
    let mut pause = Pause::new();
    loop {
        match request().await {
            Err(error) if error.is_temporary() => {
                tracing::info!(%error, "a waiting call waits for a member");
                pause.wait().await;
            }
            result => return result,
        }
    }
}

#[test]
fn pauses_grow_to_their_limit_after_all_endpoints_were_tried() {
    let mut pause = Pause::new();
    assert_eq!([pause.next(3), pause.next(3)], [Duration::ZERO; 2]);
    let pauses: Vec<Duration> = (0..20).map(|_| pause.next(3)).collect();
    assert!(pauses[0] >= RETRY_PAUSE_MIN / 2 && pauses[0] <= RETRY_PAUSE_MIN);
    assert!(pauses[19] >= RETRY_PAUSE_MAX / 2 && pauses[19] <= RETRY_PAUSE_MAX);
}
