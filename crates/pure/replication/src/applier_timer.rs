//! When the applier runs, and at which cluster time.
//!
//! Leases expire and commands are repeated in turns of the applier, so it must also run while it gets no inputs. The timer has a
//! copy of the clock of the consensus, and moves between threads together with the applier.

use state::ClusterTime;

use crate::consensus::Clock;

/// The longest time between two turns of the applier, in milliseconds. A lease can expire this late.
pub const APPLIER_TURN_INTERVAL_MS: u64 = 250;

/// The clock and the next turn of an applier. Times in milliseconds are readings of the clock that the consensus gets.
#[derive(Clone, Copy, Debug)]
pub struct ApplierTimer {
    clock: Clock,
    last_turn_ms: u64,
}

impl ApplierTimer {
    pub fn new(clock: Clock) -> ApplierTimer {
        ApplierTimer { clock, last_turn_ms: 0 }
    }

    /// The consensus sends its clock with each group of inputs.
    pub fn set_clock(&mut self, clock: Clock) {
        self.clock = clock;
    }

    /// When the applier must take a turn although it has no inputs.
    pub fn due_ms(&self) -> u64 {
        self.last_turn_ms + APPLIER_TURN_INTERVAL_MS
    }

    /// Returns the cluster time of a turn. `now_ms` is when the thread has last read its inbox: with a later time, leases would
    /// expire whose keep-alives wait there.
    pub fn begin_turn(&mut self, now_ms: u64) -> ClusterTime {
        self.last_turn_ms = now_ms;
        self.clock.at(now_ms)
    }
}
