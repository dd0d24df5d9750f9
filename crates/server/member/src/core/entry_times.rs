//! When the entries of the log were written, synced and committed, for the metrics and the log of slow requests.
//!
//! ```text
//! Append 7 ─▶ Persisted 7 ─▶ Apply 41, 42
//!    └ the log now ends with entry 42: it was in this write, or in one before
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use state::LogIndex;
use state::apply::CommittedEntry;
use telemetry::metrics::METRICS;
use telemetry::stages::LogTimes;

use crate::requests::messages::ApplierMessage;

/// Log writes whose times are kept until their entries are committed. A leader without a majority has more, whose commands
/// time out anyway.
const WRITES_TIMED_MAX: usize = 1024;

/// The writes whose entries are not all applied, oldest first.
#[derive(Debug, Default)]
pub(crate) struct EntryTimes {
    writes: VecDeque<WriteTimes>,
}

#[derive(Debug)]
struct WriteTimes {
    number: u64,
    /// The last entry of the log after this write.
    last: LogIndex,
    appended: Instant,
    synced: Option<Synced>,
}

#[derive(Clone, Copy, Debug)]
struct Synced {
    at: Instant,
    took: Duration,
}

impl EntryTimes {
    /// A write was given to the disk. With it, the log ends with the entry `last`.
    pub(crate) fn appended(&mut self, number: u64, last: LogIndex, now: Instant) {
        if self.writes.back().is_some_and(|write| write.last == last) {
            // It contains no entry.
            return;
        }
        if self.writes.len() == WRITES_TIMED_MAX {
            self.writes.pop_front();
        }
        self.writes.push_back(WriteTimes { number, last, appended: now, synced: None });
    }

    /// A write is durable, and so are all before it. Its sync took `took`.
    pub(crate) fn synced(&mut self, number: u64, took: Duration, now: Instant) {
        let waiting = self.writes.iter_mut().filter(|write| write.number <= number);
        for write in waiting.filter(|write| write.synced.is_none()) {
            write.synced = Some(Synced { at: now, took });
        }
    }

    /// Committed entries, for the applier.
    pub(crate) fn apply(&mut self, entries: Vec<CommittedEntry>, now: Instant) -> ApplierMessage {
        let first = entries.first().map(|entry| entry.index);
        let times = first.and_then(|first| self.committed(first, now));
        if let Some(times) = &times {
            METRICS.stages.committed(times);
        }
        ApplierMessage::Apply { entries, times }
    }

    /// Entries are committed, of which this is the first. `None` if it was written before the start.
    fn committed(&mut self, first: LogIndex, now: Instant) -> Option<LogTimes> {
        while self.writes.front().is_some_and(|write| write.last < first) {
            self.writes.pop_front();
        }
        let write = self.writes.front()?;
        let Synced { at, took } = write.synced?;
        let written = at.checked_sub(took).unwrap_or(at).max(write.appended);
        Some(LogTimes { appended: write.appended, written, synced: at, committed: now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_has_the_times_of_its_write() {
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        let mut times = EntryTimes::default();
        times.appended(1, LogIndex(4), at(0));
        times.appended(2, LogIndex(6), at(1));
        // A write without entries.
        times.appended(3, LogIndex(6), at(2));
        times.synced(1, Duration::from_millis(3), at(5));
        let first = times.committed(LogIndex(4), at(7));
        let expected =
            LogTimes { appended: at(0), written: at(2), synced: at(5), committed: at(7) };
        assert_eq!(first, Some(expected));
        assert_eq!(times.committed(LogIndex(5), at(8)), None, "it is not durable");
        times.synced(3, Duration::from_millis(2), at(8));
        let second = times.committed(LogIndex(6), at(9)).expect("it was written");
        assert_eq!((second.appended, second.written, second.synced), (at(1), at(6), at(8)));
        assert_eq!(times.committed(LogIndex(7), at(9)), None, "nobody has written it");
        assert_eq!(times.writes.len(), 0);
    }

    #[test]
    fn writes_that_are_never_committed_take_no_memory() {
        let mut times = EntryTimes::default();
        let now = Instant::now();
        for number in 0..2 * WRITES_TIMED_MAX as u64 {
            times.appended(number, LogIndex(number), now);
        }
        assert_eq!(times.writes.len(), WRITES_TIMED_MAX);
    }
}
