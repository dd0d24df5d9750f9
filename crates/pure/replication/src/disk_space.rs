//! Decides what a member does about the free space of its disk.
//!
//! The *room* is the free space that would remain after the next save, less a margin. A member stops growing when it has no room,
//! so the save that frees space always fits.
//!
//! | the room | the member |
//! |---|---|
//! | is short | keeps one saved state, and the log only for members that progress |
//! | is less than a save would free | saves |
//! | is used up | keeps no log for others, and lets new data wait while it frees space |
//! | stays used up | raises NOSPACE, until it has another margin of room |
//!
//! It does *not* measure, save or delete: the shell does.

/// Time after a [`Remedy`] until its space counts as free. The log records a release before it removes files, and tries a failed
/// allocation again after a second.
const SETTLE_MS: u64 = 1_500;
/// The longest time for which new data waits. After it, an alarm tells clients more than their timeouts do.
pub(crate) const RECLAIM_MS_MAX: u64 = 30_000;
/// Margins of room below which the disk is short even for a member without data.
const SHORT_MARGINS: u64 = 4;
/// A snapshot that did not fit is tried again after this time in any case, because its data may compress better by then.
const SNAPSHOT_RETRY_MS: u64 = 10 * 60 * 1000;

/// A measurement of the disk and the data.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskUsage {
    /// Free space for the saved state.
    pub free_bytes: u64,
    /// Free space for the log, which may be the same space. 0 if the log cannot allocate a segment.
    pub log_free_bytes: u64,
    /// Space for the writes that are under way when the room ends.
    pub margin_bytes: u64,
    /// What a save would write.
    pub save_bytes: u64,
    /// What the engine needs in addition, to rewrite its files and to delete all keys.
    pub working_bytes: u64,
    /// The log and the deleted data that a save would make unnecessary.
    pub stale_bytes: u64,
    /// Whether [`Remedy::Shrink`] may free something.
    pub can_shrink: bool,
    /// Whether a save or another remedy is running.
    pub is_busy: bool,
    /// Whether the engine rewrites files by itself. Until it is done, the old and the new ones take space.
    pub is_rewriting: bool,
}

/// What the consensus knows about the disk. The default is a disk with ample room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskRoom {
    pub is_short: bool,
    /// The room is used up, and some is about to be freed.
    pub is_reclaiming: bool,
    /// The member's alarm is due.
    pub is_full: bool,
}

impl DiskRoom {
    /// Whether there is no room for new data.
    pub fn is_used_up(self) -> bool {
        self.is_reclaiming || self.is_full
    }
}

/// Work that frees space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Remove what the last save has made unnecessary, such as the state to fall back to.
    Shrink,
    Save,
}

/// See the module.
#[derive(Debug, Default)]
pub struct DiskPlanner {
    room: DiskRoom,
    room_bytes: u64,
    shortage: Option<Shortage>,
}

/// A time without room.
#[derive(Debug)]
struct Shortage {
    since_ms: u64,
    /// When space was last about to be freed.
    remedy_ms: u64,
}

impl DiskPlanner {
    /// For a member whose disk `was_full` before its startup.
    pub fn new(was_full: bool) -> DiskPlanner {
        DiskPlanner {
            room: DiskRoom { is_full: was_full, ..DiskRoom::default() },
            ..DiskPlanner::default()
        }
    }

    /// The result of the last measurement.
    pub fn room(&self) -> DiskRoom {
        self.room
    }

    /// The room at the last measurement.
    pub fn room_bytes(&self) -> u64 {
        self.room_bytes
    }

    /// Takes a measurement, and returns the work to begin.
    pub fn plan(&mut self, now_ms: u64, usage: &DiskUsage) -> Option<Remedy> {
        let DiskUsage { margin_bytes, save_bytes, stale_bytes, .. } = *usage;
        let after_save = usage.free_bytes.saturating_sub(save_bytes + usage.working_bytes);
        let room_bytes = after_save.min(usage.log_free_bytes).saturating_sub(margin_bytes);
        // The log goes on growing while a state is read back or saved.
        let is_short = room_bytes < stale_bytes + save_bytes / 4 + SHORT_MARGINS * margin_bytes;
        let is_worth_saving =
            stale_bytes >= room_bytes.saturating_sub(margin_bytes).max(margin_bytes / 2);
        let remedy = if usage.is_busy || !is_short {
            None
        } else if usage.can_shrink {
            Some(Remedy::Shrink)
        } else {
            (is_worth_saving && save_bytes <= usage.free_bytes).then_some(Remedy::Save)
        };
        self.room_bytes = room_bytes;
        let was_full = self.room.is_full;
        if room_bytes > 0 {
            self.shortage = None;
            let is_full = was_full && room_bytes < margin_bytes;
            self.room = DiskRoom { is_short, is_reclaiming: false, is_full };
            return remedy;
        }
        let shortage =
            self.shortage.get_or_insert(Shortage { since_ms: now_ms, remedy_ms: now_ms });
        if usage.is_busy || usage.is_rewriting || remedy.is_some() {
            shortage.remedy_ms = now_ms;
        }
        let end_ms = (shortage.remedy_ms + SETTLE_MS).min(shortage.since_ms + RECLAIM_MS_MAX);
        let is_full = was_full || now_ms >= end_ms;
        self.room = DiskRoom { is_short, is_reclaiming: !is_full, is_full };
        remedy
    }
}

