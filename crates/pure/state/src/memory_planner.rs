//! Decides whether a member has the memory for new data, and for deletions.
//!
//! ```text
//! 0 ─────────────────────────── limit less the reserve ─────── less half of it ─────── limit
//!   everything is accepted      large data must not grow       no new data is accepted
//! ```
//!
//! A compaction leaves holes between the surviving values, so the process does not shrink. But the
//! allocator reuses them, and the data may grow back to the size that has fitted before.
//!
//! A deletion takes memory until it is compacted. It may use all memory but what the applier's
//! buffers and the compaction need. The price of deleting the leased keys always counts as used, and
//! so do the caches of the engine, even while they are empty.
//!
//! It does *not* measure, and never stops the applier: a member applies whatever is committed.

use crate::apply_memory::{ApplyCost, Prices};
use crate::engine::SectionSize;

/// The memory is full when the data has kept it scarce for so long. A shorter peak raises no alarm.
const FULL_AFTER_MS: u64 = 1_000;
/// Scarcity that lasts so long will not pass by itself.
const STUCK_AFTER_MS: u64 = 10_000;

/// What the buffers of a deletion and its compaction need, mostly for the writes of RocksDB. They
/// shrink with the limit, so they get at most three quarters of the reserve.
const COMPACTION_BYTES: u64 = 48 << 20;
/// A large member leaves at least one of so many parts of its reserve.
const COMPACTION_PARTS: u64 = 8;

/// Deletions get so much even if no memory is free, and again after their compaction. The process
/// may not shrink before most keys are deleted.
const OVERDRAFT_BYTES: u64 = 1 << 20;
/// The overdraft counts each new version as the deletion of such a key.
const USUAL_KEY: SectionSize = SectionSize { entries: 1, bytes: 45 };

/// The other members learn of a change by one of so many parts of the free memory.
const SHARED_STEP_PARTS: u64 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryStatus {
    Enough,
    /// New data waits.
    Scarce,
    /// The data is the cause, and the member's NOSPACE alarm is due.
    Full,
    /// It has been scarce for long, for another cause. The member is not healthy.
    Stuck,
}

impl MemoryStatus {
    /// In the order of their numbers.
    pub const ALL: [MemoryStatus; 4] = [Self::Enough, Self::Scarce, Self::Full, Self::Stuck];
}

/// A measurement of the process and the data.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryUsage {
    pub used_bytes: u64,
    /// The part of it that requests and messages have reserved.
    pub traffic_bytes: u64,
    /// What the caches of the engine may still take. Any read or write can fill them.
    pub unfilled_bytes: u64,
    /// An estimate, with the garbage.
    pub data_bytes: u64,
    /// Otherwise the data is never the cause.
    pub is_large: bool,
    pub has_garbage: bool,
    /// The engine keeps all values in memory.
    pub is_resident: bool,
    /// The price of deleting all keys that have a lease.
    pub leased_bytes: u64,
    pub versions: u64,
    pub live_keys: u64,
    /// The least free memory of the other voters.
    pub others: Option<FreeMemory>,
}

impl MemoryUsage {
    /// The use with full caches.
    pub fn claimed_bytes(self) -> u64 {
        self.used_bytes + self.unfilled_bytes
    }
}

/// What a member tells the others, because it must apply what they admit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeMemory {
    /// For deletions.
    pub free_bytes: u64,
    /// The data must not grow.
    pub is_filled: bool,
}

impl FreeMemory {
    #[must_use]
    pub fn least(self, other: FreeMemory) -> FreeMemory {
        FreeMemory {
            free_bytes: self.free_bytes.min(other.free_bytes),
            is_filled: self.is_filled || other.is_filled,
        }
    }

