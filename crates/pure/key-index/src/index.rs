//! The key index: key → versions, ordered, counted, read through views.
//!
//! One writer ([`KeyIndex`]) and any number of readers ([`IndexReader`], [`IndexView`]).
//!
//! ```text
//! current ─▶ published { first, last, tree }       one per publish
//!                              │
//!                 inner (counts, separators)        copied when a key is created or deleted,
//!                              │                    at most once per publish
//!                 leaf (live bits, heads)
//!                              │
//!                 slot "a" ─▶ version 9 ─▶ version 4 ─▶ version 2      shared by all trees
//! ```
//!
//! An update of a live key stores the new version into its slot and changes no node. Readers compare
//! revisions and ignore it until it is published. Creating or deleting a key changes the slot's live bit
//! and the counts above it.
//!
//! If only the engine has the values, the index is *packed* ([`KeyIndex::load_packed`]): it has
//! neither slots nor records, but a few bytes for each version in its leaf. Every change edits a
//! leaf.
//!
//! ```
//! use key_index::index::KeyIndex;
//! use key_index::record::{PutFields, Record};
//! use key_index::{KeyRange, LeaseId, Revision};
//!
//! let mut index = KeyIndex::new(Revision(1), None);
//! let fields = PutFields {
//!     create_revision: Revision(2),
//!     mod_revision: Revision(2),
//!     version: 1,
//!     lease: LeaseId::NONE,
//! };
//! index.put(Record::put(0, b"color", fields, b"blue"));
//! let reader = index.reader();
//! assert_eq!(reader.latest().get(b"color").map(|record| record.revision()), None);
//! index.publish(Revision(2));
//! let view = reader.latest();
//! assert_eq!(view.get(b"color").map(|record| record.revision()), Some(Revision(2)));
//! assert_eq!(view.count(&KeyRange::all()), 1);
//! ```
//!
//! What it does not do: it keeps no history by revision and stores nothing on disk, it does not choose
//! revisions, and it drops versions only in [`KeyIndex::sweep`], a slice at a time.

use std::ops::ControlFlow;

use crate::record::{Record, Summary};
use crate::types::{KeyRange, LeaseId, Revision, Version};

mod bits;
mod block;
mod edit;
mod garbage;
mod heads;
mod inner;
mod later;
mod leaf;
mod loader;
mod packed_garbage;
mod published;
mod published_tree;
mod retired;
mod rows;
mod tree;
mod versions;
mod view;

#[cfg(test)]
mod tests;

use garbage::Garbage;
use leaf::{Entry, Visibility};
pub use loader::IndexLoader;
use loader::LoadedGarbage;
use packed_garbage::PackedGarbage;
use published::{LIVENESS_BYTES_MAX, PublishedTrees, RING_REVISIONS, RING_REVISIONS_SMALL};
pub use retired::UnusedTrees;
use tree::Tree;
pub use view::{HistoryHold, IndexReader, IndexView, ScanEnd, ViewError};

/// What a sweep replaces counts so many times for the size of the ring. The ring keeps none of it
/// if the sweep ends before the next write, and a member that catches up must not need much more.
const SWEPT_BYTES_WEIGHT: u64 = 8;

/// What a liveness change takes besides its key.
const LIVENESS_CHANGE_BYTES: usize = 80;

/// The writer's side of the index. Owned by the state machine.
pub struct KeyIndex {
    /// As of the last change; readers see it from the next publish on.
    tree: Tree,
    published: PublishedTrees,
    /// The kind of the tree decides which of the two is in use.
    garbage: Garbage,
    packed_garbage: PackedGarbage,
    /// The changes that have created or deleted a key since the last publish. `None` if they are too many, or unknown.
    liveness_changes: Option<Vec<Record>>,
    liveness_bytes: usize,
    /// The last change, published or not.
    newest: Version,
    /// Whether anything changed since the last publish.
    changed: bool,
    /// How often leaves have been edited since the last publish.
    edits: usize,
}

/// What one slice of sweeping did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sweep {
    /// Changes that nobody can read any more, to be removed from the engine.
    pub dropped: Vec<Forgotten>,
    /// Everything superseded at or below the compacted revision has been dropped.
    pub done: bool,
    /// The slice ended early, because an open view needs the rest. (A slice that is not blocked may drop
    /// nothing, too: unlinked tombstones are dropped later.)
    pub blocked: bool,
}

