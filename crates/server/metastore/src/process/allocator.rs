//! Returns free pages to the kernel once the process uses much of its memory limit.
//!
//! The budgets follow the free memory, so pages that the allocator keeps would cause refusals.

use std::time::{Duration, Instant};
use std::{io, thread};

use admission::{Shares, memory};
use config::Limits;

/// It sleeps for the time in which the free memory would be used at this rate.
const USE_BYTES_PER_MS: u64 = 1 << 20;
/// The least pause, because the process may soon have to touch the pages again.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause unless the process grows near its limit. A busy allocator waits as long by itself.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn start(limits: &Limits) -> io::Result<()> {
    let Shares { limit: Some(limit), reserve, .. } = Shares::new(limits) else { return Ok(()) };
    thread_group::spawn("allocator", move || release(limit / 4, limit - 2 * reserve)).map(drop)
}

fn release(idle_below: u64, urgent_above: u64) {
    let mut released = Instant::now();
    let mut used_after = 0;

    while let Some(used) = memory::used() {
        if used > urgent_above.max(used_after)
            || used > idle_below && released.elapsed() >= INTERVAL
        {
            free_pages::release();
            released = Instant::now();
            used_after = memory::used().unwrap_or(used);
        }

        let pause = Duration::from_millis(urgent_above.saturating_sub(used) / USE_BYTES_PER_MS);
        thread::sleep(pause.max(PAUSE_MIN));
    }
}
