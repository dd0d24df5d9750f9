//! The terms of consecutive entries, as runs of equal terms: a few numbers for millions of entries.
//!
//! ```text
//! index  4 5 6 7 8 9        runs  from 4: term 2
//! term   2 2 2 5 5 6              from 7: term 5
//!                                 from 9: term 6
//! ```
//!
//! Index and term identify an entry, so raft can compare logs without reading them from disk.

use std::collections::VecDeque;

/// The terms of the entries from some index on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms(VecDeque<Run>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    first_index: u64,
    term: u64,
}

impl Terms {
    /// Begins with this entry.
    pub fn starting_at(index: u64, term: u64) -> Terms {
        Terms([Run { first_index: index, term }].into())
    }

    /// Begins with this entry, and continues with those after it. Earlier ones are known if a leader has replaced the log
    /// from an entry whose segment is deleted.
    pub fn with_first(&self, index: u64, term: u64) -> Terms {
        let mut terms = Terms::starting_at(index, term);
        let mut later = self.clone();
        later.remove_before(index + 1);
        later.0.iter().for_each(|run| terms.push(run.first_index, run.term));
        terms
    }

    /// Adds the next entry.
    pub fn push(&mut self, index: u64, term: u64) {
        let last = self.0.back();
        if last.is_none_or(|run| run.term != term) {
            let is_next = last.is_none_or(|run| run.first_index < index);
            assert!(is_next, "entry {index} of term {term} follows {last:?}");
            self.0.push_back(Run { first_index: index, term });
        }
    }

    /// Removes the entries at and above `index`.
    pub fn truncate(&mut self, index: u64) {
        while self.0.back().is_some_and(|run| run.first_index >= index) {
            self.0.pop_back();
        }
    }

    /// Removes the entries below `index`.
    pub fn remove_before(&mut self, index: u64) {
        while self.0.get(1).is_some_and(|run| run.first_index <= index) {
            self.0.pop_front();
        }
        if let Some(first) = self.0.front_mut() {
            first.first_index = first.first_index.max(index);
        }
    }

    /// The index and the term of the first entry of each run.
    pub fn first_entries(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|run| (run.first_index, run.term))
    }

    /// The term of an entry; `None` if it is older than the first one. The caller knows where the entries end.
    pub fn term_of(&self, index: u64) -> Option<u64> {
        let after = self.0.partition_point(|run| run.first_index <= index);
        self.0.get(after.checked_sub(1)?).map(|run| run.term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_first_entry_replaces_those_up_to_it() {
        let mut terms = Terms::starting_at(8, 2);
        terms.push(9, 3);
        terms.push(11, 4);
        let terms = terms.with_first(9, 3);
        assert_eq!([8, 9, 10, 11].map(|at| terms.term_of(at)), [None, Some(3), Some(3), Some(4)]);
    }

    #[test]
    fn terms_are_found_after_truncating_and_removing() {
        let mut terms = Terms::default();
        for (index, term) in [(4, 2), (5, 2), (6, 2), (7, 5), (8, 5), (9, 6)] {
            terms.push(index, term);
        }
        assert_eq!(terms.0.len(), 3);
        let found = |terms: &Terms| (3..=10).map(|at| terms.term_of(at)).collect::<Vec<_>>();
        let all = [None, Some(2), Some(2), Some(2), Some(5), Some(5), Some(6), Some(6)];
        assert_eq!(found(&terms), all);
        terms.truncate(8);
        terms.push(8, 7);
        assert_eq!((terms.term_of(7), terms.term_of(8)), (Some(5), Some(7)));
        terms.remove_before(7);
        assert_eq!((terms.term_of(6), terms.term_of(7), terms.0.len()), (None, Some(5), 2));
    }
}
