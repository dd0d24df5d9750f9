//! Where a damaged log ends. If the cluster has that entry, by index and by term id, the log has nothing that the cluster lacks.
//!
//! ```text
//! records   7: entry 20 │ 8: damaged │ 9: entry 22 │ 10: no entry      it ends at 22
//! records   7: entry 20 │ 8: damaged │ 9: no entry                     nobody knows where it ends
//! ```

use prost::Message;
use state::LogIndex;
use state::repair::LeaderNote;
use state::terms::{TermHistory, TermId, TermStart};

use super::{EntryKind, LogRecord};
use crate::history::{Applied, LastEntry, Origin, Relation, compare};

/// The last entry of a log, committed or not.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LogEnd {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// See [`TermId`].
    #[prost(fixed64, tag = "2")]
    pub term_id: u64,
}

impl LogEnd {
    /// Of files that have no write of their own.
    pub const EMPTY: LogEnd = LogEnd { index: 0, term_id: TermId::MISSING.0 };

    /// Whether a state with these terms, at the entry `applied`, is proved to contain the whole log.
    pub fn is_within(self, terms: &TermHistory, applied: LogIndex) -> bool {
        self != LogEnd::EMPTY && self.relation_to(terms, applied).is_contained()
    }

    pub fn relation_to(self, terms: &TermHistory, applied: LogIndex) -> Relation {
        let id = Some(TermId(self.term_id)).filter(|id| *id != TermId::MISSING);
        let end = LastEntry { index: self.index, origin: Origin { term: None, id } };
        compare(&end, &Applied { terms, index: applied })
    }
}

/// Takes the whole records of a log in their order.
#[derive(Debug, Default)]
pub struct EndSearch {
    number: u64,
    /// The newest entry so far, as an election compares them, and the id of its term if a note has named it.
    last: TermStart,
    /// No record after that entry is missing.
    is_complete: bool,
}

impl EndSearch {
    pub fn take(&mut self, number: u64, record: &LogRecord) {
        self.is_complete &= number <= self.number.saturating_add(1);
        self.number = number;
        if let Some(mark) = &record.snapshot {
            self.reach(mark.index, mark.term, None);
        }
        for (index, entry) in (record.first_index..=u64::MAX).zip(&record.entries) {
            let note = LeaderNote::read(entry.context.clone()).ok();
            let id = note.filter(|_| entry.kind == EntryKind::Normal).map(|note| note.term_id);
            self.reach(index, entry.term, id.filter(|id| *id != TermId::MISSING.0));
        }
    }

    /// A segment has no readable header.
    pub fn skip_segment(&mut self) {
        self.is_complete = false;
    }

    fn reach(&mut self, index: u64, term: u64, named: Option<u64>) {
        if (term, index) > (self.last.term, self.last.index) {
            let known = if term == self.last.term { self.last.id } else { TermId::MISSING.0 };
            self.last = TermStart { index, term, id: named.unwrap_or(known) };
            self.is_complete = true;
        }
    }

    /// `terms` and `applied` are those of the saved state that belongs to the log. `None` if nothing proves the end.
    pub fn finish(self, terms: &TermHistory, applied: LogIndex) -> Option<LogEnd> {
        let TermStart { index, term, id } = self.last;
        let saved = terms.at(LogIndex(index)).filter(|start| start.term == term).map(|it| it.id);
        let term_id = [id].into_iter().chain(saved).find(|id| *id != TermId::MISSING.0)?;
        (self.is_complete && index >= applied.0).then_some(LogEnd { index, term_id })
    }
}

#[test]
fn the_end_is_known_only_with_its_term_id_and_without_a_gap_behind_it() {
    // Record 1 names the term, records 2 and 3 have further entries, and record 4 has none.
    let end = |numbers: &[u64], applied| {
        let mut search = EndSearch::default();
        for &number in numbers {
            let note =
                LeaderNote { term_id: if number == 1 { 7 } else { 0 }, ..LeaderNote::default() };
            let entry = super::Entry {
                term: 2,
                context: note.encode_to_vec().into(),
                ..Default::default()
            };
            let entries = Vec::from_iter((number < 4).then_some(entry));
            search
                .take(number, &LogRecord { first_index: number, entries, ..LogRecord::default() });
        }
        search.finish(&TermHistory::default(), LogIndex(applied))
    };
    assert_eq!(end(&[1, 3, 4], 0), Some(LogEnd { index: 3, term_id: 7 }));
    assert_eq!([end(&[1, 2, 4], 0), end(&[2, 3, 4], 0), end(&[1, 3, 4], 9)], [None; 3]);
}
