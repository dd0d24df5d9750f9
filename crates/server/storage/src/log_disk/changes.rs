//! Wakes a thread that follows the files of the log, so that it need not poll them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

/// Reports each new and each released segment, and a write only on request.
#[derive(Debug, Default)]
pub struct LogChanges {
    has_changed: Mutex<bool>,
    changed: Condvar,
    wants_write: AtomicBool,
    end: Mutex<Option<DurableEnd>>,
}

/// A record that is durable, like all records before it. It is stored in `DIRECTORY`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct DurableEnd {
    #[prost(uint64, tag = "1")]
    pub(crate) segment: u64,
    /// Where the record begins.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The allocated size of the segment.
    #[prost(uint64, tag = "3")]
    pub(crate) file_bytes: u64,
}

impl LogChanges {
    /// Returns at once if there was a report since the last call.
    pub(crate) fn wait(&self, until: Option<Instant>) {
        let mut has_changed = self.has_changed.lock();
        match until {
            Some(until) => _ = self.changed.wait_while_until(&mut has_changed, |it| !*it, until),
            None => self.changed.wait_while(&mut has_changed, |it| !*it),
        }
        *has_changed = false;
    }

    /// It changes when a segment has become durable, and when the log disk stops.
    pub(crate) fn end(&self) -> Option<DurableEnd> {
        *self.end.lock()
    }

    pub(super) fn report_end(&self, end: DurableEnd) {
        *self.end.lock() = Some(end);
        self.report();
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
