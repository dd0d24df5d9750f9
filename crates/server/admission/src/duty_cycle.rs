//! Long work takes a quarter of the time while requests arrive, and all of it otherwise.
//!
//! ```text
//! no requests   work work work work work work work work
//! requests      work ─── pause ─── work ─── pause ───
//! ```
//!
//! Streams of lists and snapshots and the removal of compacted versions use it. A thread of low priority would not do: it also
//! yields to every other program, and a busy machine would starve it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A pause is this many times as long as the work before it.
const PAUSE_FACTOR: u32 = 3;

/// The longest pause. Longer work means that the process was stopped meanwhile.
const PAUSE_MAX: Duration = Duration::from_millis(300);

/// The signal that clients need the member. Clones share it.
///
/// A request makes the number odd, and a look at it makes it even again. So requests only read it
/// unless long work runs.
#[derive(Clone, Debug, Default)]
pub struct Busy(Arc<AtomicU64>);

/// The pauses of one piece of long work.
#[derive(Debug)]
pub struct DutyCycle {
    busy: Busy,
    /// The signal at the last decision.
    seen: u64,
}

impl Busy {
    /// A request has arrived, at this member or through the log.
    pub fn note(&self) {
        if self.0.load(Ordering::Relaxed).is_multiple_of(2) {
            self.0.fetch_or(1, Ordering::Relaxed);
        }
    }

    /// Two looks return different numbers if a request has arrived between them.
    fn look(&self) -> u64 {
        let even = self.0.load(Ordering::Relaxed).next_multiple_of(2);
        self.0.fetch_max(even, Ordering::Relaxed);
        even
    }

    /// Requests before this call cause no pause, so the work does not pause for its own request.
    pub fn duty_cycle(&self) -> DutyCycle {
        DutyCycle { busy: self.clone(), seen: self.look() }
    }
}

impl DutyCycle {
    /// Zero if no request has arrived since the last call.
    pub fn pause_after(&mut self, work: Duration) -> Duration {
        let signal = self.busy.look();
        match std::mem::replace(&mut self.seen, signal) == signal {
            true => Duration::ZERO,
            false => work.saturating_mul(PAUSE_FACTOR).min(PAUSE_MAX),
        }
    }

    /// The work that makes up for a pause that was too long by `late`.
    pub fn work_after(late: Duration) -> Duration {
        late.min(PAUSE_MAX) / PAUSE_FACTOR
    }
}

#[test]
fn work_pauses_only_after_a_new_request() {
    let (busy, work) = (Busy::default(), Duration::from_millis(1));
    busy.note();
    let mut cycle = busy.duty_cycle();
    assert_eq!(cycle.pause_after(work), Duration::ZERO);
    busy.note();
    assert_eq!([cycle.pause_after(work), cycle.pause_after(work)], [3 * work, Duration::ZERO]);
    busy.note();
    assert_eq!(cycle.pause_after(Duration::MAX), PAUSE_MAX);
}
