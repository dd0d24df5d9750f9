//! Returns free pages to the kernel while the process is near its memory limit, from its start on.

use std::time::{Duration, Instant};
use std::{io, thread};

use admission::{Shares, memory};
use config::Limits;

/// It sleeps for the time in which the free memory would be used at this rate.
const USE_BYTES_PER_MS: u64 = 1 << 20;
/// The least pause, because the process may soon have to touch the pages again.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// How often a process that does not grow returns its pages.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn start(limits: &Limits) -> io::Result<()> {
    let Shares { limit: Some(limit), reserve, .. } = Shares::new(limits) else { return Ok(()) };
    thread_group::spawn("allocator", move || release_above(limit - 2 * reserve)).map(drop)
}

fn release_above(threshold: u64) {
    let mut released = Instant::now();
    let mut used_after = 0;

    while let Some(used) = memory::used() {
        if used > threshold && (used > used_after || released.elapsed() >= IDLE_INTERVAL) {
            free_pages::release();
            released = Instant::now();
            used_after = memory::used().unwrap_or(used);
        }

        let pause = Duration::from_millis(threshold.saturating_sub(used) / USE_BYTES_PER_MS);
        thread::sleep(pause.max(PAUSE_MIN));
    }
}
