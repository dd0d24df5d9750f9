//! Decides when the state is saved, and saves it on a separate thread while writes continue.
//!
//! Once a state is saved, the log before it is no longer needed. How a state is saved depends on the
//! engine ([`SaveMethod`]): that of the memory engine is written to a snapshot file, an engine with files
//! of its own is flushed.
//!
//! A snapshot is due when the log has grown by twice the data of the last one. So snapshots cost at
//! most about one and a half times the log before them, however the data grows, and a restart
//! replays at most about twice as much log as it loads data. (Compared with the present size of the data, a
//! store that only grows would never be due: its data grows as fast as its log.) For small data there is a
//! minimum, `--snapshot-log-bytes`; a flush, which writes only what is new, has no other condition.
//!
//! ```text
//! data at the snapshot   0     1           3                                   9
//! log                    ├──1──┼─────2─────┼─────────────────6─────────────────┤
//! ```
//!
//! On a disk that is short, [`replication::disk_space`] asks for earlier saves. A clean stop saves
//! after large compactions, and after the deletion of a large tenant.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use replication::applier::Garbage;
use replication::disk_space::{DiskPlanner, DiskUsage, Remedy};
use state::apply::{CommittedEntry, Payload};
use state::engine::EngineSize;
use state::view::Reader;
use state::{LogIndex, State};
use storage::file_set::Export;
use storage::read_back::Damage;
use telemetry::metrics::METRICS;
use tokio::sync::oneshot;

use super::save_method::{AppliedState, SaveMethod};
use super::volumes::Volumes;
use crate::capacity::DataSize;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::{ApplierMessage, CoreInput, SavedState, StateCheck};

/// The least pause after a failed save, and between two attempts to shrink the files on a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// After this many log bytes, the free disk space is checked at once: a fast disk can be full before the next
/// regular check.
const FREE_SPACE_CHECK_BYTES: u64 = 256 << 10;

/// The most time that counts between two checks of the disk. A member that has stood still has not freed any space meanwhile.
const CHECK_STEP_MAX: Duration = Duration::from_millis(500);

/// The least time between two counts of the keys. Each visits all keyspaces.
const KEY_COUNT_INTERVAL: Duration = Duration::from_millis(50);

/// The least room that is kept for each key, up to four margins in all. A compaction keeps the tombstones of its own revision, which
/// may be as large as the deleted data. Deleting all keys must end the alarm even then, because no further revision can follow.
const KEY_ROOM_BYTES: u64 = 256;

/// A clean stop saves the state if sweeps have removed so many changes since the last save.
/// Fewer fit into the reserve of the smallest member.
const REPLAYED_REMOVALS_MAX: u64 = 10_000;

/// Decides when the state is saved, see the module.
pub struct StateSaver {
    core: CoreSender,
    method: Arc<dyn SaveMethod>,
    /// Size of the data at the last save, or at the one that is running.
    saved_bytes: u64,
    /// Log bytes since then.
    log_bytes: u64,
    /// The changes that sweeps had removed before the last successful save.
    saved_removed_changes: u64,
    /// Log bytes since the free space of the disk was checked.
    unchecked_bytes: u64,
    /// Clients that wait for the next save: it begins at once, even if the log has hardly grown.
    requests: Vec<oneshot::Sender<bool>>,
    /// The next save is a [`SaveMethod::rewrite`].
    is_rewrite: bool,
    running: Option<RunningJob>,
    volumes: Volumes,
    /// When the disk was checked last.
    checked: Instant,
    /// The clock of the planner.
    running_time: Duration,
    /// The disk was short at the last check.
    is_short: bool,
    /// A save would have fit at the last check.
    fits: bool,
    /// The files were not shrunk since the last save.
    can_shrink: bool,
    /// What the last save would have covered, if it has failed.
    failed: Option<Unsaved>,
    /// The last save has lost its view, so its failure says nothing about the disk.
    was_released: bool,
    /// When a job that has not helped may be repeated.
    retry_at: Instant,
    /// The room that is kept for deleting all keys.
    deletion_bytes: u64,
    next_key_count: Instant,
}

