//! Automatic compaction: when it is due, and up to which revision.
//!
//! Two policies, those of etcd:
//!
//! ```text
//! Periodic, 3 h:   sample the revision every 6 minutes
//!   time      0h ── 1h ── 2h ── 3h ── 4h ── 5h
//!   compact                      ▲     ▲     ▲      to the sample of 0h, 1h, 2h
//!
//! Revisions, 1000: every 5 minutes, to the present revision less 1000
//! ```
//!
//! ```
//! use state::compactor::{Compactor, Policy};
//! use state::Revision;
//!
//! let mut compactor = Compactor::new(Policy::Revisions { keep: 1000 }, 0);
//! assert_eq!(compactor.next_tick_ms(), 300_000);
//! assert_eq!(compactor.tick(300_000, Revision(1500), true), Some(Revision(500)));
//! compactor.finished(Revision(500), 300_010);
//! // Nothing has been written since: nothing to do.
//! assert_eq!(compactor.tick(600_000, Revision(1500), true), None);
//! ```
//!
//! A compaction that fails is due again at the next tick. Only the leader compacts; the others also
//! take samples, so that a new leader knows the revision of a period ago.
//!
//! What it does not do: it proposes nothing and reads no clock; its caller does both.

use std::collections::VecDeque;

use crate::Revision;

/// Longest time between two automatic compactions of a policy by time, in milliseconds; etcd's.
const COMPACTION_INTERVAL_MS_MAX: u64 = 60 * 60 * 1000;
/// Time between two automatic compactions of a policy by revisions, in milliseconds; etcd's.
const COMPACTION_REVISIONS_INTERVAL_MS: u64 = 5 * 60 * 1000;

/// Which history is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// The revisions of the last `period_ms`.
    Periodic {
        /// Greater than zero.
        period_ms: u64,
    },
    Revisions {
        /// Greater than zero.
        keep: u64,
    },
}

/// Tells when a compaction is due, see the module.
#[derive(Debug)]
pub struct Compactor {
    policy: Policy,
    tick_interval_ms: u64,
    next_tick_ms: u64,
    /// The first one is the newest that is at least a period old, if there is any.
    samples: VecDeque<Sample>,
    /// When the next compaction is due at the earliest.
    not_before_ms: u64,
    /// The last revision that was compacted to.
    last: Option<Revision>,
}

/// The revision of the store at some time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    revision: Revision,
}

/// Ticks between two compactions: a period is precise to a tenth.
const TICKS_PER_INTERVAL: u64 = 10;

impl Compactor {
    /// Begins at `now_ms`; [`Compactor::begin`] takes the revision of that moment.
    pub fn new(policy: Policy, now_ms: u64) -> Compactor {
        let (tick_interval_ms, not_before_ms) = match policy {
            Policy::Periodic { period_ms } => {
                assert!(period_ms > 0, "the period is zero");
                let tick_interval_ms = (interval_ms(period_ms) / TICKS_PER_INTERVAL).max(1);
                (tick_interval_ms, now_ms.saturating_add(period_ms))
            }
            Policy::Revisions { keep } => {
                assert!(keep > 0, "the number of revisions is zero");
                (COMPACTION_REVISIONS_INTERVAL_MS, now_ms)
            }
        };
        Compactor {
            policy,
            tick_interval_ms,
            next_tick_ms: now_ms.saturating_add(tick_interval_ms),
            samples: VecDeque::new(),
            not_before_ms,
            last: None,
        }
    }

    /// Takes the revision at the beginning of the first period.
    pub fn begin(&mut self, now_ms: u64, revision: Revision) {
        self.samples.push_back(Sample { at_ms: now_ms, revision });
    }

    /// When to call [`Compactor::tick`] next.
    pub fn next_tick_ms(&self) -> u64 {
        self.next_tick_ms
    }

    /// Takes a sample of the revision. Returns the revision to compact to, if a compaction is due.
    pub fn tick(&mut self, now_ms: u64, revision: Revision, is_leader: bool) -> Option<Revision> {
        // After a pause of the process, missed ticks are not made up for.
        self.next_tick_ms = now_ms.saturating_add(self.tick_interval_ms);
        let target = match self.policy {
            Policy::Periodic { period_ms } => self.sampled(now_ms, period_ms, revision),
            Policy::Revisions { keep } => {
                let keep = i64::try_from(keep).unwrap_or(i64::MAX);
                Some(Revision(revision.0.saturating_sub(keep)))
            }
        };
        let due = is_leader && now_ms >= self.not_before_ms;
        target.filter(|target| due && target.0 > 0 && Some(*target) != self.last)
    }

    /// The history below `target` was compacted, by this member or by a client.
    pub fn finished(&mut self, target: Revision, now_ms: u64) {
        self.last = Some(target);
        if let Policy::Periodic { period_ms } = self.policy {
            // Counted from the tick at which it was due, so that the time it took does not add up.
            let asked_ms = self.next_tick_ms.saturating_sub(self.tick_interval_ms).min(now_ms);
            self.not_before_ms = asked_ms.saturating_add(interval_ms(period_ms));
        }
    }

