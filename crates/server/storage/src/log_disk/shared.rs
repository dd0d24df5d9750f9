//! The state that the threads of the log disk share: the files, the queues behind their lock, and the signals between
//! threads.
//!
//! All events go through one list in the state. So the server receives them in the order in which
//! they were decided under the lock, and none follows `Failed`.

use std::path::PathBuf;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use replication::messages::{LogWrite, SegmentId};

use super::segment_files::{SegmentFiles, segment_name};
use super::state::{BatchTimes, DiskState, Spare};
use super::{DurableEnd, LogDir, LogError, LogEvent, LogOptions};
use crate::files::FileError;

/// Log writes that were appended and not yet reported. `append` blocks at this number until the
/// disk catches up. A caller that puts all waiting commands into one write never reaches it.
const LOG_WRITES_IN_FLIGHT_MAX: usize = 1024;

pub(crate) struct Shared {
    pub(crate) files: Box<dyn SegmentFiles>,
    pub(crate) path: PathBuf,
    pub(crate) options: LogOptions,
    pub(crate) timing: Timing,
    report: Box<dyn Fn(LogEvent) + Send + Sync>,
    state: Mutex<DiskState>,
    /// Wakes writers: a write was queued, a segment was opened, or the disk stops.
    work: Condvar,
    /// Wakes the preparer.
    prepare: Condvar,
    /// Wakes a writer that waits for a spare, and a caller that waits to append.
    ready: Condvar,
}

/// Intervals of the work that the preparer does without being woken.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    /// Time between two allocations on a full disk.
    pub(crate) space_retry: Duration,
    /// Time between two steps of filling a spare.
    pub(crate) fill_interval: Duration,
    pub(crate) fill_step_bytes: u64,
}

impl Shared {
    pub(crate) fn new(
        log: LogDir,
        timing: Timing,
        report: Box<dyn Fn(LogEvent) + Send + Sync>,
    ) -> Shared {
        Shared {
            files: log.files,
            path: log.path,
            options: log.options,
            timing,
            report,
            state: Mutex::default(),
            work: Condvar::new(),
            prepare: Condvar::new(),
            ready: Condvar::new(),
        }
    }

