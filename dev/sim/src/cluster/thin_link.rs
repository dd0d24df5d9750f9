//! A follower returns over a link with little bandwidth. What it lacks must cross that link less
//! than twice, and take no longer than that.

use replication::consensus::Config;
use replication::consensus::queues::QueueLimits;
use state::MemberId;
use state::command::{Operation, Put, Txn, TxnOp, TxnOperation};

use super::Cluster;
use super::bandwidth::Link;
use super::region_trials::STEP_MS;
use crate::checks::Violation;

const BYTES_PER_MS: u64 = 20;
const COMMANDS: u64 = 12;
const COMMAND_BYTES: usize = 10_000;
/// For heartbeats, and for what the members write by themselves.
const SLACK_MS: u64 = 3_000;

impl Cluster {
    pub(super) fn try_thin_link(&mut self) -> Result<(), Violation> {
        let leader = self.leader().filter(|_| self.settings.has_thin_link);
        let Some(leader) = leader else { return Ok(()) };
        let Some(follower) = self.dispensable_member(leader) else { return Ok(()) };

        self.network.separate(follower, &self.running());
        let first = self.committed_at(leader);
        for _ in 0..COMMANDS {
            if self.leader() == Some(leader) {
                self.propose(leader, large_command(COMMAND_BYTES), None)?;
            }
            self.run_until(self.now_ms + STEP_MS)?;
        }

        // The cluster goes on writing, so the follower must reach this entry.
        let last = self.committed_at(leader);
        let missing_bytes = COMMANDS * COMMAND_BYTES as u64;
        self.network.heal();
        self.network.link.insert(Link::new(BYTES_PER_MS, 0)).entries_for = Some(follower);

        let end_ms = self.now_ms + 2 * missing_bytes / BYTES_PER_MS + SLACK_MS;
        while self.committed_at(follower) < last && self.now_ms < end_ms {
            self.run_until(self.now_ms + STEP_MS)?;
        }

        let bytes = self.remove_link();
        if bytes >= 2 * missing_bytes {
            let lacks = format!("the entries {first} to {last}, with {missing_bytes} bytes");
            return Err(format!("{follower} lacks {lacks}, and is sent {bytes} bytes"));
        }
        if self.committed_at(follower) < last {
            return Err(format!("{follower} is slow over a thin link: {}", self.describe()));
        }
        self.wait_until_calm("the cluster with a thin link")
    }

    /// A learner, or a follower among at least three voters.
    fn dispensable_member(&mut self, leader: MemberId) -> Option<MemberId> {
        let members = &self.tables_of(leader)?.members;
        let voters = members.iter().filter(|it| !it.is_learner).count();
        let rows = members.iter().filter(|it| it.is_learner || voters >= 3);

        let others: Vec<_> = rows.map(|it| it.member_id()).filter(|id| *id != leader).collect();
        self.rng.choice(others)
    }

    fn committed_at(&self, id: MemberId) -> u64 {
        let running = self.members.get(&id).and_then(|member| member.running.as_ref());
        running.map_or(0, |running| running.consensus.status().committed.0)
    }
}

/// Makes space for the commands of the trial, in the queues and in the log for followers.
pub(super) fn enlarge_queues(config: &mut Config) {
    config.queues = QueueLimits { reads: config.queues.reads, ..QueueLimits::default() };
    config.backlog_bytes_max = 1 << 20;
    config.follower_log_bytes_max = 1 << 20;
}

/// It changes nothing that the checks of the clients would have to know.
pub(super) fn large_command(bytes: usize) -> Operation {
    let put = Put { key: "unused".into(), value: vec![0; bytes].into(), ..Put::default() };
    let failure = vec![TxnOp { operation: Some(TxnOperation::Put(put)) }];
    Operation::Txn(Txn { failure, ..Txn::default() })
}
