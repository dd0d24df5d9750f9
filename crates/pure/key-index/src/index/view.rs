//! The readers' side: views that never change, and never wait for a turn of the writer.

use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;

use super::leaf::Visibility;
use super::published::{Registration, Shared};
use super::published_tree::PublishedTree;
use crate::record::Record;
use crate::types::{KeyRange, Revision, Version};

const ALL_CHANGES: u32 = u32::MAX;

/// Where readers get their views. Cheap to clone, safe to share.
#[derive(Clone)]
pub struct IndexReader {
    shared: Arc<Shared>,
}

/// The index at one revision, however long it is held.
///
/// A view keeps the versions that it can see from being swept, and nothing else. Cheap to open and to
/// clone.
#[derive(Clone)]
pub struct IndexView {
    published: Arc<PublishedTree>,
    revision: Revision,
    /// The last change of `revision` that it shows; [`ALL_CHANGES`] for all.
    sub: u32,
    /// Present if `published` does not cover `revision`.
    registration: Option<Arc<Registration>>,
}

/// Keeps all changes after a revision from being swept, whatever is compacted. It costs no memory but theirs.
pub struct HistoryHold {
    after: Revision,
    registration: Registration,
}

impl HistoryHold {
    /// Changes after this revision are kept.
    pub fn after(&self) -> Revision {
        self.after
    }

    /// Gives up the changes up to `after`, which is not lower than before.
    ///
    /// # Panics
    /// If it is lower: those changes may be gone.
    pub fn advance(&mut self, after: Revision) {
        assert!(after >= self.after, "hold after {after}, was after {}", self.after);
        // The new registration exists before the old one ends.
        self.registration = self.registration.at(after);
        self.after = after;
    }
}

/// Why a view cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ViewError {
    /// Below the compacted revision.
    Compacted,
    /// Above the newest published revision.
    Future,
    /// The owner has freed the index, to load another.
    Unloaded,
}

/// Why a scan with a budget ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanEnd {
    /// Every key of the range has been visited.
    Done,
    /// The visitor stopped it.
    Stopped,
    /// The budget is used up; the scan can go on from this key.
    Budget(Bytes),
}

impl IndexReader {
    pub(super) fn new(shared: &Arc<Shared>) -> IndexReader {
        IndexReader { shared: Arc::clone(shared) }
    }

    /// The newest published state.
    pub fn latest(&self) -> IndexView {
        let published = self.shared.current.load_full();
        IndexView::new(published.last, published, None)
    }

    /// The state at `revision`.
    ///
    /// # Errors
    /// The revision is compacted or does not exist yet.
    pub fn at(&self, revision: Revision) -> Result<IndexView, ViewError> {
        let current = self.shared.current.load_full();
        if revision > current.last {
            return Err(ViewError::Future);
        }
        let covering = if current.covers(revision) {
            Some(current)
        } else {
            self.shared.find(revision, &current)
        };
        // A tree keeps its revisions only for readers that count it before they check whether the
        // revision is compacted. The same holds for a registration, which must also come before its
        // tree is loaded.
        let view = match covering {
            Some(published) => IndexView::new(revision, published, None),
            None => {
                let registration = Some(Arc::new(Registration::new(&self.shared, revision)));
                let published = self.shared.current.load_full();
                IndexView::new(revision, published, registration)
            }
        };
        if self.shared.is_compacted(revision) {
            return Err(ViewError::Compacted);
        }
        Ok(view)
    }

    /// The same, also for a compacted revision whose changes the writer
    /// [keeps](super::KeyIndex::keep_from).
    ///
    /// # Errors
    /// The revision may be swept, or does not exist yet.
    pub fn kept_at(&self, revision: Revision) -> Result<IndexView, ViewError> {
        match self.at(revision) {
            Err(ViewError::Compacted) => {}
            view => return view,
        }

        // Registered first, as in `at`.
        let registration = Some(Arc::new(Registration::new(&self.shared, revision)));
        let view = IndexView::new(revision, self.shared.current.load_full(), registration);
        self.shared.is_kept(revision).then_some(view).ok_or(ViewError::Compacted)
    }

