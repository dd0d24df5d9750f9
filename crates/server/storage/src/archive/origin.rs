//! The place of a backup in the history of its cluster: an entry, and the [terms](state::terms) that have led to it.
//!
//! These are two rows of `default`. The backups of a tenant get a copy of them, which a restore drops.

use std::sync::Arc;

use prost::Message as _;
use state::EntryId;
use state::engine::{Engine as _, EngineError, EngineView};
use state::schema::{Table, meta};
use state::terms::{TermHistory, TermId};
use state::view::Published;

use crate::joined_view::{HistoryTotals, JoinedView, copy_rows, in_memory, put};

/// A state has an origin only if the term of its last entry has an id.
#[derive(Clone, Debug)]
pub struct Origin {
    entry: EntryId,
    terms: Arc<TermHistory>,
}

impl Origin {
    /// That of a running member, from what its `default` has published.
    pub fn of(cluster: &Published) -> Option<Origin> {
        let entry = EntryId { index: cluster.applied, term: cluster.term };
        Origin::new(entry, Arc::clone(&cluster.tables.terms))
    }

    pub(super) fn read(backup: &dyn EngineView) -> Result<Option<Origin>, EngineError> {
        let row = |key| backup.get(Table::Meta, key).map(Option::unwrap_or_default);
        Ok(Origin::from_rows(&row(meta::APPLIED)?, &row(meta::TERMS)?))
    }

    pub(super) fn from_rows(applied: &[u8], terms: &[u8]) -> Option<Origin> {
        Origin::new(meta::decode_applied(applied)?, TermHistory::decode(terms).ok()?.into())
    }

    fn new(entry: EntryId, terms: Arc<TermHistory>) -> Option<Origin> {
        (terms.id_at(entry.index) != TermId::MISSING).then_some(Origin { entry, terms })
    }

    /// Whether this history has all entries of `earlier`.
    pub fn continues(&self, earlier: &Origin) -> bool {
        let index = earlier.entry.index;
        index <= self.entry.index && self.terms.id_at(index) == earlier.terms.id_at(index)
    }

    /// Whether each of the two has entries that the other lacks. A restore cannot join them.
    pub fn has_diverged_from(&self, other: &Origin) -> bool {
        !self.continues(other) && !other.continues(self)
    }

    /// Whether this history was recovered from that of `earlier`, which may have further entries that the recovery has lost.
    pub fn is_recovered_from(&self, earlier: &Origin) -> bool {
        self.terms.end_of_lineage(earlier.entry.term).is_some_and(|end| {
            let index = end.min(earlier.entry.index);
            let id = self.terms.id_at(index);
            id != TermId::MISSING && id == earlier.terms.id_at(index)
        })
    }

    /// Whether one of the two has led to the other.
    pub fn is_same_history(&self, other: &Origin) -> bool {
        self.continues(other)
            || other.continues(self)
            || self.is_recovered_from(other)
            || other.is_recovered_from(self)
    }

    /// Whether this is the same cluster as `other`, after a recovery that `other` has missed.
    pub fn supersedes(&self, other: &Origin) -> bool {
        self.terms.shares_first_term(&other.terms)
            && self.entry.term.lineage() > other.entry.term.lineage()
    }

    /// Adds the rows to the view of a tenant, which must not be newer than this origin.
    ///
    /// # Errors
    /// The rows of the view cannot be read.
    pub fn add_to(&self, tenant: Arc<dyn EngineView>) -> Result<Arc<dyn EngineView>, EngineError> {
        let (mut writes, EntryId { index, term }) = (copy_rows(&*tenant)?, self.entry);
        writes.push(put(Table::Meta, meta::APPLIED, &meta::encode_applied(index, term)));
        writes.push(put(Table::Meta, meta::TERMS, &self.terms.encode_to_vec()));
        let totals = HistoryTotals::of(&*tenant);
        Ok(Arc::new(JoinedView::join(tenant, totals, in_memory(writes)?.view())))
    }
}

#[test]
fn a_history_continues_only_what_lies_inside_its_terms() {
    use state::terms::TermStart;
    use state::{LogIndex, Term};

    // The first term begins at entry 5, and the second one at entry 10.
    let origin = |index, ids: [u64; 2], term: Term| {
        let mut row = Vec::new();
        for (index, term, id) in [(5, 1, ids[0]), (10, term.0, ids[1])] {
            prost::encoding::message::encode(1, &TermStart { index, term, id }, &mut row);
        }
        Origin::from_rows(&meta::encode_applied(LogIndex(index), term), &row)
    };
    let own = origin(20, [7, 8], Term(2)).expect("it has an id");
    let continues = |index, ids| origin(index, ids, Term(2)).map(|saved| own.continues(&saved));
    assert_eq!([4, 20, 21].map(|index| continues(index, [7, 8])), [None, Some(true), Some(false)]);
    assert_eq!([9, 10].map(|index| continues(index, [7, 9])), [Some(true), Some(false)]);

    let recovered = |ids| origin(12, ids, Term::first_of_lineage(1)).expect("it has an id");
    assert!(recovered([7, 9]).supersedes(&own) && !own.supersedes(&recovered([7, 9])));
    assert!(!recovered([6, 9]).supersedes(&own), "it is another cluster");
    assert!(recovered([7, 9]).is_recovered_from(&own) && !own.is_recovered_from(&own));
    assert!(!recovered([6, 9]).is_recovered_from(&own));
}
