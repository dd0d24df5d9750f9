//! The terms of a cluster's history, with their random ids.
//!
//! ```text
//! the cluster     term 2 (id a7) from 8 │ term 3 (id 5c) from 20 │ term 4 (id e1) from 90 …
//! a copy          term 2 (id a7) from 8 │ term 3 (id 5c) to 41                                 is behind
//! another copy    term 2 (id a7) from 8 │ term 3 (id 09) to 41                                 has another history
//! ```
//!
//! The number of a term repeats when members return from old copies, or without their data. Its id does not: one run of one leader
//! has drawn it. So two logs with the same id at the same index are equal up to there.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::engine::{EngineError, EngineView};
use crate::keyspace::Keyspace;
use crate::schema::{Table, meta};
use crate::types::{LogIndex, Term};

/// The random id of a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TermId(pub u64);

impl TermId {
    /// Of entries from before [`FormatLevel::REPAIR`](crate::FormatLevel::REPAIR), and of those that no leader has written. It
    /// never proves that two logs are equal.
    pub const MISSING: TermId = TermId(0);
}

/// Where a term begins, or where it gets its id.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TermStart {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// See [`TermId`].
    #[prost(fixed64, tag = "3")]
    pub id: u64,
}

/// All terms since the first one with an id, oldest first, and their row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TermHistory {
    #[prost(message, repeated, tag = "1")]
    starts: Vec<TermStart>,
}

impl TermHistory {
    pub(crate) fn read(view: &dyn EngineView) -> Result<TermHistory, EngineError> {
        Ok(view.meta(meta::TERMS, |row| TermHistory::decode(row).ok())?.unwrap_or_default())
    }

    /// The term of an applied entry; `None` before the first id.
    pub fn at(&self, index: LogIndex) -> Option<TermStart> {
        let count = self.starts.partition_point(|start| start.index <= index.0);
        self.starts[..count].last().copied()
    }

    /// Oldest first.
    pub fn starts(&self) -> &[TermStart] {
        &self.starts
    }

    /// The id of the term of an applied entry.
    pub fn id_at(&self, index: LogIndex) -> TermId {
        self.at(index).map_or(TermId::MISSING, |start| TermId(start.id))
    }

    /// The last entry before the first recovery that followed `term`; `None` if none has followed.
    pub fn end_of_lineage(&self, term: Term) -> Option<LogIndex> {
        let next = self.starts.iter().find(|start| Term(start.term).lineage() > term.lineage())?;
        Some(LogIndex(next.index.saturating_sub(1)))
    }

    /// Whether both descend from one bootstrap or one restore.
    pub fn shares_first_term(&self, other: &TermHistory) -> bool {
        self.starts.first().is_some_and(|first| other.starts.first() == Some(first))
    }
}

impl Keyspace {
    /// Called for each entry, with the id that it gives its term.
    pub(crate) fn record_term(&mut self, id: TermId) {
        let (index, term) = (self.entry.index.0, self.entry.term.0);
        let begins_term = self.tables.terms.starts.last().is_some_and(|last| last.term != term);
        if begins_term || id != TermId::MISSING {
            let terms = Arc::make_mut(&mut Arc::make_mut(&mut self.tables).terms);
            terms.starts.push(TermStart { index, term, id: id.0 });
            let row = terms.encode_to_vec().into();
            self.set_row(Table::Meta, Bytes::from_static(meta::TERMS), row);
        }
    }
}