/// Describes a change that is to be removed, so that no engine has to look it up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Forgotten {
    pub version: Version,
    /// Whether it is a put and not a deletion.
    pub is_put: bool,
    /// The length of its wire bytes.
    pub wire_bytes: u64,
}

impl From<&Summary<'_>> for Forgotten {
    fn from(change: &Summary<'_>) -> Forgotten {
        Forgotten { version: change.version, is_put: change.is_put, wire_bytes: change.wire_bytes }
    }
}

impl Forgotten {
    /// Describes `record`, which may be without its value.
    pub fn of(record: &Record) -> Forgotten {
        Forgotten {
            version: record.version(),
            is_put: record.is_put(),
            wire_bytes: record.wire_bytes(),
        }
    }
}

impl KeyIndex {
    /// An empty index of a store at `revision`, compacted at `compacted` (`None`: never). To load
    /// it, add all changes up to `revision`, then publish that.
    pub fn new(revision: Revision, compacted: Option<Revision>) -> KeyIndex {
        let index = KeyIndex::with_ring(revision, compacted, RING_REVISIONS);
        KeyIndex { packed_garbage: PackedGarbage::with_runs(), ..index }
    }

    /// The same for one of many: it keeps less memory for its sweep and for the readers of recent
    /// revisions.
    pub fn small(revision: Revision, compacted: Option<Revision>) -> KeyIndex {
        KeyIndex::with_ring(revision, compacted, RING_REVISIONS_SMALL)
    }

    fn with_ring(revision: Revision, compacted: Option<Revision>, ring_revisions: u16) -> KeyIndex {
        let tree = Tree::new(false);
        KeyIndex {
            published: PublishedTrees::new(revision, compacted, tree.clone(), ring_revisions),
            tree,
            garbage: Garbage::default(),
            packed_garbage: PackedGarbage::default(),
            liveness_changes: Some(Vec::new()),
            liveness_bytes: 0,
            newest: Version::default(),
            changed: false,
            edits: 0,
        }
    }

    /// Fills an empty index, which is packed from now on. Shows `garbage` each change that supersedes a put, with that put, and
    /// each other deletion, in ascending order.
    ///
    /// # Panics
    /// If the index has had a change.
    pub fn load_packed(
        &mut self,
        loader: IndexLoader,
        garbage: &mut dyn FnMut(Forgotten, Option<Forgotten>),
    ) {
        assert!(self.is_new(), "load after {:?}", self.newest);
        self.newest = loader.newest;
        let (tree, changes) = loader.finish();
        (self.tree, self.changed) = (tree, true);
        if !self.is_new() {
            self.liveness_changes = None;
        }
        for LoadedGarbage { change, superseded } in changes {
            garbage(change, superseded);
        }
    }

    /// The memory of a packed index; 0 for a plain one, whose records are those of the engine.
    pub fn packed_bytes(&self) -> u64 {
        self.tree.bytes.packed as u64
    }

    /// How many keys exist, unpublished writes included.
    pub fn live_keys(&self) -> u64 {
        self.tree.count(&KeyRange::all())
    }

    /// Whether it has never had a change.
    pub fn is_new(&self) -> bool {
        self.newest == Version::default()
    }

    pub fn reader(&self) -> IndexReader {
        IndexReader::new(self.published.shared())
    }

    /// The newest version of `key`, published or not; `None` if it is absent or deleted.
    pub fn newest(&self, key: &[u8]) -> Option<Record> {
        self.tree.find(key)?.visible(Visibility::NEWEST)
    }

    /// The version of `key` right after the change `last`, which may be unpublished.
    pub fn get_at(&self, key: &[u8], last: Version) -> Option<Record> {
        self.tree.find(key)?.visible(self.visibility(last))
    }

    /// Adds a put. Changes arrive in ascending order of their [`Version`]. Returns the put that it
    /// supersedes, if the key was live.
    ///
    /// # Panics
    /// If `record` is a deletion or older than a change before it.
    pub fn put(&mut self, record: Record) -> Option<Version> {
        assert!(record.is_put(), "{:?} is not a put", record.version());
        self.add(&record).map(|put| put.version)
    }

    /// Adds the deletion of a key that is live. (While loading also of one that is not: a sweep
    /// leaves deletions behind whose puts are gone.) Returns the put that it supersedes.
    ///
    /// # Panics
    /// If `tombstone` is a put or older than a change before it.
    pub fn delete(&mut self, tombstone: Record) -> Option<Version> {
        assert!(!tombstone.is_put(), "{:?} is not a deletion", tombstone.version());
        self.add(&tombstone).map(|put| put.version)
    }

