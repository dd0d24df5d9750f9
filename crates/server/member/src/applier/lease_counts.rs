//! Counts the leases that begin and end, for the metrics.
//!
//! The command that ends leases whose time is over has no effect on those that were renewed meanwhile, and does not say how many are
//! left. So they are what is missing and was not revoked.

use state::outcome::{CommandResult, Outcome};
use telemetry::metrics::METRICS;
use telemetry::metrics::data::DataMetrics;

#[derive(Debug)]
pub(crate) struct LeaseCounts {
    /// After the last turn.
    existing: u64,
    granted: u64,
    revoked: u64,
}

/// The leases that have ended in a turn.
#[derive(Debug, PartialEq, Eq)]
struct Ended {
    all: u64,
    expired: u64,
}

impl LeaseCounts {
    pub(crate) fn new(existing: usize) -> LeaseCounts {
        LeaseCounts { existing: existing as u64, granted: 0, revoked: 0 }
    }

    /// A command was applied.
    pub(crate) fn applied(&mut self, result: &CommandResult) {
        match result {
            Ok(Outcome::LeaseGrant { ttl_s, .. }) => {
                self.granted += 1;
                METRICS.data.lease_ttls.observe(*ttl_s as f64);
            }
            Ok(Outcome::LeaseRevoke) => self.revoked += 1,
            _ => {}
        }
    }

    /// A turn has ended, after which so many leases exist.
    pub(crate) fn end_turn(&mut self, existing: usize) {
        if self.existing == existing as u64 && self.granted == 0 && self.revoked == 0 {
            return;
        }
        let DataMetrics { leases_granted, leases_ended, leases_expired, .. } = &METRICS.data;
        leases_granted.inc_by(self.granted);
        let ended = self.ended(existing as u64);
        leases_ended.inc_by(ended.all);
        leases_expired.inc_by(ended.expired);
        *self = LeaseCounts::new(existing);
    }

    fn ended(&self, existing: u64) -> Ended {
        let all = (self.existing + self.granted).saturating_sub(existing);
        Ended { all, expired: all.saturating_sub(self.revoked) }
    }
}

#[test]
fn what_is_missing_and_was_not_revoked_has_expired() {
    let mut counts = LeaseCounts::new(5);
    let grant = Outcome::LeaseGrant { id: state::LeaseId(1), ttl_s: 60 };
    for outcome in [grant, Outcome::LeaseRevoke, Outcome::Done] {
        counts.applied(&Ok(outcome));
    }
    counts.applied(&Err(state::outcome::Refusal::NoSpace));
    assert_eq!(counts.ended(5), Ended { all: 1, expired: 0 });
    assert_eq!(counts.ended(3), Ended { all: 3, expired: 2 });
}