    /// Keeps all changes after this revision. `None` if some of them may be gone already, because the store is compacted
    /// above it.
    ///
    /// Proof: a sweep drops a put only when it passes the change that has superseded it, and a tombstone when it passes that
    /// itself. It passes nothing above the lowest registered revision.
    pub fn hold_after(&self, revision: Revision) -> Option<HistoryHold> {
        // Registered first: see the module about published trees.
        let registration = Registration::new(&self.shared, revision);
        let is_whole = !self.shared.is_compacted(revision);
        is_whole.then_some(HistoryHold { after: revision, registration })
    }

    /// The state at a published revision that `hold` keeps, even if it is compacted by now.
    pub fn held_at(&self, hold: &HistoryHold, revision: Revision) -> Option<IndexView> {
        if !self.owns(hold) || !(hold.after..=self.revision()).contains(&revision) {
            return None;
        }

        Some(self.at(revision).unwrap_or_else(|_| {
            let registration = Some(Arc::new(hold.registration.at(revision)));
            IndexView::new(revision, self.shared.current.load_full(), registration)
        }))
    }

    /// Whether `hold` belongs to this index, and not to one that was replaced by the state of another member.
    pub fn owns(&self, hold: &HistoryHold) -> bool {
        hold.registration.is_of(&self.shared)
    }

    /// The newest version of `key`: cheaper than opening a view for it.
    pub fn get_latest(&self, key: &[u8]) -> (Revision, Option<Record>) {
        let published = self.shared.current.load();
        let visibility = Visibility { last: Version::last_of(published.last), live_only: true };
        (published.last, published.tree.find(key).and_then(|entry| entry.visible(visibility)))
    }

    /// The newest published revision.
    pub fn revision(&self) -> Revision {
        self.shared.current.load().last
    }

    /// The lowest revision that may be read; `None` before the first compaction.
    pub fn compacted(&self) -> Option<Revision> {
        self.shared.compacted()
    }

    /// The lowest revision that [`IndexReader::kept_at`] accepts; `None` without a compaction.
    pub fn oldest_kept(&self) -> Option<Revision> {
        Some(self.shared.compacted()?.min(self.shared.kept_from().skipping(-1)))
    }

    /// No change from this revision on has been swept. It is the compacted revision, unless the
    /// writer [keeps](super::KeyIndex::keep_from) more.
    pub fn kept_from(&self) -> Option<Revision> {
        Some(self.shared.compacted()?.min(self.shared.kept_from()))
    }
}

impl IndexView {
    fn new(
        revision: Revision,
        published: Arc<PublishedTree>,
        registration: Option<Arc<Registration>>,
    ) -> IndexView {
        IndexView { published, revision, sub: ALL_CHANGES, registration }
    }

    /// The same without the changes of its revision that follow the one with this `sub`. The caller
    /// holds the revision before, whose versions it may see.
    #[must_use]
    pub fn through(self, sub: u32) -> IndexView {
        IndexView { sub, ..self }
    }

    /// Whether it shows all changes of its revision.
    pub fn is_whole(&self) -> bool {
        self.sub == ALL_CHANGES
    }

    /// The revision that it shows.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The revision that the sweep cannot pass while this view exists.
    pub fn held_revision(&self) -> Revision {
        self.revision.min(self.published.first)
    }

    /// The version of `key` at this revision; `None` if the key does not exist.
    pub fn get(&self, key: &[u8]) -> Option<Record> {
        self.published.tree.find(key)?.visible(self.visibility())
    }

    /// Whether [`IndexView::count`] takes O(log n): for the last thousand revisions, or fewer if they are large.
    pub fn counts_at_once(&self) -> bool {
        self.registration.is_none() && self.is_whole()
    }

