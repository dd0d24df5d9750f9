//! Wakes a thread that follows the files of the log, so that it need not poll them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// The log is at rest this long after the last write that needs a witness. A busy log gets none,
/// because the syncs of that record would delay its own.
const REST_DELAY: Duration = Duration::from_secs(1);

/// Reports each new and each released segment, and a write only on request.
#[derive(Debug, Default)]
pub struct LogChanges {
    has_changed: Mutex<bool>,
    changed: Condvar,
    wants_write: AtomicBool,
    ends: Mutex<Ends>,
}

#[derive(Debug, Default)]
struct Ends {
    current: Option<DurableEnd>,
    /// It is later than `current`.
    next: Option<EndAtRest>,
}

#[derive(Clone, Copy, Debug)]
struct EndAtRest {
    end: DurableEnd,
    due: Instant,
}

/// A place before which all records are durable. It is stored in `DIRECTORY`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct DurableEnd {
    #[prost(uint64, tag = "1")]
    pub(crate) segment: u64,
    /// The beginning or the end of a record.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// The allocated size of the segment.
    #[prost(uint64, tag = "3")]
    pub(crate) file_bytes: u64,
}

impl LogChanges {
    /// Returns at once if there was a report since the last call, and at the latest when the log
    /// may have come to rest.
    pub(crate) fn wait(&self, until: Option<Instant>) {
        let rest = self.ends.lock().next.map(|next| next.due);
        let until = until.into_iter().chain(rest).min();

        let mut has_changed = self.has_changed.lock();
        match until {
            Some(until) => _ = self.changed.wait_while_until(&mut has_changed, |it| !*it, until),
            None => self.changed.wait_while(&mut has_changed, |it| !*it),
        }
        *has_changed = false;
    }

    /// It changes when a segment has become durable, when the log has come to rest, and when the
    /// log disk stops.
    pub(crate) fn end(&self, now: Instant) -> Option<DurableEnd> {
        let mut ends = self.ends.lock();
        if let Some(next) = ends.next.take_if(|next| next.due <= now) {
            ends.current = Some(next.end);
        }

        ends.current
    }

    pub(super) fn report_end(&self, end: DurableEnd) {
        *self.ends.lock() = Ends { current: Some(end), next: None };
        self.report();
    }

    /// The end counts after [`REST_DELAY`], unless another one follows.
    pub(super) fn report_end_at_rest(&self, end: DurableEnd, now: Instant) {
        let earlier = self.ends.lock().next.replace(EndAtRest { end, due: now + REST_DELAY });

        // Otherwise the thread wakes at the earlier time by itself.
        if earlier.is_none() {
            self.report();
        }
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

#[test]
fn an_end_counts_a_second_after_the_last_write_and_never_goes_back() {
    let changes = LogChanges::default();
    let begin = Instant::now();
    let after = |ms| begin + Duration::from_millis(ms);
    let end = |segment, offset| DurableEnd { segment, offset, file_bytes: 1000 };

    changes.report_end_at_rest(end(1, 100), after(0));
    changes.report_end_at_rest(end(1, 200), after(900));
    assert_eq!(changes.end(after(1899)), None);
    assert_eq!(changes.end(after(1900)), Some(end(1, 200)));

    changes.report_end_at_rest(end(1, 300), after(2000));
    changes.report_end(end(2, 0));
    assert_eq!(changes.end(after(5000)), Some(end(2, 0)));
}
