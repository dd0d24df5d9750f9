//! A test oracle for leases: which ones exist and how much of their time is left.
//!
//! ```text
//!   sent        answered                               now
//!   ├──── granted ────┤                                 │
//!   ├◀────────────── elapsed at most ──────────────────▶│
//!                     ├◀ running ▶┤ down ├◀─ running ──▶│    elapsed at least, without the downtime
//! ```
//!
//! The cluster clock stops while the member is down. A lease may therefore end late by the downtime, and by
//! the second that a new leader adds. One that was renewed may also end late by half its TTL.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::crash::keyspace::Keyspace;

/// Seconds that a lease may have left in addition: one that a new leader adds, one for rounding.
const LATE_S: i64 = 2;

/// What clients know about all leases.
#[derive(Debug, Default)]
pub(crate) struct LeaseOracle {
    leases: BTreeMap<i64, Lease>,
    /// Periods in which the member ran and logged its clock.
    runs: Vec<Range<Instant>>,
}

#[derive(Debug)]
struct Lease {
    ttl_s: i64,
    /// The earliest and the latest time of the last grant or renewal.
    renewed: Range<Instant>,
    /// A renewal may have been logged.
    has_window: bool,
    state: LeaseState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseState {
    Granted,
    /// The grant was not answered.
    MaybeGranted,
    /// The revocation was not answered.
    MaybeRevoked,
    Ended,
}

/// A request about a lease. `during` is the time from sending it to its answer.
#[derive(Clone, Debug)]
pub(crate) enum LeaseEvent {
    Granted { lease: i64, ttl_s: i64, during: Range<Instant> },
    MaybeGranted { lease: i64, ttl_s: i64, during: Range<Instant> },
    Renewed { lease: i64, during: Range<Instant> },
    MaybeRenewed { lease: i64, until: Instant },
    Revoked { lease: i64 },
    MaybeRevoked { lease: i64 },
}

/// A lease as the member reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaseReport {
    pub(crate) lease: i64,
    pub(crate) granted_s: i64,
    pub(crate) remaining_s: i64,
    pub(crate) keys: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LeaseViolation {
    #[error("lease {lease} of {ttl_s} s is missing")]
    Lost { lease: i64, ttl_s: i64 },
    #[error("lease {lease} exists, but it was never granted or has ended")]
    Unexpected { lease: i64 },
    #[error("lease {lease} has a TTL of {granted_s} s, granted were {ttl_s} s")]
    Granted { lease: i64, granted_s: i64, ttl_s: i64 },
    #[error("lease {lease} has {remaining_s} s left, expected were {min} to {max} s")]
    Remaining { lease: i64, remaining_s: i64, min: i64, max: i64 },
    #[error("lease {lease} has the keys {found:?}, expected were {expected:?}")]
    Keys { lease: i64, found: Vec<Bytes>, expected: Vec<Bytes> },
}

impl LeaseOracle {
    /// Adds an event, in the order in which they happened.
    pub(crate) fn add(&mut self, event: LeaseEvent) {
        let mut grant = |lease, ttl_s, renewed, state| {
            self.leases.insert(lease, Lease { ttl_s, renewed, has_window: false, state });
        };
        match event {
            LeaseEvent::Granted { lease, ttl_s, during } => {
                grant(lease, ttl_s, during, LeaseState::Granted);
            }
            LeaseEvent::MaybeGranted { lease, ttl_s, during } => {
                grant(lease, ttl_s, during, LeaseState::MaybeGranted);
            }
            LeaseEvent::Renewed { lease, during } => {
                let lease = self.lease(lease);
                (lease.renewed, lease.has_window) = (during, true);
            }
            LeaseEvent::MaybeRenewed { lease, until } => {
                let lease = self.lease(lease);
                (lease.renewed.end, lease.has_window) = (until, true);
            }
            LeaseEvent::Revoked { lease } => self.lease(lease).state = LeaseState::Ended,
            LeaseEvent::MaybeRevoked { lease } => {
                self.lease(lease).state = LeaseState::MaybeRevoked;
            }
        }
    }

    /// Adds a period in which the member ran, and logged its clock at the end.
    pub(crate) fn add_run(&mut self, run: Range<Instant>) {
        self.runs.push(run);
    }

    fn lease(&mut self, lease: i64) -> &mut Lease {
        self.leases.get_mut(&lease).expect("only a granted lease is renewed or revoked")
    }

    /// The leases that may have expired.
    pub(crate) fn may_have_ended(&self, now: Instant) -> Vec<i64> {
        let ended = self.leases.iter().filter(|(_, lease)| lease.may_have_ended(now));
        ended.map(|(id, _)| *id).collect()
    }

    /// The leases that exist and do not expire while the tests run.
    pub(crate) fn long_lived(&self) -> Vec<i64> {
        let long = self
            .leases
            .iter()
            .filter(|(_, lease)| lease.state == LeaseState::Granted && lease.ttl_s > TTL_LONG_S);
        long.map(|(id, _)| *id).collect()
    }