    /// How many keys of `range` exist. Visits them all unless [`IndexView::counts_at_once`].
    pub fn count(&self, range: &KeyRange) -> u64 {
        if !self.counts_at_once() {
            let mut count = 0;
            self.published.tree.scan(range, |entry| {
                count += u64::from(entry.exists(self.visibility()));
                ControlFlow::<()>::Continue(())
            });
            return count;
        }
        let later = self.published.liveness_changes_after(self.revision).iter();
        let (mut count, mut created) = (self.published.tree.count(range), 0);
        for change in later.filter(|change| range.contains(change.key())) {
            if change.is_put() { created += 1 } else { count += 1 }
        }
        count - created
    }

    /// Visits the existing keys of `range` in ascending order. Looks at no more than `slots` keys,
    /// existing or not, and subtracts those it has looked at, so that a caller can limit a step and go on
    /// later.
    pub fn scan(
        &self,
        range: &KeyRange,
        slots: &mut usize,
        visit: &mut dyn FnMut(Record) -> ControlFlow<()>,
    ) -> ScanEnd {
        let visibility = self.visibility();
        let end = self.published.tree.scan(range, |entry| {
            if *slots == 0 {
                return ControlFlow::Break(ScanEnd::Budget(entry.key()));
            }
            *slots -= 1;
            match entry.visible(visibility) {
                Some(record) => visit(record).map_break(|()| ScanEnd::Stopped),
                None => ControlFlow::Continue(()),
            }
        });
        end.unwrap_or(ScanEnd::Done)
    }

    /// Visits the changes of `range` in `revisions`, deletions included: key by key, and the newest first. `slots` limits the keys
    /// as in [`IndexView::scan`].
    ///
    /// The view must be at least as new as these revisions. The result is complete only if they are above the compacted revision
    /// afterwards: a sweep may cut the others from their keys at any time.
    pub fn scan_changes(
        &self,
        range: &KeyRange,
        revisions: RangeInclusive<Revision>,
        slots: &mut usize,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> ScanEnd {
        assert!(*revisions.end() <= self.revision, "{revisions:?} in a view at {}", self.revision);
        let end = self.published.tree.scan(range, |entry| {
            if *slots == 0 {
                return ControlFlow::Break(ScanEnd::Budget(entry.key()));
            }
            *slots -= 1;
            entry.scan_changes(&revisions, visit).map_break(|()| ScanEnd::Stopped)
        });
        end.unwrap_or(ScanEnd::Done)
    }

    /// The live bits of a published tree are those of its last revision.
    fn visibility(&self) -> Visibility {
        let live_only = self.revision == self.published.last && self.is_whole();
        Visibility { last: Version { main: self.revision, sub: self.sub }, live_only }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::KeyIndex;
    use crate::record::PutFields;
    use crate::types::{LeaseId, Version};

    #[test]
    fn a_hold_keeps_all_later_changes_and_no_others() {
        let mut index = KeyIndex::new(Revision(1), None);
        for revision in [2, 3, 4, 5].map(Revision) {
            if revision == Revision(4) {
                index.delete(Record::tombstone(Version::first_of(revision), b"key"));
            } else {
                let (create_revision, mod_revision) = (revision, revision);
                let lease = LeaseId::NONE;
                let fields = PutFields { create_revision, mod_revision, version: 1, lease };
                index.put(Record::put(0, b"key", fields, b"value"));
            }
            index.publish(revision);
        }
        let mut hold = index.reader().hold_after(Revision(2)).expect("it is not compacted");
        index.compact(Revision(5));
        let mut dropped = || {
            let dropped = index.sweep(100).dropped.into_iter();
            dropped.map(|change| change.version.main.0).collect::<Vec<_>>()
        };
        assert_eq!(dropped(), []);
        hold.advance(Revision(3));
        assert_eq!(dropped(), [2]);
        drop(hold);
        assert_eq!(dropped(), [3, 4]);
        assert!(index.reader().hold_after(Revision(4)).is_none(), "changes may be gone");
        assert!(index.reader().hold_after(Revision(5)).is_some());
    }
}