    /// Visits the live keys of `range` right after the change `last` in ascending order,
    /// unpublished ones included ([`Version::MAX`]: all).
    pub fn scan_at(
        &self,
        range: &KeyRange,
        last: Version,
        visit: &mut dyn FnMut(Record) -> ControlFlow<()>,
    ) {
        let visibility = self.visibility(last);
        self.tree.scan(range, |entry| {
            entry.visible(visibility).map_or(ControlFlow::Continue(()), &mut *visit)
        });
    }

    /// Visits the live keys that have a lease, unpublished ones included.
    pub fn scan_leased(&self, visit: &mut dyn FnMut(LeaseId, &[u8])) {
        self.tree.scan(&KeyRange::all(), |entry| {
            if entry.may_have_lease() {
                let record = entry.newest();
                match record.fields().lease {
                    LeaseId::NONE => {}
                    lease => visit(lease, record.key()),
                }
            }
            ControlFlow::<()>::Continue(())
        });
    }

    /// How many keys of `range` are live now, unpublished writes included. O(log n).
    pub fn count(&self, range: &KeyRange) -> u64 {
        self.tree.count(range)
    }

    /// Lets readers see everything written so far, as the store at `revision`. If nothing was written,
    /// `revision` is the one published before.
    ///
    /// # Panics
    /// If `revision` is below one that is published or written.
    pub fn publish(&mut self, revision: Revision) {
        let last = self.published.last();
        assert!(revision >= last, "publish {revision} after {last}");
        assert!(revision >= self.newest.main, "publish {revision} below {}", self.newest.main);
        let liveness_changes = self.liveness_changes.replace(Vec::new());
        let liveness_bytes = std::mem::take(&mut self.liveness_bytes) as u64;
        if self.changed || revision > last {
            // The ring keeps them like the nodes that the tree has replaced.
            let are_kept = liveness_changes.is_some() && revision > last.next();
            self.tree.bytes.replaced += if are_kept { liveness_bytes } else { 0 };
            self.published.publish(revision, self.tree.clone(), liveness_changes, self.edits);
            (self.changed, self.edits) = (false, 0);
        }
    }

    /// From the next publish on, the trees of recent revisions keep at most about so much memory.
    pub fn limit_ring(&mut self, bytes: u64) {
        self.published.limit_ring(bytes);
    }

    /// From now on nobody opens a view below `revision`. Needs a published `revision`.
    ///
    /// # Panics
    /// If `revision` is not published yet, or below the compacted one.
    pub fn compact(&mut self, revision: Revision) {
        let last = self.published.last();
        assert!(revision <= last, "compact at {revision}, published is {last}");
        let compacted = self.published.shared().compacted();
        assert!(compacted <= Some(revision), "compact at {revision} after {compacted:?}");
        self.published.compact(revision);
    }

    /// Keeps all changes from `revision` on from being swept, even if they are compacted, and tells
    /// [readers](IndexReader::kept_from) so. None of them may be swept yet. `None` ends that.
    pub fn keep_from(&self, revision: Option<Revision>) {
        self.published.shared().keep_from(revision.unwrap_or(Revision::MAX));
    }

    /// Drops at most `limit` versions that are superseded at or below the compacted revision and
    /// that no open view can see. The effect on the tree shows with the next publish.
    pub fn sweep(&mut self, limit: usize) -> Sweep {
        self.sweep_up_to(Revision::MAX, limit)
    }

    /// The same, but what is superseded after `revision` stays, as if a view could see it.
    pub fn sweep_up_to(&mut self, revision: Revision, limit: usize) -> Sweep {
        let Some(compacted) = self.published.shared().compacted() else {
            return Sweep { dropped: Vec::new(), done: true, blocked: false };
        };
        if self.garbage.is_done(compacted) && self.packed_garbage.is_done(&self.tree, compacted) {
            return Sweep { dropped: Vec::new(), done: true, blocked: false };
        }

        let lowest_read = self.published.lowest_read().expect("the store is compacted");
        let lowest_read = lowest_read.min(revision);
        let replaced_before = self.tree.bytes.replaced;
        let sweep = if self.tree.is_packed {
            let KeyIndex { packed_garbage, tree, edits, .. } = self;
            let sweep = packed_garbage.sweep(tree, compacted, lowest_read, limit, edits);
            self.changed |= self.edits > 0;
            sweep
        } else {
            self.sweep_plain(compacted, lowest_read, limit)
        };

        let replaced = &mut self.tree.bytes.replaced;
        *replaced = replaced_before + (*replaced - replaced_before) * SWEPT_BYTES_WEIGHT;
        sweep
    }

