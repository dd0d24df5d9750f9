//! Lets the thread that appends a write make it durable itself, which saves two wake-ups.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use super::LogError;
use super::shared::Shared;
use super::writer::Writer;

/// A writer without a thread; see [`LogDisk::append_inline`](super::LogDisk::append_inline).
pub struct InlineWriter {
    shared: Arc<Shared>,
    writer: Mutex<Writer>,
}

impl InlineWriter {
    pub(super) fn new(shared: Arc<Shared>) -> InlineWriter {
        InlineWriter { shared, writer: Mutex::default() }
    }

    /// Writes, syncs and reports the waiting write, unless a writer thread has taken it.
    pub fn write(&self) {
        let Some(batch) = self.shared.take_quick_batch() else { return };
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let written = catch_unwind(AssertUnwindSafe(|| writer.write(&self.shared, &batch)));
        self.shared.finish(&batch, written.unwrap_or(Err(LogError::Panicked)));
    }

    /// Leaves the waiting write to a writer thread.
    pub fn decline(&self) {
        self.shared.wake_writer();
    }
}
