//! Linearizable reads that wait for a confirmation of the leader.
//!
//! ```text
//! reads ─▶ one round for all that wait ─┬─ confirmed at an entry ─▶ the applier answers when it has applied that
//!                                       └─ lost ─▶ the next round, as long as their clients wait
//! ```

use std::collections::HashMap;
use std::time::Instant;

use replication::messages::ReadRound;
use telemetry::metrics::METRICS;
use telemetry::stages::Stage;

use super::replies::{ReplyBatcher, ReplySender, RequestError};

/// The reads that wait, see the module.
#[derive(Debug, Default)]
pub(crate) struct PendingReads {
    /// Reads for the next round.
    waiting: Vec<ReplySender<()>>,
    /// Rounds under way.
    rounds: HashMap<ReadRound, Round>,
    last_round: u64,
    batcher: ReplyBatcher,
}

#[derive(Debug)]
struct Round {
    begun: Instant,
    reads: Vec<ReplySender<()>>,
}

impl PendingReads {
    pub(crate) fn add(&mut self, reply: ReplySender<()>) {
        self.waiting.push(reply);
    }

    /// Starts a round for the reads that were added since the last one, if there are any.
    pub(crate) fn begin_round(&mut self) -> Option<ReadRound> {
        if self.waiting.is_empty() {
            return None;
        }
        self.last_round += 1;
        let round = ReadRound(self.last_round);
        let reads = std::mem::take(&mut self.waiting);
        self.rounds.insert(round, Round { begun: Instant::now(), reads });
        Some(round)
    }

    /// The leader has confirmed a round: its reads may go on once they see the entry.
    pub(crate) fn confirm(&mut self, round: ReadRound, now: Instant) -> Vec<ReplySender<()>> {
        let Some(Round { begun, reads }) = self.rounds.remove(&round) else { return Vec::new() };
        METRICS.stages.observe(Stage::Confirm, now.saturating_duration_since(begun));
        reads
    }

    /// A round was lost: a message was lost, or the leader has changed. Its reads join the next round.
    pub(crate) fn retry_round(&mut self, round: ReadRound) {
        METRICS.raft.reads_repeated.inc();
        let round = self.rounds.remove(&round);
        self.waiting.extend(round.into_iter().flat_map(|round| round.reads));
    }

    /// Removes the reads whose deadline has passed or whose client has gone, and replies `Timeout`.
    pub(crate) fn expire(&mut self, now: Instant) {
        let PendingReads { waiting, rounds, batcher, .. } = self;
        for reads in rounds.values_mut().map(|round| &mut round.reads).chain([waiting]) {
            for reply in reads.extract_if(.., |reply| reply.is_over(now)) {
                METRICS.raft.reads_failed.inc();
                batcher.reply(reply, Err(RequestError::Timeout));
            }
        }
    }

    /// Refuses all reads: the applier will be busy with the installation of a snapshot.
    pub(crate) fn time_out_all(&mut self) {
        let PendingReads { waiting, rounds, batcher, .. } = self;
        let in_rounds = rounds.drain().flat_map(|(_, round)| round.reads);
        for reply in in_rounds.chain(waiting.drain(..)) {
            METRICS.raft.reads_failed.inc();
            batcher.reply(reply, Err(RequestError::NoLeader));
        }
    }

    pub(crate) fn send_replies(&mut self) {
        self.batcher.send();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(7);

    #[test]
    fn the_reads_of_a_lost_round_join_the_next_one() {
        let mut pending = PendingReads::default();
        assert_eq!(pending.begin_round(), None);
        let (reply, mut read) = ReplySender::new(PATIENCE);
        pending.add(reply);
        let round = pending.begin_round().expect("a read waits");
        pending.retry_round(round);
        let next = pending.begin_round().expect("it still waits");
        assert_ne!(next, round);
        assert_eq!(pending.confirm(round, Instant::now()).len(), 0);
        assert_eq!(pending.confirm(next, Instant::now()).len(), 1);
        read.try_recv().expect_err("the applier has to answer");
    }

    #[test]
    fn no_read_waits_for_an_applier_that_is_busy_for_long() {
        let mut pending = PendingReads::default();
        let (first, mut in_round) = ReplySender::new(PATIENCE);
        pending.add(first);
        let round = pending.begin_round().expect("a read waits");
        let (second, mut waiting) = ReplySender::new(PATIENCE);
        pending.add(second);
        pending.time_out_all();
        assert_eq!(in_round.try_recv(), Ok(Err(RequestError::NoLeader)));
        assert_eq!(waiting.try_recv(), Ok(Err(RequestError::NoLeader)));
        assert_eq!(pending.confirm(round, Instant::now()).len(), 0);
    }

    #[test]
    fn reads_time_out_wherever_they_are() {
        let mut pending = PendingReads::default();
        let (first, mut in_round) = ReplySender::new(PATIENCE);
        pending.add(first);
        pending.begin_round();
        let (second, mut waiting) = ReplySender::new(PATIENCE);
        pending.add(second);
        let now = Instant::now();
        pending.expire(now);
        in_round.try_recv().expect_err("it has time");
        pending.expire(now + PATIENCE);
        assert_eq!(in_round.try_recv(), Ok(Err(RequestError::Timeout)));
        assert_eq!(waiting.try_recv(), Ok(Err(RequestError::Timeout)));
    }
}
