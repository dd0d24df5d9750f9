//! What a member keeps beside its log, so that it can vote and respond without its state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use state::command::{Operation, decode_batch};
use state::members::Member;
use state::recovery::Recoveries;
use state::repair::{Registration, Repairs};
use state::terms::TermStart;
use state::view::Tables;
use state::{FormatLevel, LogIndex};

/// The members as a data directory has last known them.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KnownPeers {
    /// Their rows. The log has all progress that was published after `index`.
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Member>,
    /// The log has every change of the membership after this entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Voters and learners at that entry. Empty if the members come from another log.
    #[prost(bytes = "bytes", tag = "3")]
    pub conf_state: Bytes,
    /// The term of that entry. Its id tells histories apart after the state is lost.
    #[prost(message, optional, tag = "4")]
    pub term: Option<TermStart>,
    /// The active format level. It is 0 if the record is incomplete: older releases write only the fields above.
    #[prost(uint64, tag = "5")]
    pub level: u64,
    #[prost(btree_map = "uint64, message", tag = "6")]
    pub registrations: BTreeMap<u64, Registration>,
    #[prost(message, optional, tag = "7")]
    pub recoveries: Option<Recoveries>,
}

impl KnownPeers {
    /// Only whom to ask.
    pub fn new<'a>(members: impl IntoIterator<Item = &'a Member>) -> KnownPeers {
        let members = members.into_iter().map(|member| Member { applied: 0, ..member.clone() });
        KnownPeers { members: members.collect(), ..KnownPeers::default() }
    }

    /// The complete record of a state.
    pub fn of(tables: &Tables, applied: LogIndex, conf_state: Bytes) -> KnownPeers {
        KnownPeers {
            members: tables.members.iter().cloned().collect(),
            index: applied.0,
            conf_state,
            term: tables.terms.at(applied),
            level: tables.format_level.0,
            registrations: tables.repairs.registrations().clone(),
            recoveries: Some(Recoveries::clone(&tables.recoveries)),
        }
    }

    /// Whether the record of a state must replace this one. A member that has always been alone needs none.
    pub fn is_replaced_by(&self, new: &KnownPeers) -> bool {
        self.gives_way_to(new) && self.without_progress() != new.without_progress()
    }

    /// Whether the record of a state must replace this one before the log releases its entries.
    pub fn lacks_progress_of(&self, new: &KnownPeers) -> bool {
        self.gives_way_to(new) && self != new
    }

    fn gives_way_to(&self, new: &KnownPeers) -> bool {
        new.index >= self.index && (!self.members.is_empty() || new.members.len() > 1)
    }

    fn without_progress(&self) -> KnownPeers {
        KnownPeers { members: KnownPeers::new(&self.members).members, index: 0, ..self.clone() }
    }

    /// Does to this record what a registration does to a state.
    pub(crate) fn register(&mut self, member: u64, new: Registration) {
        if self.registrations.get(&member).is_none_or(|old| old.directory != new.directory)
            && self.registrations.insert(member, new).is_some()
        {
            self.members.iter_mut().filter(|it| it.id == member).for_each(|it| it.applied = 0);
        }
    }

    /// Takes the progress that the commands of a batch publish.
    pub(crate) fn note_progress(&mut self, batch: Bytes) {
        for command in decode_batch(batch).into_iter().flat_map(|(_, commands)| commands) {
            if let Some(Operation::Publish(publish)) = command.operation
                && let Some(row) = self.members.iter_mut().find(|it| it.id == publish.member)
            {
                row.applied = row.applied.max(publish.applied);
            }
        }
    }

    /// What takes the place of the tables of a lost state; `None` if the record is incomplete.
    pub fn tables(&self) -> Option<Tables> {
        (self.level != 0).then(|| Tables {
            members: self.members.iter().cloned().collect(),
            format_level: FormatLevel(self.level),
            repairs: Arc::new(Repairs::of_registrations(self.registrations.clone())),
            recoveries: Arc::new(self.recoveries.clone().unwrap_or_default()),
            ..Tables::default()
        })
    }
}
