//! Wakes a thread that follows the files of the log, so that it need not poll them.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Condvar, Mutex};

/// Reports each new and each released segment, and a write only on request.
#[derive(Debug, Default)]
pub struct LogChanges {
    has_changed: Mutex<bool>,
    changed: Condvar,
    wants_write: AtomicBool,
}

impl LogChanges {
    /// Returns at once if there was a report since the last call.
    pub(crate) fn wait(&self) {
        let mut has_changed = self.has_changed.lock();
        self.changed.wait_while(&mut has_changed, |has_changed| !*has_changed);
        *has_changed = false;
    }

    /// Says whether the next write is reported too.
    pub(crate) fn want_write(&self, is_wanted: bool) {
        self.wants_write.store(is_wanted, Ordering::SeqCst);
    }

    pub(crate) fn report(&self) {
        *self.has_changed.lock() = true;
        self.changed.notify_one();
    }

    pub(super) fn report_write(&self) {
        if self.wants_write.swap(false, Ordering::SeqCst) {
            self.report();
        }
    }
}
