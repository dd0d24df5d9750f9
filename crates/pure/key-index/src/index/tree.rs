//! The ordered tree of keys: copy-on-write, with the number of live keys below every node.
//!
//! A clone costs one counted reference and does not change when the original is edited. The tree finds
//! keys and knows which are live; it does not compare revisions.

use std::ops::ControlFlow;

use triomphe::Arc;

use super::entry::Entry;
use super::inner::{Inner, Node};
use super::leaf::{Leaf, ScanStop, Split};
use crate::record::Record;
use crate::types::{KeyRange, RangeEnd};

/// A tree, or a snapshot of one.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    root: Arc<Inner>,
    /// The kind of its leaves.
    is_packed: bool,
}

impl Tree {
    pub(super) fn new(is_packed: bool) -> Tree {
        Tree { root: Arc::new(Inner::empty(is_packed)), is_packed }
    }

    /// A tree of packed leaves, which are in ascending order.
    pub(super) fn packed(leaves: Vec<Split<Leaf>>) -> Tree {
        Inner::above_all(leaves)
            .map_or_else(|| Tree::new(true), |root| Tree { root, is_packed: true })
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

    /// Makes `record` the newest version of its key, which may be new.
    pub(super) fn set(&mut self, record: Record) {
        if let Some(split) = Inner::set(&mut self.root, record) {
            self.root = Arc::new(Inner::above(Arc::clone(&self.root), split));
        }
    }

    /// Drops the slots that are not needed any more, in the leaf of `key`.
    pub(super) fn pack(&mut self, key: &[u8]) {
        Inner::pack(&mut self.root, key);
    }

    /// Removes the slot of a key that is not live.
    pub(super) fn remove(&mut self, key: &[u8]) {
        Inner::remove(&mut self.root, key);
        if self.root.len() == 0 {
            *self = Tree::new(self.is_packed);
        }
        while let Some(only) = self.root.only_inner() {
            self.root = Arc::clone(only);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Version;

    const KEYS: usize = 6000;

    fn key(i: usize) -> Vec<u8> {
        format!("/registry/{}/{i:07}", ["pods", "nodes", "leases"][i % 3]).into_bytes()
    }

    fn insert(tree: &mut Tree, i: usize, live: bool) {
        let deletion = Record::tombstone(Version::default(), &key(i));
        tree.set(if live { Record::stored(0, &key(i), deletion.fields(), 1) } else { deletion });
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
                insert(&mut tree, i, i % 2 == 0);
                if done % 1000 == 0 {
                    check(&tree);
                }
            }
            let (height, _, slots) = check(&tree);
            assert_eq!((height, slots), (2, KEYS));
            assert_eq!(tree.count(&KeyRange::all()), KEYS as u64 / 2);
            let (full, order) = (tree.clone(), &orders[shrink]);
            for (done, &i) in order.iter().enumerate() {
                assert_eq!(tree.find(&key(i)).map(Entry::is_live), Some(i % 2 == 0));
                if i % 2 == 0 {
                    insert(&mut tree, i, false);
                }
                tree.remove(&key(i));
                if done % 1000 == 0 {
                    check(&tree);
                }
            }
            assert_eq!(check(&tree), (1, 1, 0));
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
                insert(&mut tree, i, false);
            }
            for &i in &order[KEYS / 20..] {
                tree.remove(&key(i));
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
