//! The limits of the queues in a member, and their present sizes.
//!
//! ```text
//! client ─▶ waiting ─▶ log: uncommitted ─▶ unapplied ─▶ data
//!                └───── unconfirmed: a copy, until it is committed
//! ```
//!
//! [`QueueLimits`] are settings so that tests can make them small.

use state::LogIndex;
use state::mutants::{self, Mutant};

use crate::limits;

use super::startup::open::{BACKLOG_BYTES_MAX, CACHED_LOG_BYTES};
use super::{Config, Consensus};

/// Bytes of entries in the log that are not applied yet. Above it commands wait, so that a slow engine
/// does not fill the memory.
const UNAPPLIED_BYTES_MAX: u64 = 64 << 20;
/// Bytes of entries proposed and not yet committed, as raft counts them: the data only.
const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Bytes that a leader leaves uncommitted before it knows the throughput of its quorum: a second of
/// 1 Mbit/s. On a fast link, their commit raises the limit to two full entries.
const UNCOMMITTED_BYTES_MIN: u64 = 128 << 10;
/// ReadIndex rounds that wait for a confirmation of leadership.
const READS_PENDING_MAX: usize = 1024;
/// Bytes of a member's own commands that are not known to be committed: further ones are refused. More than can wait for the
/// log and for a majority together.
const UNCONFIRMED_BYTES_MAX: usize = 160 << 20;

/// The limits of the queues of a member. [`crate::limits`] has the defaults and their reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// Commands that wait for a place in the log. An empty queue takes a command of any size.
    /// The commands of a leader about leases have a second queue of this size.
    pub waiting_bytes: usize,
    /// Own commands that may be in the log and are not known to be committed. The last one may exceed it.
    pub unconfirmed_bytes: usize,
    /// Entries of a leader that are not committed. One entry may have any size.
    pub uncommitted_bytes: u64,
    /// A leader allows this many of them, however slow its quorum is. It must not be 0.
    pub uncommitted_bytes_min: u64,
    /// Entries that are not applied. A leader adds none above it.
    pub unapplied_bytes: u64,
    /// Rounds of reads without an answer.
    pub reads: usize,
}

impl Default for QueueLimits {
    fn default() -> QueueLimits {
        QueueLimits {
            waiting_bytes: limits::WAITING_BYTES_MAX,
            unconfirmed_bytes: UNCONFIRMED_BYTES_MAX,
            uncommitted_bytes: UNCOMMITTED_BYTES_MAX,
            uncommitted_bytes_min: UNCOMMITTED_BYTES_MIN,
            unapplied_bytes: UNAPPLIED_BYTES_MAX,
            reads: READS_PENDING_MAX,
        }
    }
}

/// The present sizes of the queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queues {
    /// Commands without a place in the log, except those of a leader about leases.
    pub waiting_bytes: usize,
    /// Own commands that may be in the log and are not known to be committed.
    pub unconfirmed_bytes: usize,
    /// Rounds of reads without an answer.
    pub reads: usize,
    /// Log writes that are not durable.
    pub writes: usize,
}

impl Config {
    /// Bounds the entries that wait in memory for a slow disk, applier or follower. A follower
    /// takes more than a leader adds.
    pub fn fit_queues(&mut self, waiting_bytes: u64) {
        self.backlog_bytes_max = BACKLOG_BYTES_MAX.min(waiting_bytes);
        self.queues.unapplied_bytes = UNAPPLIED_BYTES_MAX.min(waiting_bytes / 2);
        self.cached_log_bytes = CACHED_LOG_BYTES.min(waiting_bytes);
    }
}

impl Consensus {
    pub fn queues(&self) -> Queues {
        Queues {
            waiting_bytes: self.proposals.bytes(),
            unconfirmed_bytes: self.unconfirmed.bytes(),
            reads: self.reads.len(),
            writes: self.pipeline.in_flight.len(),
        }
    }

    /// Bytes of the entries after `first` and up to `last`, without what raft adds. Entries that have left the memory do not
    /// count.
    pub fn log_bytes(&self, first: LogIndex, last: LogIndex) -> u64 {
        self.raw.raft.store().data_bytes(first.0, last.0)
    }

    /// Whether everything that is not committed was proposed by this leader.
    pub fn has_committed_as_leader(&self) -> bool {
        self.status().is_leader && self.raw.raft.commit_to_current_term()
    }

    /// See [`Config::fit_queues`].
    pub fn fit_queues(&mut self, waiting_bytes: u64) {
        self.config.fit_queues(waiting_bytes);
    }

    /// Whether more entries wait for the disk or the applier than this member should hold.
    pub(super) fn is_backlog_full(&self) -> bool {
        self.backlog_bytes() > self.config.backlog_bytes_max
            && !mutants::is(Mutant::BacklogUnlimited)
    }

    /// Bytes of the entries that wait for the disk or the applier. Those that wait for a decision do not count: they could
    /// fill the limit for ever, because only further messages decide about them.
    pub fn backlog_bytes(&self) -> u64 {
        let (log, storage) = (&self.raw.raft.raft_log, self.raw.raft.store());
        // An applier without data drops what it gets.
        let queue = &self.apply_queue;
        let applied = self.missing_snapshot().map_or(queue.applied(), |_| queue.sent());
        let ready = log.committed.min(log.persisted).max(applied);
        let for_applier = storage.bytes_above(applied) - storage.bytes_above(ready);
        storage.bytes_above(log.persisted) + for_applier
    }
}
