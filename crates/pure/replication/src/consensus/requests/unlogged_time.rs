//! The time that has passed since the last batch of the log. A new leader adds it to the time of this batch.
//!
//! ```text
//! last batch ── heartbeats ── the leader fails ── 3 s ──┊── outage ──▶ elected
//! └──────────────────── counted ────────────────────────┘
//! ```
//!
//! It begins when the batch arrives, which is after its leader has read the clock. So cluster time does not run faster than
//! real time. `docs/design/leases.md` has the proof.

use crate::limits::LEADERLESS_MS_MAX;

#[derive(Debug)]
pub(crate) struct UnloggedTime {
    counted_ms: u64,
    /// How much more is counted without a message of a leader. After a start, nothing is.
    allowed_ms: u64,
    /// A member reads its clock in every tick. A much longer step may be a jump of the clock, and is not counted.
    step_ms_max: u64,
    /// The newest reading of the process clock.
    now_ms: u64,
}

impl UnloggedTime {
    pub(crate) fn new(tick_ms: u64) -> UnloggedTime {
        UnloggedTime { counted_ms: 0, allowed_ms: 0, step_ms_max: 2 * tick_ms, now_ms: 0 }
    }

    /// Takes a reading of the process clock.
    pub(crate) fn advance(&mut self, now_ms: u64) {
        let step_ms = now_ms.saturating_sub(self.now_ms);
        self.now_ms += step_ms;
        if step_ms <= self.step_ms_max {
            self.counted_ms += step_ms.min(self.allowed_ms);
        }
        self.allowed_ms = self.allowed_ms.saturating_sub(step_ms);
    }

    /// This member leads, or has a message of the leader.
    pub(crate) fn leader_is_active(&mut self) {
        self.allowed_ms = LEADERLESS_MS_MAX;
    }

    /// The last batch of the log has changed.
    pub(crate) fn log_changed(&mut self) {
        self.counted_ms = 0;
    }

    pub(crate) fn counted_ms(&self) -> u64 {
        self.counted_ms
    }
}

#[test]
fn an_election_is_counted_but_neither_an_outage_nor_a_jump_of_the_clock() {
    let counted_ms = |step_ms: u64, steps: u64| {
        let mut time = UnloggedTime::new(100);
        time.leader_is_active();
        (1..=steps).for_each(|step| time.advance(step * step_ms));
        time.counted_ms()
    };
    assert_eq!(counted_ms(100, 15), 1500);
    assert_eq!(counted_ms(100, 600), LEADERLESS_MS_MAX);
    assert_eq!(counted_ms(1500, 1), 0);
}