    fn sweep_plain(&mut self, compacted: Revision, lowest_read: Revision, limit: usize) -> Sweep {
        let (mut dropped, mut ended) = (Vec::new(), false);
        for _ in 0..limit {
            if let Some(record) = self.garbage.next_superseding(lowest_read) {
                let previous = record.cut().expect("each superseded version is unlinked once");
                // A tombstone is dropped when it comes out of its own queue.
                dropped.extend(previous.is_put().then(|| Forgotten::of(&previous)));
            } else if let Some(tombstone) = self.garbage.next_tombstone(lowest_read, compacted) {
                self.remove_deleted_key(&tombstone);
                dropped.push(Forgotten::of(&tombstone));
            } else {
                ended = true;
                break;
            }
        }
        let done = self.garbage.is_done(compacted);
        Sweep { dropped, done, blocked: ended && !done }
    }

    /// Takes the old trees that the publishes have not freed yet, for a thread that may take long.
    pub fn take_unused_trees(&mut self) -> Option<UnusedTrees> {
        self.published.retired.take_unused()
    }

    /// Whether [`KeyIndex::take_unused_trees`] may return any before the next publish or compaction.
    pub fn has_retired_trees(&self) -> bool {
        !self.published.retired.is_empty()
    }

    /// The live bits of the tree are those after the last change.
    fn visibility(&self, last: Version) -> Visibility {
        Visibility { last, live_only: last >= self.newest }
    }

    /// Adds a put or a deletion that the caller keeps. Returns the put that it supersedes.
    ///
    /// # Panics
    /// If `record` is older than a change before it.
    pub fn add(&mut self, record: &Record) -> Option<Forgotten> {
        let superseded = match self.tree.is_packed {
            true => self.add_to_packed(&Summary::of(record)),
            false => self.add_to_plain(record),
        };

        // While loading, all revisions are published as one, and nobody counts in between.
        if superseded.is_some() != record.is_put() && record.revision() > self.published.last() {
            self.liveness_bytes += LIVENESS_CHANGE_BYTES + record.key().len();
            self.liveness_changes.take_if(|_| self.liveness_bytes > LIVENESS_BYTES_MAX);
            if let Some(changes) = &mut self.liveness_changes {
                let has_value = self.tree.is_packed && record.is_put();
                changes.push(if has_value { record.without_value() } else { record.clone() });
            }
        }
        superseded
    }

    /// Adds a change that follows those of [`KeyIndex::load_packed`], before the next publish.
    ///
    /// # Panics
    /// If the index is plain, or `change` is older than one before it.
    pub fn load_change(&mut self, change: &Summary<'_>) -> Option<Forgotten> {
        self.liveness_changes = None;
        self.add_to_packed(change)
    }

    fn add_to_packed(&mut self, change: &Summary<'_>) -> Option<Forgotten> {
        self.advance(change.version);
        self.edits += 1;
        self.tree.add_packed(change)
    }

    fn add_to_plain(&mut self, record: &Record) -> Option<Forgotten> {
        self.advance(record.version());
        let lives = record.is_put();
        let entry = self.tree.find(record.key());
        let mut superseded = None;
        if let Some(entry) = entry {
            let previous = entry.newest();
            superseded = entry.is_live().then(|| Forgotten::of(&previous));
            // Linked before it is stored: readers of the new version may need the old one.
            record.follow(previous);
            self.garbage.superseded_by(record);
        }
        if !lives {
            self.garbage.deleted(record);
        }
        match entry {
            Some(Entry::Slot { slot, live }) if live == lives => {
                slot.newest().replace(Some(record.clone()));
            }
            _ => {
                self.tree.set(record);
                self.edits += 1;
            }
        }
        superseded
    }

    fn advance(&mut self, version: Version) {
        assert!(version > self.newest, "{version:?} after {:?}", self.newest);
        self.newest = version;
        self.changed = true;
    }

    /// Removes the slot of a key if this tombstone is its only version.
    fn remove_deleted_key(&mut self, tombstone: &Record) {
        if self.tree.find(tombstone.key()).is_some_and(|entry| entry.ends_with(tombstone)) {
            self.tree.remove(tombstone.key());
            // The trees in the ring still have it.
            self.tree.bytes.replaced += tombstone.wire_bytes();
            self.changed = true;
        }
    }
}
