//! Decides when a member saves its state. The log before a saved state is no longer needed.
//!
//! A snapshot is due when the log has grown by twice the data of the last one. So snapshots cost at
//! most about one and a half times the log before them, however the data grows, and a restart
//! replays at most about twice as much log as it loads data. (Compared with the present size of the
//! data, a store that only grows would never be due: its data grows as fast as its log.) For small
//! data there is a minimum, `--snapshot-log-bytes`. A flush writes only what is new, so it is due
//! at that minimum, or after many deletions.
//!
//! ```text
//! data at the snapshot   0     1           3                                   9
//! log                    ├──1──┼─────2─────┼─────────────────6─────────────────┤
//! ```
//!
//! On a disk that is short, the [`DiskPlanner`] asks for earlier saves. A clean stop saves after
//! large compactions, and after the deletion of a large tenant.
//!
//! The planner does *not* measure or save. The shell runs one *job* at a time, which is a save or
//! work that frees space, and reports its beginning and its end. The job itself says how much of
//! the log may be deleted.

use crate::applier::Garbage;
use crate::disk_space::{DiskPlanner, DiskUsage, Remedy};

/// The least pause after a failed save, and between two attempts to shrink the files on a full
/// disk.
const RETRY_PAUSE_MS: u64 = 3_000;

/// The most time that counts between two checks of the disk. A member that has stood still has not
/// freed any space meanwhile.
const CHECK_STEP_MS_MAX: u64 = 500;

/// Deleted versions in the memory of an engine before it is flushed. Readers of the history skip
/// each of them, which takes 10 ms for this many.
const UNFLUSHED_DELETIONS_MAX: u64 = 100_000;

/// A clean stop saves the state if sweeps have removed so many changes since the last save.
/// Fewer fit into the reserve of the smallest member.
const REPLAYED_REMOVALS_MAX: u64 = 10_000;

/// See the module.
#[derive(Debug)]
pub struct SavePlanner {
    /// Counts from the beginning of the last save, also if that is running or has failed.
    since_attempt: Unsaved,
    /// What the last save would have covered, if it has failed.
    failed: Option<Unsaved>,
    /// The last save has lost its view, so its failure says nothing about the disk.
    was_released: bool,
    /// The changes that sweeps had removed before the last successful save.
    saved_removed_changes: u64,
    running: Option<Job>,
    /// When a job that has not helped may be repeated.
    retry_ms: u64,
    /// The files were not shrunk since the last save.
    can_shrink: bool,
    last_check: DiskCheck,
}

/// The size of the data at a save, and of the log since then.
#[derive(Clone, Copy, Debug)]
struct Unsaved {
    saved_bytes: u64,
    log_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    begun_ms: u64,
    /// `None` if the job only frees space.
    save: Option<BegunSave>,
}

/// The situation at the beginning of a save.
#[derive(Clone, Copy, Debug)]
struct BegunSave {
    disk: DiskReading,
    unsaved: Unsaved,
    removed_changes: u64,
}

#[derive(Clone, Copy, Debug)]
struct DiskCheck {
    at_ms: u64,
    /// The clock of the [`DiskPlanner`], see [`CHECK_STEP_MS_MAX`].
    running_ms: u64,
    is_short: bool,
    save_fits: bool,
}

/// What the shell knows after a turn of the applier.
#[derive(Clone, Copy, Debug)]
pub struct SaveInputs {
    pub kind: SaveKind,
    pub data_bytes: u64,
    pub garbage: Garbage,
    /// Somebody waits for a save. It begins even if the log has hardly grown.
    pub is_requested: bool,
}

/// How an engine saves its state.
#[derive(Clone, Copy, Debug)]
pub enum SaveKind {
    /// It writes all data.
    Snapshot { log_bytes_min: u64 },
    /// It writes what is new.
    Flush {
        log_bytes_min: u64,
        unflushed_deletions: u64,
        /// The space in its files that these deletions free after a flush.
        garbage_bytes: u64,
        /// So much of that space is worth a flush, even if the log does not grow.
        garbage_bytes_max: u64,
    },
    /// Its files are not open for writing.
    Never,
}

/// The job that may begin after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Save,
    /// The engine may rewrite files that have much garbage, if it has any.
    Clean,
}

/// A measurement of the disk. See [`DiskUsage`] for the fields that it has too.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskReading {
    pub data_bytes: u64,
    pub free_bytes: u64,
    pub log_free_bytes: u64,
    pub margin_bytes: u64,
    pub save_bytes: u64,
    pub working_bytes: u64,
    pub is_rewriting: bool,
    /// The files have data that the state lacks, so no job may replace them.
    pub is_unloaded: bool,
}

