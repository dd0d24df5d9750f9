//! The ordered tree of keys: copy-on-write, with the number of live keys below every node.
//!
//! A clone costs one counted reference and does not change when the original is edited. The tree finds
//! keys and knows which are live; it does not compare revisions.

use std::ops::ControlFlow;

use triomphe::Arc;

use super::Forgotten;
use super::edit::{Addition, TreeBytes};
use super::inner::{Inner, Node, Removal};
use super::leaf::{Entry, Leaf, ScanStop, Split};
use super::rows::Row;
use super::versions::DroppedVersions;
use crate::record::{Record, Summary};
use crate::types::{KeyRange, RangeEnd, Revision};

/// A tree, or a snapshot of one.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    root: Arc<Inner>,
    /// The kind of its leaves.
    pub(super) is_packed: bool,
    pub(super) bytes: TreeBytes,
}

impl Tree {
    pub(super) fn new(is_packed: bool) -> Tree {
        let bytes = TreeBytes { packed: Leaf::empty(is_packed).packed_bytes(), replaced: 0 };
        Tree { root: Arc::new(Inner::empty(is_packed)), is_packed, bytes }
    }

    /// A tree of packed leaves, which are in ascending order.
    pub(super) fn packed(leaves: Vec<Split<Leaf>>, bytes: TreeBytes) -> Tree {
        Inner::above_all(leaves)
            .map_or_else(|| Tree::new(true), |root| Tree { root, is_packed: true, bytes })
    }

    pub(super) fn into_root(self) -> Node {
        Node::Inner(self.root)
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.root.find(key)
    }

    /// How many keys of `range` are live. Two descents.
    pub(super) fn count(&self, range: &KeyRange) -> u64 {
        if range.is_empty() {
            return 0;
        }
        let end = match &range.end {
            RangeEnd::Single => {
                return u64::from(self.find(&range.start).is_some_and(Entry::is_live));
            }
            RangeEnd::Before(end) => self.root.rank(end),
            RangeEnd::Unbounded => u64::from(self.root.live_count()),
        };
        end - if range.start.is_empty() { 0 } else { self.root.rank(&range.start) }
    }

