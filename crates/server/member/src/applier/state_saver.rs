//! Saves the state on a separate thread while writes continue, and frees space on a short disk.
//!
//! ```text
//! DiskMeter, EngineControls ─▶ SavePlanner ─▶ JobThread ─▶ StateSaved: the log may be deleted
//!        measure                 decides        saves
//! ```
//!
//! It does *not* decide when a save is due: [`replication::save_schedule`] does.

mod job_thread;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use anyhow::Result;
use replication::applier::Garbage;
use replication::disk_space::{DiskPlanner, Remedy};
use replication::save_schedule::{DiskReading, SaveInputs, SavePlanner, Step};
use state::apply::{CommittedEntry, Payload};
use state::{LogIndex, State};
use telemetry::metrics::METRICS;
use tokio::sync::oneshot;

use self::job_thread::{JobThread, without_panic};
use super::disk_meter::DiskMeter;
use super::engine_controls::{AppliedState, EngineControls};
use crate::requests::inbox::CoreSender;
use crate::requests::messages::{SavedState, StateCheck};

/// Carries out the decisions of a [`SavePlanner`].
pub(crate) struct StateSaver {
    planner: SavePlanner,
    /// The time of the planner counts from here.
    started: Instant,
    engine: EngineControls,
    disk_meter: DiskMeter,
    core: CoreSender,
    /// Exists while the planner is busy.
    job: Option<JobThread>,
    /// Clients that wait for the next save.
    requests: Vec<oneshot::Sender<bool>>,
    /// The next save is a rewrite.
    is_rewrite: bool,
}

impl StateSaver {
    /// For an engine whose last save found `saved_bytes` of data. Jobs report to `core`.
    pub(crate) fn new(
        core: CoreSender,
        engine: EngineControls,
        saved_bytes: u64,
        disk_meter: DiskMeter,
    ) -> StateSaver {
        StateSaver {
            planner: SavePlanner::new(saved_bytes),
            started: Instant::now(),
            engine,
            disk_meter,
            core,
            job: None,
            requests: Vec::new(),
            is_rewrite: false,
        }
    }

    /// Begins to save the published state or to clean the files, if that is due.
    pub(crate) fn maybe_begin(&mut self, state: &State, garbage: Garbage) {
        let inputs = SaveInputs {
            kind: self.engine.saving.kind(),
            data_bytes: state.reader().inspect(|published| published.size.in_use_bytes),
            garbage,
            is_requested: !self.requests.is_empty(),
        };

        match self.planner.plan(self.now_ms(), &inputs) {
            Some(Step::Save) => self.begin_save(state),
            Some(Step::Clean) if self.engine.upkeep.is_cleaning_due(inputs.data_bytes) => {
                let upkeep = Arc::clone(&self.engine.upkeep);
                self.begin_upkeep(move |_| {
                    upkeep.clean()?;
                    Ok(LogIndex(0))
                });
            }
            Some(Step::Clean) | None => {}
        }
    }

    /// Measures the disk, and begins to free space if it is short.
    pub(crate) fn check_disk(
        &mut self,
        state: &State,
        disk_planner: &mut DiskPlanner,
        is_log_full: bool,
    ) {
        if self.planner.may_take_reserve(is_log_full, self.engine.disk.reserve_bytes()) {
            self.disk_meter.reserve.take();
        }

        self.disk_meter.begin_check(state.reader(), &*self.engine.disk);
        let disk = DiskReading {
            is_rewriting: self.planner.is_disk_short() && self.engine.disk.is_rewriting(),
            ..self.measure(state, is_log_full)
        };
        let remedy = self.planner.plan_remedy(self.now_ms(), &disk, disk_planner);
        if disk_planner.room_bytes() < disk.margin_bytes {
            self.disk_meter.settle();
        }

        match remedy {
            Some(Remedy::Save) => self.begin_save(state),
            Some(Remedy::Shrink) => {
                let upkeep = Arc::clone(&self.engine.upkeep);
                let applied = state.applied();
                self.begin_upkeep(move |is_cancelled| upkeep.shrink(applied, is_cancelled));
            }
            None => {}
        }
    }

    /// Saves if that shortens the next startup much. The save is cancelled at the `deadline`.
    pub(crate) fn save_at_stop(&mut self, state: &State, deadline: Instant) {
        let is_due = self.planner.is_due_at_stop(state.totals().removed_changes);
        if !is_due || !self.engine.disk.save_fits() {
            return;
        }

        self.cancel();
        let saving = Arc::clone(&self.engine.saving);
        let state = AppliedState::of(state);
        self.spawn(move |is_cancelled| {
            let saved = saving.save(state, is_cancelled);
            match &saved {
                Ok(saved) => tracing::info!(index = saved.index.0, "saved snapshot"),
                Err(error) => tracing::warn!("failed to save a snapshot at shutdown: {error:#}"),
            }
            saved
        });

        while self.is_running() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.cancel();
    }

    fn begin_save(&mut self, state: &State) {
        let disk = self.measure(state, false);
        self.planner.begin_save(self.now_ms(), disk, state.totals().removed_changes);
        if self.planner.is_disk_short() {
            self.disk_meter.reserve.release_for(disk.save_bytes);
        }

        let requests = std::mem::take(&mut self.requests);
        let is_rewrite = std::mem::take(&mut self.is_rewrite);
        let saving = Arc::clone(&self.engine.saving);
        let state = AppliedState::of(state);
        self.spawn(move |is_cancelled| {
            let begun = Instant::now();
            let saved = without_panic(|| match is_rewrite {
                true => saving.rewrite(state, is_cancelled),
                false => saving.save(state, is_cancelled),
            });
            match &saved {
                Ok(_) => METRICS.data.saves.observe(begun.elapsed().as_secs_f64()),
                // The member stops.
                Err(_) if is_cancelled.load(Ordering::Relaxed) => {}
                Err(_) => METRICS.data.saves_failed.inc(),
            }

            for request in requests {
                // The client may have gone.
                let _ = request.send(saved.is_ok());
            }
            saved
        });
    }

