//! No lease ends before its time, whoever leads; and when nothing fails, it ends soon after.
//!
//! ```text
//! keep-alive sent ── lifetime ──▶ earliest end
//!          answered, or a later election ── lifetime ──▶ ── a few seconds ──▶ latest end
//! ```
//!
//! The clocks of members run at different speeds, so a lease may end early or late by that part of its lifetime.
//!
//! # The latest end
//!
//! An outage does not count: a new leader goes on from the last time in its log, or a later one. No renewal in the log is newer
//! than that, so whatever went wrong before, no lease lives for more than its lifetime after an election. How long it takes to
//! elect a leader does not matter here; `cluster/recovery.rs` has a limit for it.

use std::collections::BTreeMap;

use replication::limits::LEASE_RENEWAL_GRACE_MS;
use state::LeaseId;

use super::Violation;

/// Clocks count in whole milliseconds.
const ROUNDING_MS: u64 = 3;
/// How long the command that ends a lease takes to be committed when nothing fails.
const EXPIRY_MS_MAX: u64 = 3_000;

/// What clients were told about their leases.
#[derive(Debug, Default)]
pub struct LeasePromises {
    promises: BTreeMap<LeaseId, Promise>,
    /// When the last fault ended.
    healthy_from_ms: Option<u64>,
    /// When the last leader was elected.
    elected_ms: u64,
}

/// The newest answer that has granted or renewed a lease, by the time of the observer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Promise {
    /// When the request was sent.
    pub called_ms: u64,
    pub answered_ms: u64,
    pub ttl_ms: u64,
    /// How much a clock and that of the observer differ after this lifetime, at most.
    pub drift_ms: u64,
}

impl LeasePromises {
    /// A client was told that its lease was granted or renewed.
    pub fn promised(&mut self, lease: LeaseId, new: Promise) {
        let promise = self.promises.entry(lease).or_insert(new);
        promise.called_ms = promise.called_ms.max(new.called_ms);
        promise.answered_ms = promise.answered_ms.max(new.answered_ms);
    }

    /// From now on nothing fails.
    pub fn nothing_fails_from(&mut self, now_ms: u64) {
        self.healthy_from_ms = Some(now_ms);
    }

    /// A member has become the leader.
    pub fn elected(&mut self, now_ms: u64) {
        self.elected_ms = now_ms;
    }

    /// The lease has expired.
    ///
    /// # Errors
    /// It should live longer, or should have ended earlier.
    pub fn expired(&mut self, lease: LeaseId, now_ms: u64) -> Result<(), Violation> {
        let Some(promise) = self.promises.remove(&lease) else { return Ok(()) };
        let Promise { called_ms, answered_ms, ttl_ms, drift_ms } = promise;
        let earliest_ms = (called_ms + ttl_ms).saturating_sub(drift_ms + ROUNDING_MS);
        if now_ms < earliest_ms {
            return Err(format!("{lease} expired at {now_ms} ms, promised until {earliest_ms} ms"));
        }
        let Some(healthy_from_ms) = self.healthy_from_ms else { return Ok(()) };
        let counted_from_ms = answered_ms.max(healthy_from_ms).max(self.elected_ms);
        // A slow clock needs more time than a fast one saves.
        let due_ms = counted_from_ms + ttl_ms + 2 * drift_ms;
        let latest_ms = due_ms + LEASE_RENEWAL_GRACE_MS + EXPIRY_MS_MAX;
        if now_ms > latest_ms {
            return Err(format!("{lease} expired at {now_ms} ms, it was due at {due_ms} ms"));
        }
        Ok(())
    }

    /// Those that have not expired.
    pub fn open(&self) -> impl Iterator<Item = LeaseId> + '_ {
        self.promises.keys().copied()
    }
}

#[test]
fn early_and_late_ends_are_found() {
    let lease = LeaseId(1);
    let ends = |at_ms: u64, healthy_from_ms: Option<u64>, elected_ms: u64| {
        let mut leases = LeasePromises { healthy_from_ms, ..LeasePromises::default() };
        let ttl_ms = 2_000;
        let promise = Promise { called_ms: 1_000, answered_ms: 1_100, ttl_ms, drift_ms: 0 };
        leases.promised(lease, promise);
        leases.elected(elected_ms);
        leases.expired(lease, at_ms)
    };
    ends(2_900, None, 0).expect_err("early");
    assert_eq!(ends(3_000, None, 0), Ok(()));
    assert_eq!(ends(60_000, None, 0), Ok(()), "there may have been no leader");
    assert_eq!(ends(11_000, Some(5_000), 0), Ok(()));
    ends(11_100, Some(5_000), 0).expect_err("late");
    assert_eq!(ends(26_000, Some(5_000), 20_000), Ok(()), "there was no leader for long");
    ends(26_100, Some(5_000), 20_000).expect_err("late");
}
