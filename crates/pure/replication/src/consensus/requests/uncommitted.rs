//! Keeps about a second of the quorum's throughput uncommitted. Nothing overtakes an entry, so a
//! renewal waits for all of them; the commands that it may pass wait in [`super::proposals`].
//!
//! ```text
//! proposed behind 200 kB, with 50 kB of its own ─▶ committed after 500 ms ─▶ the limit is 500 kB
//! ```
//!
//! Each commit measures the throughput, and the best measurement of the last second counts. An
//! older one is forgotten, because the link or the quorum may have changed. So a burst after a
//! pause begins with the lowest limit, as a TCP connection does.
//!
//! It does *not* bound the memory: [`QueueLimits`](crate::consensus::queues::QueueLimits) does.

use std::collections::VecDeque;

/// The time in which the quorum should commit all entries, in milliseconds. The leader's own write
/// is added to it, because a renewal waits for that anyway.
const TARGET_MS: u64 = 1000;

/// The highest limit that one measurement allows, as a multiple of its bytes. A thin link may let
/// a few packets pass at once.
const GROWTH_MAX: u64 = 16;

/// The entries with commands that this leader has proposed and not committed.
#[derive(Debug, Default)]
pub(crate) struct Uncommitted {
    /// The limit without a measurement, and the lowest one.
    limit_bytes_min: u64,
    /// The log at the last call of [`Uncommitted::advance`].
    log: LogProgress,
    entries: VecDeque<ProposedEntry>,
    /// The sum of `entries`.
    bytes: u64,
    /// The last committed entry.
    last_commit: Commit,
    /// When an entry was last committed or being written.
    active_ms: u64,
    limit_bytes: u64,
    measured_ms: u64,
}

/// How far the log of this member is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogProgress {
    pub(crate) term: u64,
    pub(crate) last: u64,
    pub(crate) synced: u64,
    pub(crate) committed: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Commit {
    proposed_ms: u64,
    committed_ms: u64,
}

#[derive(Debug)]
struct ProposedEntry {
    index: u64,
    bytes: u64,
    proposed_ms: u64,
    /// How long the leader's disk has taken for it so far.
    write_ms: u64,
    /// The last commit before its proposal, where its measurement begins.
    start: Commit,
    /// The entries after `start`, up to this one.
    measured_bytes: u64,
}

impl Uncommitted {
    pub(crate) fn new(limit_bytes_min: u64) -> Uncommitted {
        Uncommitted { limit_bytes_min, ..Uncommitted::default() }
    }

    /// The bytes up to the limit. The command that reaches it may have any size.
    pub(crate) fn available_bytes(&self) -> u64 {
        self.limit_bytes.max(self.limit_bytes_min).saturating_sub(self.bytes)
    }

    pub(crate) fn push(&mut self, now_ms: u64, index: u64, bytes: u64) {
        if self.entries.is_empty() {
            // The time without entries says nothing about the throughput.
            self.last_commit = Commit { proposed_ms: now_ms, committed_ms: now_ms };
        }

        self.bytes += bytes;
        self.entries.push_back(ProposedEntry {
            index,
            bytes,
            proposed_ms: now_ms,
            write_ms: 0,
            start: self.last_commit,
            measured_bytes: self.bytes,
        });
    }

    /// Measures the entries that have been committed. Each turn calls it.
    pub(crate) fn advance(&mut self, now_ms: u64, log: LogProgress) {
        if log.term != self.log.term {
            *self = Uncommitted::new(self.limit_bytes_min);
        }
        let synced_before = std::mem::replace(&mut self.log, log).synced;

        if now_ms - self.active_ms > TARGET_MS {
            self.limit_bytes = 0;
        }
        if synced_before < log.last {
            self.active_ms = now_ms;
        }

        for entry in self.entries.iter_mut().rev().take_while(|it| it.index > synced_before) {
            entry.write_ms = now_ms - entry.proposed_ms;
        }

        while let Some(entry) = self.entries.pop_front_if(|it| it.index <= log.committed) {
            self.bytes -= entry.bytes;
            self.last_commit = Commit { proposed_ms: entry.proposed_ms, committed_ms: now_ms };
            self.active_ms = now_ms;

            let limit_bytes = entry.limit_bytes(now_ms);
            if limit_bytes >= self.limit_bytes || now_ms - self.measured_ms > TARGET_MS {
                self.limit_bytes = limit_bytes;
                self.measured_ms = now_ms;
            }
        }
    }
}

