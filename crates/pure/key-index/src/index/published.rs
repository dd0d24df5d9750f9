//! The published trees: every state of the index that readers were given, and which are still read.
//!
//! A published tree covers the revisions that the writer published together. The newest is `current`;
//! those of up to a thousand revisions are also in a ring, where they are found by their number:
//!
//! ```text
//! ring      .. │ tree 7: 12..=12 │ tree 8: 13..=28 │ tree 9: 29..=30 │
//! current                                            tree 9
//! reader at 20 ──────────────────▶ tree 8
//! ```
//!
//! A tree serves every revision that it covers: it has each key that exists at any of them,
//! with all its versions up to the last of them. Revisions older than the ring are served by the current
//! tree; their readers register, so that the sweep keeps the versions that they can see.
//!
//! # Who still reads below the compacted revision
//! Readers of a tree in the ring do not register: its strong count tells whether anybody holds it
//! besides the ring and `current`. Opening a view and compacting may race, so both check twice:
//!
//! ```text
//! reader: count the tree up;  fence;  is my revision compacted? then give up
//! writer: set compacted;      fence;  is the tree counted? then keep what it can see
//! ```
//!
//! At least one of them sees the other. A reader that is just loading a tree is counted before the
//! writer has replaced it, in a cell or in `current`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicI64, Ordering, fence};
use std::sync::{Arc, Mutex, Weak};

use arc_swap::ArcSwap;
use parking_lot::RwLock;

use super::published_tree::PublishedTree;
use super::retired::RetiredTrees;
use super::tree::Tree;
use crate::record::Record;
use crate::types::Revision;

/// Revisions back from the newest whose readers need not register.
pub(super) const RING_REVISIONS: u16 = 1000;
/// The same for one of many indexes. Each tree keeps the nodes that were replaced since, also while its index is idle.
pub(super) const RING_REVISIONS_SMALL: u16 = 30;
/// A tree leaves the ring early when it keeps so many bytes that newer ones have replaced. A small
/// member lowers this bound. Each write may replace some KiB, so a thousand large transactions
/// would keep more than millions of keys.
const RING_BYTES_MAX: u64 = 8 << 20;
/// The size of the liveness changes that a published tree remembers: some 16,000. With more,
/// counting the keys of a revision that it covers would be slower than visiting them.
pub(super) const LIVENESS_BYTES_MAX: usize = 2 << 20;
/// The budget of each publish for [freeing old trees](super::retired): less than 100 us.
const FREED_PER_PUBLISH: usize = 32;
/// The further budget for each edit. It replaces a leaf, and may add a slot whose removal replaces
/// another one.
const FREED_PER_EDIT: usize = 3;

/// Few readers need the ring. So its cells have locks, whose writer does not visit every thread.
type Cell = RwLock<Option<Arc<PublishedTree>>>;

/// What the writer and all readers share.
pub(super) struct Shared {
    pub(super) current: ArcSwap<PublishedTree>,
    ring: Box<[Cell]>,
    compacted: AtomicI64,
    /// See [`KeyIndex::keep_from`](super::KeyIndex::keep_from).
    kept_from: AtomicI64,
    /// How many readers have registered for a revision. Few do, hence a lock.
    registered: Mutex<BTreeMap<Revision, usize>>,
}

/// [`Shared::compacted`] of a store that was never compacted.
const NEVER: i64 = i64::MIN;

impl Shared {
    pub(super) fn compacted(&self) -> Option<Revision> {
        Some(self.compacted.load(Ordering::SeqCst)).filter(|&c| c != NEVER).map(Revision)
    }

    pub(super) fn kept_from(&self) -> Revision {
        Revision(self.kept_from.load(Ordering::SeqCst))
    }

    pub(super) fn keep_from(&self, revision: Revision) {
        self.kept_from.store(revision.0, Ordering::SeqCst);
    }

    /// Whether `revision` may not be read any more. To be asked after its tree is counted.
    pub(super) fn is_compacted(&self, revision: Revision) -> bool {
        fence(Ordering::SeqCst);
        revision.0 < self.compacted.load(Ordering::SeqCst)
    }

    /// Whether the writer keeps a compacted `revision`. To be asked after it is registered.
    pub(super) fn is_kept(&self, revision: Revision) -> bool {
        fence(Ordering::SeqCst);
        revision >= self.kept_from().skipping(-1)
    }

