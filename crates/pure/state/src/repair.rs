//! Which data directory may vote for each member, which members were repaired, and the budget for further repairs.
//!
//! ```text
//! the leader decides ─▶ LeaderNote in an empty entry ─▶ Repairs, on every member
//! a person decides ───▶ AllowRepair ────────────────────┘
//! ```
//!
//! This module records decisions. It does *not* judge whether a member needs a repair, or may have one now.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::command::CommandError;
use crate::engine::{EngineError, EngineView};
use crate::keyspace::Keyspace;
use crate::members::{Member, Members};
use crate::outcome::{CommandResult, Outcome, Refusal};
use crate::schema::{Table, meta};
use crate::types::{ClusterTime, MemberId};

/// A repair counts against the budget for a day of cluster time.
pub const BUDGET_MS: u64 = 24 * 60 * 60 * 1000;
/// Repairs of one member within that time. A member that needs more has a faulty disk or a faulty release.
pub const REPAIRS_PER_MEMBER_MAX: usize = 3;
/// Repairs that are kept for operators to read. Those that count against the budget are kept regardless.
const REPAIRS_KEPT: usize = 32;

/// The random id of a data directory. A directory that turns out to have forgotten something gets a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryId(pub u64);

impl DirectoryId {
    /// Of a directory that has not reached [`FormatLevel::REPAIR`](crate::FormatLevel::REPAIR).
    pub const MISSING: DirectoryId = DirectoryId(0);
}

/// Why a member needs a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Cause {
    /// Its data directory was lost.
    Empty = 1,
    /// Its log is sound, but older than what the member has acknowledged.
    Outdated = 2,
    LogDamaged = 3,
    /// Its saved state fails a checksum, and its log is sound.
    DataDamaged = 4,
    /// All other voters have another hash.
    Outvoted = 5,
    /// `--rebuild`.
    Requested = 6,
    /// It cannot catch up alongside its old data, and its log is sound.
    NoRoom = 7,
}

impl Cause {
    /// Reads an optional field of a message.
    pub fn of(number: Option<i32>) -> Option<Cause> {
        Cause::try_from(number?).ok()
    }

    /// Whether the member begins again without a log, data and users.
    pub fn begins_empty(self) -> bool {
        matches!(self, Cause::Empty | Cause::LogDamaged)
    }

    /// The word for logs, metrics and files.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Empty => "empty",
            Cause::Outdated => "outdated",
            Cause::LogDamaged => "log-damaged",
            Cause::DataDamaged => "data-damaged",
            Cause::Outvoted => "outvoted",
            Cause::Requested => "requested",
            Cause::NoRoom => "no-room",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Cause::Empty => "its data directory was empty",
            Cause::Outdated => "its data directory was an older copy",
            Cause::LogDamaged => "its log was damaged",
            Cause::DataDamaged => "its data was damaged",
            Cause::Outvoted => "its data differed from that of all other voters",
            Cause::Requested => "it was started with --rebuild",
            Cause::NoRoom => "its disk had no room to catch up",
        })
    }
}

/// What a leader records in an entry without commands. The consensus reads it before it is applied.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaderNote {
    /// The [`TermId`](crate::terms::TermId), in the first note of a term.
    #[prost(fixed64, tag = "1")]
    pub term_id: u64,
    /// By member. The index is that of the entry, and 0 in the log.
    #[prost(btree_map = "uint64, message", tag = "2")]
    pub registrations: BTreeMap<u64, Registration>,
    /// The repairs that begin. Their index is 0 in the log as well.
    #[prost(message, repeated, tag = "3")]
    pub repairs: Vec<Repair>,
    /// The members whose repair has ended, or is not needed.
    #[prost(uint64, repeated, tag = "4")]
    pub completed: Vec<u64>,
    /// The members that have met the limit of the budget.
    #[prost(btree_map = "uint64, enumeration(Cause)", tag = "5")]
    pub over_budget: BTreeMap<u64, i32>,
}

impl LeaderNote {
    /// # Errors
    /// The context of the entry is no note.
    pub fn read(context: Bytes) -> Result<LeaderNote, CommandError> {
        Ok(LeaderNote::decode(context)?)
    }
}

