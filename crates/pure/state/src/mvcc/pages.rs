//! Counts the remaining keys for each page of a list.
//!
//! Every page of a list contains the number of keys from its first key on, at the revision of the first
//! page. The index counts in O(log n) at up to a thousand revisions, and lists soon are older than
//! that while others write. But the keys at a revision never change, so the count of a page follows from
//! that of the page before:
//!
//! ```text
//! revision 7   a b c d e f g h i j      page 1: from a, 10 keys             stored: from a, 10
//!              └─ page ─┘               page 2: from e, 10 - |a..e| = 6     stored: from e, 6
//! ```
//!
//! The first page reads the newest revision, which is cheap to count. A list without a stored count is
//! counted by visiting its keys, once.

use std::collections::VecDeque;
use std::sync::Mutex;

use bytes::Bytes;

use crate::mvcc::index::IndexView;
use crate::types::{KeyRange, RangeEnd, Revision};

/// Lists for which a count is stored.
const COUNTS_MAX: usize = 256;

/// The stored counts, newest first. Shared by all readers; a page locks it at most twice.
#[derive(Debug, Default)]
pub(crate) struct PageCounts(Mutex<VecDeque<PageCount>>);

#[derive(Clone, Debug)]
struct PageCount {
    revision: Revision,
    end: RangeEnd,
    start: Bytes,
    /// Existing keys from `start` to `end`.
    count: u64,
}

impl PageCounts {
    /// How many keys of `range` exist in `view`.
    pub(crate) fn count(&self, view: &IndexView, range: &KeyRange) -> u64 {
        let revision = view.revision();
        let before = if view.counts_at_once() { None } else { self.take(revision, range) };
        let count = match before {
            None => view.count(range),
            Some(page) => {
                let gap = |start: &Bytes, end: &Bytes| {
                    let end = RangeEnd::Before(end.clone());
                    view.count(&KeyRange { start: start.clone(), end })
                };
                if page.start <= range.start {
                    page.count - gap(&page.start, &range.start)
                } else {
                    page.count + gap(&range.start, &page.start)
                }
            }
        };

        // Without copies, the bounds would keep their whole request or log entry in memory.
        let start = Bytes::copy_from_slice(&range.start);
        let end = match &range.end {
            RangeEnd::Before(end) => RangeEnd::Before(Bytes::copy_from_slice(end)),
            end => end.clone(),
        };
        self.put(PageCount { revision, end, start, count });
        count
    }

    /// Removes the nearest count of the same list: the last one before the page, or else the first after it.
    fn take(&self, revision: Revision, range: &KeyRange) -> Option<PageCount> {
        self.with(|counts| {
            let same = |page: &&PageCount| page.revision == revision && page.end == range.end;
            let start = |page: &PageCount| page.start.clone();
            let before = counts.iter().filter(same).map(start).filter(|s| *s <= range.start).max();
            let nearest = before.or_else(|| counts.iter().filter(same).map(start).min())?;
            let at = counts.iter().position(|page| same(&page) && page.start == nearest)?;
            counts.remove(at)
        })
    }

    fn put(&self, page: PageCount) {
        self.with(|counts| {
            counts.truncate(COUNTS_MAX - 1);
            counts.push_front(page);
        });
    }

    fn with<T>(&self, change: impl FnOnce(&mut VecDeque<PageCount>) -> T) -> T {
        change(&mut self.0.lock().expect("nothing panics while it holds the lock"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::index::KeyIndex;
    use crate::mvcc::record::{PutFields, Record};
    use crate::types::LeaseId;

    fn put(index: &mut KeyIndex, revision: i64, key: &str) {
        let revision = Revision(revision);
        let fields = PutFields {
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: LeaseId::NONE,
        };
        index.put(Record::put(0, key.as_bytes(), fields, b""));
    }

    fn key(number: usize) -> String {
        format!("{number:05}")
    }

    /// A hundred keys at revision 101, and then so many others that this is long ago.
    fn long_ago() -> KeyIndex {
        let mut index = KeyIndex::new(Revision(1), None);
        for revision in 2..=101 {
            put(&mut index, revision, &key(usize::try_from(revision).expect("small") * 10));
            index.publish(Revision(revision));
        }
        index
    }

    fn go_on(index: &mut KeyIndex) {
        for revision in 102..=2000 {
            put(index, revision, &key(usize::try_from(revision).expect("small")));
            index.publish(Revision(revision));
        }
    }

    fn from(start: usize) -> KeyRange {
        KeyRange { start: key(start).into(), end: RangeEnd::Unbounded }
    }

    #[test]
    fn a_stored_count_does_not_keep_its_request() {
        let index = long_ago();
        let view = index.reader().at(Revision(101)).expect("published");
        let counts = PageCounts::default();
        let request = Bytes::from(b"09".to_vec());

        counts.count(&view, &KeyRange::from_request(request.slice(..1), request.slice(1..)));
        assert!(request.is_unique());
    }

    #[test]
    fn every_page_of_an_old_list_has_the_count_of_its_remaining_keys() {
        let mut index = long_ago();
        let (counts, reader) = (PageCounts::default(), index.reader());
        let first = reader.at(Revision(101)).expect("published");
        assert!(first.counts_at_once());
        assert_eq!(counts.count(&first, &from(0)), 100);
        drop(first);
        go_on(&mut index);
        for start in [25, 30, 31, 500, 40, 2000, 0, 1010, 10, 300] {
            let view = reader.at(Revision(101)).expect("kept");
            assert!(!view.counts_at_once());
            assert_eq!(counts.count(&view, &from(start)), view.count(&from(start)), "from {start}");
        }
        assert_eq!(counts.0.lock().expect("not poisoned").len(), 1, "one list, one count");
    }

    #[test]
    fn lists_of_other_revisions_and_ends_are_other_lists() {
        let mut index = long_ago();
        go_on(&mut index);
        let (counts, reader) = (PageCounts::default(), index.reader());
        let before = |end: usize| KeyRange { end: RangeEnd::Before(key(end).into()), ..from(50) };
        for revision in [50, 101, 51, 102, 2000] {
            for range in [from(50), before(60), before(700), from(0)] {
                let view = reader.at(Revision(revision)).expect("kept");
                assert_eq!(counts.count(&view, &range), view.count(&range), "{revision} {range:?}");
            }
        }
    }

    #[test]
    fn the_number_of_stored_counts_is_bounded() {
        let mut index = long_ago();
        go_on(&mut index);
        let (counts, reader) = (PageCounts::default(), index.reader());
        for end in 0..2 * COUNTS_MAX {
            let range = KeyRange { end: RangeEnd::Before(key(end + 20).into()), ..from(0) };
            counts.count(&reader.at(Revision(101)).expect("kept"), &range);
        }
        assert_eq!(counts.0.lock().expect("not poisoned").len(), COUNTS_MAX);
    }
}
