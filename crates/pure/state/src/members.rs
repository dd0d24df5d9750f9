//! The members of the cluster as applied from the log. Clients get this table; the consensus has its own
//! list of voters.
//!
//! ```text
//! MemberChange ─▶ the leader checks it ─▶ MembershipEntry in the log ─▶ each member changes its table
//! ```
//!
//! A change takes effect in the consensus as soon as it is committed, before it is applied. So the leader must check it
//! before it enters the log; nobody can refuse it afterwards.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use crate::command::CommandError;
use crate::format_level::FormatLevel;
use crate::outcome::Refusal;
use crate::recovery::Recovery;
use crate::types::{MemberId, RequestId};

/// One member, and its row in [`crate::schema::Table::Member`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Member {
    /// Its id; see [`Member::member_id`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name; empty until it has started once.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its URLs for other members, sorted.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// Its URLs for clients; empty until it has started once.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// It receives the log but does not vote.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
    /// It was removed. The row stays, because its id must never be used again.
    #[prost(bool, tag = "6")]
    pub is_removed: bool,
    /// An entry that it has applied, so that its log must not end before it after a restart; 0 if the member has
    /// published none.
    #[prost(uint64, tag = "7")]
    pub applied: u64,
    /// Its `--region`; empty if it has none.
    #[prost(string, tag = "8")]
    pub region: String,
    /// It is a learner that serves clients.
    #[prost(bool, tag = "9")]
    pub is_standby: bool,
    /// It is a learner that promotes itself when it has caught up.
    #[prost(bool, tag = "10")]
    pub is_place: bool,
}

impl Member {
    /// The row of a member that was removed.
    pub(crate) fn removed(id: MemberId) -> Member {
        Member { id: id.0, is_removed: true, ..Member::default() }
    }

    /// Whether it is a learner and no standby.
    pub fn is_plain_learner(&self) -> bool {
        self.is_learner && !self.is_standby
    }

    /// Whether `--max-learners` counts it.
    pub fn is_limited_learner(&self) -> bool {
        self.is_plain_learner() && !self.is_place
    }

    pub fn member_id(&self) -> MemberId {
        MemberId(self.id)
    }

    /// Whether it has started once: only then is its name known.
    pub fn has_started(&self) -> bool {
        !self.name.is_empty()
    }
}

/// The row key of a member: its id, big-endian.
pub fn row_key(id: MemberId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

/// A change of the membership that a client asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// With a new id.
    Add(Member),
    Remove(MemberId),
    /// Make a voter of a learner.
    Promote(MemberId),
    /// Make a standby of a voter or a learner.
    Demote(MemberId),
}

impl MemberChange {
    pub fn member(&self) -> MemberId {
        match self {
            MemberChange::Add(member) => member.member_id(),
            MemberChange::Remove(id) | MemberChange::Promote(id) | MemberChange::Demote(id) => *id,
        }
    }

    /// The format level that it needs.
    pub fn level(&self) -> FormatLevel {
        match self {
            MemberChange::Add(Member { is_place: true, .. }) => FormatLevel::REPAIR,
            MemberChange::Add(Member { is_standby: true, .. }) | MemberChange::Demote(_) => {
                FormatLevel::REGIONS
            }
            MemberChange::Add(_) | MemberChange::Remove(_) | MemberChange::Promote(_) => {
                FormatLevel::FIRST
            }
        }
    }
}

/// What an entry that changes the membership tells the state machine. The first entries of a cluster are plain rows of
/// its initial members, which read the same.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MembershipEntry {
    /// The row of a new member. For a member that exists, only the flags are used.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
    #[prost(bool, tag = "6")]
    pub is_removed: bool,
    #[prost(bool, tag = "9")]
    pub is_standby: bool,
    #[prost(bool, tag = "10")]
    pub is_place: bool,
    /// If present, it decides about all members.
    #[prost(message, optional, tag = "14")]
    pub recovery: Option<Recovery>,
    /// The request that waits for the change; 0 for the initial members.
    #[prost(fixed64, tag = "15")]
    pub request: u64,
}

impl MembershipEntry {
    /// Reads the context of an entry.
    ///
    /// # Errors
    /// It is not a change of the membership, or has a field that this program does not know.
    pub fn read(context: Bytes) -> Result<MembershipEntry, CommandError> {
        let length = context.len();
        let entry = MembershipEntry::decode(context).map_err(CommandError::Membership)?;
        // The row of an initial member may have further fields.
        if entry.request != 0 && entry.encoded_len() != length {
            return Err(CommandError::Unknown { request: RequestId(entry.request) });
        }
        Ok(entry)
    }

    /// The entry for a change that was checked.
    pub fn new(request: RequestId, change: &MemberChange) -> MembershipEntry {
        let entry = MembershipEntry { id: change.member().0, ..MembershipEntry::default() };
        let entry = MembershipEntry { request: request.0, ..entry };
        match change {
            MemberChange::Add(member) => MembershipEntry {
                peer_urls: member.peer_urls.clone(),
                is_learner: member.is_learner,
                is_standby: member.is_standby,
                is_place: member.is_place,
                ..entry
            },
            MemberChange::Remove(_) => MembershipEntry { is_removed: true, ..entry },
            MemberChange::Promote(_) => entry,
            MemberChange::Demote(_) => {
                MembershipEntry { is_learner: true, is_standby: true, ..entry }
            }
        }
    }
}

/// The members of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    present: BTreeMap<MemberId, Member>,
    /// Those that were removed.
    removed: BTreeSet<MemberId>,
}

impl FromIterator<Member> for Members {
    fn from_iter<I: IntoIterator<Item = Member>>(rows: I) -> Members {
        let mut members = Members::default();
        rows.into_iter().for_each(|row| members.insert(row));
        members
    }
}

