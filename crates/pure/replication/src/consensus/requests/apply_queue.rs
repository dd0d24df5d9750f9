//! The committed entries and snapshots on their way to the applier, and how far the applier is.
//!
//! ```text
//! raft ─▶ push ─▶ waits for a durable Ready ─▶ pop ─▶ sent ─▶ applied
//! ```
//!
//! It does *not* look into entries or emit anything: [`committed`](super::committed) does.

use std::collections::VecDeque;

use state::Term;
use state::mutants::{self, Mutant};

use crate::wal::SnapshotMark;

use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire::Entry;

/// What the applier is still to get, and what it has got.
#[derive(Debug)]
pub(crate) struct ApplyQueue {
    /// In the order of the log. Nothing overtakes the first one, and a snapshot can only be the first.
    waiting: VecDeque<Waiting>,
    /// The last Ready whose commit index includes a new change of the membership. Entries that are committed from then on wait
    /// until it is durable.
    membership_ready: u64,
    /// Entries up to this one were searched for such changes.
    scanned_through: u64,
    /// The last entry that has left the queue, or that a snapshot replaces.
    sent: u64,
    /// The last entry that the applier has applied. It never falls.
    applied: u64,
    /// The last entry of a snapshot that the applier has neither installed nor given up.
    installing: Option<u64>,
}

#[derive(Debug)]
struct Waiting {
    /// The work waits until this Ready is durable.
    ready: u64,
    work: Work,
}

/// What the applier is to do next.
#[derive(Debug)]
pub(crate) enum Work {
    Apply(Entry),
    Install(SnapshotMark),
}

impl ApplyQueue {
    /// The queue of a member that has applied its log up to this entry.
    pub(crate) fn new(applied: u64) -> ApplyQueue {
        ApplyQueue {
            waiting: VecDeque::new(),
            membership_ready: 0,
            scanned_through: applied,
            sent: applied,
            applied,
            installing: None,
        }
    }

    /// The queue of a member whose log continues after a snapshot that it cannot load, so that its data is older.
    pub(crate) fn without_snapshot(snapshot_index: u64, applied: u64) -> ApplyQueue {
        ApplyQueue { applied, ..ApplyQueue::new(snapshot_index) }
    }

    /// A Ready carries this commit index. Returns whether the Ready must become durable, because it commits a change of the
    /// membership.
    ///
    /// A restart must not forget that the change is committed: an old membership could elect a second leader, or wait for a member
    /// that has gone. The confirmation of a recovery counts as a change: a member that forgot it would begin no election.
    #[must_use]
    pub(crate) fn note_commit(&mut self, ready: u64, commit: u64, log: &RaftStorage) -> bool {
        let term_at = |index| Term(raft::Storage::term(log, index).unwrap_or(0));
        let is_confirmation =
            commit > self.scanned_through && term_at(self.scanned_through).is_of_recovery();
        let changes_membership = (is_confirmation
            || log.changes_membership(self.scanned_through, commit))
            && !mutants::is(Mutant::ChangeNotDurable);
        if changes_membership {
            self.membership_ready = ready;
        }
        self.scanned_through = self.scanned_through.max(commit);
        changes_membership
    }

    /// Adds committed entries. [`ApplyQueue::note_commit`] must have seen their commit index.
    pub(crate) fn push(&mut self, entries: Vec<Entry>) {
        let ready = self.membership_ready;
        let waiting = |entry| Waiting { ready, work: Work::Apply(entry) };
        self.waiting.extend(entries.into_iter().map(waiting));
    }

    /// Replaces all that waits with the snapshot of a Ready, which contains everything that was committed before.
    pub(crate) fn begin_install(&mut self, ready: u64, mark: SnapshotMark) {
        let is_dropped = self.is_installing() && mutants::is(Mutant::SecondSnapshotDropped);
        self.installing = Some(mark.index);
        (self.sent, self.scanned_through) = (mark.index, mark.index);
        self.waiting.clear();
        if !is_dropped {
            self.waiting.push_back(Waiting { ready, work: Work::Install(mark) });
        }
    }

    /// Takes the next work, unless it waits for a later Ready than `durable_ready`.
    pub(crate) fn pop(&mut self, durable_ready: u64) -> Option<Work> {
        let Waiting { work, .. } = self.waiting.pop_front_if(|next| next.ready <= durable_ready)?;
        if let Work::Apply(entry) = &work {
            self.sent = entry.index;
        }
        Some(work)
    }

    /// The applier has applied everything up to this entry. That ends the installation of a snapshot that reaches no further.
    pub(crate) fn note_applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
        self.installing = self.installing.filter(|last| *last > self.applied);
    }

    /// The applier cannot load the newest snapshot.
    pub(crate) fn give_up_install(&mut self) {
        self.installing = None;
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Whether the applier has got something that it has not completed.
    pub(crate) fn is_applier_busy(&self) -> bool {
        self.applied < self.sent
    }

    /// The last entry that has left the queue. Changes of the membership after it have not taken effect.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// The last entry that the applier has applied.
    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_replaces_the_waiting_entries_and_waits_for_its_ready() {
        let entry = |index| Entry { index, ..Entry::default() };
        let mut queue = ApplyQueue::new(3);
        queue.push(vec![entry(4), entry(5)]);
        queue.begin_install(7, SnapshotMark { index: 9, ..SnapshotMark::default() });
        queue.push(vec![entry(10)]);
        assert!(queue.pop(6).is_none(), "the entry does not overtake the snapshot");
        assert!(matches!(queue.pop(7), Some(Work::Install(mark)) if mark.index == 9));
        assert!(matches!(queue.pop(7), Some(Work::Apply(entry)) if entry.index == 10));
        queue.note_applied(8);
        assert!(queue.is_installing());
        queue.note_applied(9);
        assert!(!queue.is_installing() && queue.is_applier_busy());
    }
}