    /// A poisoned lock is no danger: every change of the state is complete when its lock is
    /// released, and `fail_on_panic` stops the disk anyway.
    pub(crate) fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.lock().unreported.len()
    }

    /// Returns whether the write is left to the inline writer.
    pub(crate) fn append(
        &self,
        write: LogWrite,
        needs_witness: bool,
        has_inline_writer: bool,
    ) -> Result<bool, LogError> {
        let mut state = self.lock();
        while state.unreported.len() >= LOG_WRITES_IN_FLIGHT_MAX && !state.has_failed {
            state = wait(&self.ready, state);
        }
        if state.has_failed {
            return Err(LogError::Stopped);
        }
        let could_fill = state.can_fill(self.timing.fill_step_bytes);
        state.enqueue(write, needs_witness);
        if !could_fill && state.can_fill(self.timing.fill_step_bytes) {
            self.prepare.notify_one();
        }
        let is_left = has_inline_writer && state.has_quick_write();
        drop(state);
        if !is_left {
            self.wake_writer();
        }
        Ok(is_left)
    }

    pub(crate) fn wake_writer(&self) {
        self.work.notify_one();
    }

    /// The write that was left to the inline writer. If another has followed, that one has woken a writer for both.
    pub(crate) fn take_quick_batch(&self) -> Option<Vec<LogWrite>> {
        let mut state = self.lock();
        state.has_quick_write().then(|| state.take_batch())
    }

    /// Waits for writes. `None` ends the writer.
    pub(crate) fn next_batch(&self) -> Option<Vec<LogWrite>> {
        let mut state = self.lock();
        loop {
            if state.has_failed || (state.is_stopping && state.queued.is_empty()) {
                return None;
            }
            if !state.is_opening_segment && !state.queued.is_empty() {
                return Some(state.take_batch());
            }
            state = wait(&self.work, state);
        }
    }

    /// Whether the segment has no file yet. The writer of its first write must call `open_segment`.
    pub(crate) fn is_new(&self, segment: SegmentId) -> bool {
        !self.lock().segments.contains_key(&segment)
    }

    /// Turns a spare of at least this size into the segment. Returns `false` if the disk fails, or
    /// stops while it is full.
    pub(crate) fn open_segment(&self, segment: SegmentId, bytes: u64) -> Result<bool, FileError> {
        let Some(Spare { name, bytes, .. }) = self.take_spare(bytes) else { return Ok(false) };
        let target = segment_name(segment);
        self.files
            .rename(&name, &target)
            .map_err(FileError::new("rename to", &self.path.join(&target)))?;
        // Before the first write. Otherwise a power cut could lose the name and keep the bytes: a
        // spare would contain records of a segment that the next start does not know. It would give
        // the same name to the same file, and replay would take old records after new ones for
        // their continuation.
        self.files.sync_names().map_err(FileError::new("sync folder", &self.path))?;
        let mut state = self.lock();
        state.segments.insert(segment, bytes);
        state.is_opening_segment = false;
        drop(state);
        self.work.notify_all();
        Ok(true)
    }

    fn take_spare(&self, bytes: u64) -> Option<Spare> {
        let mut state = self.lock();
        loop {
            if state.has_failed {
                return None;
            }
            let is_usable = |spare: &Spare| spare.bytes >= bytes && !spare.is_being_filled;
            if let Some(at) = state.spares.iter().position(is_usable) {
                state.spare_bytes_wanted = None;
                let spare = state.spares.remove(at);
                drop(state);
                self.prepare.notify_one();
                return spare;
            }
            if state.is_stopping && state.space_retry_at.is_some() {
                // Nobody will free space any more. These writes were never acknowledged.
                state.queued.clear();
                state.is_opening_segment = false;
                drop(state);
                self.wake_all();
                return None;
            }
            state.spare_bytes_wanted = Some(bytes);
            self.prepare.notify_one();
            state = wait(&self.ready, state);
        }
    }

    /// Reports what follows from the result of a batch: `Some` has its times, `None`
    /// a batch that was given up because the disk stops.
    pub(crate) fn finish(&self, batch: &[LogWrite], result: Result<Option<BatchTimes>, LogError>) {
        match result {
            Ok(Some(times)) => {
                let mut state = self.lock();
                let was_full = state.unreported.len() >= LOG_WRITES_IN_FLIGHT_MAX;
                let segment = state.durable.map(|it| it.segment);
                let needs_witness = state.finish_batch(batch, times);
                if state.durable.map(|it| it.segment) != segment {
                    self.report_end(&state);
                } else if needs_witness && let Some(end) = self.durable_end(&state) {
                    self.options.changes.report_end_at_rest(end, Instant::now());
                }
                self.report_events(state);
                // It is a system call even if nobody waits.
                if was_full {
                    self.ready.notify_all();
                }
            }
            Ok(None) => {}
            Err(error) => self.fail(error),
        }
    }

    pub(crate) fn report_end(&self, state: &DiskState) {
        if let Some(end) = self.durable_end(state) {
            self.options.changes.report_end(end);
        }
    }

    /// A log without syncs has no end that a power cut would keep.
    fn durable_end(&self, state: &DiskState) -> Option<DurableEnd> {
        state.durable_end().filter(|_| self.options.durable)
    }

    /// Reports the first failure, and stops all threads.
    pub(crate) fn fail(&self, error: LogError) {
        let mut state = self.lock();
        if !state.has_failed {
            state.has_failed = true;
            state.events.push_back(LogEvent::Failed(error));
            self.report_events(state);
        }
        self.wake_all();
    }

    /// Reports an event that is not about a write.
    pub(crate) fn report(&self, event: LogEvent) {
        let mut state = self.lock();
        if !state.has_failed {
            state.events.push_back(event);
            self.report_events(state);
        }
    }

    /// Reports all waiting events in order. If another thread is doing so, that thread reports the
    /// new ones as well.
    fn report_events<'a>(&'a self, mut state: MutexGuard<'a, DiskState>) {
        if state.is_reporting {
            return;
        }
        state.is_reporting = true;
        while let Some(event) = state.events.pop_front() {
            drop(state);
            (self.report)(event);
            state = self.lock();
        }
        state.is_reporting = false;
    }

    /// Removes segments from the list of files. Returns those that were in it.
    pub(crate) fn forget(&self, segments: &[SegmentId]) -> Vec<SegmentId> {
        let mut state = self.lock();
        segments.iter().copied().filter(|id| state.segments.remove(id).is_some()).collect()
    }

    pub(crate) fn release(&self, first: SegmentId) {
        let mut state = self.lock();
        state.release_before = state.release_before.max(Some(first));
        // The released segments may be the space that a full disk needs.
        state.space_retry_at = state.space_retry_at.map(|_| Instant::now());
        drop(state);
        self.prepare.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.lock().is_stopping = true;
        self.wake_all();
    }

    /// Lets the preparer end, once no writer needs a segment any more.
    pub(crate) fn end_preparer(&self) {
        self.lock().writers_have_ended = true;
        self.wake_all();
    }

    fn wake_all(&self) {
        self.work.notify_all();
        self.prepare.notify_all();
        self.ready.notify_all();
    }

    /// Wakes writers that wait for a spare, after one was made or the disk was found full.
    pub(crate) fn spares_have_changed(&self) {
        self.ready.notify_all();
    }

    /// Blocks the preparer until it is woken, or until the given time.
    pub(crate) fn wait_to_prepare<'a>(
        &'a self,
        state: MutexGuard<'a, DiskState>,
        until: Option<Instant>,
    ) -> MutexGuard<'a, DiskState> {
        let Some(until) = until else { return wait(&self.prepare, state) };
        let timeout = until.saturating_duration_since(Instant::now());
        self.prepare.wait_timeout(state, timeout).unwrap_or_else(PoisonError::into_inner).0
    }

    /// Reports a failure of the disk if the thread panics while it holds the returned guard.
    pub(crate) fn fail_on_panic(&self) -> impl Drop + '_ {
        struct PanicGuard<'a>(&'a Shared);
        impl Drop for PanicGuard<'_> {
            fn drop(&mut self) {
                if std::thread::panicking() {
                    self.0.fail(LogError::Panicked);
                }
            }
        }
        PanicGuard(self)
    }
}

fn wait<'a>(condition: &Condvar, state: MutexGuard<'a, DiskState>) -> MutexGuard<'a, DiskState> {
    condition.wait(state).unwrap_or_else(PoisonError::into_inner)
}