    /// Whether the difference is worth a message.
    pub fn differs_from(self, other: FreeMemory) -> bool {
        let step_bytes = (self.free_bytes / SHARED_STEP_PARTS).max(OVERDRAFT_BYTES / 2);
        self.is_filled != other.is_filled || self.free_bytes.abs_diff(other.free_bytes) > step_bytes
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimits {
    pub limit_bytes: u64,
    pub reserve_bytes: u64,
    /// So much data fits, even if the member has found the reserve in use from the start.
    pub capacity_bytes: u64,
}

/// The memory for what commands make the applier allocate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyLimits {
    pub free_bytes: u64,
    /// The part of it that is set aside for the end of leases. It may be more than that.
    pub leased_bytes: u64,
    pub overdraft_bytes: u64,
    pub prices: Prices,
}

impl ApplyLimits {
    /// The most that a command with this cost may take.
    pub fn bytes_for(&self, cost: ApplyCost) -> u64 {
        let unreserved = self.free_bytes.saturating_sub(self.leased_bytes);
        let own = (unreserved + cost.leased_bytes).min(self.free_bytes);
        own.max(self.overdraft_bytes)
    }
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct MemoryPlanner {
    limits: MemoryLimits,
    /// The data when the reserve was last free. `None` until the first sample.
    fitted_bytes: Option<u64>,
    scarce_since_ms: Option<u64>,
    full_since_ms: Option<u64>,
    is_filled: bool,
    /// The size of the history at which the overdraft is unused.
    paid_versions: Option<u64>,
    live_keys: u64,
}

impl MemoryPlanner {
    /// What has fitted into other limits does not count any more.
    pub fn set_limits(&mut self, limits: MemoryLimits) {
        if std::mem::replace(&mut self.limits, limits) != limits {
            self.fitted_bytes = None;
        }
    }

    /// The free memory of this member alone, after [`MemoryPlanner::plan`].
    pub fn shared(&self, usage: MemoryUsage) -> FreeMemory {
        // Its clients do not restrict those of the others.
        let used_bytes = usage.used_bytes.saturating_sub(usage.traffic_bytes);
        let free_bytes = self.free_bytes(MemoryUsage { used_bytes, ..usage });
        FreeMemory { free_bytes, is_filled: self.is_filled }
    }

    /// Whether new data must be rejected for another voter. One with a much smaller limit, or
    /// another engine, does not stop the cluster.
    pub fn are_others_filled(&self, usage: MemoryUsage) -> bool {
        let MemoryLimits { limit_bytes, reserve_bytes, .. } = self.limits;
        usage.others.is_some_and(|it| it.is_filled)
            && usage.claimed_bytes() > limit_bytes - 2 * reserve_bytes
    }

    fn free_bytes(&self, usage: MemoryUsage) -> u64 {
        self.limits.limit_bytes.saturating_sub(usage.claimed_bytes() + self.compaction_bytes())
    }

    fn compaction_bytes(&self) -> u64 {
        let reserve_bytes = self.limits.reserve_bytes;
        COMPACTION_BYTES.clamp(reserve_bytes / COMPACTION_PARTS, reserve_bytes / 4 * 3)
    }

    /// The use beyond which no new data is accepted. With RocksDB, the end of leases needs the same
    /// buffers as any deletion, unless they have few keys.
    fn used_bytes_max(&self, usage: MemoryUsage) -> u64 {
        let MemoryLimits { limit_bytes, reserve_bytes, .. } = self.limits;
        let written_bytes = if usage.is_resident { 0 } else { usage.leased_bytes };

        let buffer_bytes = self.compaction_bytes().min(reserve_bytes / 2 + written_bytes);
        limit_bytes.saturating_sub(usage.leased_bytes + buffer_bytes.max(reserve_bytes / 2))
    }

    pub fn plan_applying(&mut self, usage: MemoryUsage, prices: Prices) -> ApplyLimits {
        let MemoryUsage { leased_bytes, versions, live_keys, others, .. } = usage;

        // A voter with much less free memory has a smaller limit, or another engine.
        let own_bytes = self.free_bytes(usage);
        let least_bytes = own_bytes.saturating_sub(self.limits.reserve_bytes);
        let free_bytes = others.map_or(own_bytes, |it| it.free_bytes.clamp(least_bytes, own_bytes));

        // No compaction takes back the keys that other members have admitted meanwhile.
        let new_keys = live_keys.saturating_sub(std::mem::replace(&mut self.live_keys, live_keys));
        let paid_versions = match self.paid_versions {
            Some(paid) if free_bytes < leased_bytes + OVERDRAFT_BYTES => {
                versions.min(paid + new_keys)
            }
            _ => versions,
        };
        self.paid_versions = Some(paid_versions);

        let drawn_bytes = (versions - paid_versions) * prices.of_deleting(USUAL_KEY);
        let overdraft_bytes = OVERDRAFT_BYTES.saturating_sub(drawn_bytes);
        ApplyLimits { free_bytes, leased_bytes, overdraft_bytes, prices }
    }

