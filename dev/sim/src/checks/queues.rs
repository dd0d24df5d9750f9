//! No queue of a member grows beyond its limit: whatever stands still, the memory does not fill.
//!
//! ```text
//! waiting + unconfirmed commands, rounds of reads, log writes   never more than the limit
//! entries of a leader that are not committed, or not applied    beyond the limit it adds none
//! entries of a follower that wait for its disk or applier       beyond the limit it takes none
//! ```

use std::collections::VecDeque;

use replication::consensus::queues::{QueueLimits, Queues};
use replication::consensus::{Config, Consensus};
use replication::messages::ConsensusInput;
use state::{LogIndex, MemberId, Term};

use super::Violation;

/// No command in a simulation has more bytes: an empty queue takes a command of any size.
const COMMAND_BYTES_MAX: usize = 300;

/// What may wait in a member.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    queues: QueueLimits,
    backlog_bytes: u64,
    writes: usize,
}

impl Limits {
    pub fn of(config: &Config) -> Limits {
        let Config { queues, backlog_bytes_max, writes_in_flight_max, .. } = config;
        Limits { queues: *queues, backlog_bytes: *backlog_bytes_max, writes: *writes_in_flight_max }
    }

    /// Own commands move between waiting and unconfirmed, and commands of other members wait beside them. So their sum has a
    /// limit, and not each part.
    fn command_bytes(&self) -> usize {
        self.queues.unconfirmed_bytes + 2 * self.queues.waiting_bytes.max(COMMAND_BYTES_MAX)
    }
}

/// Checks the queues that always have a limit.
///
/// # Errors
/// One has more.
pub fn check(id: MemberId, consensus: &Consensus, limits: &Limits) -> Result<(), Violation> {
    check_sizes(consensus.queues(), limits).map_err(|what| format!("{id} holds {what}"))
}

fn check_sizes(queues: Queues, limits: &Limits) -> Result<(), Violation> {
    let commands = queues.waiting_bytes + queues.unconfirmed_bytes;
    for (what, size, size_max) in [
        ("bytes of commands", commands, limits.command_bytes()),
        ("rounds of reads", queues.reads, limits.queues.reads),
        ("log writes", queues.writes, limits.writes),
    ] {
        if size > size_max {
            return Err(format!("{size} {what}, its limit is {size_max}"));
        }
    }
    Ok(())
}

/// The log of a leader before a turn.
#[derive(Clone, Copy, Debug)]
pub struct LeaderLoad {
    last: LogIndex,
    /// The term in which it leads; `None` if it does not, or if it may add an entry that has no limit.
    term: Option<Term>,
}

impl LeaderLoad {
    pub fn of(consensus: &Consensus, inbox: &VecDeque<ConsensusInput>) -> LeaderLoad {
        // A change of the membership is small, and must be possible when nothing else is.
        let has_limit = |input| !matches!(input, &ConsensusInput::ProposeMembership { .. });
        let term = consensus.has_committed_as_leader().then(|| consensus.status().term);
        let last = consensus.last_entry().index;
        LeaderLoad { last, term: term.filter(|_| inbox.iter().all(has_limit)) }
    }

    /// Checks whether it has added entries since, although too many were waiting.
    ///
    /// # Errors
    /// It has.
    pub fn check(
        self,
        id: MemberId,
        consensus: &Consensus,
        applied: LogIndex,
        limits: &Limits,
    ) -> Result<(), Violation> {
        let (status, last) = (consensus.status(), consensus.last_entry().index);
        if !status.is_leader || self.term != Some(status.term) || last == self.last {
            return Ok(());
        }
        // A leader's note has no commands, and waits for the one before it.
        if consensus.log_bytes(self.last, last) == 0 {
            return Ok(());
        }
        for (what, first, bytes_max) in [
            ("committed", status.committed, limits.queues.uncommitted_bytes),
            ("applied", applied, limits.queues.unapplied_bytes),
        ] {
            let bytes = consensus.log_bytes(first, self.last);
            if bytes > bytes_max {
                return Err(format!(
                    "{id} adds {last} although {bytes} bytes are not {what}, its limit is {bytes_max}"
                ));
            }
        }
        Ok(())
    }
}

/// What waits for the disk and the applier of a follower.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    bytes: u64,
    last: LogIndex,
    is_leader: bool,
}

impl Backlog {
    pub fn of(consensus: &Consensus) -> Backlog {
        let (bytes, last) = (consensus.backlog_bytes(), consensus.last_entry().index);
        Backlog { bytes, last, is_leader: consensus.status().is_leader }
    }

    /// Checks what a message has changed. The backlog may still grow: a heartbeat can commit entries, which then wait for the
    /// applier.
    ///
    /// # Errors
    /// The member has taken entries although too much was waiting.
    pub fn check(
        self,
        id: MemberId,
        consensus: &Consensus,
        limits: &Limits,
    ) -> Result<(), Violation> {
        let (after, bytes_max) = (Backlog::of(consensus), limits.backlog_bytes);
        let is_right = after.is_leader || self.bytes <= bytes_max;
        if is_right || after.last <= self.last || after.bytes <= self.bytes {
            return Ok(());
        }
        let (bytes, last) = (self.bytes, after.last);
        Err(format!("{id} takes {last} although {bytes} bytes wait, its limit is {bytes_max}"))
    }
}

#[test]
fn each_queue_has_a_limit() {
    let queues =
        QueueLimits { waiting_bytes: 400, unconfirmed_bytes: 50, reads: 3, ..Default::default() };
    let limits = Limits { queues, backlog_bytes: 0, writes: 2 };
    let full = Queues { waiting_bytes: 800, unconfirmed_bytes: 50, reads: 3, writes: 2 };
    assert_eq!(check_sizes(full, &limits), Ok(()));
    for more in [
        Queues { waiting_bytes: 801, ..full },
        Queues { reads: 4, ..full },
        Queues { writes: 3, ..full },
    ] {
        check_sizes(more, &limits).expect_err("one too many");
    }
}