/// A member that could delete its state to make room for that of the leader.
#[derive(Clone, Copy, Debug)]
pub struct Exchange {
    /// The data of the leader, uncompressed.
    pub leader_bytes: u64,
    /// The size of a sample of the member's own data, before and after its compression.
    pub sample_bytes: u64,
    pub compressed_sample_bytes: u64,
    /// What its volume has room for without its files.
    pub room_bytes: u64,
}

impl Exchange {
    /// Otherwise the member would delete a copy, and gain nothing.
    pub fn may_fit(&self) -> bool {
        let compressed = u128::from(self.leader_bytes)
            * u128::from(self.compressed_sample_bytes.min(self.sample_bytes));
        compressed <= u128::from(self.room_bytes) * u128::from(self.sample_bytes)
    }
}

/// A snapshot of another member, and the disk when it is offered. Only the transfer shows how well it compresses.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotOffer {
    pub at_ms: u64,
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl SnapshotOffer {
    /// Whether it is worth a transfer, although the offer `failed` did not fit.
    pub fn may_fit_after(&self, failed: &SnapshotOffer) -> bool {
        self.total_bytes < failed.total_bytes - failed.total_bytes / 8
            || self.free_bytes > failed.free_bytes.saturating_add(failed.free_bytes / 8)
            || self.at_ms >= failed.at_ms + SNAPSHOT_RETRY_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_exchanged_only_for_one_that_fits_when_it_is_compressed() {
        let fits = |compressed_sample_bytes| {
            Exchange {
                leader_bytes: 400,
                sample_bytes: 10,
                compressed_sample_bytes,
                room_bytes: 200,
            }
            .may_fit()
        };
        assert_eq!([5, 6, 11].map(fits), [true, false, false]);
    }

    /// 100 bytes of data.
    fn usage(free_bytes: u64, stale_bytes: u64) -> DiskUsage {
        DiskUsage {
            free_bytes,
            log_free_bytes: free_bytes,
            margin_bytes: 10,
            save_bytes: 100,
            stale_bytes,
            ..DiskUsage::default()
        }
    }

    #[test]
    fn a_snapshot_that_did_not_fit_waits_for_less_data_more_space_or_a_long_time() {
        let failed = SnapshotOffer { at_ms: 0, total_bytes: 800, free_bytes: 80 };
        let similar = SnapshotOffer { at_ms: 60_000, total_bytes: 700, free_bytes: 90 };
        assert!(!similar.may_fit_after(&failed));
        assert!(SnapshotOffer { total_bytes: 699, ..similar }.may_fit_after(&failed));
        assert!(SnapshotOffer { free_bytes: 91, ..similar }.may_fit_after(&failed));
        assert!(SnapshotOffer { at_ms: SNAPSHOT_RETRY_MS, ..similar }.may_fit_after(&failed));
    }

    #[test]
    fn the_cheaper_remedy_comes_first_and_a_save_begins_while_it_fits() {
        let plan = |usage| DiskPlanner::default().plan(0, &usage);
        assert_eq!(plan(DiskUsage { can_shrink: true, ..usage(1000, 50) }), None);
        assert_eq!(plan(DiskUsage { can_shrink: true, ..usage(170, 50) }), Some(Remedy::Shrink));
        assert_eq!(plan(usage(171, 50)), None);
        assert_eq!(plan(usage(170, 50)), Some(Remedy::Save));
        assert_eq!(plan(usage(99, 50)), None, "it would fail");
        assert_eq!(plan(usage(105, 1)), None, "it would free nothing");
        assert_eq!(plan(DiskUsage { log_free_bytes: 60, ..usage(1000, 50) }), Some(Remedy::Save));
    }

    #[test]
    fn a_rewrite_by_the_engine_delays_the_alarm_but_no_remedy() {
        let mut planner = DiskPlanner::default();
        let rewriting = |stale_bytes| DiskUsage { is_rewriting: true, ..usage(110, stale_bytes) };
        for now_ms in [0, 2 * SETTLE_MS] {
            assert_eq!(planner.plan(now_ms, &rewriting(0)), None);
            assert!(planner.room().is_reclaiming);
        }
        assert_eq!(planner.plan(RECLAIM_MS_MAX, &rewriting(50)), Some(Remedy::Save));
        assert!(planner.room().is_full);
    }

    #[test]
    fn the_disk_is_full_when_no_remedy_is_left_and_until_it_has_a_margin_of_room() {
        let mut planner = DiskPlanner::default();
        let mut is_full = |now_ms, usage| {
            planner.plan(now_ms, &usage);
            planner.room().is_full
        };
        assert!(!is_full(0, usage(110, 50)));
        assert!(!is_full(5_000, DiskUsage { is_busy: true, ..usage(110, 0) }));
        assert!(!is_full(5_001, usage(110, 0)));
        assert!(is_full(5_000 + SETTLE_MS, usage(110, 0)));
        assert!(is_full(8_000, usage(119, 0)));
        assert!(!is_full(8_001, usage(120, 0)));
        assert!(!is_full(9_000, usage(110, 50)));
        assert!(is_full(9_000 + RECLAIM_MS_MAX, DiskUsage { is_busy: true, ..usage(110, 0) }));
    }
}
