//! Limits the work of a read.
//!
//! A thread that serves many connections executes short reads itself and passes long ones to another
//! thread. The cost of a read is only known while it runs: a compare over a range, a revision with many
//! deleted keys, a value that is not in memory. So it starts with a small budget, and starts again on
//! another thread if that is used up:
//!
//! ```text
//! ReadBudget::small(1000)   ── 1000 keys looked at, or a value on disk ──▶ EngineError::Interrupted
//! ReadBudget::until_cancelled()   ── cancel() from another thread ───────▶ EngineError::Interrupted
//! ```

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::engine::EngineError;

/// Used by one read at a time; any thread may cancel it.
#[derive(Debug)]
pub struct ReadBudget {
    /// Keys that may still be visited, existing or not.
    slots: AtomicUsize,
    memory_only: bool,
    interrupted: AtomicBool,
}

impl ReadBudget {
    /// Allows `slots` keys, and values in memory.
    pub fn small(slots: usize) -> ReadBudget {
        let interrupted = AtomicBool::new(false);
        ReadBudget { slots: AtomicUsize::new(slots), memory_only: true, interrupted }
    }

    /// Allows everything until it is cancelled.
    pub fn until_cancelled() -> ReadBudget {
        ReadBudget { memory_only: false, ..ReadBudget::small(usize::MAX) }
    }

    /// Ends the read that uses this budget at its next step.
    pub fn cancel(&self) {
        self.interrupted.store(true, Ordering::Relaxed);
    }

    /// Whether values may only come from memory.
    pub(crate) fn is_memory_only(&self) -> bool {
        self.memory_only
    }

    /// Fails once the budget is used up or cancelled.
    ///
    /// # Errors
    /// [`EngineError::Interrupted`]: the result so far is incomplete.
    pub fn check(&self) -> Result<(), EngineError> {
        if self.interrupted.load(Ordering::Relaxed) {
            Err(EngineError::Interrupted)
        } else {
            Ok(())
        }
    }

    /// How many of `wanted` keys the next step may visit; 0 once the budget is used up.
    pub(crate) fn slots(&self, wanted: usize) -> usize {
        if self.check().is_err() {
            return 0;
        }
        let slots = self.slots.load(Ordering::Relaxed).min(wanted);
        if slots == 0 {
            self.cancel();
        }
        slots
    }

    pub(crate) fn spend(&self, slots: usize) {
        // Only the read itself subtracts, and never more than it was given.
        self.slots.fetch_sub(slots, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_stops_when_its_keys_are_used_up() {
        let budget = ReadBudget::small(10);
        assert_eq!(budget.slots(7), 7);
        budget.spend(7);
        assert_eq!(budget.slots(7), 3);
        budget.spend(3);
        budget.check().expect("all that was asked for was given");
        assert_eq!(budget.slots(7), 0);
        budget.check().expect_err("more was asked for");
    }

    #[test]
    fn a_cancelled_read_gets_no_more_keys() {
        let budget = ReadBudget::until_cancelled();
        assert_eq!(budget.slots(1 << 40), 1 << 40);
        budget.cancel();
        assert_eq!(budget.slots(1), 0);
    }
}