    /// Compares with the reports of all leases, which the member sent `during` this time.
    pub(crate) fn check(
        &mut self,
        reports: &[LeaseReport],
        keyspace: &Keyspace,
        during: Range<Instant>,
    ) -> Result<(), LeaseViolation> {
        for report in reports {
            self.check_report(report, keyspace, &during)?;
        }
        for (&id, lease) in &mut self.leases {
            if reports.iter().any(|report| report.lease == id) {
                lease.state = LeaseState::Granted;
            } else if lease.state == LeaseState::Granted && !lease.may_have_ended(during.end) {
                return Err(LeaseViolation::Lost { lease: id, ttl_s: lease.ttl_s });
            } else {
                lease.state = LeaseState::Ended;
            }
        }
        Ok(())
    }

    fn check_report(
        &self,
        report: &LeaseReport,
        keyspace: &Keyspace,
        during: &Range<Instant>,
    ) -> Result<(), LeaseViolation> {
        let LeaseReport { lease: id, granted_s, remaining_s, .. } = *report;
        let lease = self.leases.get(&id).filter(|lease| lease.state != LeaseState::Ended);
        let Some(lease) = lease else { return Err(LeaseViolation::Unexpected { lease: id }) };
        let ttl_s = lease.ttl_s;
        if granted_s != ttl_s {
            return Err(LeaseViolation::Granted { lease: id, granted_s, ttl_s });
        }
        let ran = self.run_time(lease.renewed.end, during.start);
        let window_s = if lease.has_window { (ttl_s + 1) / 2 } else { 0 };
        let max = ttl_s.min(ttl_s - seconds(ran) + LATE_S + window_s);
        // One second for rounding in the report, one for rounding here.
        let min = ttl_s - seconds(during.end.saturating_duration_since(lease.renewed.start)) - 2;
        if remaining_s > max || remaining_s < min {
            return Err(LeaseViolation::Remaining { lease: id, remaining_s, min, max });
        }
        let expected = keyspace.keys_of(id);
        if report.keys != expected {
            return Err(LeaseViolation::Keys { lease: id, found: report.keys.clone(), expected });
        }
        Ok(())
    }

    /// The time between `since` and `now` in which the member ran.
    fn run_time(&self, since: Instant, now: Instant) -> Duration {
        let runs = self
            .runs
            .iter()
            .map(|run| run.end.min(now).saturating_duration_since(run.start.max(since)));
        runs.sum()
    }
}

/// Leases with a longer TTL do not expire while the tests run.
pub(crate) const TTL_LONG_S: i64 = 500;

impl Lease {
    fn may_have_ended(&self, now: Instant) -> bool {
        seconds(now.saturating_duration_since(self.renewed.start)) >= self.ttl_s
    }
}

fn seconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).expect("tests are short")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn report(remaining_s: i64) -> LeaseReport {
        LeaseReport { lease: 7, granted_s: 600, remaining_s, keys: Vec::new() }
    }

    /// A lease of 600 s that was granted 100 s ago; the member ran for 50 s since.
    fn oracle() -> (LeaseOracle, Instant) {
        let granted = Instant::now();
        let mut oracle = LeaseOracle::default();
        oracle.add(LeaseEvent::Granted { lease: 7, ttl_s: 600, during: granted..granted });
        oracle.add_run(granted + 10 * SECOND..granted + 60 * SECOND);
        (oracle, granted + 100 * SECOND)
    }

    fn check(reports: &[LeaseReport]) -> Result<(), LeaseViolation> {
        let (mut oracle, now) = oracle();
        oracle.check(reports, &Keyspace::default(), now..now)
    }

    #[test]
    fn a_lease_with_a_possible_remaining_time_passes() {
        for remaining_s in [498, 520, 552] {
            assert_eq!(check(&[report(remaining_s)]), Ok(()));
        }
    }

    #[test]
    fn too_much_or_too_little_remaining_time_is_found() {
        for remaining_s in [497, 553, 600] {
            let found = check(&[report(remaining_s)]);
            assert!(matches!(found, Err(LeaseViolation::Remaining { .. })), "{found:?}");
        }
    }

    #[test]
    fn a_missing_lease_and_a_revoked_one_that_exists_are_found() {
        assert_eq!(check(&[]), Err(LeaseViolation::Lost { lease: 7, ttl_s: 600 }));
        let (mut oracle, now) = oracle();
        oracle.add(LeaseEvent::Revoked { lease: 7 });
        let found = oracle.check(&[report(520)], &Keyspace::default(), now..now);
        assert_eq!(found, Err(LeaseViolation::Unexpected { lease: 7 }));
    }

    #[test]
    fn other_keys_and_another_ttl_are_found() {
        let found = check(&[LeaseReport { keys: vec![Bytes::from_static(b"k")], ..report(520) }]);
        assert!(matches!(found, Err(LeaseViolation::Keys { .. })), "{found:?}");
        let found = check(&[LeaseReport { granted_s: 60, ..report(20) }]);
        assert!(matches!(found, Err(LeaseViolation::Granted { .. })), "{found:?}");
    }

    #[test]
    fn a_lease_may_end_after_its_ttl_and_not_before() {
        let (oracle, now) = oracle();
        assert_eq!(oracle.may_have_ended(now), [0_i64; 0]);
        assert_eq!(oracle.may_have_ended(now + 500 * SECOND), [7]);
    }
}