    /// The newest revision known to be a period old.
    fn sampled(&mut self, now_ms: u64, period_ms: u64, revision: Revision) -> Option<Revision> {
        self.samples.push_back(Sample { at_ms: now_ms, revision });
        let is_old = |sample: &Sample| now_ms.saturating_sub(sample.at_ms) >= period_ms;
        while self.samples.get(1).is_some_and(is_old) {
            self.samples.pop_front();
        }
        self.samples.front().copied().filter(is_old).map(|sample| sample.revision)
    }
}

/// The time between two compactions of a periodic policy.
fn interval_ms(period_ms: u64) -> u64 {
    period_ms.min(COMPACTION_INTERVAL_MS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const HOUR_MS: u64 = 60 * MINUTE_MS;

    /// Runs for `hours`, with one new revision a minute. Returns the minutes of all compactions with their
    /// revisions. `is_leader` and `fails` get the minute.
    fn compactions(
        policy: Policy,
        hours: u64,
        is_leader: impl Fn(u64) -> bool,
        fails: impl Fn(u64) -> bool,
    ) -> Vec<(u64, i64)> {
        let revision_at = |ms: u64| Revision(1 + i64::try_from(ms / MINUTE_MS).expect("small"));
        let mut compactor = Compactor::new(policy, 0);
        compactor.begin(0, revision_at(0));
        let mut compacted = Vec::new();
        while compactor.next_tick_ms() <= hours * HOUR_MS {
            let now_ms = compactor.next_tick_ms();
            let minute = now_ms / MINUTE_MS;
            if let Some(target) = compactor.tick(now_ms, revision_at(now_ms), is_leader(minute))
                && !fails(minute)
            {
                // It took a while.
                compactor.finished(target, now_ms + 1500);
                compacted.push((minute, target.0));
            }
        }
        compacted
    }

    fn always(_minute: u64) -> bool {
        true
    }

    fn never(_minute: u64) -> bool {
        false
    }

    #[test]
    fn a_long_period_is_kept_and_moves_on_hour_by_hour() {
        let policy = Policy::Periodic { period_ms: 3 * HOUR_MS };
        let compacted = compactions(policy, 6, always, never);
        assert_eq!(compacted, [(180, 1), (240, 61), (300, 121), (360, 181)]);
    }

    #[test]
    fn a_short_period_is_kept_and_moves_on_period_by_period() {
        let policy = Policy::Periodic { period_ms: 20 * MINUTE_MS };
        let compacted = compactions(policy, 1, always, never);
        assert_eq!(compacted, [(20, 1), (40, 21), (60, 41)]);
    }

    #[test]
    fn a_failure_is_tried_again_at_the_next_tick() {
        let policy = Policy::Periodic { period_ms: HOUR_MS };
        let compacted = compactions(policy, 3, always, |minute| minute < 80);
        // Ticks are six minutes apart; the next compaction is an hour after the one that worked.
        assert_eq!(compacted, [(84, 25), (144, 85)]);
        let policy = Policy::Revisions { keep: 10 };
        assert_eq!(compactions(policy, 1, always, |minute| minute < 52), [(55, 46), (60, 51)]);
    }

    #[test]
    fn a_follower_compacts_nothing_and_knows_old_revisions_when_it_becomes_leader() {
        let policy = Policy::Periodic { period_ms: HOUR_MS };
        assert_eq!(compactions(policy, 3, |minute| minute > 150, never), [(156, 97)]);
    }

    #[test]
    fn a_policy_by_revisions_compacts_every_five_minutes() {
        let policy = Policy::Revisions { keep: 50 };
        let compacted = compactions(policy, 1, always, never);
        assert_eq!(compacted, [(50, 1), (55, 6), (60, 11)]);
    }

    #[test]
    fn an_idle_store_is_compacted_once() {
        for policy in [Policy::Periodic { period_ms: HOUR_MS }, Policy::Revisions { keep: 2 }] {
            let mut compactor = Compactor::new(policy, 0);
            compactor.begin(0, Revision(9));
            let mut targets = Vec::new();
            while compactor.next_tick_ms() <= 10 * HOUR_MS {
                let now_ms = compactor.next_tick_ms();
                if let Some(target) = compactor.tick(now_ms, Revision(9), true) {
                    compactor.finished(target, now_ms);
                    targets.push(target);
                }
            }
            assert_eq!(targets.len(), 1, "{policy:?}: {targets:?}");
        }
    }

    #[test]
    fn the_number_of_samples_is_limited() {
        let mut compactor = Compactor::new(Policy::Periodic { period_ms: 10 * HOUR_MS }, 0);
        compactor.begin(0, Revision(1));
        for _ in 0..10_000 {
            let now_ms = compactor.next_tick_ms();
            let _ = compactor.tick(now_ms, Revision(5), false);
        }
        assert!(compactor.samples.len() <= 102, "{} samples", compactor.samples.len());
    }
}
