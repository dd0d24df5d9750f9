//! A monotonic clock with a resolution of a few milliseconds.
//!
//! Reading it is cheaper than [`Instant::now`](std::time::Instant::now). Each request of a user needs the time
//! for its token, which needs no more precision.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::MonotonicCoarse;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The time since an arbitrary start.
pub(crate) fn now() -> Duration {
    clock_gettime(CLOCK).try_into().expect("a monotonic time is not negative")
}
