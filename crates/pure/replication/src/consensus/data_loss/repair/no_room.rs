//! Lets a voter that follows give up its data when that is in the way of catching up.
//!
//! ```text
//! member                                          leader
//! applies nothing for lack of room ─────────────▶ checks its history, and logs the repair
//! deletes its state, and starts again ◀────────── names the last entry that a quorum of other sound voters has
//! releases its log before that entry ◀─────────── the same
//! takes no entries, and asks for a snapshot ────▶ sends it, once it fits
//! ```
//!
//! A member with a damaged state does the same if the leader's does not fit beside it.
//!
//! # Why it is safe
//!
//! - Term, vote and the end of the log stay, so the member votes as before.
//! - That quorum has all that the member deletes, so every later majority includes a member that can replace it.
//! - A voter whose repair is logged counts for no such quorum, so two members never rely on each other.

use state::MemberId;
use state::mutants::{self, Mutant};
use state::repair::Cause;
use state::view::Tables;

use super::Repair;
use crate::consensus::data_loss::log_view::{Action, LogView};
use crate::disk_space::RECLAIM_MS_MAX;

/// Election timeouts without progress before a member asks. A short lack of room is not worth a snapshot.
const STUCK_ELECTIONS: usize = 10;
/// The further ones after which it no longer expects the leader's consent.
const CONSENT_ELECTIONS: usize = 3;

/// How long the lack of room has kept this member at one entry.
#[derive(Debug, Default)]
pub(super) struct Stall {
    applied: u64,
    ticks: usize,
    has_rejected_snapshot: bool,
    /// The leader's state would not fit without that of this member either.
    is_hopeless: bool,
}

impl Repair {
    pub(crate) fn note_room_for_snapshot(&mut self, fits: bool) {
        self.stall.has_rejected_snapshot = !fits;
    }

    pub(crate) fn note_room_without_state(&mut self, fits: bool) {
        self.stall.is_hopeless = !fits;
    }

    pub(super) fn tick_stall(&mut self, log: LogView<'_>, has_work: bool) {
        let applied = log.applied();
        if self.stall.applied != applied {
            // A member with wrong data applies entries while it waits for room.
            let has_rejected_snapshot =
                self.stall.has_rejected_snapshot && log.replacement.cause().is_some();
            self.stall = Stall { applied, has_rejected_snapshot, ..Stall::default() };
        }

        let lacks_room = self.stall.has_rejected_snapshot
            || log.disk_room.is_reclaiming
            || log.disk_room.is_full && has_work;
        let is_stalled = lacks_room && self.may_give_up_state(log);
        self.stall.ticks = if is_stalled { self.stall.ticks + 1 } else { 0 };
        if let Some(missing) = log.replacement.missing_snapshot() {
            // The next startup finds its place by the entry that stays.
            self.actions.push(Action::ReleaseBefore(self.kept_by_others(log).min(missing.0)));
        }
    }

    /// The data of a member that needs another repair may be evidence. That of a standby is kept for the loss of all voters.
    fn may_give_up_state(&self, log: LogView<'_>) -> bool {
        log.config.auto_repair
            && (log.voters().contains(&log.member().0) || mutants::is(Mutant::StandbyDeletesState))
            && self.directory.registered_at.0 != 0
            && log.replacement.cause().is_none()
            && log.current_tables().is_some()
            && log.leader().is_some_and(|leader| leader != log.member())
    }

    /// Whether a snapshot could not be installed now. With one in its log, this member could no longer prove its history.
    pub(crate) fn is_stalled(&self, log: LogView<'_>) -> bool {
        log.disk_room.is_used_up() && self.stall.ticks > 1
    }

    pub(super) fn is_stuck(&self, log: LogView<'_>) -> bool {
        self.is_stuck_for(log, STUCK_ELECTIONS)
    }

    fn is_stuck_for(&self, log: LogView<'_>, elections: usize) -> bool {
        // An applier that waits for space never reports the end of its attempts to free some.
        let reclaim_ms = if log.disk_room.is_reclaiming { RECLAIM_MS_MAX } else { 0 };
        let ticks = self.stall.ticks.checked_sub(elections * log.config.election_ticks);
        ticks.is_some_and(|ticks| ticks as u64 * log.config.tick_ms >= reclaim_ms)
            && self.may_give_up_state(log)
    }

    pub(super) fn gives_up_state(&self, log: LogView<'_>) -> bool {
        let lacks_room = self.stall.has_rejected_snapshot || log.disk_room.is_full;
        let is_damaged = self.repair_cause(log) == Some(Cause::DataDamaged);
        self.is_stuck(log) && self.kept_by_others(log) > log.applied()
            || is_damaged && lacks_room && self.has_source(log)
    }

    /// Whether nothing that this member may delete would let it catch up.
    pub(super) fn waits_for_room(&self, log: LogView<'_>) -> bool {
        // A leader that the quorum needs this member for does not consent.
        let is_needed = self.is_stuck_for(log, STUCK_ELECTIONS + CONSENT_ELECTIONS)
            && !self.gives_up_state(log);
        self.stall.has_rejected_snapshot && !self.may_give_up_state(log)
            || is_needed
            || self.is_stuck(log) && self.stall.is_hopeless
    }

    /// Whether a leader with its own state has logged the repair, and has a sound quorum.
    fn has_source(&self, log: LogView<'_>) -> bool {
        let Some(leader) = log.leader() else { return false };
        let verdict = self.peers.get(&leader).and_then(|it| it.received.get());
        verdict.is_some_and(|it| it.has_source)
            || self.repair_cause(log).is_some() && mutants::is(Mutant::AnyLeaderIsSource)
    }

    /// What the leader has lately said; 0 if nothing.
    fn kept_by_others(&self, log: LogView<'_>) -> u64 {
        let leader = log.leader().and_then(|leader| self.peers.get(&leader));
        leader.and_then(|it| it.received.get()).map_or(0, |verdict| verdict.kept_by_others)
    }

    /// The last committed entry that a quorum of live voters has which need no repair; 0 without such a quorum.
    pub(super) fn kept_by_sound_quorum(&self, log: LogView<'_>, tables: &Tables) -> u64 {
        let voters = log.voters();
        let is_sound = |id: MemberId| {
            (id == log.member() || log.liveness.is_alive(id))
                && self.needs_no_repair(log, id)
                && !self.lacks_data(id)
                && tables.repairs.under_way(id).is_none()
        };
        let sound = log.members().filter(|(id, _)| voters.contains(&id.0) && is_sound(*id));
        let mut matched: Vec<u64> = sound.map(|(_, matched)| matched).collect();
        matched.sort_unstable();
        matched.iter().rev().nth(voters.len() / 2).map_or(0, |it| log.committed().min(*it))
    }
}