impl Members {
    /// In order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.present.values()
    }

    pub fn get(&self, id: MemberId) -> Option<&Member> {
        self.present.get(&id)
    }

    /// Whether the member was removed; its id never returns.
    pub fn was_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id)
    }

    /// Adds a row of the table.
    pub(crate) fn insert(&mut self, member: Member) {
        let id = member.member_id();
        if member.is_removed {
            self.present.remove(&id);
            self.removed.insert(id);
        } else {
            self.present.insert(id, member);
        }
    }

    /// The row that `entry` leads to.
    pub(crate) fn changed_row(&self, entry: &MembershipEntry) -> Member {
        let id = MemberId(entry.id);
        let MembershipEntry { is_learner, is_standby, is_place, .. } = *entry;
        match self.present.get(&id) {
            _ if entry.is_removed => Member::removed(id),
            Some(member) => Member { is_learner, is_standby, is_place, ..member.clone() },
            None => {
                let peer_urls = entry.peer_urls.clone();
                Member {
                    id: id.0,
                    peer_urls,
                    is_learner,
                    is_standby,
                    is_place,
                    ..Member::default()
                }
            }
        }
    }

    /// Checks a change against the present members, in etcd's order.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn check(&self, change: &MemberChange, learners_max: usize) -> Result<(), Refusal> {
        let id = change.member();
        if self.was_removed(id) {
            return Err(Refusal::MemberNotFound);
        }
        match change {
            MemberChange::Add(member) => {
                if self.present.keys().any(|present| present.in_requests() == id.in_requests()) {
                    return Err(Refusal::MemberExists);
                }
                self.check_urls(id, &member.peer_urls)?;
                let learners = self.iter().filter(|member| member.is_limited_learner()).count();
                if member.is_limited_learner() && learners >= learners_max {
                    return Err(Refusal::TooManyLearners);
                }
            }
            MemberChange::Remove(_) | MemberChange::Demote(_) => {
                self.get(id).ok_or(Refusal::MemberNotFound)?;
                let mut others = self.iter().filter(|member| member.member_id() != id);
                if others.all(|member| member.is_learner) {
                    // Raft would ignore the committed change, and nobody would learn the outcome.
                    return Err(Refusal::NotEnoughVoters);
                }
            }
            MemberChange::Promote(_) => {
                let member = self.get(id).ok_or(Refusal::MemberNotFound)?;
                if !member.is_learner {
                    return Err(Refusal::NotLearner);
                }
            }
        }
        Ok(())
    }

    /// Checks that no other member has one of these peer URLs.
    pub(crate) fn check_urls(&self, id: MemberId, peer_urls: &[String]) -> Result<(), Refusal> {
        let others = self.iter().filter(|member| member.member_id() != id);
        let mut taken = others.flat_map(|member| &member.peer_urls);
        if taken.any(|url| peer_urls.contains(url)) { Err(Refusal::PeerUrlExists) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, url: &str, is_learner: bool) -> Member {
        Member { id, peer_urls: vec![url.to_owned()], is_learner, ..Member::default() }
    }

    #[test]
    fn changes_are_checked_as_by_etcd() {
        let mut members = Members::default();
        members.insert(member(1, "a", false));
        members.insert(member(2, "b", true));
        members.insert(Member { is_removed: true, ..member(3, "c", false) });
        let add = |id, url, is_learner| MemberChange::Add(member(id, url, is_learner));
        let (one, two, three, four) = (MemberId(1), MemberId(2), MemberId(3), MemberId(4));
        for (change, expected) in [
            (add(3, "c", false), Err(Refusal::MemberNotFound)),
            (add(2, "d", false), Err(Refusal::MemberExists)),
            (add(0x7_0002, "d", false), Err(Refusal::MemberExists)),
            (add(4, "b", false), Err(Refusal::PeerUrlExists)),
            (add(4, "d", true), Err(Refusal::TooManyLearners)),
            (add(4, "c", false), Ok(())),
            (MemberChange::Remove(four), Err(Refusal::MemberNotFound)),
            (MemberChange::Remove(three), Err(Refusal::MemberNotFound)),
            (MemberChange::Remove(one), Err(Refusal::NotEnoughVoters)),
            (MemberChange::Remove(two), Ok(())),
            (MemberChange::Promote(four), Err(Refusal::MemberNotFound)),
            (MemberChange::Promote(one), Err(Refusal::NotLearner)),
            (MemberChange::Promote(two), Ok(())),
            (MemberChange::Add(Member { is_standby: true, ..member(4, "d", true) }), Ok(())),
            (MemberChange::Add(Member { is_place: true, ..member(4, "d", true) }), Ok(())),
            (MemberChange::Demote(one), Err(Refusal::NotEnoughVoters)),
            (MemberChange::Demote(two), Ok(())),
            (MemberChange::Demote(four), Err(Refusal::MemberNotFound)),
        ] {
            assert_eq!(members.check(&change, 1), expected, "{change:?}");
        }
    }

    #[test]
    fn a_promoted_member_keeps_its_name() {
        let mut members = Members::default();
        members.insert(Member { name: "n".to_owned(), is_place: true, ..member(1, "a", true) });
        let promote = MembershipEntry::new(RequestId(7), &MemberChange::Promote(MemberId(1)));
        let row = members.changed_row(&promote);
        assert_eq!(row, Member { name: "n".to_owned(), ..member(1, "a", false) });
    }

    #[test]
    fn the_row_of_an_initial_member_is_an_entry() {
        let initial_member = member(1, "a", false);
        let entry =
            MembershipEntry::decode(&initial_member.encode_to_vec()[..]).expect("the same fields");
        assert_eq!(Members::default().changed_row(&entry), initial_member);
        assert_eq!(entry.request, 0);
    }
}
