//! The state of the log disk that its lock protects, and the decisions that need nothing else.
//!
//! ```text
//!   queued:      [4, 5]          appended; no writer has taken them yet
//!   unreported:  [2 …, 3 done]   oldest first; 3 is durable and waits for 2
//!   events:      [Persisted 1]   decided; one thread at a time reports them, without the lock
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use replication::messages::{LogWrite, SegmentId};
use replication::wal::replay::Place;

use super::{DurableEnd, LogEvent};

/// Log writes that one sync makes durable. The rest waits for the next writer thread: a batch
/// without a limit would never be acknowledged.
const LOG_BATCH_WRITES_MAX: usize = 64;

/// Bytes of a write that the inline writer makes. Larger ones mean load, and then the sync should overlap with other work.
const QUICK_WRITE_BYTES_MAX: usize = 16 << 10;

/// A disk whose cache survives a power cut needs a tenth of this for a sync.
const SLOW_SYNC: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(crate) struct DiskState {
    pub(super) queued: VecDeque<LogWrite>,
    /// Oldest first, with consecutive numbers.
    pub(super) unreported: VecDeque<UnreportedWrite>,
    pub(super) events: VecDeque<LogEvent>,
    /// A thread is reporting `events`.
    pub(super) is_reporting: bool,
    /// The last batch has taken longer than [`SLOW_SYNC`].
    was_slow: bool,
    /// A writer is turning a spare into the next segment. No other write may begin until the name
    /// of the segment is durable.
    pub(super) is_opening_segment: bool,
    /// The size of each segment file when it got its name.
    pub(crate) segments: BTreeMap<SegmentId, u64>,
    /// The `place` of the last write that was reported as durable.
    pub(super) durable: Option<Place>,
    /// Bytes appended since the start.
    pub(crate) appended_bytes: u64,
    /// The end of the last write in its segment.
    segment_used_bytes: u64,
    /// Oldest first.
    pub(crate) spares: VecDeque<Spare>,
    /// No file name contains this number or a higher one.
    pub(crate) spare_number_next: u64,
    /// A writer waits for a spare of at least this size.
    pub(crate) spare_bytes_wanted: Option<u64>,
    /// Segments before this one can be recycled.
    pub(crate) release_before: Option<SegmentId>,
    /// The disk is full, and the next allocation is tried at this time.
    pub(crate) space_retry_at: Option<Instant>,
    pub(super) has_failed: bool,
    /// No more writes are appended. Those in flight are finished.
    pub(super) is_stopping: bool,
    pub(super) writers_have_ended: bool,
}

/// A write that was appended and not yet reported.
pub(super) struct UnreportedWrite {
    pub(super) number: u64,
    /// Its end if it needs a witness. Otherwise its beginning, because its loss does no harm.
    place: Place,
    needs_witness: bool,
    /// `None` until the write is durable.
    pub(super) times: Option<BatchTimes>,
}

/// How long a batch took to become durable.
#[derive(Clone, Copy)]
pub(super) struct BatchTimes {
    pub(super) write: Duration,
    /// Zero if syncs are off.
    pub(super) sync: Duration,
}

/// An allocated file that can become the next segment.
pub(crate) struct Spare {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// Bytes from the front that have been written before, with zeros or with an old segment.
    pub(crate) filled_bytes: u64,
    /// The preparer is writing into it, so no writer may take it.
    pub(crate) is_being_filled: bool,
}

impl Spare {
    pub(crate) fn filled(name: String, bytes: u64) -> Spare {
        Spare { name, bytes, filled_bytes: bytes, is_being_filled: false }
    }
}

impl DiskState {
    /// Whether the preparer can end.
    pub(crate) fn needs_no_segments(&self) -> bool {
        self.has_failed || self.writers_have_ended
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Whether the next spare is due for a step of filling, which would delay nobody. It stays a step ahead of the segment that
    /// is being written, so it is complete when that is full.
    pub(crate) fn can_fill(&self, step_bytes: u64) -> bool {
        let wanted_bytes = self.segment_used_bytes.saturating_add(step_bytes);
        !self.is_stopping
            && self.space_retry_at.is_none()
            // A writer that waits for a spare goes first.
            && self.spare_bytes_wanted.is_none()
            && self.spares.front().is_some_and(|next| next.filled_bytes < next.bytes.min(wanted_bytes))
    }

    /// Adds a write to the queue.
    pub(super) fn enqueue(&mut self, write: LogWrite, needs_witness: bool) {
        let number = write.number;
        if let Some(last) = self.unreported.back() {
            assert!(last.number + 1 == number, "log write {number} follows {}", last.number);
        }
        let end = write.offset.saturating_add(write.bytes.len() as u64);
        let offset = if needs_witness { end } else { write.offset };
        let place = Place { segment: write.segment, offset };
        self.unreported.push_back(UnreportedWrite { number, place, needs_witness, times: None });
        self.appended_bytes += write.bytes.len() as u64;
        self.segment_used_bytes = end;
        self.queued.push_back(write);
    }

    /// Whether there is a single write, which is likely to take less than [`SLOW_SYNC`].
    pub(super) fn has_quick_write(&self) -> bool {
        let is_small = |write: &LogWrite| {
            write.bytes.len() <= QUICK_WRITE_BYTES_MAX && self.segments.contains_key(&write.segment)
        };
        self.unreported.len() == 1
            && self.queued.front().is_some_and(is_small)
            && !self.was_slow
            && !self.has_failed
    }

    /// Takes the oldest queued write and those after it that go into the same segment.
    pub(super) fn take_batch(&mut self) -> Vec<LogWrite> {
        let first = self.queued.pop_front().expect("the caller has seen a queued write");
        self.is_opening_segment = !self.segments.contains_key(&first.segment);
        let mut batch = vec![first];
        while batch.len() < LOG_BATCH_WRITES_MAX
            && self.queued.front().is_some_and(|next| next.segment == batch[0].segment)
        {
            batch.extend(self.queued.pop_front());
        }
        batch
    }

    /// Records that a batch is durable, and adds the events that may follow from it: a write is
    /// reported after all writes before it, and no write is reported after a failure. Returns
    /// whether a reported write needs a witness.
    pub(super) fn finish_batch(&mut self, batch: &[LogWrite], times: BatchTimes) -> bool {
        self.was_slow = times.write + times.sync > SLOW_SYNC;
        for write in batch {
            let unreported = self
                .unreported
                .iter_mut()
                .find(|unreported| unreported.number == write.number)
                .expect("a write stays in the list until it is reported");
            assert!(unreported.times.is_none(), "log write {} is finished twice", write.number);
            unreported.times = Some(times);
        }
        if self.has_failed {
            return false;
        }

        let mut any_needs_witness = false;
        while let Some(&UnreportedWrite { number, place, needs_witness, times: Some(times) }) =
            self.unreported.front()
        {
            let BatchTimes { write: write_time, sync: sync_time } = times;
            self.events.push_back(LogEvent::Persisted { number, sync_time, write_time });
            self.unreported.pop_front();
            self.durable = Some(place);
            any_needs_witness |= needs_witness;
        }
        any_needs_witness
    }

    pub(super) fn durable_end(&self) -> Option<DurableEnd> {
        let Place { segment, offset } = self.durable?;
        Some(DurableEnd { segment: segment.0, offset, file_bytes: *self.segments.get(&segment)? })
    }
}
