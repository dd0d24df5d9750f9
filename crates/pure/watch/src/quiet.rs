//! The revisions in which a watched range has not changed. A compaction of these takes nothing from its watchers.
//!
//! ```text
//! revision   4 5 6 7 8 9 10 11 12 …
//! changes    x x       x  x
//! quiet          6 … 8       11 …        a watcher that needs 7 may continue at 9
//! ```
//!
//! The history cannot tell this after a compaction, so the hub records it. It keeps a bounded number of spans for each range.
//! A revision outside of them counts as a change: forgetting a span may cancel a watcher, but never hides an event.

use std::ops::Range;

use state::types::{KeyRange, Revision};

/// So many of the newest spans are kept, however short they are.
const NEWEST_SPANS_MAX: usize = 8;

/// So many older spans are kept: the one that reaches the compacted revision, and the longest.
const OLDER_SPANS_MAX: usize = 8;

/// The changes that a watcher still needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeededChanges {
    pub(crate) range: KeyRange,
    pub(crate) from: Revision,
    pub(crate) puts: bool,
    pub(crate) deletes: bool,
}

/// When one range has changed.
#[derive(Debug)]
pub(crate) struct RangeActivity {
    watched_from: Revision,
    /// `None` until the first change, because there may be millions of idle keys.
    spans: Option<Box<SpansByKind>>,
}

/// A watcher may filter out either kind of change.
#[derive(Debug)]
struct SpansByKind {
    puts: QuietSpans,
    deletes: QuietSpans,
}

impl RangeActivity {
    pub(crate) fn new(watched_from: Revision) -> RangeActivity {
        RangeActivity { watched_from, spans: None }
    }

    /// Counts the range as watched from an earlier revision, if it has been quiet since then.
    pub(crate) fn extend_back(&mut self, from: Revision, is_quiet: impl FnOnce() -> bool) {
        if from < self.watched_from && self.spans.is_none() && is_quiet() {
            self.watched_from = from;
        }
    }

    pub(crate) fn record(&mut self, changed: Range<Revision>, is_put: bool, compacted: Revision) {
        let from = self.watched_from;
        let spans = self.spans.get_or_insert_with(|| {
            Box::new(SpansByKind { puts: QuietSpans::new(from), deletes: QuietSpans::new(from) })
        });
        let spans = if is_put { &mut spans.puts } else { &mut spans.deletes };
        spans.record(changed, compacted);
    }

    /// The first revision that may have a needed change; [`Revision::MAX`] if there is none.
    pub(crate) fn next_change(&self, needed: &NeededChanges) -> Revision {
        if needed.from < self.watched_from {
            return needed.from;
        }
        let Some(spans) = &self.spans else { return Revision::MAX };
        let put = needed.puts.then(|| spans.puts.next_change(needed.from));
        let delete = needed.deletes.then(|| spans.deletes.next_change(needed.from));
        put.into_iter().chain(delete).min().unwrap_or(Revision::MAX)
    }
}

/// Revisions that are known to have no change.
#[derive(Debug)]
pub(crate) struct QuietSpans {
    /// Ascending, and each ends at a change.
    closed: Vec<Range<Revision>>,
    /// Nothing has changed from this revision on.
    open_from: Revision,
}

impl QuietSpans {
    pub(crate) fn new(open_from: Revision) -> QuietSpans {
        QuietSpans { closed: Vec::new(), open_from }
    }

    /// Notes the next revisions with changes.
    pub(crate) fn record(&mut self, changed: Range<Revision>, compacted: Revision) {
        if self.open_from < changed.start {
            self.make_space(compacted);
            self.closed.push(self.open_from..changed.start);
        }
        self.open_from = self.open_from.max(changed.end);
    }

    fn make_space(&mut self, compacted: Revision) {
        // The watchers in a span have lost the change at its end if that is compacted.
        if self.closed.first().is_some_and(|span| span.end < compacted) {
            self.closed.retain(|span| span.end >= compacted);
        }
        if self.closed.len() < OLDER_SPANS_MAX + NEWEST_SPANS_MAX {
            return;
        }
        let first = usize::from(self.closed[0].start < compacted);
        let length = |at: &usize| self.closed[*at].end.0 - self.closed[*at].start.0;
        let shortest = (first..=OLDER_SPANS_MAX).min_by_key(length).expect("there are older spans");
        self.closed.remove(shortest);
    }

    /// The first revision from `from` on that may have a change; [`Revision::MAX`] if there is none.
    pub(crate) fn next_change(&self, from: Revision) -> Revision {
        if from >= self.open_from {
            return Revision::MAX;
        }
        self.closed.iter().find(|span| span.contains(&from)).map_or(from, |span| span.end)
    }
}

#[test]
fn spans_are_bounded_hide_no_change_and_keep_the_compacted_the_longest_and_the_newest() {
    let changes: Vec<i64> = [3, 6].into_iter().chain((100..1000).step_by(5)).collect();
    let mut spans = QuietSpans::new(Revision(1));
    for &change in &changes {
        spans.record(Revision(change)..Revision(change + 1), Revision(5));
    }
    assert_eq!(spans.closed.len(), OLDER_SPANS_MAX + NEWEST_SPANS_MAX);
    let next_change = |from| spans.next_change(Revision(from)).0;
    for from in 1..1000 {
        assert!(changes.iter().all(|change| !(from..next_change(from)).contains(change)));
    }
    assert_eq!([4, 7, 991, 996].map(next_change), [6, 100, 995, Revision::MAX.0]);
}
