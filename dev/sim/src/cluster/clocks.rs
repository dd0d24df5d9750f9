//! The monotonic clock of a machine. Leases live by it.
//!
//! | what happens | what the clock does |
//! |---|---|
//! | nothing | it runs at its own speed |
//! | the process stands still | it goes on |
//! | the machine sleeps | it stands still as well |
//! | the machine moves to another host | it may jump ahead |
//! | the machine starts | it begins anywhere |
//!
//! It never goes back while the machine runs.

use fastrand::Rng;

/// A clock begins at up to a day.
const START_MS_MAX: u64 = 86_400_000;

/// The clock of one machine, by the time of the simulation.
#[derive(Clone, Copy, Debug)]
pub(super) struct MachineClock {
    /// What it counts in 1,000 ms.
    speed: u64,
    start_ms: u64,
    /// How long the machine has slept, without the last time.
    slept_ms: u64,
    last_sleep: Sleep,
    /// How much of all sleep its member knows of.
    noticed_ms: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sleep {
    from_ms: u64,
    until_ms: u64,
}

impl MachineClock {
    /// A clock that is faster or slower by up to `drift` thousandths.
    pub(super) fn new(drift: u64, rng: &mut Rng) -> MachineClock {
        let speed = rng.u64(1_000 - drift..=1_000 + drift);
        let start_ms = rng.u64(..START_MS_MAX);
        MachineClock { speed, start_ms, slept_ms: 0, last_sleep: Sleep::default(), noticed_ms: 0 }
    }

    pub(super) fn at(&self, now_ms: u64) -> u64 {
        self.start_ms + (now_ms - self.slept_ms(now_ms)) * self.speed / 1_000
    }

    /// Whether the machine has slept since the last call. A member learns this from a second clock.
    pub(super) fn has_resumed(&mut self, now_ms: u64) -> bool {
        let slept_ms = self.slept_ms(now_ms);
        std::mem::replace(&mut self.noticed_ms, slept_ms) < slept_ms
    }

    fn slept_ms(&self, now_ms: u64) -> u64 {
        let Sleep { from_ms, until_ms } = self.last_sleep;
        self.slept_ms + now_ms.clamp(from_ms, until_ms) - from_ms
    }

    /// How long a member waits for an event that is due after so much time by its own clock.
    pub(super) fn duration(&self, own_ms: u64) -> u64 {
        own_ms * 1_000 / self.speed
    }

    /// The machine starts again.
    pub(super) fn restart(&mut self, rng: &mut Rng) {
        self.start_ms = rng.u64(..START_MS_MAX);
    }

    pub(super) fn jump(&mut self, ahead_ms: u64) {
        self.start_ms += ahead_ms;
    }

    pub(super) fn sleep(&mut self, now_ms: u64, until_ms: u64) {
        self.wake(now_ms);
        let Sleep { from_ms, until_ms: woken_ms } = self.last_sleep;
        self.slept_ms += woken_ms - from_ms;
        self.last_sleep = Sleep { from_ms: now_ms, until_ms };
    }

    /// The machine does not sleep any more.
    pub(super) fn wake(&mut self, now_ms: u64) {
        self.last_sleep.until_ms = self.last_sleep.until_ms.min(now_ms);
    }
}

#[test]
fn a_clock_stands_still_while_its_machine_sleeps() {
    let mut clock = MachineClock::new(0, &mut Rng::with_seed(1));
    let start = clock.at(0);
    let passed = |clock: &MachineClock, now_ms| clock.at(now_ms) - start;
    clock.sleep(100, 500);
    assert_eq!([100, 300, 500, 600].map(|now| passed(&clock, now)), [100, 100, 100, 200]);
    clock.sleep(600, 900);
    clock.wake(700);
    assert_eq!([650, 700, 800].map(|now| passed(&clock, now)), [200, 200, 300]);
    clock.jump(1_000);
    assert_eq!(passed(&clock, 800), 1_300);
}