struct RunningJob {
    thread: JoinHandle<()>,
    is_cancelled: Arc<AtomicBool>,
    begun: Instant,
    /// `None` if it shrinks the files.
    save: Option<BegunSave>,
}

/// The situation at the beginning of a save.
#[derive(Clone, Copy)]
struct BegunSave {
    usage: DiskUsage,
    unsaved: Unsaved,
    removed_changes: u64,
}

/// The size of the data at the last successful save, and of the log since then.
#[derive(Clone, Copy)]
struct Unsaved {
    saved_bytes: u64,
    log_bytes: u64,
}

impl StateSaver {
    /// Saves by `method`, which last found `saved_bytes` of data, and reports to `core`.
    pub(crate) fn new(
        core: CoreSender,
        method: Arc<dyn SaveMethod>,
        saved_bytes: u64,
        volumes: Volumes,
    ) -> StateSaver {
        StateSaver {
            core,
            method,
            saved_bytes,
            log_bytes: 0,
            saved_removed_changes: 0,
            unchecked_bytes: 0,
            requests: Vec::new(),
            is_rewrite: false,
            running: None,
            volumes,
            checked: Instant::now(),
            running_time: Duration::ZERO,
            is_short: false,
            fits: true,
            can_shrink: true,
            failed: None,
            was_released: false,
            retry_at: Instant::now(),
            deletion_bytes: 0,
            next_key_count: Instant::now(),
        }
    }

    /// Counts the bytes by which the log has grown.
    pub fn count(&mut self, entries: &[CommittedEntry]) {
        for entry in entries {
            if let Payload::Batch(batch) = &entry.payload {
                self.log_bytes += batch.len() as u64;
                self.unchecked_bytes += batch.len() as u64;
            }
        }
    }

    /// Sets the least size of the log since the last save. Without it a member that starts again and again
    /// would fill its disk with nearly empty segments.
    pub fn count_segments(&mut self, bytes: u64) {
        self.log_bytes = self.log_bytes.max(bytes);
    }

    /// Lets the next save begin at once if it frees space. `reply` gets whether it has succeeded.
    pub fn free_space(&mut self, reply: oneshot::Sender<bool>) {
        self.method.request_cleaning();
        let frees_space = self.method.frees_space();
        if frees_space && self.method.has_room_to_save() {
            self.requests.retain(|request| !request.is_closed());
            self.requests.push(reply);
        } else {
            // The client may have gone.
            let _ = reply.send(!frees_space);
        }
    }

    /// Lets a [`SaveMethod::rewrite`] begin at once. `reply` gets whether it has succeeded.
    pub(crate) fn rewrite(&mut self, reply: oneshot::Sender<bool>) {
        // The log may have the only copy of what a damaged engine has lost.
        if self.method.has_room_to_save() && self.damage().is_none() {
            self.is_rewrite = true;
            self.requests.push(reply);
        } else {
            // The other side may have gone.
            let _ = reply.send(false);
        }
    }

    /// The most removed changes that a running save keeps.
    pub(crate) fn kept_changes(&self, state: &State) -> u64 {
        let save = self.running.as_ref().and_then(|job| job.save);
        save.map_or(0, |it| state.totals().removed_changes.saturating_sub(it.removed_changes))
    }

    /// See [`SaveMethod::release_view`].
    pub(crate) fn release_view(&mut self) {
        self.was_released = true;
        self.method.release_view();
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.as_ref().is_some_and(|job| !job.thread.is_finished())
    }

    pub(crate) fn check(&self) -> StateCheck {
        let method = Arc::clone(&self.method);
        Box::new(move |pace| method.read_back(pace))
    }

