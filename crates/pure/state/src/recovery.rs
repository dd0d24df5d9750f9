//! A recovery: the decision of an operator to continue with the members that have survived the loss of a quorum.
//!
//! One entry of the log records it, and does all of this:
//!
//! | what | why |
//! |---|---|
//! | the survivors become the voters, and all others are removed | they are the new quorum |
//! | each keyspace skips revisions, and is compacted there | a client may have seen revisions that are lost; it must list again |
//! | each lease gets its whole lifetime, and loses its window | nobody could renew it |
//! | no client can renew these leases | its lock may be lost, and only the end of its lease tells it so |
//! | the alarms of the removed members end | they are about data and disks that are gone |
//!
//! This module applies the entry. It does not decide who has survived, or how the entry gets into the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::alarms;
use crate::engine::{EngineError, EngineView};
use crate::format_level::FormatLevel;
use crate::keyspace::Keyspace;
use crate::members::Member;
use crate::mutants::{self, Mutant};
use crate::outcome::{AlarmMember, AlarmType};
use crate::repair::{LeaderNote, Registration};
use crate::schema::{Table, meta};
use crate::state::State;
use crate::types::{KeyspaceId, LogIndex, MemberId, Revision, Term};

/// Members send these to each other. One that was lost before them learns only that it is not a member.
const RECOVERIES_KEPT: usize = 8;

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Recovery {
    /// The epoch that it begins. A cluster begins with epoch 0.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The term of its entry, and the first of a new [lineage](Term::lineage).
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The member whose log is continued.
    #[prost(uint64, tag = "3")]
    pub source: u64,
    /// The survivors, each with the highest commit index up to which its log is known to agree with that of `source`.
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    pub survivors: BTreeMap<u64, u64>,
    /// How many revisions each keyspace skips.
    #[prost(int64, tag = "5")]
    pub bump: i64,
    /// For each keyspace, a revision up to which nothing is lost.
    #[prost(btree_map = "uint32, int64", tag = "6")]
    pub kept_revisions: BTreeMap<u32, i64>,
    /// The rows of all members before it. Empty in the log: it is filled when the entry is applied.
    #[prost(message, repeated, tag = "7")]
    pub former_members: Vec<Member>,
    /// The term of the entry up to which the logs of the survivors agree.
    #[prost(uint64, tag = "8")]
    pub agreed_term: u64,
    /// The survivors have elected a leader. Until then only the source has decided anything, and nobody stops because of it.
    /// False in the log: it is set when a later entry is applied.
    #[prost(bool, tag = "9")]
    pub is_confirmed: bool,
    /// The directories of the survivors, from [`FormatLevel::REPAIR`] on. Those that were fenced may vote again.
    #[prost(btree_map = "uint64, message", tag = "10")]
    pub directories: BTreeMap<u64, Registration>,
    /// The leases from before it cannot be renewed. From [`FormatLevel::REPAIR`] on.
    #[prost(bool, tag = "11")]
    pub ends_leases: bool,
}

/// The last recoveries of a cluster, oldest first, and their row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Recoveries {
    #[prost(message, repeated, tag = "1")]
    pub all: Vec<Recovery>,
}

impl Recovery {
    /// `None` unless `member` is a survivor.
    pub fn agreed_index(&self, member: MemberId) -> Option<LogIndex> {
        self.survivors.get(&member.0).copied().map(LogIndex)
    }

    /// Whether its source has reached [`FormatLevel::REPAIR`].
    pub fn has_repair_level(&self) -> bool {
        !self.directories.is_empty()
    }

    /// Whether this alarm ends with the member that it is about.
    pub fn ends_alarm(&self, AlarmMember { member, alarm }: AlarmMember) -> bool {
        self.has_repair_level()
            && [AlarmType::CORRUPT, AlarmType::NO_SPACE].contains(&alarm)
            // An alarm without a member is about the whole cluster.
            && member.0 != 0
            && self.agreed_index(member).is_none()
    }

    /// Whether it has removed `member`.
    pub fn has_lost(&self, member: MemberId) -> bool {
        let was_member = self.former_members.iter().any(|former| former.id == member.0);
        was_member && self.agreed_index(member).is_none()
    }

    /// Whether the cluster continues with this recovery instead of `rival`, if neither has followed the other.
    pub fn outranks(&self, rival: &Recovery) -> bool {
        // One that has given up the source of the other, and whose own source the other has counted on, was planned later.
        let rank = |one: &Recovery, other: &Recovery| {
            let is_counted_on = other.survivors.contains_key(&one.source);
            (one.is_confirmed, is_counted_on, one.epoch, one.term)
        };
        rank(self, rival) > rank(rival, self)
    }

    /// A keyspace that the survivors did not know has lost all its revisions.
    pub fn kept_revision(&self, keyspace: KeyspaceId) -> Revision {
        Revision(self.kept_revisions.get(&keyspace.0).copied().unwrap_or(0))
    }
}