    /// The tree before `current` that covers `revision`, unless it has left the ring.
    pub(super) fn find(
        &self,
        revision: Revision,
        current: &PublishedTree,
    ) -> Option<Arc<PublishedTree>> {
        let mut low = current.number.saturating_sub(self.ring.len() as u64 - 1);
        let mut high = current.number;
        while low < high {
            let middle = low.midpoint(high);
            // The cells before it are empty or already hold a newer tree: continue to the right.
            let reaches = matches!(&*self.cell(middle).read(),
                Some(published) if published.number == middle && published.last >= revision);
            if reaches { high = middle } else { low = middle + 1 }
        }
        self.cell(low).read().clone().filter(|published| published.covers(revision))
    }

    fn cell(&self, number: u64) -> &Cell {
        let index =
            usize::try_from(number % self.ring.len() as u64).expect("below the size of the ring");
        &self.ring[index]
    }

    fn with_registered<T>(&self, work: impl FnOnce(&mut BTreeMap<Revision, usize>) -> T) -> T {
        work(&mut self.registered.lock().expect("nothing panics while it holds the lock"))
    }
}

/// Keeps the versions of a revision that has left the ring from being swept.
pub(super) struct Registration {
    /// Weak, so that it does not keep the index of a deleted tenant.
    shared: Weak<Shared>,
    revision: Revision,
}

impl Registration {
    pub(super) fn new(shared: &Arc<Shared>, revision: Revision) -> Registration {
        shared.with_registered(|registered| *registered.entry(revision).or_default() += 1);
        Registration { shared: Arc::downgrade(shared), revision }
    }

    /// Another one for the same index.
    pub(super) fn at(&self, revision: Revision) -> Registration {
        match self.shared.upgrade() {
            Some(shared) => Registration::new(&shared, revision),
            None => Registration { shared: Weak::new(), revision },
        }
    }

    pub(super) fn is_of(&self, shared: &Arc<Shared>) -> bool {
        std::ptr::eq(self.shared.as_ptr(), Arc::as_ptr(shared))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Some(shared) = self.shared.upgrade() else { return };
        shared.with_registered(|registered| {
            let count = registered.get_mut(&self.revision).expect("it is counted while it lives");
            *count -= 1;
            if *count == 0 {
                registered.remove(&self.revision);
            }
        });
    }
}

/// The writer's side.
pub(super) struct PublishedTrees {
    shared: Arc<Shared>,
    /// The trees in the ring, oldest first; the last one is also `current`.
    ring: VecDeque<WeakTree>,
    ring_revisions: i64,
    ring_bytes: u64,
    pub(super) retired: RetiredTrees,
}

/// What the writer knows of a published tree without keeping it.
#[derive(Clone)]
struct WeakTree {
    number: u64,
    first: Revision,
    last: Revision,
    /// [`TreeBytes::replaced`](super::tree::TreeBytes::replaced) when it was published.
    replaced_bytes: u64,
    published: Weak<PublishedTree>,
}

