//! The one comparison of two logs. Admission, recoveries, places and every deletion rest on it.
//!
//! ```text
//! one     … term 3 (id 5c) to 41
//! other   … term 3 (id 5c) to 90      one is behind
//! other   … term 3 (id 09) to 90      they are different
//! other   … term 3 (no id) to 90      different too; if neither has an id, it is unknown
//! ```
//!
//! One run of one leader has drawn the id of a [term](state::terms), so two logs with the same id at one index are equal up to there.

use state::LogIndex;
use state::terms::{TermHistory, TermId};

/// How one log relates to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Behind,
    Equal,
    Ahead,
    Different,
    Unknown,
}

impl Relation {
    /// Whether the other log is proved to have every entry of the first.
    pub fn is_contained(self) -> bool {
        matches!(self, Relation::Behind | Relation::Equal)
    }
}

/// What is known about a log.
pub trait History {
    fn last_index(&self) -> u64;

    fn origin_of(&self, index: u64) -> Origin;
}

/// The term that has written an entry. `None` means that it is not known, and [`TermId::MISSING`] that the term has no id.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    pub term: Option<u64>,
    pub id: Option<TermId>,
}

pub fn compare(one: &impl History, other: &impl History) -> Relation {
    let index = one.last_index().min(other.last_index());
    if index > 0 {
        let (first, second) = (one.origin_of(index), other.origin_of(index));
        if differ(first.term, second.term) || differ(first.id, second.id) {
            return Relation::Different;
        }
        if first.id != second.id || first.id.is_none_or(|id| id == TermId::MISSING) {
            return Relation::Unknown;
        }
    }
    match one.last_index().cmp(&other.last_index()) {
        std::cmp::Ordering::Less => Relation::Behind,
        std::cmp::Ordering::Equal => Relation::Equal,
        std::cmp::Ordering::Greater => Relation::Ahead,
    }
}

/// Whether both are known, and are not the same.
pub(crate) fn differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

/// A log of which only the last entry is known.
#[derive(Clone, Copy, Debug)]
pub struct LastEntry {
    pub index: u64,
    pub origin: Origin,
}

impl History for LastEntry {
    fn last_index(&self) -> u64 {
        self.index
    }

    fn origin_of(&self, index: u64) -> Origin {
        if index == self.index { self.origin } else { Origin::default() }
    }
}

/// The entries that a state has applied.
#[derive(Clone, Copy, Debug)]
pub struct Applied<'a> {
    pub terms: &'a TermHistory,
    pub index: LogIndex,
}

impl History for Applied<'_> {
    fn last_index(&self) -> u64 {
        self.index.0
    }

    fn origin_of(&self, index: u64) -> Origin {
        let start = self.terms.at(LogIndex(index));
        Origin { term: start.map(|it| it.term), id: Some(self.terms.id_at(LogIndex(index))) }
    }
}

#[test]
fn only_the_same_id_at_the_end_of_the_shorter_log_proves_one_history() {
    struct Ids(&'static [u64]);
    impl History for Ids {
        fn last_index(&self) -> u64 {
            self.0.len() as u64
        }

        fn origin_of(&self, index: u64) -> Origin {
            let id = (1..).zip(self.0).find(|(at, _)| *at == index).map(|(_, id)| TermId(*id));
            Origin { term: None, id }
        }
    }
    let log = Ids(&[0, 7, 8]);
    for (ids, expected) in [
        (&[][..], Relation::Behind),
        (&[0], Relation::Unknown),
        (&[0, 0], Relation::Different),
        (&[0, 7], Relation::Behind),
        (&[0, 7, 7], Relation::Different),
        (&[0, 7, 8], Relation::Equal),
        (&[0, 7, 8, 9], Relation::Ahead),
    ] {
        assert_eq!(compare(&Ids(ids), &log), expected, "{ids:?}");
    }
    let longer = LastEntry { index: 4, origin: Origin { term: None, id: Some(TermId(8)) } };
    assert_eq!(compare(&longer, &log), Relation::Unknown);
}