    /// See [`SaveMethod::export`].
    pub(crate) fn export(&self, size: EngineSize) -> Option<Export> {
        self.method.export(size)
    }

    /// See [`SaveMethod::fit_into`].
    pub(crate) fn fit_into(&self, limit_bytes: u64) {
        self.method.fit_into(limit_bytes);
    }

    /// See [`SaveMethod::damage`].
    pub(crate) fn damage(&self) -> Option<&Damage> {
        self.method.damage()
    }

    /// Measures the disk, and begins to free space if it is short.
    pub(crate) fn check_disk(
        &mut self,
        state: &State,
        planner: &mut DiskPlanner,
        is_log_full: bool,
    ) {
        self.unchecked_bytes = 0;
        // RocksDB repeats a failed flush by itself, and needs the reserve for that.
        let lacks_space = is_log_full || self.is_short && self.failed.is_some();
        let needs_reserve = lacks_space && self.method.reserve_bytes() > 0;
        if self.running.is_none() && !needs_reserve {
            self.volumes.reserve.take();
        }
        if Instant::now() >= self.next_key_count {
            self.next_key_count = Instant::now() + KEY_COUNT_INTERVAL;
            self.deletion_bytes = self.estimate_deletion(state.reader());
        }
        let may_retry = Instant::now() >= self.retry_at;
        let mut usage = self.usage(state, is_log_full);
        usage.can_shrink |= planner.room().is_full && may_retry && self.failed.is_none();
        if self.failed.is_some() && !may_retry {
            usage.stale_bytes = 0;
        }
        if state.is_unloaded() {
            // The files have data that this state lacks.
            (usage.stale_bytes, usage.can_shrink) = (0, false);
        }
        usage.is_rewriting = self.is_short && self.method.is_rewriting();
        let step = std::mem::replace(&mut self.checked, Instant::now()).elapsed();
        self.running_time += step.min(CHECK_STEP_MAX);
        let now_ms = u64::try_from(self.running_time.as_millis()).expect("below 2^64 ms");
        let remedy = planner.plan(now_ms, &usage);
        self.is_short = planner.room().is_short;
        if planner.room_bytes() < usage.margin_bytes {
            self.volumes.settle();
        }
        self.fits = usage.save_bytes <= usage.free_bytes;
        match remedy {
            Some(Remedy::Save) => self.begin_save(state),
            Some(Remedy::Shrink) => {
                self.can_shrink = false;
                let applied = state.applied();
                self.spawn(None, move |method, is_cancelled| {
                    let index = method.shrink(applied, is_cancelled)?;
                    Ok(SavedState { index, log_kept_after: index })
                });
            }
            None => {}
        }
    }

    fn estimate_deletion(&self, reader: &Reader) -> u64 {
        let key_count =
            reader.key_count() + reader.tenants().values().map(Reader::key_count).sum::<u64>();
        let bytes_min = (key_count * KEY_ROOM_BYTES).min(4 * self.volumes.margin_bytes);
        self.method.tombstone_bytes(key_count, DataSize::of(&*reader.engine_view())).max(bytes_min)
    }

    fn usage(&self, state: &State, is_log_full: bool) -> DiskUsage {
        let data_bytes = state.reader().published().size.in_use_bytes;
        let Unsaved { saved_bytes, log_bytes } = self.unsaved();
        let mut usage = DiskUsage {
            save_bytes: self.method.save_bytes(data_bytes, log_bytes),
            working_bytes: self.method.working_bytes() + self.deletion_bytes,
            stale_bytes: log_bytes + saved_bytes.saturating_sub(data_bytes),
            can_shrink: self.can_shrink,
            is_busy: self.running.is_some(),
            ..self.volumes.measure(is_log_full)
        };
        if let Some(begun) = self.running.as_ref().and_then(|running| running.save) {
            // An unknown part of the save is on the disk already, and must not count twice.
            let with_save = usage.free_bytes.saturating_add(begun.usage.save_bytes);
            usage.free_bytes = with_save.min(begun.usage.free_bytes.saturating_sub(log_bytes));
            usage.save_bytes = begun.usage.save_bytes + data_bytes.saturating_sub(saved_bytes);
        }
        usage
    }

