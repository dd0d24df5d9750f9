//! What [`Repair`](super::repair::Repair) and [`Recovering`](super::recovery::Recovering) may know about the consensus.
//!
//! They cannot change anything through it. They return [`Action`]s, which [`directed`](super::directed) carries out.

use std::sync::Arc;

use raft::{RawNode, StateRole};
use state::recovery::Recovery;
use state::view::Tables;
use state::{ClusterTime, FormatLevel, LogIndex, MemberId, Term};

use super::recovery::Recovering;
use super::repair::Repair;
use super::replacement::Replacement;
use crate::consensus::elections::liveness::Liveness;
use crate::consensus::members::levels::PeerLevels;
use crate::consensus::members::membership::{self, Membership};
use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire::{self, ConfChangeType};
use crate::consensus::requests::apply_queue::ApplyQueue;
use crate::consensus::{Clock, Config, Consensus, LostTables};
use crate::disk_space::DiskRoom;
use crate::messages::EntryId;

#[derive(Clone, Copy)]
pub(crate) struct LogView<'a> {
    pub(crate) config: &'a Config,
    pub(crate) liveness: &'a Liveness,
    pub(crate) replacement: &'a Replacement,
    pub(crate) disk_room: &'a DiskRoom,
    raw: &'a RawNode<RaftStorage>,
    tables: Option<&'a Tables>,
    apply_queue: &'a ApplyQueue,
    membership: &'a Membership,
    peer_levels: &'a PeerLevels,
    clock: &'a Clock,
}

/// What a repair or a recovery asks the consensus to do.
#[derive(Debug)]
pub(crate) enum Action {
    /// Become a follower, and drop all messages that have not left.
    StopVoting,
    /// Become a follower in this term.
    Follow(u64),
    /// Stop following this member, if it is the leader.
    ForgetLeader(MemberId),
    /// The leader has logged the replacement of the state.
    BeginReplacement,
    /// Release the segments before the one with this entry.
    ReleaseBefore(u64),
    /// Write to the log, even if there is nothing to write.
    Write,
    EnterLineage(Arc<Recovery>),
    Campaign,
}

/// The view of a consensus. It borrows single fields, so that the two types that use it can be changed meanwhile.
macro_rules! view_of {
    ($consensus:ident) => {
        LogView {
            config: &$consensus.config,
            liveness: &$consensus.liveness,
            replacement: &$consensus.replacement,
            disk_room: &$consensus.disk_room,
            raw: &$consensus.raw,
            tables: $consensus.tables.as_deref(),
            apply_queue: &$consensus.apply_queue,
            membership: &$consensus.membership,
            peer_levels: &$consensus.peer_levels,
            clock: &$consensus.clock,
        }
    };
}

impl Consensus {
    pub(in crate::consensus) fn view(&self) -> LogView<'_> {
        view_of!(self)
    }

    pub(super) fn split(&mut self) -> (LogView<'_>, &mut Repair, &mut Recovering) {
        (view_of!(self), &mut self.repair, &mut self.recovering)
    }
}

impl<'a> LogView<'a> {
    pub(crate) fn member(&self) -> MemberId {
        self.config.member
    }

    pub(crate) fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub(crate) fn lineage(&self) -> u64 {
        Term(self.term()).lineage()
    }

    /// Whether this member has entered a lineage, and lacks its first entry.
    pub(crate) fn waits_for_recovery(&self) -> bool {
        self.last_entry().term.lineage() < self.lineage()
    }

    pub(crate) fn role(&self) -> StateRole {
        self.raw.raft.state
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role() == StateRole::Leader
    }

    pub(crate) fn leader(&self) -> Option<MemberId> {
        Some(MemberId(self.raw.raft.leader_id)).filter(|leader| leader.0 != 0)
    }

