//! Whose connections a member accepts, and what it tells the others about them.
//!
//! ```text
//! b ── Envelope: cluster, from, to ──▶ a     another cluster, another member, or removed: rejected
//! b ── Handshake ────────────────────▶ a     before the first message of each connection
//! b ◀───────────────── ClusterReport ─ a     whenever b asks: at its startup, and on each connection now and then
//! ```
//!
//! A [`Handshake`] is the part of a report that concerns its receiver. It travels both ways, because a cloned machine can connect to
//! the others, but nobody connects to it. The receiver draws the conclusions, in
//! [`Consensus`](crate::consensus::Consensus) and in [`crate::identity`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use state::members::Member;
use state::mutants::{self, Mutant};
use state::recovery::Recoveries;
use state::repair::DirectoryId;
use state::view::Tables;
use state::{ClusterId, FormatLevel, LogIndex, MemberId, Term};

/// What one run of a member knows about the others, besides the replicated table of members.
#[derive(Clone, Debug)]
pub struct Roster {
    cluster: ClusterId,
    member: MemberId,
    highest_level: FormatLevel,
    /// Members whose removal is recorded, and that nobody needs.
    expelled: BTreeSet<MemberId>,
    /// The last committed entry that each member has acknowledged while this one led.
    acknowledged: BTreeMap<MemberId, LogIndex>,
    /// Set if the state is lost: the entry that it had reached, and what stands in for its tables.
    lost: Option<(LogIndex, Arc<Tables>)>,
}

/// The sender and the receiver of a connection, as the sender names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub cluster: ClusterId,
    pub from: MemberId,
    pub to: MemberId,
}

/// Why a member takes nothing from a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionRejected {
    #[error("this member belongs to {0}")]
    OtherCluster(ClusterId),
    #[error("this is {0}")]
    OtherMember(MemberId),
    #[error("{0} was removed from the cluster")]
    Removed(MemberId),
}

/// What a member knows of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterReport {
    pub cluster: ClusterId,
    /// [`Member::applied`] is the last entry that each is known to have had on its disk.
    pub members: Vec<Member>,
    pub active_level: FormatLevel,
    /// The highest level that the reporting member reads.
    pub highest_level: FormatLevel,
    /// Its receiver gives [the one that concerns it](Recoveries::concerning) to its consensus.
    pub recoveries: Arc<Recoveries>,
    /// The registered directories.
    pub directories: BTreeMap<MemberId, DirectoryId>,
}

/// What the sender of a connection says about itself and about the receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Handshake {
    /// The highest format level that the sender reads.
    pub highest_level: Option<FormatLevel>,
    /// The last entry that the receiver is known to have had. `None` unless both are members in the sender's table.
    pub known: Option<LogIndex>,
    /// The term in which the sender's epoch has begun.
    pub epoch_term: Term,
    /// The directory that `known` is about. `None` below [`FormatLevel::REPAIR`].
    pub directory: Option<DirectoryId>,
}

impl Roster {
    /// For a member whose program reads the format levels up to `highest_level`.
    pub fn new(cluster: ClusterId, member: MemberId, highest_level: FormatLevel) -> Roster {
        let (expelled, acknowledged) = (BTreeSet::new(), BTreeMap::new());
        Roster { cluster, member, highest_level, expelled, acknowledged, lost: None }
    }

    /// The member has lost its state at this entry.
    pub fn note_lost_state(&mut self, index: LogIndex, tables: Arc<Tables>) {
        self.lost = Some((index, tables));
    }

    /// The report of a member that has applied these tables at this entry. Those of an older state would deny that members have run.
    pub fn report_at(&self, applied: LogIndex, tables: &Tables) -> ClusterReport {
        let lost = self.lost.as_ref().filter(|(index, _)| applied < *index);
        self.report(lost.map_or(tables, |(_, tables)| tables))
    }

    /// Checks a connection, or one request of it.
    ///
    /// # Errors
    /// Nothing of it may be used.
    pub fn admit(&self, envelope: Envelope) -> Result<(), ConnectionRejected> {
        if envelope.cluster != self.cluster && !mutants::is(Mutant::ClusterIdIgnored) {
            return Err(ConnectionRejected::OtherCluster(self.cluster));
        }
        if envelope.to != self.member {
            return Err(ConnectionRejected::OtherMember(self.member));
        }
        if self.expelled.contains(&envelope.from) {
            return Err(ConnectionRejected::Removed(envelope.from));
        }
        Ok(())
    }

    /// Carries out [`ConsensusOutput::Expel`](crate::messages::ConsensusOutput::Expel). Returns whether that is new.
    pub fn expel(&mut self, member: MemberId) -> bool {
        self.expelled.insert(member)
    }

    /// Remembers [`Consensus::acknowledged`](crate::consensus::Consensus::acknowledged), also beyond the end of the term.
    pub fn note_acknowledged(&mut self, entries: impl Iterator<Item = (MemberId, LogIndex)>) {
        for (member, index) in entries {
            let known = self.acknowledged.entry(member).or_default();
            *known = index.max(*known);
        }
    }

    /// The report of this member, which has applied these tables.
    pub fn report(&self, tables: &Tables) -> ClusterReport {
        let members = tables.members.iter().map(|member| {
            let acknowledged =
                self.acknowledged.get(&member.member_id()).map_or(0, |index| index.0);
            Member { applied: member.applied.max(acknowledged), ..member.clone() }
        });
        let directories = tables.members.iter().map(Member::member_id).filter_map(|member| {
            Some((member, DirectoryId(tables.repairs.registration(member)?.directory)))
        });
        ClusterReport {
            directories: directories.collect(),
            cluster: self.cluster,
            members: members.collect(),
            active_level: tables.format_level,
            highest_level: self.highest_level,
            recoveries: Arc::clone(&tables.recoveries),
        }
    }
}

impl ClusterReport {
    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.iter().find(|member| member.member_id() == id)
    }

    /// What the reporting member learns from the handshake of a connection for [another id](ConnectionRejected::OtherMember).
    ///
    /// A first member that has lost its data bootstraps with its first id, although the others may have replaced that id since. For a
    /// member that is not alone, such a connection means only that the sender has an old address.
    pub fn misaddressed(&self, handshake: Handshake) -> Option<Handshake> {
        // The index is about the other id.
        let known = handshake.known.and(Some(LogIndex(0)));
        (self.members.len() == 1).then_some(Handshake { highest_level: None, known, ..handshake })
    }

    /// What this report of `from` means for `to`.
    pub fn handshake(&self, from: MemberId, to: MemberId) -> Handshake {
        let known = self.member(from).and(self.member(to)).map(|member| LogIndex(member.applied));
        let directory = self.directories.get(&to).copied().unwrap_or(DirectoryId::MISSING);
        Handshake {
            highest_level: Some(self.highest_level),
            known,
            epoch_term: self.recoveries.term(),
            directory: (self.active_level >= FormatLevel::REPAIR).then_some(directory),
        }
    }
}