    fn unsaved(&self) -> Unsaved {
        let before = self.failed.unwrap_or(Unsaved { saved_bytes: self.saved_bytes, log_bytes: 0 });
        Unsaved { log_bytes: before.log_bytes + self.log_bytes, ..before }
    }

    /// Begins to save the published state if the log has grown enough, or it was requested.
    ///
    /// A save that only frees space waits for the end of a sweep. Garbage is spread over all files, and RocksDB would rewrite
    /// them after each flush.
    pub fn maybe_begin(&mut self, state: &State, garbage: Garbage) {
        if self.running.is_some() {
            return;
        }
        let data_bytes = state.reader().published().size.in_use_bytes;
        let is_overdue = self.was_released && self.failed.is_some();
        let is_wanted =
            garbage != Garbage::Removable && (is_overdue || self.method.frees_much_space());
        let due_bytes = match is_wanted {
            true => 0,
            false => self.method.due_bytes(self.saved_bytes, data_bytes),
        };
        let is_due = match due_bytes {
            // Each failed attempt delays the recovery of RocksDB by a second.
            0 => self.failed.is_none() || Instant::now() >= self.retry_at,
            due_bytes => self.log_bytes >= due_bytes,
        };
        if is_due && self.fits || !self.requests.is_empty() {
            self.begin_save(state);
        } else if garbage != Garbage::Removable
            && !self.is_short
            && self.method.is_cleaning_due(data_bytes)
        {
            self.spawn(None, |method, _| {
                method.clean()?;
                Ok(SavedState { index: LogIndex(0), log_kept_after: LogIndex(0) })
            });
        }
    }

    fn begin_save(&mut self, state: &State) {
        let requests = std::mem::take(&mut self.requests);
        let is_rewrite = std::mem::take(&mut self.is_rewrite);
        let save = BegunSave {
            usage: self.usage(state, false),
            unsaved: self.unsaved(),
            removed_changes: state.totals().removed_changes,
        };
        self.saved_bytes = state.reader().published().size.in_use_bytes;
        (self.log_bytes, self.failed) = (0, None);
        self.was_released = false;
        let state = AppliedState::of(state);
        self.spawn(Some(save), move |method, cancelled| {
            let begun = Instant::now();
            let saved = without_panic(|| match is_rewrite {
                true => method.rewrite(state, cancelled),
                false => method.save(state, cancelled),
            });
            match &saved {
                Ok(_) => METRICS.data.saves.observe(begun.elapsed().as_secs_f64()),
                // The member stops.
                Err(_) if cancelled.load(Ordering::Relaxed) => {}
                Err(_) => METRICS.data.saves_failed.inc(),
            }
            for request in requests {
                // The client may have gone.
                let _ = request.send(saved.is_ok());
            }
            saved
        });
    }

    /// Spares the next startup the replay of large deletions and compactions. It would need their
    /// memory again and leave the same holes. The save is cancelled at the `deadline`.
    pub(crate) fn save_at_stop(&mut self, state: &State, deadline: Instant) {
        let removed = state.totals().removed_changes.saturating_sub(self.saved_removed_changes);
        let has_room = self.fits && self.method.has_room_to_save();
        if removed < REPLAYED_REMOVALS_MAX || !has_room {
            return;
        }

        self.end();
        let state = AppliedState::of(state);
        self.spawn(None, |method, is_cancelled| {
            let saved = method.save(state, is_cancelled);
            match &saved {
                Ok(saved) => tracing::info!(index = saved.index.0, "saved snapshot"),
                Err(error) => tracing::warn!("failed to save a snapshot at shutdown: {error:#}"),
            }
            saved
        });

        while self.is_running() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.end();
    }

