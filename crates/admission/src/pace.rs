//! A rate limiter: a caller that exceeds the burst must pause.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Clones share the work that was done.
#[derive(Clone, Debug)]
pub struct Pace {
    /// When the work so far would end at the allowed rate.
    due: Arc<Mutex<Instant>>,
    /// How far `due` may be ahead without a pause.
    burst: Duration,
    pause_max: Duration,
}

impl Pace {
    pub fn new(burst: Duration, pause_max: Duration) -> Pace {
        Pace { due: Arc::new(Mutex::new(Instant::now())), burst, pause_max }
    }

    /// Adds work that takes `time` at the allowed rate. Returns how long the caller must pause.
    pub fn add(&self, time: Duration) -> Duration {
        let (now, mut due) =
            (Instant::now(), self.due.lock().unwrap_or_else(PoisonError::into_inner));
        let burst_end = now + self.burst;
        *due = ((*due).max(now) + time).min(burst_end + self.pause_max);
        due.saturating_duration_since(burst_end)
    }
}