impl SavePlanner {
    /// For a saved state with `saved_bytes` of data. The time of all calls counts from this one.
    pub fn new(saved_bytes: u64) -> SavePlanner {
        SavePlanner {
            since_attempt: Unsaved { saved_bytes, log_bytes: 0 },
            failed: None,
            was_released: false,
            saved_removed_changes: 0,
            running: None,
            retry_ms: 0,
            can_shrink: true,
            last_check: DiskCheck { at_ms: 0, running_ms: 0, is_short: false, save_fits: true },
        }
    }

    /// Returns the job to begin after a turn.
    ///
    /// A save that only frees space waits for the end of a sweep. Garbage is spread over all files,
    /// and RocksDB would rewrite them after each flush.
    pub fn plan(&self, now_ms: u64, inputs: &SaveInputs) -> Option<Step> {
        if self.is_busy() {
            return None;
        }

        let is_sweeping = inputs.garbage == Garbage::Removable;
        let is_overdue = self.was_released && self.failed.is_some();
        let is_wanted = !is_sweeping && (is_overdue || inputs.kind.frees_much_space());
        let due_bytes = match is_wanted {
            true => 0,
            false => inputs.kind.due_bytes(self.since_attempt.saved_bytes, inputs.data_bytes),
        };
        let is_due = match due_bytes {
            // Each failed attempt delays the recovery of RocksDB by a second.
            0 => self.failed.is_none() || now_ms >= self.retry_ms,
            due_bytes => self.since_attempt.log_bytes >= due_bytes,
        };

        if (is_due && self.last_check.save_fits) || inputs.is_requested {
            return Some(Step::Save);
        }
        (!is_sweeping && !self.is_disk_short()).then_some(Step::Clean)
    }

    /// Passes a measurement to `disk_planner`, and returns the job to begin. A returned
    /// [`Remedy::Shrink`] counts as tried.
    pub fn plan_remedy(
        &mut self,
        now_ms: u64,
        disk: &DiskReading,
        disk_planner: &mut DiskPlanner,
    ) -> Option<Remedy> {
        let may_retry = now_ms >= self.retry_ms;
        let mut usage = self.usage(disk);
        usage.can_shrink |= disk_planner.room().is_full && may_retry && self.failed.is_none();
        if (self.failed.is_some() && !may_retry) || disk.is_unloaded {
            usage.stale_bytes = 0;
        }
        usage.can_shrink &= !disk.is_unloaded;

        let step_ms = now_ms.saturating_sub(self.last_check.at_ms).min(CHECK_STEP_MS_MAX);
        let running_ms = self.last_check.running_ms + step_ms;
        let remedy = disk_planner.plan(running_ms, &usage);

        self.last_check = DiskCheck {
            at_ms: now_ms,
            running_ms,
            is_short: disk_planner.room().is_short,
            save_fits: usage.save_bytes <= usage.free_bytes,
        };
        self.can_shrink &= remedy != Some(Remedy::Shrink);
        remedy
    }

    fn usage(&self, disk: &DiskReading) -> DiskUsage {
        let Unsaved { saved_bytes, log_bytes } = self.unsaved();
        let mut usage = DiskUsage {
            free_bytes: disk.free_bytes,
            log_free_bytes: disk.log_free_bytes,
            margin_bytes: disk.margin_bytes,
            save_bytes: disk.save_bytes,
            working_bytes: disk.working_bytes,
            stale_bytes: log_bytes + saved_bytes.saturating_sub(disk.data_bytes),
            can_shrink: self.can_shrink,
            is_busy: self.is_busy(),
            is_rewriting: disk.is_rewriting,
        };

        if let Some(BegunSave { disk: begun, .. }) = self.running_save() {
            // An unknown part of the save is on the disk already, and must not count twice.
            let with_save = disk.free_bytes.saturating_add(begun.save_bytes);
            usage.free_bytes = with_save.min(begun.free_bytes.saturating_sub(log_bytes));
            usage.save_bytes = begun.save_bytes + disk.data_bytes.saturating_sub(saved_bytes);
        }
        usage
    }

    /// Whether a clean stop saves, when sweeps have removed so many changes in all. That spares the
    /// next startup their replay, which would need their memory again and leave the same holes.
    pub fn is_due_at_stop(&self, removed_changes: u64) -> bool {
        let replayed = removed_changes.saturating_sub(self.saved_removed_changes);
        replayed >= REPLAYED_REMOVALS_MAX && self.last_check.save_fits
    }

    /// Whether the member may allocate its reserve, of which the engine needs `engine_bytes`.
    pub fn may_take_reserve(&self, is_log_full: bool, engine_bytes: u64) -> bool {
        // RocksDB repeats a failed flush by itself, and needs the reserve for that.
        let lacks_space = is_log_full || (self.is_disk_short() && self.failed.is_some());
        let needs_reserve = lacks_space && engine_bytes > 0;
        !self.is_busy() && !needs_reserve
    }

