//! The writes to the log that are in flight, and the messages that wait for them.
//!
//! ```text
//! Ready 7 ─┐                         ┌─ messages that wait for Ready 8
//! Ready 8 ─┴─▶ pending ─▶ in flight ─┴─▶ durable
//!              merged      ≤ writes_in_flight_max       in order
//! ```
//!
//! Raft numbers its Readies; several may share one write. All numbers here are numbers of Readies,
//! except those that are called records: those are numbers of records in the log.

use std::collections::VecDeque;

use crate::limits::{EARLY_MARKERS_MAX, IDLE_TICKS};
use crate::messages::SegmentId;
use crate::wal::LogRecord;

use crate::consensus::raft_adapter::wire::Message;

/// The state of the path to disk.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    /// The content of the next write.
    pub(crate) pending: LogRecord,
    /// Whether something waits for that write. Otherwise its content may join a later one.
    pub(crate) must_write: bool,
    /// The newest Ready in `pending`.
    pub(crate) pending_ready: u64,
    /// Writes that have been given to the disk, oldest first.
    pub(crate) in_flight: VecDeque<InFlight>,
    /// The newest Ready that had to be written.
    pub(crate) written: u64,
    /// The newest Ready that is durable, with all before it.
    pub(crate) durable: u64,
    /// The newest Ready that truncated the log. Acknowledgements of older ones do not reach raft: the
    /// truncated entries may have come back in a later term, and index and term would match.
    ///
    /// A leader sends older entries only to a follower that has refused newer ones, and a refusal waits for all writes in
    /// flight. So this cannot happen as long as no refusal overtakes the disk; the guard does not depend on that.
    pub(crate) truncated: u64,
    pub(crate) term: TermReady,
    /// Messages that are not sent yet, oldest first.
    pub(crate) delayed: VecDeque<DelayedMessages>,
    /// The commit index that is durable.
    pub(crate) durable_commit: u64,
    /// The last record of the log that is durable.
    pub(crate) synced_record: u64,
    /// The segment of that record.
    pub(crate) synced_segment: SegmentId,
    /// The last record with content that must not be lost.
    pub(crate) last_required_record: u64,
    /// The last record that a durable record knows to be durable.
    pub(crate) covered_record: u64,
    ticks_since_write: u32,
    /// The ticks that [`Pipeline::hurry_marker`] has skipped, and that have not passed since.
    skipped_ticks: u32,
}

/// The current term and the Ready that carries it: no message of the term is sent before that is
/// durable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TermReady {
    pub(crate) term: u64,
    pub(crate) ready: u64,
}

/// Messages that are sent when a Ready is durable.
#[derive(Debug)]
pub(crate) struct DelayedMessages {
    pub(crate) ready: u64,
    pub(crate) messages: Vec<Message>,
}

/// A write on its way to disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    /// Its number for the disk.
    pub(crate) write: u64,
    /// The newest Ready in it.
    pub(crate) ready: u64,
    /// Its record in the log.
    pub(crate) record: u64,
    pub(crate) segment: SegmentId,
    /// The last record that it knows to be durable.
    pub(crate) synced_through: u64,
    /// The commit index in it, or before it.
    pub(crate) commit: u64,
    /// Segments before this one may be removed once it is durable.
    pub(crate) oldest: Option<SegmentId>,
}

impl Pipeline {
    /// Nothing is written yet; the log holds this term.
    pub(crate) fn new(term: u64) -> Pipeline {
        Pipeline { term: TermReady { term, ready: 0 }, ..Pipeline::default() }
    }

    pub(crate) fn tick(&mut self) {
        self.ticks_since_write = self.ticks_since_write.saturating_add(1);
        self.skipped_ticks = self.skipped_ticks.saturating_sub(1);
    }

    /// Lets a log without writes in flight count as idle now. Over time that makes markers no more frequent.
    pub(crate) fn hurry_marker(&mut self) {
        if self.in_flight.is_empty()
            && !self.is_idle()
            && self.skipped_ticks < EARLY_MARKERS_MAX * IDLE_TICKS
        {
            (self.ticks_since_write, self.skipped_ticks) =
                (IDLE_TICKS, self.skipped_ticks + IDLE_TICKS);
        }
    }

    /// Whether no write is in flight, and none has begun for a while.
    pub(crate) fn is_idle(&self) -> bool {
        self.ticks_since_write >= IDLE_TICKS && self.in_flight.is_empty()
    }

    /// Takes note that the pending content is on its way to disk.
    pub(crate) fn begin_write(&mut self, write: InFlight) {
        self.in_flight.push_back(write);
        (self.must_write, self.ticks_since_write) = (false, 0);
    }

    /// Takes note that the oldest write in flight is durable.
    ///
    /// # Panics
    /// If it is not the oldest: the disk must acknowledge in order.
    pub(crate) fn persisted(&mut self, number: u64) -> InFlight {
        let oldest = self.in_flight.pop_front();
        let write = oldest.filter(|write| write.write == number);
        let Some(write) = write else {
            panic!("write {number} is reported durable, the oldest in flight is {oldest:?}");
        };
        self.durable = write.ready;
        self.synced_record = write.record;
        self.synced_segment = write.segment;
        self.durable_commit = write.commit;
        self.covered_record = self.covered_record.max(write.synced_through);
        write
    }

    /// Whether no durable record says that the last one is durable: damage to it would then look like a
    /// torn tail.
    pub(crate) fn needs_confirming_record(&self) -> bool {
        self.last_required_record > self.covered_record
    }
}
