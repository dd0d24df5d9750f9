//! Transfers the leadership away from a leader whose disk is too slow.
//!
//! | the leader | what it does |
//! |---|---|
//! | is asked to, or stops | transfers to the responsive follower with the longest log |
//! | has a disk that does not answer | transfers after an election timeout, and steps down after another one |
//! | has a disk much slower than those of the others | transfers |
//! | is outside the preferred region | transfers, as [`preference`](super::preference) says |
//! | has an applier that completes no entry for many election timeouts | transfers |
//!
//! A leader whose disk does not answer still commits through its followers and looks healthy to raft. But it has applied
//! nothing since, and answers no client.
//!
//! Each transfer restarts the election timeout of raft, and so keeps it from finding out that the leader has lost its
//! quorum. Therefore there is at most one attempt in an election timeout.

use raft::StateRole;
use state::MemberId;

use crate::consensus::Consensus;

/// Election timeouts during which a leader's disk must have been slower than a majority of the others before it transfers the
/// leadership: a short load on its disk is no reason.
const SLOW_DISK_ELECTIONS: usize = 5;
/// Election timeouts in which the applier of a leader must complete an entry. A large entry takes long on every member, and
/// must not cause an election.
const STALLED_APPLIER_ELECTIONS: usize = 30;
/// A disk that needs so much longer than those of a majority is slow, in milliseconds. Clients notice it, and disks that are
/// equally good differ by less most of the time.
const SLOW_DISK_MS: u64 = 20;

/// The state of a leader's own disk, measured in ticks.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// Ticks since the disk completed a write, or had none.
    silent: usize,
    /// Whether a write is in flight.
    is_busy: bool,
    /// The entry that a majority has on disk, and this member has not.
    behind: Option<Behind>,
    /// The longest delay of this disk behind those of a majority since the last tick.
    late_ms: u64,
    /// How long this disk has mostly been slower than those of a majority.
    slow: usize,
    /// Ticks in which entries have waited for the applier, and it has completed none.
    applier_silent: usize,
    /// Ticks until another transfer may be tried.
    pause: usize,
}

/// An entry that was committed before this member had it on disk.
#[derive(Clone, Copy, Debug)]
struct Behind {
    index: u64,
    since_ms: u64,
}

impl DiskWatch {
    /// The disk has completed a write.
    pub(crate) fn completed(&mut self) {
        self.silent = 0;
    }

    /// The applier has completed an entry.
    pub(crate) fn applied(&mut self) {
        self.applier_silent = 0;
    }
}

impl Consensus {
    /// Whether the log or the applier has had work for an election timeout, and has completed none.
    pub(in crate::consensus) fn is_disk_hanging(&self) -> bool {
        let ticks = self.config.election_ticks;
        self.disk_watch.silent >= ticks
            || self.disk_watch.applier_silent >= ticks && self.apply_queue.is_applier_busy()
    }

    /// Transfers the leadership to `target`, or to the voter with the longest log. Has no effect on a follower.
    pub(in crate::consensus) fn transfer(&mut self, target: Option<MemberId>) {
        let raft = &self.raw.raft;
        if target.is_none() && raft.lead_transferee.is_some() {
            // Raft gives up after an election timeout, and looks for its quorum then.
            return;
        }
        let target = target.map(|member| member.0).or_else(|| self.best_successor());
        let Some(target) = target.filter(|target| *target != raft.id) else { return };
        if raft.state != StateRole::Leader || !self.voters().contains(&target) {
            return;
        }
        if raft.lead_transferee.is_some() {
            // Raft ignores a second transfer to the same member, although the first may be lost. A transfer to this
            // member itself cancels the first one.
            self.raw.transfer_leader(raft.id);
        }
        self.raw.transfer_leader(target);
    }

    /// The voter that has responded lately and has the most entries. A responsive one comes first. A tie goes to a voter that has a
    /// sound state: otherwise two voters without one would keep transferring the leadership to each other.
    pub(in crate::consensus) fn best_successor(&self) -> Option<u64> {
        let raft = &self.raw.raft;
        let voters = self.voters();
        let others = raft.prs().iter().filter(|(id, progress)| {
            **id != raft.id && progress.recent_active && voters.contains(*id)
        });
        let is_responsive = |id| self.liveness.is_responsive(MemberId(id));
        let best = others.max_by_key(|(id, progress)| {
            let has_state = !self.repair.lacks_data(MemberId(**id));
            let is_sound = !self.repair.asks_for_repair(MemberId(**id));
            (is_responsive(**id), progress.matched, has_state, is_sound, **id)
        });
        best.map(|(id, _)| *id)
    }

    /// Compares this member's disk with those of the others, after each turn.
    pub(in crate::consensus) fn compare_disks(&mut self, now_ms: u64) {
        let (log, disk) = (&self.raw.raft.raft_log, &mut self.disk_watch);
        if let Some(behind) = disk.behind {
            disk.late_ms = disk.late_ms.max(now_ms.saturating_sub(behind.since_ms));
            if log.persisted < behind.index {
                return;
            }
        }
        let behind = Behind { index: log.committed, since_ms: now_ms };
        disk.behind = (log.persisted < log.committed).then_some(behind);
    }

    /// Checks this member's disk once a tick, and transfers the leadership if the disk is too slow.
    pub(in crate::consensus) fn watch_disk(&mut self) {
        let ticks = self.config.election_ticks;
        let (raft, successor) = (&self.raw.raft, self.best_successor());
        let disk = &mut self.disk_watch;
        let was_busy = std::mem::replace(&mut disk.is_busy, !self.pipeline.in_flight.is_empty());
        disk.silent = if disk.is_busy && was_busy { disk.silent + 1 } else { 0 };
        let is_behind = std::mem::take(&mut disk.late_ms) >= SLOW_DISK_MS;
        disk.slow = if is_behind { disk.slow + 2 } else { disk.slow.saturating_sub(1) };
        disk.applier_silent += usize::from(self.apply_queue.is_applier_busy());
        disk.pause = disk.pause.saturating_sub(1);
        if raft.state != StateRole::Leader {
            (disk.slow, disk.pause) = (0, 0);
            return;
        }
        if successor.is_none() {
            // This member is alone or cut off: there is no better leader.
            return;
        }
        if disk.silent >= 2 * ticks {
            tracing::warn!("the disk of the log does not answer: giving up the leadership");
            let term = raft.term;
            return self.raw.raft.become_follower(term, 0);
        }
        let is_slow = disk.slow >= SLOW_DISK_ELECTIONS * 2 * ticks;
        let is_stalled = disk.applier_silent >= STALLED_APPLIER_ELECTIONS * ticks;
        if (disk.silent >= ticks || is_slow || is_stalled) && disk.pause == 0 {
            (disk.pause, disk.slow, disk.applier_silent) = (ticks, 0, 0);
            let part = if is_stalled { "the engine" } else { "the disk of the log" };
            tracing::warn!("{part} is too slow: transferring the leadership");
            self.transfer(successor.map(MemberId));
        }
    }
}