    /// Counts the bytes by which the log has grown.
    pub fn count_log(&mut self, bytes: u64) {
        self.since_attempt.log_bytes += bytes;
    }

    /// Sets the least size of the log since the last save. Without it a member that starts again
    /// and again would fill its disk with nearly empty segments.
    pub fn count_segments(&mut self, bytes: u64) {
        self.since_attempt.log_bytes = self.since_attempt.log_bytes.max(bytes);
    }

    /// A save begins, when sweeps have removed so many changes in all.
    pub fn begin_save(&mut self, now_ms: u64, disk: DiskReading, removed_changes: u64) {
        let save = BegunSave { disk, unsaved: self.unsaved(), removed_changes };
        self.running = Some(Job { begun_ms: now_ms, save: Some(save) });

        self.since_attempt = Unsaved { saved_bytes: disk.data_bytes, log_bytes: 0 };
        self.failed = None;
        self.was_released = false;
    }

    /// A job begins that shrinks or cleans the files.
    pub fn begin_upkeep(&mut self, now_ms: u64) {
        self.running = Some(Job { begun_ms: now_ms, save: None });
    }

    /// The running job has ended. After a failed save the log still has everything, and the next
    /// one is due when the log has grown again, or the disk is short.
    pub fn finish(&mut self, now_ms: u64, has_succeeded: bool) {
        let Job { begun_ms, save } = self.running.take().expect("only a running job finishes");
        self.retry_ms = now_ms + RETRY_PAUSE_MS + now_ms.saturating_sub(begun_ms);

        match save {
            Some(save) if has_succeeded => {
                self.saved_removed_changes = save.removed_changes;
                self.can_shrink = true;
            }
            Some(save) => self.failed = Some(save.unsaved),
            None => {}
        }
    }

    /// The running job, if there is one, ends without a result.
    pub fn cancel(&mut self) {
        self.running = None;
    }

    /// The member has installed the snapshot of another one.
    pub fn replace_state(&mut self) {
        self.since_attempt.log_bytes = 0;
        self.failed = None;
        self.can_shrink = true;
    }

    /// The running save loses its view, because new writes need that memory. If it fails, the next
    /// one is due after a pause.
    pub fn release_view(&mut self) {
        self.was_released = true;
    }

    /// The most changes that a running save keeps in memory, when sweeps have removed so many in
    /// all.
    pub fn kept_changes(&self, removed_changes: u64) -> u64 {
        self.running_save().map_or(0, |save| removed_changes.saturating_sub(save.removed_changes))
    }

    /// The log since the last save that is running or has succeeded.
    pub fn unsaved_log_bytes(&self) -> u64 {
        self.unsaved().log_bytes
    }

    /// Whether a job has begun, and has neither finished nor been cancelled.
    pub fn is_busy(&self) -> bool {
        self.running.is_some()
    }

    /// Whether that job is a save.
    pub fn is_saving(&self) -> bool {
        self.running_save().is_some()
    }

    /// As of the last check.
    pub fn is_disk_short(&self) -> bool {
        self.last_check.is_short
    }

    fn running_save(&self) -> Option<&BegunSave> {
        self.running.as_ref()?.save.as_ref()
    }

    fn unsaved(&self) -> Unsaved {
        self.failed.map_or(self.since_attempt, |failed| Unsaved {
            saved_bytes: failed.saved_bytes,
            log_bytes: failed.log_bytes + self.since_attempt.log_bytes,
        })
    }
}

impl SaveKind {
    /// How much the log must grow between two saves, if the last one found `saved_bytes` of data
    /// and there are `data_bytes` now.
    fn due_bytes(self, saved_bytes: u64, data_bytes: u64) -> u64 {
        match self {
            // Data that was compacted since need not be written again.
            SaveKind::Snapshot { log_bytes_min } => {
                saved_bytes.min(data_bytes).saturating_mul(2).max(log_bytes_min)
            }
            SaveKind::Flush { unflushed_deletions: UNFLUSHED_DELETIONS_MAX.., .. } => 0,
            SaveKind::Flush { log_bytes_min, .. } => log_bytes_min,
            SaveKind::Never => u64::MAX,
        }
    }

    fn frees_much_space(self) -> bool {
        match self {
            SaveKind::Flush { garbage_bytes, garbage_bytes_max, .. } => {
                garbage_bytes >= garbage_bytes_max
            }
            SaveKind::Snapshot { .. } | SaveKind::Never => false,
        }
    }
}

#[cfg(test)]
mod tests;