impl ProposedEntry {
    /// The limit that follows from its commit.
    fn limit_bytes(&self, committed_ms: u64) -> u64 {
        // After a lost packet or a slow sync, many entries are committed at once. They cannot have
        // crossed the link faster than they were proposed.
        let proposing_ms = self.proposed_ms - self.start.proposed_ms;
        let elapsed_ms = (committed_ms - self.start.committed_ms).max(proposing_ms).max(1);

        let bytes = self.measured_bytes.saturating_mul(TARGET_MS + self.write_ms) / elapsed_ms;
        bytes.min(self.measured_bytes * GROWTH_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_BYTES_MIN: u64 = 100;

    /// A leader whose disk takes no time, unless a test says otherwise.
    struct Leader {
        uncommitted: Uncommitted,
        log: LogProgress,
        now_ms: u64,
    }

    impl Leader {
        fn new() -> Leader {
            let uncommitted = Uncommitted::new(LIMIT_BYTES_MIN);
            Leader { uncommitted, log: LogProgress::default(), now_ms: 0 }
        }

        fn begin_write(&mut self, bytes: u64) {
            self.log.last += 1;
            self.uncommitted.push(self.now_ms, self.log.last, bytes);
        }

        fn propose(&mut self, bytes: u64) {
            self.begin_write(bytes);
            self.log.synced = self.log.last;
            self.uncommitted.advance(self.now_ms, self.log);
        }

        /// Returns the available bytes once `count` more entries are committed after `ms`.
        fn commit(&mut self, ms: u64, count: u64) -> u64 {
            for _ in 0..ms {
                self.uncommitted.advance(self.now_ms, self.log);
                self.now_ms += 1;
            }

            self.log.committed += count;
            self.uncommitted.advance(self.now_ms, self.log);
            self.uncommitted.available_bytes()
        }
    }

    #[test]
    fn the_limit_is_what_the_quorum_commits_in_a_second() {
        for (commit_ms, limit_bytes) in
            [(0, 16_000), (250, 4_000), (2_000, 500), (60_000, LIMIT_BYTES_MIN)]
        {
            let mut leader = Leader::new();
            leader.propose(1_000);
            assert_eq!(leader.uncommitted.available_bytes(), 0);
            assert_eq!(leader.commit(commit_ms, 1), limit_bytes, "{commit_ms} ms");
        }
    }

    #[test]
    fn a_measurement_outlasts_smaller_ones_for_a_second() {
        let mut leader = Leader::new();
        leader.propose(1_000);
        leader.commit(1, 1);

        let available = [500, 500, 500].map(|ms| {
            leader.propose(1);
            leader.commit(ms, 1)
        });
        assert_eq!(available, [16_000, 16_000, LIMIT_BYTES_MIN]);
    }

    #[test]
    fn a_pause_or_a_new_term_ends_a_measurement() {
        for (pause_ms, term) in [(1_001, 0), (0, 1)] {
            let mut leader = Leader::new();
            leader.propose(1_000);
            assert_eq!(leader.commit(1, 1), 16_000);

            leader.log.term = term;
            assert_eq!(leader.commit(pause_ms, 0), LIMIT_BYTES_MIN);
        }
    }

    #[test]
    fn the_slow_disk_of_the_leader_does_not_lower_the_limit() {
        let mut leader = Leader::new();
        leader.begin_write(1_000);
        assert_eq!(leader.commit(2_000, 1), 1_500);
        assert_eq!(leader.commit(2_000, 0), 1_500, "the write is still in flight");
    }

    #[test]
    fn late_acknowledgements_do_not_look_like_a_fast_link() {
        let mut leader = Leader::new();
        leader.propose(10);
        leader.propose(990);
        leader.commit(2_000, 1);

        leader.propose(10);
        assert_eq!(leader.commit(10, 2), 500);
    }
}