/// The data directory that may vote for a member.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Registration {
    /// See [`DirectoryId`].
    #[prost(fixed64, tag = "1")]
    pub directory: u64,
    /// The entry that has registered it.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(bool, tag = "3")]
    pub is_encrypted: bool,
}

/// One repair of one member.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Repair {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(enumeration = "Cause", tag = "2")]
    pub cause: i32,
    /// The entry with which it has begun.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// The cluster time then.
    #[prost(uint64, tag = "4")]
    pub time_ms: u64,
    #[prost(bool, tag = "5")]
    pub is_of_voter: bool,
    /// It costs no budget: a person has asked for it, a disk has no room, the replaced directory has acknowledged nothing, or all
    /// members have continued from the newest log.
    #[prost(bool, tag = "6")]
    pub is_exempt: bool,
    #[prost(bool, tag = "7")]
    pub is_complete: bool,
}

impl Repair {
    fn counts_at(&self, now: ClusterTime) -> bool {
        !self.is_exempt && now.0.saturating_sub(self.time_ms) < BUDGET_MS
    }
}

/// A person lets a member have one repair beyond the budget.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AllowRepair {
    #[prost(uint64, tag = "1")]
    pub member: u64,
}

/// The directories and the repairs of a cluster, and their row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Repairs {
    #[prost(btree_map = "uint64, message", tag = "1")]
    registrations: BTreeMap<u64, Registration>,
    /// Oldest first.
    #[prost(message, repeated, tag = "2")]
    pub recent: Vec<Repair>,
    /// The members that have met the limit of the budget. Only [`AllowRepair`] lifts it.
    #[prost(btree_map = "uint64, enumeration(Cause)", tag = "3")]
    pub over_budget: BTreeMap<u64, i32>,
    /// The members whose repair a person has allowed. That ends when the member runs without a fault: a permission that is left over
    /// would let a later rollout replace a majority.
    #[prost(uint64, repeated, tag = "4")]
    pub allowed: Vec<u64>,
}

impl Repairs {
    pub(crate) fn read(view: &dyn EngineView) -> Result<Repairs, EngineError> {
        Ok(view.meta(meta::REPAIRS, |row| Repairs::decode(row).ok())?.unwrap_or_default())
    }

    pub fn registration(&self, member: MemberId) -> Option<Registration> {
        self.registrations.get(&member.0).copied()
    }

    /// By member.
    pub fn registrations(&self) -> &BTreeMap<u64, Registration> {
        &self.registrations
    }

    /// These directories, and no repairs.
    pub fn of_registrations(registrations: BTreeMap<u64, Registration>) -> Repairs {
        Repairs { registrations, ..Repairs::default() }
    }

    /// The last repair of a member, if it has not ended.
    pub fn under_way(&self, member: MemberId) -> Option<&Repair> {
        self.recent.iter().rfind(|repair| repair.member == member.0).filter(|it| !it.is_complete)
    }

    /// Whether the budget allows another repair of this member.
    pub fn has_budget(&self, member: &Member, members: &Members, now: ClusterTime) -> bool {
        if self.allowed.contains(&member.id) {
            return true;
        }
        let counted = || self.recent.iter().filter(|repair| repair.counts_at(now));
        let own_count = counted().filter(|repair| repair.member == member.id).count();
        let of_voters = counted().filter(|repair| repair.is_of_voter).map(|repair| repair.member);
        let repaired: BTreeSet<u64> = of_voters.chain([member.id]).collect();
        let is_minority = repaired.len() * 2 < members.iter().filter(|it| !it.is_learner).count();
        !self.over_budget.contains_key(&member.id)
            && own_count < REPAIRS_PER_MEMBER_MAX
            && (member.is_learner || is_minority)
    }

    fn begin(&mut self, repair: Repair) {
        if !repair.is_exempt {
            self.allowed.retain(|member| *member != repair.member);
        }
        let is_old = |it: &Repair| !it.counts_at(ClusterTime(repair.time_ms));
        if self.recent.len() >= REPAIRS_KEPT
            && let Some(oldest) = self.recent.iter().position(is_old)
        {
            self.recent.remove(oldest);
        }
        self.recent.push(repair);
    }
}

