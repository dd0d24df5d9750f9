//! Decides whether a member has the memory for new data.
//!
//! ```text
//! 0 ─────────────────────────── limit less the reserve ─────── less half of it ─────── limit
//!   everything is accepted      large data must not grow       no new data is accepted
//! ```
//!
//! A compaction leaves holes between the surviving values, so the process does not shrink. But the
//! allocator reuses them, and the data may grow back to the size that has fitted before.
//!
//! It does *not* measure, and never stops the applier: a member applies whatever is committed.

/// The memory is full when the data has kept it scarce for so long. A shorter peak raises no alarm.
const FULL_AFTER_MS: u64 = 1_000;
/// Scarcity that lasts so long will not pass by itself.
const STUCK_AFTER_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryRoom {
    Enough,
    /// New data waits.
    Scarce,
    /// The data is the cause, and the member's NOSPACE alarm is due.
    Full,
    /// It has been scarce for long, for another cause. The member is not healthy.
    Stuck,
}

impl MemoryRoom {
    /// In the order of their numbers.
    pub const ALL: [MemoryRoom; 4] = [Self::Enough, Self::Scarce, Self::Full, Self::Stuck];
}

/// A measurement of the process and the data.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryUsage {
    pub used_bytes: u64,
    /// The part of it that requests and messages have reserved.
    pub traffic_bytes: u64,
    /// An estimate, with the garbage.
    pub data_bytes: u64,
    /// Otherwise the data is never the cause.
    pub is_large: bool,
    pub has_garbage: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub struct MemoryPlanner {
    limit_bytes: u64,
    reserve_bytes: u64,
    /// The data when the reserve was last free.
    fitted_bytes: u64,
    scarce_since_ms: Option<u64>,
    full_since_ms: Option<u64>,
}

impl MemoryPlanner {
    pub fn new(limit_bytes: u64, reserve_bytes: u64) -> MemoryPlanner {
        MemoryPlanner { limit_bytes, reserve_bytes, ..MemoryPlanner::default() }
    }

    pub fn plan(&mut self, now_ms: u64, usage: MemoryUsage) -> MemoryRoom {
        let MemoryUsage { used_bytes, traffic_bytes, data_bytes, is_large, has_garbage } = usage;
        // A reservation need not be in use, so it does not end an alarm.
        let is_full = self.full_since_ms.is_some_and(|since_ms| now_ms - since_ms >= FULL_AFTER_MS);
        let lasting_bytes = used_bytes.saturating_sub(if is_full { 0 } else { traffic_bytes });
        let used_bytes_max = self.limit_bytes - self.reserve_bytes / 2;
        if lasting_bytes <= self.limit_bytes - self.reserve_bytes {
            self.fitted_bytes = data_bytes;
        }

        let is_filled =
            is_large && (data_bytes > self.fitted_bytes || lasting_bytes > used_bytes_max);
        let lasts = |since_ms: &mut Option<u64>, holds: bool| {
            *since_ms = holds.then(|| since_ms.unwrap_or(now_ms));
            since_ms.map(|since_ms| now_ms - since_ms)
        };
        let scarce_ms = lasts(&mut self.scarce_since_ms, is_filled || used_bytes > used_bytes_max);
        let full_ms = lasts(&mut self.full_since_ms, is_filled && !has_garbage);

        match (scarce_ms, full_ms) {
            (None, _) => MemoryRoom::Enough,
            (_, Some(FULL_AFTER_MS..)) => MemoryRoom::Full,
            (Some(STUCK_AFTER_MS..), _) => MemoryRoom::Stuck,
            _ => MemoryRoom::Scarce,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MemoryRoom::{Enough, Full, Scarce, Stuck};
    use super::*;

    fn usage(used_bytes: u64, data_bytes: u64) -> MemoryUsage {
        MemoryUsage { used_bytes, data_bytes, is_large: data_bytes > 350, ..MemoryUsage::default() }
    }

    #[test]
    fn what_a_compaction_frees_is_writable_although_the_process_does_not_shrink() {
        let mut planner = MemoryPlanner::new(800, 100);
        for (second, (used, data, room)) in (0..).zip([
            (700, 600, Enough),
            (710, 610, Scarce),
            (710, 610, Full),
            (710, 500, Enough),
            (720, 600, Enough),
            (720, 601, Scarce),
            (750, 30, Enough),
            (751, 30, Scarce),
        ]) {
            assert_eq!(planner.plan(1000 * second, usage(used, data)), room, "at {second} s");
        }
    }

    #[test]
    fn a_read_does_not_end_the_alarm() {
        let mut planner = MemoryPlanner::new(800, 100);
        planner.plan(0, usage(710, 600));
        assert_eq!(planner.plan(2000, MemoryUsage { traffic_bytes: 50, ..usage(720, 600) }), Full);
    }

    #[test]
    fn traffic_garbage_and_small_data_raise_no_alarm() {
        for usage in [
            MemoryUsage { traffic_bytes: 100, ..usage(790, 600) },
            MemoryUsage { has_garbage: true, ..usage(710, 600) },
            usage(790, 350),
        ] {
            let mut planner = MemoryPlanner::new(800, 100);
            let rooms = [0, 9_000, 10_000].map(|now_ms| planner.plan(now_ms, usage));
            assert_eq!(rooms, [Scarce, Scarce, Stuck], "{usage:?}");
        }
    }
}