    /// Visits the keys of `range` in ascending order, live or not. Returns the value with which `visit` stopped it.
    pub(super) fn scan<B>(
        &self,
        range: &KeyRange,
        mut visit: impl FnMut(Entry<'_>) -> ControlFlow<B>,
    ) -> Option<B> {
        if range.is_empty() {
            return None;
        }
        if let Some(key) = range.as_single() {
            return visit(self.find(key)?).break_value();
        }
        match self.root.scan(Some(&range.start), &range.end, &mut visit) {
            ControlFlow::Break(ScanStop::Visitor(value)) => Some(value),
            ControlFlow::Break(ScanStop::PastEnd) | ControlFlow::Continue(()) => None,
        }
    }

    /// Makes `record` the newest version of its key in a plain tree.
    pub(super) fn set(&mut self, record: &Record) {
        self.add(record.key(), Addition::Record(record));
    }

    /// The same in a packed tree. Returns the put that it supersedes.
    pub(super) fn add_packed(&mut self, change: &Summary<'_>) -> Option<Forgotten> {
        let mut buffer = Default::default();
        let mut superseded = None;
        let row = Row::of(change, &mut buffer);

        self.add(change.key, Addition::Row { row, superseded: &mut superseded });
        superseded
    }

    fn add(&mut self, key: &[u8], new: Addition<'_>) {
        if let Some(split) = Inner::add(&mut self.root, key, new, &mut self.bytes) {
            self.root = Arc::new(Inner::above(Arc::clone(&self.root), split));
        }
    }

    /// A sweep of a packed tree finds nothing below this revision.
    pub(super) fn garbage_from(&self) -> Revision {
        self.root.garbage_from()
    }

    /// Sweeps the packed leaf with the oldest garbage.
    pub(super) fn sweep(&mut self, lowest_read: Revision, dropped: &mut DroppedVersions) {
        self.shrink(Removal::Garbage { lowest_read, dropped });
    }

    /// Removes the slot of a key that is not live.
    pub(super) fn remove(&mut self, key: &[u8]) {
        self.shrink(Removal::Slot(key));
    }

    fn shrink(&mut self, removal: Removal<'_>) {
        Inner::remove(&mut self.root, removal, &mut self.bytes);
        if self.root.len() == 0 {
            self.root = Arc::new(Inner::empty(self.is_packed));
            self.bytes.add(Leaf::empty(self.is_packed).packed_bytes());
        }
        while let Some(only) = self.root.only_inner() {
            self.root = Arc::clone(only);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::PutFields;
    use crate::types::Version;

    const KEYS: usize = 6000;

    fn key(i: usize) -> Vec<u8> {
        format!("/registry/{}/{i:07}", ["pods", "nodes", "leases"][i % 3]).into_bytes()
    }

    /// A put has revision 2, and a deletion revision 4.
    fn insert(tree: &mut Tree, i: usize, live: bool) {
        let deletion = Record::tombstone(Version::first_of(Revision(4)), &key(i));
        let fields = PutFields { mod_revision: Revision(2), ..deletion.fields() };
        let record = if live { Record::stored(0, &[&key(i)], fields, 1) } else { deletion };
        if tree.is_packed {
            tree.add_packed(&Summary::of(&record));
        } else {
            tree.set(&record);
        }
    }

    /// A packed tree loses all deleted keys at once.
    fn remove(tree: &mut Tree, i: usize) {
        if !tree.is_packed {
            return tree.remove(&key(i));
        }
        while tree.garbage_from() < Revision::MAX {
            tree.sweep(Revision(4), &mut DroppedVersions::default());
        }
    }

    fn check(tree: &Tree) -> (usize, usize, usize) {
        tree.root.check(None, None).expect("the tree is sound")
    }

    fn shuffled(seed: u64) -> Vec<usize> {
        let mut order: Vec<usize> = (0..KEYS).collect();
        fastrand::Rng::with_seed(seed).shuffle(&mut order);
        order
    }

    #[test]
    fn a_tree_is_sound_in_whatever_order_it_grows_and_shrinks() {
        let orders = [(0..KEYS).collect(), (0..KEYS).rev().collect(), shuffled(1)];
        let cases = [(0, 2), (1, 0), (2, 1), (2, 2)].into_iter();
        for ((grow, shrink), is_packed) in cases.flat_map(|it| [(it, false), (it, true)]) {
            let mut tree = Tree::new(is_packed);
            for (done, &i) in orders[grow].iter().enumerate() {
                insert(&mut tree, i, is_packed || i % 2 == 0);
                if done % 1000 == 0 {
                    check(&tree);
                }
            }
            let (height, _, slots) = check(&tree);
            assert_eq!((height, slots), (2, KEYS));
            assert_eq!(tree.count(&KeyRange::all()), KEYS as u64 / if is_packed { 1 } else { 2 });
            let (full, order) = (tree.clone(), &orders[shrink]);
            for (done, &i) in order.iter().enumerate() {
                let is_live = is_packed || i % 2 == 0;
                assert_eq!(tree.find(&key(i)).map(Entry::is_live), Some(is_live));
                if is_live {
                    insert(&mut tree, i, false);
                }
                remove(&mut tree, i);
                if done % 1000 == 0 {
                    check(&tree);
                }
            }
            assert_eq!(check(&tree), (1, 1, 0));
            assert_eq!(tree.bytes.packed, Tree::new(is_packed).bytes.packed);
            // The snapshot has not moved.
            assert_eq!(check(&full).2, KEYS);
            insert(&mut tree, 3, true);
            assert_eq!(check(&tree).2, 1);
        }
    }

    #[test]
    fn nodes_merge_when_most_keys_are_removed() {
        for mut tree in [false, true].map(Tree::new) {
            let order = shuffled(2);
            for &i in &order {
                insert(&mut tree, i, true);
            }
            for &i in &order[KEYS / 20..] {
                insert(&mut tree, i, false);
                remove(&mut tree, i);
            }
            let (_, leaves, slots) = check(&tree);
            assert_eq!(slots, KEYS / 20);
            assert!(leaves <= slots / 10, "{slots} slots in {leaves} leaves");
        }
    }

    #[test]
    fn keys_in_ascending_order_fill_their_leaves() {
        for mut tree in [false, true].map(Tree::new) {
            let mut keys: Vec<usize> = (0..KEYS).collect();
            keys.sort_by_key(|&i| key(i));
            for i in keys {
                insert(&mut tree, i, true);
            }
            let (_, leaves, slots) = check(&tree);
            assert!(leaves <= slots / 59, "{slots} slots in {leaves} leaves");
        }
    }

    #[test]
    fn a_tree_of_three_levels_grows_and_shrinks() {
        const MANY: usize = 60_000;
        let mut tree = Tree::new(false);
        for i in (0..MANY).step_by(3).chain((1..MANY).step_by(3)).chain((2..MANY).step_by(3)) {
            insert(&mut tree, i, false);
        }
        let (height, _, slots) = check(&tree);
        assert_eq!((height, slots), (3, MANY));
        for i in (0..MANY).filter(|i| i % 1000 != 0) {
            tree.remove(&key(i));
        }
        let (height, _, slots) = check(&tree);
        assert_eq!((height, slots), (1, MANY / 1000));
    }

    #[test]
    fn a_wrong_count_is_noticed() {
        let mut tree = Tree::new(false);
        insert(&mut tree, 0, true);
        check(&tree);
        Inner::miscount(&mut tree.root);
        assert!(tree.root.check(None, None).is_err());
    }
}