    /// `job` returns an entry up to which a startup needs no log.
    fn begin_upkeep(&mut self, job: impl FnOnce(&AtomicBool) -> Result<LogIndex> + Send + 'static) {
        self.planner.begin_upkeep(self.now_ms());
        self.spawn(move |is_cancelled| {
            job(is_cancelled).map(|index| SavedState { index, log_kept_after: index })
        });
    }

    fn spawn(&mut self, job: impl FnOnce(&AtomicBool) -> Result<SavedState> + Send + 'static) {
        match JobThread::spawn(self.core.clone(), job) {
            Ok(job) => self.job = Some(job),
            Err(error) => {
                tracing::error!(%error, "failed to start the saving thread");
                self.planner.cancel();
            }
        }
    }

    /// Takes the result of a job.
    pub(crate) fn finished(
        &mut self,
        job: ThreadId,
        saved: Result<SavedState, String>,
    ) -> Option<SavedState> {
        // The result of another job is about an engine that was replaced.
        self.job.take_if(|running| running.id() == job)?.end();

        match (&saved, self.planner.is_saving()) {
            (Ok(saved), true) => tracing::info!(index = saved.index.0, "saved snapshot"),
            (Err(error), true) => {
                tracing::error!(%error, "failed to save a snapshot; keeping the log");
            }
            (Ok(_), false) => {}
            (Err(error), false) => tracing::warn!(%error, "failed to free space on the disk"),
        }

        self.planner.finish(self.now_ms(), saved.is_ok());
        self.disk_meter.request_check();
        saved.ok()
    }

    /// Cancels a job that is running, and waits for its end.
    pub(crate) fn cancel(&mut self) {
        if let Some(job) = self.job.take() {
            job.end();
        }
        self.planner.cancel();
    }

    /// Uses another engine from now on.
    pub(crate) fn replace(&mut self, engine: EngineControls) {
        self.cancel();
        std::mem::replace(&mut self.engine, engine).saving.discard();
        self.outlast_full_disk();
        self.planner.replace_state();
    }

    /// From now on the engine waits if the disk is full, instead of failing.
    pub(crate) fn outlast_full_disk(&self) {
        self.engine.disk.set_reserve(Arc::clone(&self.disk_meter.reserve));
    }

    /// Counts the bytes by which the log has grown.
    pub(crate) fn count(&mut self, entries: &[CommittedEntry]) {
        for entry in entries {
            if let Payload::Batch(batch) = &entry.payload {
                self.planner.count_log(batch.len() as u64);
                self.disk_meter.count_log(batch.len() as u64);
            }
        }
    }

    /// See [`SavePlanner::count_segments`].
    pub(crate) fn count_segments(&mut self, bytes: u64) {
        self.planner.count_segments(bytes);
    }

    /// Lets the next save begin at once if it frees space. `reply` gets whether it has succeeded.
    pub(crate) fn free_space(&mut self, reply: oneshot::Sender<bool>) {
        self.engine.upkeep.request_cleaning();

        let frees_space = self.engine.disk.save_frees_space();
        if frees_space && self.engine.disk.save_fits() {
            self.requests.retain(|request| !request.is_closed());
            self.requests.push(reply);
        } else {
            // The client may have gone.
            let _ = reply.send(!frees_space);
        }
    }

    /// Lets a save begin at once that replaces all files. `reply` gets whether it has succeeded.
    pub(crate) fn rewrite(&mut self, reply: oneshot::Sender<bool>) {
        // The log may have the only copy of what a damaged engine has lost.
        if self.engine.disk.save_fits() && self.engine.upkeep.damage().is_none() {
            self.is_rewrite = true;
            self.requests.push(reply);
        } else {
            // The other side may have gone.
            let _ = reply.send(false);
        }
    }

    pub(crate) fn read_back(&self) -> StateCheck {
        let upkeep = Arc::clone(&self.engine.upkeep);
        Box::new(move |throttle| upkeep.read_back(throttle))
    }

    /// The most removed changes that a running save keeps in memory.
    pub(crate) fn kept_changes(&self, state: &State) -> u64 {
        self.planner.kept_changes(state.totals().removed_changes)
    }

    /// Frees these changes, which may fail the save.
    pub(crate) fn release_view(&mut self) {
        self.planner.release_view();
        self.engine.memory.release_view();
    }

    pub(crate) fn engine(&self) -> &EngineControls {
        &self.engine
    }

    pub(crate) fn is_running(&self) -> bool {
        self.job.as_ref().is_some_and(JobThread::is_running)
    }

    /// Whether [`StateSaver::check_disk`] cannot wait for its regular time.
    pub(crate) fn is_disk_check_due(&self) -> bool {
        self.disk_meter.is_check_due()
    }

    fn measure(&self, state: &State, is_log_full: bool) -> DiskReading {
        let log_bytes = self.planner.unsaved_log_bytes();
        self.disk_meter.measure(state, &*self.engine.disk, log_bytes, is_log_full)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).expect("below 2^64 ms")
    }
}

impl Drop for StateSaver {
    fn drop(&mut self) {
        // No thread writes into the directory after its lock is released for another process.
        self.cancel();
        self.disk_meter.reserve.release();
        self.engine.saving.close();
    }
}

#[cfg(test)]
mod tests;