    pub(crate) fn hears_leader(&self) -> bool {
        self.liveness.has_recent_leader() || self.is_leader() && !self.membership.is_retired()
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.raw.raft.raft_log.first_index()
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    pub(crate) fn last_entry(&self) -> EntryId {
        let term = Term(self.raw.raft.raft_log.last_term());
        EntryId { index: LogIndex(self.last_index()), term }
    }

    pub(crate) fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    pub(crate) fn applied(&self) -> u64 {
        self.apply_queue.applied()
    }

    pub(crate) fn has_entry(&self, index: u64, term: u64) -> bool {
        self.raw.raft.raft_log.match_term(index, term)
    }

    /// The term of the last committed entry, if raft can read it.
    pub(crate) fn committed_term(&self) -> Option<u64> {
        self.raw.raft.raft_log.term(self.committed()).ok()
    }

    /// The term of an entry; `None` if neither the log nor the tables know it.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        self.raw.raft.raft_log.term(index).ok().filter(|term| *term != 0).or_else(|| {
            let tables = self.current_tables().filter(|_| index <= self.applied())?;
            Some(tables.terms.at(LogIndex(index))?.term)
        })
    }

    /// `None` before the first turn of the applier.
    pub(crate) fn tables(&self) -> Option<&'a Tables> {
        self.tables
    }

    /// The tables, unless the log continues after a snapshot that they lack.
    pub(crate) fn current_tables(&self) -> Option<&'a Tables> {
        let is_current =
            self.applied() >= self.replacement.snapshot_index() && !self.has_new_snapshot();
        self.tables.filter(|_| is_current)
    }

    /// `None` unless the state was lost, and no snapshot has arrived since.
    pub(crate) fn lost_tables(&self) -> Option<&'a LostTables> {
        self.config.lost_tables.as_ref().filter(|_| self.replacement.missing_snapshot().is_some())
    }

    /// Whether this member knows too little to vote.
    pub(crate) fn abstains(&self) -> bool {
        matches!(self.lost_tables(), Some(LostTables::Unknown))
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.apply_queue.is_installing()
    }

    /// Whether it installs a snapshot, or waits for one.
    pub(crate) fn lacks_state(&self) -> bool {
        self.is_installing() || self.replacement.missing_snapshot().is_some()
    }

    /// Whether a snapshot has just arrived, and is not in the log yet.
    pub(crate) fn has_new_snapshot(&self) -> bool {
        self.raw.snap().is_some()
    }

    pub(crate) fn voters(&self) -> Vec<u64> {
        membership::voters(&self.raw.raft)
    }

    /// Voters and learners, each with the last entry that it has acknowledged to this leader.
    pub(crate) fn members(&self) -> impl Iterator<Item = (MemberId, u64)> + 'a {
        self.raw.raft.prs().iter().map(|(id, progress)| (MemberId(*id), progress.matched))
    }

    pub(crate) fn is_member(&self, member: MemberId) -> bool {
        self.raw.raft.prs().get(member.0).is_some()
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.raw.raft.prs().is_singleton() && self.raw.raft.promotable()
    }

    pub(crate) fn was_removed(&self, member: MemberId) -> bool {
        self.tables.is_some_and(|tables| tables.members.was_removed(member))
    }

    /// Whether the log names a member that raft does not know yet.
    pub(crate) fn may_add_member(&self) -> bool {
        self.pending_changes().any(|it| !it.is_some_and(|it| self.is_member(MemberId(it.node_id))))
    }

    /// Whether the log has the removal of this member, committed or not.
    pub(crate) fn has_own_removal(&self) -> bool {
        let is_own = |change: wire::ConfChange| {
            change.get_change_type() == ConfChangeType::RemoveNode
                && change.node_id == self.member().0
        };
        self.membership.is_leaving() || self.pending_changes().flatten().any(is_own)
    }

    /// The changes of the membership that have not taken effect; `None` for one that cannot be read.
    fn pending_changes(&self) -> impl Iterator<Item = Option<wire::ConfChange>> + 'a {
        let changes = self.raw.raft.store().membership_changes_after(self.apply_queue.sent());
        changes.map(|entry| wire::decode_conf_change(&entry.data).ok())
    }

    pub(crate) fn active_level(&self) -> FormatLevel {
        self.tables.map_or(FormatLevel::FIRST, |tables| tables.format_level)
    }

    /// Whether a member is known not to read this level.
    pub(crate) fn reads_less_than(&self, member: MemberId, level: FormatLevel) -> bool {
        self.peer_levels.get(&member).is_some_and(|highest| *highest < level)
    }

    pub(crate) fn now(&self) -> ClusterTime {
        self.clock.not_before(self.raw.raft.store().last_time()).now()
    }

    /// The time since the startup.
    pub(crate) fn running_ms(&self) -> u64 {
        self.clock.running_ms()
    }
}