impl PublishedTrees {
    pub(super) fn new(
        revision: Revision,
        compacted: Option<Revision>,
        tree: Tree,
        ring_revisions: u16,
    ) -> PublishedTrees {
        // More than its revisions, because each tree in it covers at least one.
        let ring_trees = (usize::from(ring_revisions) + 2).next_power_of_two();
        let published = Arc::new(PublishedTree {
            number: 0,
            first: revision,
            last: revision,
            tree,
            liveness_changes: Arc::default(),
        });
        let shared = Shared {
            current: ArcSwap::new(Arc::clone(&published)),
            ring: (0..ring_trees).map(|_| Cell::default()).collect(),
            compacted: AtomicI64::new(compacted.map_or(NEVER, |revision| revision.0)),
            kept_from: AtomicI64::new(Revision::MAX.0),
            registered: Mutex::default(),
        };
        shared.cell(0).write().replace(Arc::clone(&published));
        PublishedTrees {
            shared: Arc::new(shared),
            ring: VecDeque::from([WeakTree::of(&published)]),
            ring_revisions: ring_revisions.into(),
            ring_bytes: RING_BYTES_MAX,
            retired: RetiredTrees::default(),
        }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(super) fn limit_ring(&mut self, bytes: u64) {
        self.ring_bytes = bytes.min(RING_BYTES_MAX);
    }

    /// The newest published revision.
    pub(super) fn last(&self) -> Revision {
        self.newest().last
    }

    /// Gives readers `tree` as the state at `last`. Without `liveness_changes` it covers no other revision.
    pub(super) fn publish(
        &mut self,
        last: Revision,
        tree: Tree,
        liveness_changes: Option<Vec<Record>>,
        edits: usize,
    ) {
        let replaced_bytes = tree.bytes.replaced;
        let newest = self.newest().clone();
        if last == newest.last {
            // The sweep has removed versions that nobody needs; nothing else has changed.
            let old = self.shared.current.load_full();
            let first = newest.first.max(self.shared.compacted().unwrap_or(newest.first));
            let liveness_changes = Arc::clone(&old.liveness_changes);
            drop(old);
            let number = newest.number;
            let published = PublishedTree { number, first, last, tree, liveness_changes };
            self.replace_newest(Arc::new(published));
        } else {
            let first = if liveness_changes.is_some() { newest.last.next() } else { last };
            let liveness_changes =
                liveness_changes.filter(|_| first < last).map(Arc::from).unwrap_or_default();
            let number = newest.number + 1;
            let published = PublishedTree { number, first, last, tree, liveness_changes };
            let published = Arc::new(published);
            while self.ring.len() >= self.shared.ring.len()
                || self.ring.front().is_some_and(|it| it.last.0 < last.0 - self.ring_revisions)
            {
                self.retire_oldest();
            }
            self.ring.push_back(WeakTree::of(&published));
            self.shared.cell(number).write().replace(Arc::clone(&published));
            self.shared.current.store(published);
        }
        while self.ring[0].replaced_bytes + self.ring_bytes < replaced_bytes {
            self.retire_oldest();
        }
        self.retired.free(FREED_PER_PUBLISH + FREED_PER_EDIT * edits);
    }

    /// Refuses views below `revision` from now on.
    pub(super) fn compact(&mut self, revision: Revision) {
        self.shared.compacted.store(revision.0, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        while self.ring.front().is_some_and(|oldest| oldest.last < revision) {
            self.retire_oldest();
        }
    }

    /// Nobody reads below this revision, now or later. `None`: everything may be read.
    pub(super) fn lowest_read(&mut self) -> Option<Revision> {
        let mut lowest = self.shared.compacted()?.min(self.shared.kept_from().skipping(-1));
        fence(Ordering::SeqCst);
        if let Some(first) = self.retired.lowest_read() {
            lowest = lowest.min(first);
        }
        for (i, tree) in self.ring.iter().enumerate() {
            if tree.first >= lowest {
                break;
            }
            let is_current = i + 1 == self.ring.len();
            if tree.published.strong_count() > 1 + usize::from(is_current) {
                lowest = tree.first;
            }
        }
        let registered = self.shared.with_registered(|revisions| revisions.keys().next().copied());
        if let Some(registered) = registered {
            lowest = lowest.min(registered);
        }
        fence(Ordering::SeqCst);
        Some(lowest)
    }

    fn newest(&self) -> &WeakTree {
        self.ring.back().expect("the current tree is always in the ring")
    }

    /// Puts `published` in the place of the current tree, whose number it has.
    fn replace_newest(&mut self, published: Arc<PublishedTree>) {
        self.ring.pop_back().expect("the current tree is always in the ring");
        self.ring.push_back(WeakTree::of(&published));
        drop(self.shared.current.swap(Arc::clone(&published)));
        let replaced = self.shared.cell(published.number).write().replace(published);
        self.retire(replaced);
    }

    fn retire_oldest(&mut self) {
        let oldest = self.ring.pop_front().expect("the caller has seen it");
        let published = self.shared.cell(oldest.number).write().take();
        self.retire(published);
    }

    fn retire(&mut self, published: Option<Arc<PublishedTree>>) {
        self.retired.push(published.expect("the cell holds what the writer's ring names"));
    }
}

impl WeakTree {
    fn of(published: &Arc<PublishedTree>) -> WeakTree {
        WeakTree {
            number: published.number,
            first: published.first,
            last: published.last,
            replaced_bytes: published.tree.bytes.replaced,
            published: Arc::downgrade(published),
        }
    }
}
