//! Runs one job on a thread of its own, and reports its result to the applier.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, ThreadId};

use anyhow::{Result, anyhow};

use crate::requests::inbox::CoreSender;
use crate::requests::messages::{ApplierMessage, CoreInput, SavedState};

pub(super) struct JobThread {
    thread: JoinHandle<()>,
    is_cancelled: Arc<AtomicBool>,
}

impl JobThread {
    /// `job` may fail early once its flag is set.
    pub(super) fn spawn(
        core: CoreSender,
        job: impl FnOnce(&AtomicBool) -> Result<SavedState> + Send + 'static,
    ) -> std::io::Result<JobThread> {
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_cancelled);

        let thread = thread_group::spawn("save", move || {
            let saved = without_panic(|| job(&flag)).map_err(|error| format!("{error:#}"));
            let report = ApplierMessage::StateSaved(thread::current().id(), saved);
            // The core thread may have ended meanwhile.
            let _ = core.send(CoreInput::Applier(report));
        })?;
        Ok(JobThread { thread, is_cancelled })
    }

    pub(super) fn id(&self) -> ThreadId {
        self.thread.thread().id()
    }

    pub(super) fn is_running(&self) -> bool {
        !self.thread.is_finished()
    }

    /// Cancels the job, and waits for its end.
    pub(super) fn end(self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        // It has reported its result, a panic included.
        let _ = self.thread.join();
    }
}

/// Without a report there would never be another save, and the log would grow.
pub(super) fn without_panic(job: impl FnOnce() -> Result<SavedState>) -> Result<SavedState> {
    catch_unwind(AssertUnwindSafe(job))
        .unwrap_or_else(|_| Err(anyhow!("the saving thread panicked")))
}
