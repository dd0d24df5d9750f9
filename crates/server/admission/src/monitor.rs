//! The one loop that samples the memory of the process and reads its limit again.
//!
//! ```text
//! thread "memory" ─▶ Reading ─▶ the member: budgets, caches, the limits for data and deletions
//!        └▶ near the limit, the allocator returns its free pages
//! ```
//!
//! The budgets follow the free memory, so pages that the allocator keeps would cause refusals.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use config::Limits;
use tokio::sync::watch;

use crate::{Shares, memory};

/// The time between two samples is that in which the free memory would be used at this rate: four
/// times that of requests. A sample takes some 20 µs.
const USE_BYTES_PER_MS: u64 = 4 << 20;
/// Its bounds. The shortest one applies while the process grows.
const GROWING_SAMPLE_MIN: Duration = Duration::from_millis(5);
const SAMPLE_MIN: Duration = Duration::from_millis(50);
const SAMPLE_MAX: Duration = Duration::from_secs(1);

/// The least time between two readings of the limit. With the next sample, a change takes effect
/// within two seconds.
const LIMIT_INTERVAL: Duration = Duration::from_millis(900);

/// The least pause between two releases, because the process may soon touch the pages again.
const RELEASE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause unless the process grows near its limit. A busy allocator waits as long by itself.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// Within the reserve, there is no pause after a growth by one of so many parts of it.
const RELEASE_STEP_PARTS: u64 = 16;

#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub shares: Shares,
    /// `None` if the member shares its process, or the system does not say.
    pub used_bytes: Option<u64>,
}

/// The thread ends with the last clone.
#[derive(Clone, Debug)]
pub struct Monitor {
    pub readings: watch::Receiver<Reading>,
    _running: mpsc::Sender<()>,
}

impl Monitor {
    /// `release` makes the allocator return its free pages. Without it, the process belongs to
    /// another program, and its memory is not sampled.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(limits: Limits, release: Option<fn()>) -> io::Result<Monitor> {
        let mut sampler = Sampler::new(limits, release);
        let (publisher, readings) = watch::channel(sampler.sample());
        let (running, stop) = mpsc::channel();

        thread_group::spawn("memory", move || {
            while stop.recv_timeout(sampler.pause()) == Err(RecvTimeoutError::Timeout) {
                publisher.send_replace(sampler.sample());
            }
        })?;
        Ok(Monitor { readings, _running: running })
    }
}

struct Sampler {
    limits: Limits,
    release: Option<fn()>,
    reading: Reading,
    limit_read: Instant,
    grown: Instant,
    released: Instant,
    used_after_release: u64,
}

impl Sampler {
    fn new(limits: Limits, release: Option<fn()>) -> Sampler {
        let now = Instant::now();
        Sampler {
            reading: Reading { shares: Shares::new(&limits), used_bytes: None },
            limits,
            release,
            limit_read: now,
            grown: now,
            released: now,
            used_after_release: 0,
        }
    }

    fn sample(&mut self) -> Reading {
        if self.limit_read.elapsed() >= LIMIT_INTERVAL {
            self.reading.shares = Shares::new(&self.limits);
            self.limit_read = Instant::now();
        }
        let Some(release) = self.release else { return self.reading };

        let mut used_bytes = memory::used();
        if used_bytes.is_some_and(|used| self.is_release_due(used)) {
            release();
            used_bytes = memory::used();
            self.released = Instant::now();
            self.used_after_release = used_bytes.unwrap_or(0);
        }

        if used_bytes > self.reading.used_bytes {
            self.grown = Instant::now();
        }
        self.reading.used_bytes = used_bytes;
        self.reading
    }

    fn is_release_due(&self, used: u64) -> bool {
        let Shares { limit: Some(limit), reserve, .. } = self.reading.shares else { return false };
        let is_urgent = used > (limit - 2 * reserve).max(self.used_after_release);
        // The allocator may touch new pages before those that a sweep has just freed.
        if used > (limit - reserve).max(self.used_after_release + reserve / RELEASE_STEP_PARTS) {
            return true;
        }

        let pause = if is_urgent { RELEASE_PAUSE_MIN } else { RELEASE_INTERVAL };

        used > limit / 4 && self.released.elapsed() >= pause
    }

    fn pause(&self) -> Duration {
        let Reading { shares, used_bytes } = self.reading;
        // An estimate counts then, which may be anywhere below the limit.
        let used_bytes = used_bytes.unwrap_or(shares.limit.unwrap_or(0) / 2);
        let unused_bytes = shares.limit.unwrap_or(u64::MAX).saturating_sub(used_bytes);

        let is_growing = self.grown.elapsed() < SAMPLE_MIN;
        let pause_min = if is_growing { GROWING_SAMPLE_MIN } else { SAMPLE_MIN };
        Duration::from_millis(unused_bytes / USE_BYTES_PER_MS).clamp(pause_min, SAMPLE_MAX)
    }
}
