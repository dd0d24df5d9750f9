//! Notices that the machine has been suspended. The monotonic clock, by which leases live, stands still meanwhile.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// A smaller difference between the two clocks comes from reading one after the other.
const SUSPENSION_MIN: Duration = Duration::from_millis(5);

/// Compares the monotonic clock with one that counts suspensions.
#[derive(Debug, Default)]
pub(super) struct SuspensionWatch {
    /// The total at the last check.
    suspended: Duration,
}

impl SuspensionWatch {
    /// Whether the machine has been suspended since the last call. A thread that is preempted in it causes a false alarm later.
    pub(super) fn has_resumed(&mut self) -> bool {
        let read = |clock| Duration::try_from(clock_gettime(clock)).expect("it is not negative");
        let since_boot = read(ClockId::Boottime);
        self.note(since_boot.saturating_sub(read(ClockId::Monotonic)))
    }

    fn note(&mut self, suspended: Duration) -> bool {
        suspended >= std::mem::replace(&mut self.suspended, suspended) + SUSPENSION_MIN
    }
}

#[test]
fn each_suspension_is_reported_once() {
    let mut watch = SuspensionWatch::default();
    let reported =
        [0, 1, 0, 3000, 3001, 3000, 3020].map(|ms| watch.note(Duration::from_millis(ms)));
    assert_eq!(reported, [false, false, false, true, false, false, true]);
}