    /// Runs `job` on a thread, and reports its result.
    fn spawn(
        &mut self,
        save: Option<BegunSave>,
        job: impl FnOnce(&dyn SaveMethod, &AtomicBool) -> anyhow::Result<SavedState> + Send + 'static,
    ) {
        if let Some(save) = save.filter(|_| self.is_short) {
            self.volumes.reserve.release_for(save.usage.save_bytes);
        }
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let cancelled = Arc::clone(&is_cancelled);
        let (core, method) = (self.core.clone(), Arc::clone(&self.method));
        let work = move || {
            let saved = without_panic(|| job(&*method, &cancelled));
            let saved = saved.map_err(|error| format!("{error:#}"));
            // The core thread may have ended meanwhile.
            let _ = core.send(CoreInput::Applier(ApplierMessage::StateSaved(saved)));
        };
        match thread_group::spawn("save", work) {
            Ok(thread) => {
                self.running =
                    Some(RunningJob { thread, is_cancelled, begun: Instant::now(), save })
            }
            Err(error) => tracing::error!(%error, "failed to start the saving thread"),
        }
    }

    /// Whether enough was written since the last check of free space for the next one.
    pub fn is_room_check_due(&self) -> bool {
        self.unchecked_bytes >= FREE_SPACE_CHECK_BYTES
    }

    /// Takes the result of a save, or of shrinking the files.
    pub fn finished(&mut self, saved: Result<SavedState, String>) -> Option<SavedState> {
        // Without a job, the result is about an engine that was replaced.
        let RunningJob { begun, save, .. } = *self.running.as_ref()?;
        self.end();
        self.retry_at = Instant::now() + RETRY_PAUSE + begun.elapsed();
        self.unchecked_bytes = FREE_SPACE_CHECK_BYTES;
        match (&saved, save) {
            (Ok(saved), Some(save)) => {
                tracing::info!(index = saved.index.0, "saved snapshot");
                self.saved_removed_changes = save.removed_changes;
                self.can_shrink = true;
            }
            (Err(error), Some(save)) => {
                // The log still holds everything. The next save is due when it has grown again, or
                // the disk is short. One that was released is due after a pause.
                tracing::error!(%error, "failed to save a snapshot; keeping the log");
                self.failed = Some(save.unsaved);
            }
            (Ok(_), None) => {}
            (Err(error), None) => tracing::warn!(%error, "failed to free space on the disk"),
        }
        saved.ok()
    }

    /// From now on the engine waits if the disk is full, instead of failing.
    pub(crate) fn outlast_full_disk(&self) {
        self.method.set_reserve(Arc::clone(&self.volumes.reserve));
    }

    /// Uses another engine from now on.
    pub fn replace(&mut self, method: Arc<dyn SaveMethod>) {
        self.end();
        std::mem::replace(&mut self.method, method).discard();
        self.outlast_full_disk();
        (self.log_bytes, self.failed, self.can_shrink) = (0, None, true);
    }

    /// Cancels a save that is running, and waits for its end.
    pub fn end(&mut self) {
        if let Some(RunningJob { thread, is_cancelled, .. }) = self.running.take() {
            is_cancelled.store(true, Ordering::Relaxed);
            // It has reported its result, a panic included.
            let _ = thread.join();
        }
    }
}

/// Without a report there would never be another save, and the log would grow.
fn without_panic(job: impl FnOnce() -> anyhow::Result<SavedState>) -> anyhow::Result<SavedState> {
    catch_unwind(AssertUnwindSafe(job))
        .unwrap_or_else(|_| Err(anyhow::anyhow!("the saving thread panicked")))
}

impl Drop for StateSaver {
    fn drop(&mut self) {
        // No thread writes into the directory after its lock is released for another process.
        self.end();
        self.volumes.reserve.release();
        self.method.close();
    }
}

#[cfg(test)]
mod tests;
