//! When raft gets its ticks.
//!
//! An idle follower is woken by each heartbeat anyway. So it processes its ticks then, and its own timer fires only if a heartbeat
//! is missing. The number of ticks is the same, and they are punctual from then on.

use std::time::{Duration, Instant};

#[derive(Debug)]
pub(crate) struct Ticker {
    interval: Duration,
    next: Instant,
    /// When the last check found a message of another member, on a follower.
    heard: Option<Instant>,
}

/// The result of a check of the clock.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Ticks {
    /// Ticks that were put off: they come before the inputs that have arrived.
    pub(crate) earlier: u32,
    /// A tick that comes after them.
    pub(crate) is_due: bool,
    /// That tick is late by a whole interval.
    pub(crate) is_late: bool,
}

impl Ticker {
    pub(crate) fn new(interval: Duration, now: Instant) -> Ticker {
        Ticker { interval, next: now + interval, heard: None }
    }

    /// When the next tick is due.
    pub(crate) fn next(&self) -> Instant {
        self.next
    }

    /// The latest time for the next check.
    pub(crate) fn deadline(&self) -> Instant {
        self.heard.map_or(self.next, |heard| heard + self.interval * 7 / 4)
    }

    /// `expects_heartbeat` says that a follower has just got a message.
    pub(crate) fn check(&mut self, now: Instant, expects_heartbeat: bool) -> Ticks {
        let was_waiting = self.heard.is_some_and(|heard| now < heard + 2 * self.interval);
        self.heard = expects_heartbeat.then_some(now);
        let mut ticks = Ticks::default();
        while was_waiting && now >= self.next {
            self.next += self.interval;
            ticks.earlier += 1;
        }
        if now >= self.next {
            (ticks.is_due, ticks.is_late) = (true, now >= self.next + self.interval);
            // After a pause of the process, missed ticks are not made up for.
            self.next = now + self.interval;
        }
        ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_follower_needs_no_timer_and_loses_no_tick() {
        let begin = Instant::now();
        let mut ticker = Ticker::new(100 * MS, begin);
        let mut ticks = ticker.check(begin + 30 * MS, true).earlier;
        for heartbeat in 1..=50 {
            let now = begin + (30 + 103 * heartbeat) * MS;
            assert!(now < ticker.deadline());
            ticks += ticker.check(now, true).earlier;
        }
        assert_eq!(ticks, 51, "after 5,180 ms");
        // The leader has gone.
        assert_eq!(
            ticker.check(ticker.deadline(), false),
            Ticks { earlier: 2, ..Ticks::default() }
        );
        assert_eq!(ticker.deadline(), begin + 5400 * MS);
    }

    #[test]
    fn a_pause_of_the_process_is_one_tick_after_the_waiting_messages() {
        for is_follower in [false, true] {
            let begin = Instant::now();
            let mut ticker = Ticker::new(100 * MS, begin);
            assert_eq!(ticker.check(begin, is_follower), Ticks::default());
            let ticks = ticker.check(begin + 5000 * MS, is_follower);
            assert_eq!(ticks, Ticks { earlier: 0, is_due: true, is_late: true });
            assert_eq!(ticker.next(), begin + 5100 * MS);
        }
    }
}
