//! What a member tells the one that plans or carries out a recovery.

use std::collections::BTreeMap;

use prost::Message;
use state::Term;
use state::recovery::Recoveries;
use state::repair::Registration;
use state::terms::{TermId, TermStart};

use crate::history::{History, LastEntry, Origin};

/// The state of the consensus of one member. Members send it to each other.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Position {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub committed: u64,
    /// The last entry of its log.
    #[prost(uint64, tag = "4")]
    pub last: u64,
    /// The terms of the entries from `committed` on, each by the first index that has it.
    #[prost(btree_map = "uint64, uint64", tag = "5")]
    pub terms: BTreeMap<u64, u64>,
    #[prost(uint64, repeated, tag = "6")]
    pub voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "7")]
    pub learners: Vec<u64>,
    /// It leads, or has had a message of a leader within an election timeout.
    #[prost(bool, tag = "8")]
    pub hears_leader: bool,
    /// The time since that; `None` if it was before its startup.
    #[prost(uint64, optional, tag = "9")]
    pub leaderless_ms: Option<u64>,
    /// Its log has its own removal.
    #[prost(bool, tag = "10")]
    pub is_leaving: bool,
    /// It installs a snapshot, or waits for one.
    #[prost(bool, tag = "11")]
    pub is_installing: bool,
    #[prost(uint64, tag = "12")]
    pub epoch: u64,
    /// `None` if its data directory has no id.
    #[prost(message, optional, tag = "13")]
    pub directory: Option<Registration>,
    /// It has forgotten what it has acknowledged, and does not vote.
    #[prost(bool, tag = "14")]
    pub is_fenced: bool,
    /// The members whose logs differ from its own in a committed entry.
    #[prost(uint64, repeated, tag = "15")]
    pub other_histories: Vec<u64>,
    /// If it leads: itself, and the members that have responded within an election timeout and are not fenced.
    #[prost(btree_map = "uint64, message", tag = "30")]
    pub alive: BTreeMap<u64, crate::quorum::LastResponse>,
    /// Always true, and not read. Without it, 0.4.0 asks for a step that this release lacks.
    #[prost(bool, tag = "16")]
    pub can_rehearse: bool,
    /// The members whose registered directories are encrypted.
    #[prost(uint64, repeated, tag = "17")]
    pub encrypted: Vec<u64>,
    /// The id of the last plan that it has accepted during this run.
    #[prost(uint32, optional, tag = "18")]
    pub plan: Option<u32>,
    /// How far it is with that plan.
    #[prost(enumeration = "Stage", tag = "19")]
    pub stage: i32,
    /// `None` unless the last recovery that it has applied is unconfirmed.
    #[prost(message, optional, tag = "20")]
    pub fork: Option<Fork>,
    /// The members that it reaches. Its consensus leaves this empty, and the survey for a recovery fills it.
    #[prost(message, repeated, tag = "21")]
    pub contacts: Vec<Contact>,
    /// Where its last terms begin, oldest first. Nothing is known before the first. One without an id stands for the time before ids.
    #[prost(message, repeated, tag = "22")]
    pub term_ids: Vec<TermStart>,
    /// The directory with which it would start over. `None` for a waiting process that cannot.
    #[prost(message, optional, tag = "23")]
    pub spare_directory: Option<Registration>,
    /// The members whose committed entries its log is proved to have.
    #[prost(uint64, repeated, tag = "24")]
    pub proved: Vec<u64>,
    /// The [`Wait`](crate::repair::Wait) that it has decided for a directory, by the id of that.
    #[prost(btree_map = "uint64, int32", tag = "25")]
    pub verdicts: BTreeMap<u64, i32>,
    /// It only waits for the mount of its log, which may be the newest.
    #[prost(bool, tag = "26")]
    pub lacks_mount: bool,
    /// It can take new data, and its disk does not hang. `None` for 0.4.0, and for a
    /// process that waits for its admission.
    #[prost(bool, optional, tag = "27")]
    pub can_store: Option<bool>,
}

/// How far a member is with a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Stage {
    /// The write of its rehearsal is not durable yet.
    Writing = 0,
    Rehearsed = 1,
    /// It has entered the new lineage.
    Begun = 2,
    /// It had begun, and its time has ended before it knew of a confirmation.
    Expired = 3,
}

