//! Replaces the data of a member whose log is intact.
//!
//! The data can be wrong although the log is right: a bug or a broken machine has applied an entry differently. The leader
//! then sends its state, as to a member that is far behind. The same happens if a snapshot of the leader cannot be loaded.
//!
//! ```text
//! ReplaceState ──┬▶ take no new entries ─▶ the whole log is committed ─▶ ask the leader ─▶ Install
//! InstallFailed ─┘
//! ```
//!
//! # Why that is safe
//!
//! * Term, vote and log stay as they are until the state of the leader has arrived. So the member votes as before, and
//!   forgets nothing that it has acknowledged.
//! * It asks when its whole log is committed, and takes no new entries after that. So the state, which the leader takes at
//!   this entry or a later one, contains everything that the member has acknowledged.
//!
//! If it asked earlier, the state might lack entries that it has acknowledged, or wait for ever for entries that are only
//! committed with its own acknowledgement.
//!
//! A member that can still apply pauses only while the leader consents, and not while it waits for
//! room. Otherwise it withdraws its request and takes entries again.
//!
//! A member without data may be elected, because it may have the longest log. It then only completes the log of another member,
//! and transfers the leadership.
//!
//! A member that has lost its *log* must not do this: it would vote without knowing what it has acknowledged.

use std::collections::BTreeMap;

use raft::StateRole;
use state::mutants::{self, Mutant};
use state::repair::Cause;
use state::{EntryId, LogIndex, MemberId};

use crate::consensus::Consensus;
use crate::consensus::raft_adapter::wire::{Message, MessageType};

/// Whether the data is to be replaced.
#[derive(Debug, Default)]
pub(crate) struct Replacement {
    is_wanted: bool,
    /// Set if the leader must admit it as a repair.
    cause: Option<Cause>,
    is_admitted: bool,
    /// Ticks until it pauses again, after a state that did not fit.
    retry_ticks: usize,
    /// Ticks until the leadership may be transferred again: see `leadership`.
    pause: usize,
    /// The last entry of the newest snapshot in the log of this run.
    snapshot_index: u64,
    /// That snapshot cannot be loaded.
    is_snapshot_missing: bool,
    /// The members to which this leader has just sent its state, and the ticks until they may ask again.
    served: BTreeMap<u64, usize>,
}

impl Replacement {
    /// The data is wrong, and stays so until the next snapshot arrives.
    pub(crate) fn request(&mut self, cause: Option<Cause>) {
        self.is_wanted = true;
        // A person's request goes before the budget.
        self.cause = self.cause.max(cause);
        // The leader has admitted that before the state was deleted.
        self.is_admitted |= cause == Some(Cause::NoRoom);
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.cause
    }

    /// The leader has logged the repair.
    pub(crate) fn admit(&mut self) {
        self.is_admitted = self.cause.is_some();
    }

    /// The member keeps up with the log until its next attempt, because the quorum may need it.
    pub(crate) fn note_room_for_snapshot(&mut self, fits: bool, election_ticks: usize) {
        if !fits && !self.is_snapshot_missing {
            self.retry_ticks = 2 * election_ticks;
        }
    }

    fn may_begin(&self) -> bool {
        self.is_wanted && self.retry_ticks == 0 && (self.cause.is_none() || self.is_admitted)
    }

    pub(crate) fn snapshot_index(&self) -> u64 {
        self.snapshot_index
    }

    pub(crate) fn missing_snapshot(&self) -> Option<LogIndex> {
        self.is_snapshot_missing.then_some(LogIndex(self.snapshot_index))
    }

    pub(crate) fn begin_install(&mut self, snapshot_index: u64) {
        *self = Replacement { pause: self.pause, snapshot_index, ..Replacement::default() };
    }
}

impl Consensus {
    /// The last entry of a snapshot that the log continues after, but that the applier could not load.
    pub fn missing_snapshot(&self) -> Option<LogIndex> {
        self.replacement.missing_snapshot()
    }

    pub(in crate::consensus) fn install_failed(&mut self, entry: EntryId) {
        // A later snapshot may be on its way to the applier already.
        if entry.index.0 == self.replacement.snapshot_index {
            (self.replacement.is_wanted, self.replacement.is_snapshot_missing) = (true, true);
            self.apply_queue.give_up_install();
        }
    }