    pub fn plan(&mut self, now_ms: u64, usage: MemoryUsage) -> MemoryStatus {
        let MemoryUsage { traffic_bytes, data_bytes, is_large, has_garbage, .. } = usage;
        let used_bytes = usage.claimed_bytes();
        let MemoryLimits { limit_bytes, reserve_bytes, capacity_bytes } = self.limits;
        // A reservation need not be in use, so it does not end an alarm.
        let is_full = self.full_since_ms.is_some_and(|since_ms| now_ms - since_ms >= FULL_AFTER_MS);
        let lasting_bytes = used_bytes.saturating_sub(if is_full { 0 } else { traffic_bytes });
        let used_bytes_max = self.used_bytes_max(usage);
        let fitted_bytes = self.fitted_bytes.get_or_insert(data_bytes.min(capacity_bytes));
        if lasting_bytes <= limit_bytes - reserve_bytes {
            *fitted_bytes = data_bytes;
        }

        let has_grown = data_bytes > *fitted_bytes;
        let is_filled = is_large && (has_grown || lasting_bytes > used_bytes_max);
        self.is_filled = is_filled;

        let lasts = |since_ms: &mut Option<u64>, holds: bool| {
            *since_ms = holds.then(|| since_ms.unwrap_or(now_ms));
            since_ms.map(|since_ms| now_ms - since_ms)
        };
        let scarce_ms = lasts(&mut self.scarce_since_ms, is_filled || used_bytes > used_bytes_max);
        let full_ms = lasts(&mut self.full_since_ms, is_filled && !has_garbage);

        match (scarce_ms, full_ms) {
            (None, _) => MemoryStatus::Enough,
            (_, Some(FULL_AFTER_MS..)) => MemoryStatus::Full,
            (Some(STUCK_AFTER_MS..), _) => MemoryStatus::Stuck,
            _ => MemoryStatus::Scarce,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MemoryStatus::{Enough, Full, Scarce, Stuck};
    use super::*;

    fn planner(limit_bytes: u64, reserve_bytes: u64) -> MemoryPlanner {
        let mut planner = MemoryPlanner::default();
        planner.set_limits(MemoryLimits { limit_bytes, reserve_bytes, capacity_bytes: 0 });
        planner
    }

    fn usage(used_bytes: u64, data_bytes: u64) -> MemoryUsage {
        MemoryUsage { used_bytes, data_bytes, is_large: data_bytes > 350, ..MemoryUsage::default() }
    }

    #[test]
    fn only_an_engine_with_files_keeps_more_buffers_for_the_end_of_leases() {
        let status = |is_resident| {
            let usage = MemoryUsage { leased_bytes: 35 << 20, is_resident, ..usage(314 << 20, 0) };
            planner(384 << 20, 48 << 20).plan(0, usage)
        };

        assert_eq!([true, false].map(status), [Enough, Scarce]);
    }

    #[test]
    fn what_a_compaction_frees_is_writable_although_the_process_does_not_shrink() {
        let mut planner = planner(800, 100);
        for (second, (used, data, status)) in (0..).zip([
            (700, 600, Enough),
            (710, 610, Scarce),
            (710, 610, Full),
            (710, 500, Enough),
            (720, 600, Enough),
            (720, 601, Scarce),
            (750, 30, Enough),
            (751, 30, Scarce),
        ]) {
            assert_eq!(planner.plan(1000 * second, usage(used, data)), status, "at {second} s");
        }
    }

    #[test]
    fn empty_caches_leave_no_more_memory_than_full_ones() {
        let status = |used_mib: u64, unfilled_mib: u64| {
            let mut planner = planner(128 << 20, 16 << 20);
            let usage = MemoryUsage {
                unfilled_bytes: unfilled_mib << 20,
                ..usage(used_mib << 20, 1 << 20)
            };

            let free_bytes = planner.plan_applying(usage, Prices::WITH_FILES).free_bytes;
            (planner.plan(0, usage), free_bytes >> 20)
        };

        assert_eq!([status(113, 0), status(103, 10)], [(Scarce, 3); 2]);
        assert_eq!([status(103, 0), status(53, 50)], [(Enough, 13); 2]);
    }

    #[test]
    fn a_member_admits_the_deletions_that_fit_the_others() {
        let mut fuller = planner(800 << 20, 100 << 20);
        let of_fuller = MemoryUsage { traffic_bytes: 20 << 20, ..usage(730 << 20, 600 << 20) };
        fuller.plan(0, of_fuller);
        let shared = fuller.shared(of_fuller);
        assert_eq!(shared, FreeMemory { free_bytes: 42 << 20, is_filled: true });

        let mut emptier = planner(800 << 20, 100 << 20);
        let of_emptier = MemoryUsage { others: Some(shared), ..usage(650 << 20, 600 << 20) };
        assert_eq!(emptier.plan_applying(of_emptier, Prices::IN_MEMORY).free_bytes, 42 << 20);
        assert_eq!(emptier.shared(of_emptier).free_bytes, 102 << 20, "it does not echo the others");
        assert!(emptier.are_others_filled(of_emptier));

        let mut larger = planner(1600 << 20, 200 << 20);
        assert_eq!(larger.plan_applying(of_emptier, Prices::IN_MEMORY).free_bytes, 702 << 20);
        assert!(!larger.are_others_filled(of_emptier));
    }

    #[test]
    fn a_read_does_not_end_the_alarm() {
        let mut planner = planner(800, 100);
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
            let mut planner = planner(800, 100);
            let statuses = [0, 9_000, 10_000].map(|now_ms| planner.plan(now_ms, usage));
            assert_eq!(statuses, [Scarce, Scarce, Stuck], "{usage:?}");
        }
    }

    #[test]
    fn a_member_that_starts_full_takes_data_again_below_its_capacity() {
        let mut planner = MemoryPlanner::default();
        planner.set_limits(MemoryLimits {
            limit_bytes: 800,
            reserve_bytes: 100,
            capacity_bytes: 500,
        });

        let statuses = [(0, 600), (1000, 600), (2000, 500)];
        let statuses = statuses.map(|(now_ms, data)| planner.plan(now_ms, usage(720, data)));
        assert_eq!(statuses, [Scarce, Full, Enough]);
    }

    #[test]
    fn the_end_of_leases_has_its_memory_before_puts_and_other_deletions() {
        let mut planner = planner(800 << 20, 80 << 20);
        let leased =
            |mib: u64| MemoryUsage { leased_bytes: mib << 20, ..usage(500 << 20, 400 << 20) };
        let statuses = [(0, 252), (1000, 253), (2000, 253)];
        assert_eq!(
            statuses.map(|(now_ms, mib)| planner.plan(now_ms, leased(mib))),
            [Enough, Scarce, Full]
        );

        let limits = planner.plan_applying(leased(252), Prices::WITH_FILES);
        let for_deleting = |mib: u64| ApplyCost { leased_bytes: mib << 20, ..ApplyCost::default() };
        assert_eq!([0, 252].map(|mib| limits.bytes_for(for_deleting(mib)) >> 20), [1, 252]);
    }

    #[test]
    fn a_member_without_free_memory_deletes_a_little_after_each_compaction() {
        let mut planner = planner(800 << 20, 80 << 20);
        let mut fitting_keys = |versions, live_keys| {
            let usage = MemoryUsage { versions, live_keys, ..usage(795 << 20, 700 << 20) };
            planner.plan_applying(usage, Prices::WITH_FILES).bytes_for(ApplyCost::default()) / 64
        };

        assert_eq!(fitting_keys(1_000_000, 1_000_000), 16_384);
        assert_eq!(fitting_keys(1_010_000, 990_000), 6384);
        assert_eq!(fitting_keys(1_016_384, 983_616), 0);
        assert_eq!(fitting_keys(1_066_384, 1_033_616), 0, "puts through other members");
        assert_eq!(fitting_keys(1_050_000, 1_033_616), 16_384, "a compaction");
    }
}