impl Recoveries {
    pub(crate) fn read(view: &dyn EngineView) -> Result<Recoveries, EngineError> {
        Ok(view.meta(meta::RECOVERIES, |row| Recoveries::decode(row).ok())?.unwrap_or_default())
    }

    pub fn epoch(&self) -> u64 {
        self.all.last().map_or(0, |last| last.epoch)
    }

    /// The term in which the present epoch has begun.
    pub fn term(&self) -> Term {
        Term(self.all.last().map_or(0, |last| last.term))
    }

    /// Whether the history of the cluster leads through this lineage.
    pub fn has_lineage(&self, lineage: u64) -> bool {
        lineage == 0 || self.all.iter().any(|recovery| Term(recovery.term).lineage() == lineage)
    }

    /// The recovery that has removed `member`.
    pub fn loss_of(&self, member: MemberId) -> Option<&Recovery> {
        self.all.iter().find(|recovery| recovery.has_lost(member))
    }

    /// The recovery that `member` must learn of, if it is of an earlier epoch.
    pub fn concerning(&self, member: MemberId) -> Option<&Recovery> {
        self.loss_of(member).or(self.all.last())
    }

    /// Lower revisions of this keyspace may be of an earlier epoch.
    pub fn first_revision(&self, keyspace: KeyspaceId) -> Revision {
        let last = self.all.last().filter(|last| last.kept_revisions.contains_key(&keyspace.0));
        last.map_or(Revision(0), |last| last.kept_revision(keyspace).skipping(last.bump))
    }
}

impl State {
    pub(crate) fn recover(&mut self, recovery: Recovery) -> Result<(), EngineError> {
        self.default.begin_epoch(&recovery);
        let (default, tenants, mut steps) = self.parts();
        tenants.begin_epoch(default, &recovery, &mut steps)?;
        self.default.record_recovery(recovery);
        Ok(())
    }
}

impl Keyspace {
    /// Readers see the skip as a compaction. The caller makes the watchers read the history, where they find it.
    pub(crate) fn begin_epoch(&mut self, recovery: &Recovery) {
        if !mutants::is(Mutant::RecoveryKeepsRevision) {
            self.revision = self.revision.skipping(recovery.bump.max(1));
            self.compact(self.revision);
        }
        // The clients of a store that follows another one hold their locks there.
        let ends_leases = recovery.ends_leases && !self.tables.alarms.is_following();
        if ends_leases && !mutants::is(Mutant::LeaseOutlivesRecovery) {
            let leases: Vec<_> = self.leases.by_deadline().collect();
            leases.into_iter().for_each(|(_, id)| self.leases.let_run_out(id));
        }
        self.leases.close_windows();
        self.renew_all_leases();
    }

    fn record_recovery(&mut self, recovery: Recovery) {
        let former_members: Vec<Member> = self.tables.members.iter().cloned().collect();
        for member in former_members.iter().cloned() {
            self.set_member(match recovery.agreed_index(member.member_id()) {
                Some(_) => {
                    Member { is_learner: false, is_standby: false, is_place: false, ..member }
                }
                None => Member::removed(member.member_id()),
            });
        }
        let registrations = recovery.directories.clone();
        self.apply_note(LeaderNote { registrations, ..LeaderNote::default() });
        let ended: Vec<_> =
            self.tables.alarms.iter().filter(|it| recovery.ends_alarm(*it)).collect();
        for alarm in ended {
            Arc::make_mut(&mut self.tables).alarms.remove(alarm);
            self.delete_row(Table::Alarm, alarms::row_key(alarm));
        }
        // Only members that read this level take part in a recovery.
        self.raise_level(if recovery.has_repair_level() {
            FormatLevel::REPAIR
        } else {
            FormatLevel::REGIONS
        });
        let mut recoveries = Recoveries::clone(&self.tables.recoveries);
        // The source may not have applied the recovery before when this one was planned.
        let epoch = recovery.epoch.max(recoveries.epoch() + 1);
        recoveries.all.push(Recovery { epoch, former_members, ..recovery });
        recoveries.all.drain(..recoveries.all.len().saturating_sub(RECOVERIES_KEPT));
        self.set_recoveries(recoveries);
    }

    /// Called for each entry. One of a later term than the last recovery is from a leader that its survivors have elected.
    pub(crate) fn confirm_recovery(&mut self, term: Term) {
        let last = self.tables.recoveries.all.last();
        // The entry of the next recovery has a later term as well, but no leader.
        let is_elected = term > Term::first_of_lineage(term.lineage());
        if is_elected && last.is_some_and(|last| !last.is_confirmed) {
            let mut recoveries = Recoveries::clone(&self.tables.recoveries);
            recoveries.all.iter_mut().for_each(|recovery| recovery.is_confirmed = true);
            self.set_recoveries(recoveries);
        }
    }

    fn set_recoveries(&mut self, recoveries: Recoveries) {
        let key = Bytes::from_static(meta::RECOVERIES);
        self.set_row(Table::Meta, key, recoveries.encode_to_vec().into());
        Arc::make_mut(&mut self.tables).recoveries = Arc::new(recoveries);
    }
}