    /// Asks the leader for its state, once a tick until it has come.
    pub(in crate::consensus) fn ask_for_state(&mut self) {
        self.replacement.pause = self.replacement.pause.saturating_sub(1);
        self.replacement.retry_ticks = self.replacement.retry_ticks.saturating_sub(1);
        self.replacement.served.retain(|_, ticks| {
            *ticks -= 1;
            *ticks > 0
        });
        if !self.replacement.is_wanted {
            return;
        }

        if !self.replacement.is_snapshot_missing {
            self.replacement.is_admitted &= self.repair.may_pause(self.view());
            if !self.replacement.may_begin() {
                self.raw.raft.pending_request_snapshot = raft::INVALID_INDEX;
            }
        }

        if self.raw.raft.state == StateRole::Leader {
            if self.replacement.pause == 0
                && (self.replacement.is_snapshot_missing || self.has_successor())
            {
                self.replacement.pause = 2 * self.config.election_ticks;
                self.transfer(None);
            }
            return;
        }
        let log = &self.raw.raft.raft_log;
        if self.replacement.may_begin()
            && log.committed == log.last_index()
            && let Err(error) = self.raw.request_snapshot()
        {
            // There is no leader, or raft has already asked.
            tracing::debug!("raft does not ask for a snapshot now: {error}");
        }
    }

    /// Whether a sound voter could lead at once. A leader takes no writes during a transfer.
    fn has_successor(&self) -> bool {
        let raft = &self.raw.raft;
        let is_sound = |id| !self.repair.lacks_data(id) && !self.repair.asks_for_repair(id);
        let successor = self.best_successor().filter(|id| is_sound(MemberId(*id)));
        successor
            .and_then(|id| raft.prs().get(id))
            .is_some_and(|it| it.matched >= raft.raft_log.committed)
            || mutants::is(Mutant::RepairStopsQuorum)
    }

    /// Withdraws the request for a state when a message of a later term arrives, before raft sends it to the new leader.
    /// While raft waits for a state it takes no entries, but the new leader may need this member to commit those that the
    /// state must contain.
    pub(in crate::consensus) fn cancel_snapshot_request(&mut self, message: &Message) {
        if message.term > self.raw.raft.term {
            self.raw.raft.pending_request_snapshot = raft::INVALID_INDEX;
        }
    }

    /// Sends entries again to a member that has withdrawn its request: only then does it respond to
    /// a heartbeat. Raft would wait for the end of the transfer.
    pub(in crate::consensus) fn note_heartbeat_response(&mut self, from: MemberId) {
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(from.0)
            && progress.pending_request_snapshot != raft::INVALID_INDEX
            && self.repair.delays(from)
        {
            progress.pending_request_snapshot = raft::INVALID_INDEX;
            self.raw.report_snapshot(from.0, raft::SnapshotStatus::Failure);
        }
    }

    /// Asks at once a leader that has committed beyond this log, if its entries would only fill the disk again. That leader has a
    /// state with all of this log that can still count.
    pub(in crate::consensus) fn ask_instead_of_appending(&mut self, message: &Message) {
        let raft = &mut self.raw.raft;
        if self.replacement.cause == Some(Cause::NoRoom)
            && message.get_msg_type() == MessageType::MsgAppend
            && message.term >= raft.term
            && message.commit > raft.raft_log.last_index()
        {
            raft.pending_request_snapshot = raft.raft_log.last_index();
        }
    }

    pub(in crate::consensus) fn note_state_sent(&mut self, to: MemberId) {
        self.replacement.served.insert(to.0, 2 * self.config.election_ticks);
    }

    /// Whether a request may have crossed the state that answers it. Raft would send the state again, and no entries meanwhile.
    /// A member that still needs one asks with each heartbeat.
    pub(in crate::consensus) fn is_served_request(&self, message: &Message) -> bool {
        message.request_snapshot != raft::INVALID_INDEX
            && self.replacement.served.contains_key(&message.from)
    }

    /// Whether a snapshot was sent before the request, and lacks entries that this member has acknowledged. Raft would take it.
    pub(in crate::consensus) fn is_older_than_requested(&self, message: &Message) -> bool {
        let (raft, index) = (&self.raw.raft, message.get_snapshot().get_metadata().index);
        (raft.raft_log.committed..raft.pending_request_snapshot).contains(&index)
    }

    /// Removes entries that this member does not have from a message of the leader. With them, its log would not be
    /// committed, and it could not ask for the state. The rest is acknowledged, because others may need that to commit it.
    pub(in crate::consensus) fn leave_out_new_entries(&self, message: &mut Message) {
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        // Raft asks only a leader from which it has an entry.
        if self.replacement.may_begin() && raft.raft_log.last_term() == message.term {
            let known = message.entries.iter().take_while(|entry| entry.index <= last).count();
            message.entries.truncate(known);
        }
    }
}