impl Keyspace {
    pub(crate) fn apply_note(&mut self, note: LeaderNote) {
        let (index, mut repairs) = (self.entry.index.0, Repairs::clone(&self.tables.repairs));
        for (member, new) in note.registrations {
            if repairs.registrations.get(&member).is_some_and(|old| old.directory == new.directory)
            {
                continue;
            }
            let is_replaced =
                repairs.registrations.insert(member, Registration { index, ..new }).is_some();
            if is_replaced && let Some(row) = self.tables.members.get(MemberId(member)) {
                // That was the progress of the other directory.
                self.set_member(Member { applied: 0, ..row.clone() });
            }
        }
        for repair in repairs.recent.iter_mut().filter(|it| note.completed.contains(&it.member)) {
            repair.is_complete = true;
        }
        for repair in note.repairs.iter().filter(|it| it.cause().begins_empty()) {
            self.clear_alarms_of(MemberId(repair.member));
        }
        repairs.allowed.retain(|member| !note.completed.contains(member));
        note.repairs.into_iter().for_each(|repair| repairs.begin(Repair { index, ..repair }));
        // The leader may have decided this just before a person's command.
        repairs
            .over_budget
            .extend(note.over_budget.into_iter().filter(|(id, _)| !repairs.allowed.contains(id)));
        self.set_repairs(repairs);
    }

    pub(crate) fn allow_repair(&mut self, AllowRepair { member }: AllowRepair) -> CommandResult {
        self.tables.members.get(MemberId(member)).ok_or(Refusal::MemberNotFound)?;
        let mut repairs = Repairs::clone(&self.tables.repairs);
        repairs.over_budget.remove(&member);
        if !repairs.allowed.contains(&member) {
            repairs.allowed.push(member);
        }
        self.set_repairs(repairs);
        Ok(Outcome::Done)
    }

    /// Also forgets the members that were removed.
    pub(crate) fn set_repairs(&mut self, mut repairs: Repairs) {
        let is_present = |member: &u64| self.tables.members.get(MemberId(*member)).is_some();
        repairs.registrations.retain(|member, _| is_present(member));
        repairs.over_budget.retain(|member, _| is_present(member));
        repairs.allowed.retain(is_present);
        if repairs != *self.tables.repairs {
            let key = Bytes::from_static(meta::REPAIRS);
            self.set_row(Table::Meta, key, repairs.encode_to_vec().into());
            Arc::make_mut(&mut self.tables).repairs = Arc::new(repairs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a member of five voters and the standby 6 has a budget at this time.
    fn has_budget(repairs: &Repairs, id: u64, now_ms: u64) -> bool {
        let member = |id| Member { id, is_learner: id == 6, ..Member::default() };
        repairs.has_budget(&member(id), &(1..=6).map(member).collect(), ClusterTime(now_ms))
    }

    fn after_repairs_of(members: &[u64]) -> Repairs {
        let mut repairs = Repairs::default();
        for &member in members {
            repairs.begin(Repair { member, is_of_voter: member != 6, ..Repair::default() });
        }
        repairs
    }

    #[test]
    fn a_day_allows_a_minority_of_the_voters_and_three_repairs_of_each() {
        assert!(has_budget(&after_repairs_of(&[1, 6]), 2, 0));
        let repairs = after_repairs_of(&[1, 1, 1, 2]);
        let at = |now_ms| [1, 2, 3, 6].map(|id| has_budget(&repairs, id, now_ms));
        assert_eq!(at(BUDGET_MS - 1), [false, true, false, true]);
        assert_eq!(at(BUDGET_MS), [true; 4]);
    }

    #[test]
    fn time_does_not_lift_the_limit_of_a_member_that_has_met_it() {
        let repairs =
            Repairs { over_budget: [(3, Cause::Empty.into())].into(), ..Repairs::default() };
        assert!(!has_budget(&repairs, 3, 9 * BUDGET_MS));
    }

    #[test]
    fn requested_repairs_do_not_push_out_those_that_count() {
        let mut repairs = after_repairs_of(&[1, 2]);
        for _ in 0..2 * REPAIRS_KEPT {
            repairs.begin(Repair { member: 4, is_exempt: true, ..Repair::default() });
        }
        assert_eq!(repairs.recent.len(), REPAIRS_KEPT);
        assert!(!has_budget(&repairs, 3, 0));
    }
}
