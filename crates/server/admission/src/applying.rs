//! Grants the memory that deletions and other small commands make the applier allocate.
//!
//! ```text
//! take ─▶ queued ── applied ──▶ ended ── two samples later ──▶ part of the measured memory
//! ```
//!
//! What a deletion takes stays until its compaction, so the end of a reservation frees nothing.

use std::sync::Arc;

use parking_lot::Mutex;
use state::apply_memory::{ApplyCost, Prices};
use state::memory_planner::ApplyLimits;

#[derive(Debug, Default)]
pub struct ApplyBudget(Arc<Mutex<Account>>);

#[derive(Debug, Default)]
struct Account {
    /// `None` without a limit.
    limits: Option<ApplyLimits>,
    queued_bytes: u64,
    /// The reservations that have ended since the last sample, and in the interval before. That
    /// sample may have been measured before their end.
    ended_bytes: [u64; 2],
}

/// To be dropped when its command is applied, or never will be.
#[derive(Debug)]
pub struct ApplyReservation {
    account: Arc<Mutex<Account>>,
    bytes: u64,
}

/// Why a command does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoApplyMemory {
    /// The keys of the command that would fit.
    pub fitting_keys: u64,
    /// Other commands are in the way, and may turn out to need less.
    pub may_pass: bool,
}

impl ApplyBudget {
    /// Takes a new sample.
    pub fn set_limits(&self, limits: ApplyLimits) {
        let mut account = self.0.lock();
        account.limits = Some(limits);
        account.ended_bytes = [0, account.ended_bytes[0]];
    }

    /// `None` without a limit.
    pub fn prices(&self) -> Option<Prices> {
        Some(self.0.lock().limits?.prices)
    }

    /// # Errors
    /// The command does not fit with the others that the last sample may lack.
    pub fn take(&self, cost: ApplyCost) -> Result<ApplyReservation, NoApplyMemory> {
        let mut account = self.0.lock();
        let limit_for = |cost| account.limits.map_or(u64::MAX, |limits| limits.bytes_for(cost));
        let taken_bytes = account.queued_bytes + account.ended_bytes.iter().sum::<u64>();

        if cost.bytes > limit_for(cost).saturating_sub(taken_bytes) {
            // Fewer keys may have no lease at all, unless all have one.
            let is_all_leased = cost.leased_bytes >= cost.bytes;
            let part_limit_bytes =
                limit_for(if is_all_leased { cost } else { ApplyCost::default() });
            let key_bytes = cost.bytes.div_ceil(cost.deleted_keys.max(1));

            let fitting_keys = part_limit_bytes.saturating_sub(taken_bytes) / key_bytes;
            return Err(NoApplyMemory { fitting_keys, may_pass: cost.bytes <= limit_for(cost) });
        }
        account.queued_bytes += cost.bytes;
        Ok(ApplyReservation { account: Arc::clone(&self.0), bytes: cost.bytes })
    }
}

impl Drop for ApplyReservation {
    fn drop(&mut self) {
        let mut account = self.account.lock();
        account.queued_bytes -= self.bytes;
        account.ended_bytes[0] += self.bytes;
    }
}

#[test]
fn an_applied_deletion_counts_until_a_sample_contains_it() {
    let budget = ApplyBudget::default();
    let prices = Prices::WITH_FILES;
    let limits = ApplyLimits { free_bytes: 1000, leased_bytes: 0, overdraft_bytes: 0, prices };
    let cost = |keys| ApplyCost { bytes: 100 * keys, leased_bytes: 0, deleted_keys: keys };
    let refusal = |keys| budget.take(cost(keys)).err().map(|it| (it.fitting_keys, it.may_pass));

    budget.set_limits(limits);
    assert_eq!(refusal(11), Some((10, false)));

    let queued = budget.take(cost(7)).expect("it fits");
    (0..3).for_each(|_| budget.set_limits(limits));
    assert_eq!(refusal(4), Some((3, true)));

    drop(queued);
    budget.set_limits(limits);
    assert_eq!(refusal(4), Some((3, true)));

    budget.set_limits(limits);
    assert_eq!(refusal(10), None);
}

#[test]
fn as_many_keys_fit_as_a_refusal_has_said() {
    let prices = Prices::WITH_FILES;
    let limits = ApplyLimits { free_bytes: 1000, leased_bytes: 3000, overdraft_bytes: 200, prices };

    for (leased_key_bytes, fitting) in [(100, 10), (50, 2), (0, 2)] {
        let budget = ApplyBudget::default();
        budget.set_limits(limits);
        let cost = |keys| ApplyCost {
            bytes: 100 * keys,
            leased_bytes: leased_key_bytes * keys,
            deleted_keys: keys,
        };

        assert_eq!(budget.take(cost(30)).expect_err("too many").fitting_keys, fitting);
        budget.take(cost(fitting)).expect("they fit");
    }
}