/// Where unconfirmed recoveries have left the history of the cluster, which may have gone on since.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Fork {
    /// The last entry that was known to be committed before them.
    #[prost(uint64, tag = "1")]
    pub committed: u64,
    /// The lineage of that entry.
    #[prost(uint64, tag = "2")]
    pub lineage: u64,
    /// The voters before them.
    #[prost(uint64, repeated, tag = "3")]
    pub voters: Vec<u64>,
    /// Their terms.
    #[prost(uint64, repeated, tag = "4")]
    pub terms: Vec<u64>,
}

/// What one member has just heard from another one.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Contact {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// See [`Position::hears_leader`].
    #[prost(bool, tag = "2")]
    pub hears_leader: bool,
    /// See [`Position::can_vote`].
    #[prost(bool, tag = "3")]
    pub can_vote: bool,
    /// It has responded in the way that raft's messages take, and not only as it does to clients.
    #[prost(bool, tag = "4")]
    pub is_peer: bool,
}

impl Fork {
    pub(crate) fn of(recoveries: &Recoveries) -> Option<Fork> {
        let unconfirmed = || recoveries.all.iter().filter(|it| !it.is_confirmed);
        let first = unconfirmed().next()?;
        Some(Fork {
            committed: *first.survivors.get(&first.source)?,
            lineage: Term(first.agreed_term).lineage(),
            voters: first
                .former_members
                .iter()
                .filter(|it| !it.is_learner)
                .map(|it| it.id)
                .collect(),
            terms: unconfirmed().map(|it| it.term).collect(),
        })
    }
}

impl History for Position {
    fn last_index(&self) -> u64 {
        self.last
    }

    fn origin_of(&self, index: u64) -> Origin {
        let term = self.term_at(index).map(|term| term.0);
        let start = self.term_ids.iter().rfind(|start| start.index <= index);
        // A later term has no id, or one that this member does not know.
        let start = start.filter(|it| it.term == 0 || term.is_none_or(|term| term == it.term));
        Origin { term, id: start.map(|start| TermId(start.id)) }
    }
}

impl Position {
    /// `None` outside of `committed..=last`.
    pub fn term_at(&self, index: u64) -> Option<Term> {
        let term = self.terms.range(..=index).next_back().filter(|_| index <= self.last);
        term.map(|(_, term)| Term(*term))
    }

    pub fn last_term(&self) -> Term {
        self.term_at(self.last).unwrap_or_default()
    }

    pub(super) fn committed_term(&self) -> Term {
        self.term_at(self.committed).unwrap_or_default()
    }

    /// Its log up to its last committed entry.
    pub fn committed_log(&self) -> LastEntry {
        LastEntry { index: self.committed, origin: self.origin_of(self.committed) }
    }

    /// Whether a leader has given one of its terms an id.
    pub fn has_term_ids(&self) -> bool {
        match self.spare_directory {
            Some(_) => self.term_ids.iter().any(|start| start.id != TermId::MISSING.0),
            None => self.directory.is_some(),
        }
    }

    pub(super) fn knows(&self, member: u64) -> bool {
        self.voters.contains(&member) || self.learners.contains(&member)
    }

    /// Whether this member has entered the lineage of the log of `other`.
    pub(super) fn is_in_lineage_of(&self, other: &Position) -> bool {
        Term(self.term).lineage() == other.last_term().lineage()
    }

    /// Whether it is a voter, and not fenced.
    pub fn can_vote(&self) -> bool {
        self.voters.contains(&self.member) && !self.is_fenced
    }

    /// What a member learns when it reaches this one.
    pub fn contact(&self, is_peer: bool) -> Contact {
        Contact {
            member: self.member,
            hears_leader: self.hears_leader,
            can_vote: self.can_vote(),
            is_peer,
        }
    }

    /// Whether its last committed entry is that of a recovery.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.committed_term().is_of_recovery()
    }

    /// Whether it has committed an entry of a leader of this lineage.
    pub(super) fn has_confirmed(&self, lineage: u64) -> bool {
        self.committed_term().lineage() == lineage && !self.is_unconfirmed()
    }
}
