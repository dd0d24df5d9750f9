//! The nodes of a [`CowTree`](super::CowTree): leaves of entries, inner nodes of separators.
//!
//! ```text
//! inner  [ first: 2 ▸ ] [ first: 40 ▸ ] [ first: 71 ▸ ]     child i: keys from its first to the next
//! ```
//!
//! The `first` of a child is a lower bound of its keys, not always its lowest key. That of the leftmost
//! child is ignored: lower keys belong there, too. The tree itself handles the tail and the root.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::ControlFlow;

use triomphe::Arc;

use super::{Keyed, Shape};

/// Entries of a leaf: 64 pointers are 512 bytes. With twice as many a random removal copies twice as much;
/// with half as many a history takes one byte more for each entry.
pub(super) const ENTRIES_MAX: usize = 64;
/// Children of an inner node.
const CHILDREN_MAX: usize = 64;
/// A node with fewer entries merges with a neighbour if possible.
const ENTRIES_MIN: usize = 16;
/// The most entries after a merge: less than a full node, so that the next insertion does not split it.
const MERGED_MAX: usize = 48;
const _: () =
    assert!(ENTRIES_MIN < MERGED_MAX && MERGED_MAX < ENTRIES_MAX && MERGED_MAX < CHILDREN_MAX);

#[derive(Clone)]
pub(super) enum Node<V: Keyed> {
    Leaf(Arc<Leaf<V>>),
    Inner(Arc<Inner<V>>),
}

pub(super) struct Leaf<V> {
    /// Ascending.
    entries: Vec<V>,
}

#[derive(Clone)]
pub(super) struct Inner<V: Keyed> {
    /// Ascending by `first`.
    pub(super) children: Vec<Child<V>>,
}

#[derive(Clone)]
pub(super) struct Child<V: Keyed> {
    pub(super) first: V::Separator,
    pub(super) node: Node<V>,
}

/// Returns the leaf itself if nobody else holds it, or else a copy.
pub(super) fn into_leaf<V: Keyed>(leaf: Arc<Leaf<V>>) -> Leaf<V> {
    Arc::try_unwrap(leaf).unwrap_or_else(|shared| Leaf::clone(&shared))
}

impl<V: Keyed> Node<V> {
    /// Entries or children.
    pub(super) fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.len(),
            Node::Inner(inner) => inner.children.len(),
        }
    }

    /// A lower bound of the keys it holds now.
    pub(super) fn first(&self) -> V::Separator {
        match self {
            Node::Leaf(leaf) => leaf.first().expect("no node is empty").separator(),
            Node::Inner(inner) => inner.children[0].first.clone(),
        }
    }

    pub(super) fn last(&self) -> Option<&V> {
        match self {
            Node::Leaf(leaf) => leaf.last(),
            Node::Inner(inner) => inner.children.last()?.node.last(),
        }
    }

    pub(super) fn get(&self, key: &V::Key) -> Option<&V> {
        match self {
            Node::Leaf(leaf) => leaf.get(key),
            Node::Inner(inner) => inner.children[inner.child_of(key)].node.get(key),
        }
    }

    /// `from` is `None` if all keys of the node are above it.
    pub(super) fn scan(
        &self,
        from: Option<&V::Key>,
        visit: &mut dyn FnMut(&V) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let inner = match self {
            Node::Leaf(leaf) => return leaf.scan(from, visit),
            Node::Inner(inner) => inner,
        };
        let start = from.map_or(0, |from| inner.child_of(from));
        let mut bound = from;
        for child in &inner.children[start..] {
            child.node.scan(bound, visit)?;
            bound = None;
        }
        ControlFlow::Continue(())
    }

    /// Adds entries above all keys. Returns a new right neighbour if they do not all fit.
    pub(super) fn append(&mut self, entries: Leaf<V>) -> Option<Child<V>> {
        match self {
            Node::Leaf(leaf) => {
                let rest = Arc::make_mut(leaf).append(entries);
                let first = rest.first()?.separator();
                Some(Child { first, node: Node::Leaf(Arc::new(rest)) })
            }
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let last = inner.children.len() - 1;
                let split = inner.children[last].node.append(entries)?;
                inner.add_child(last + 1, split)
            }
        }
    }

    /// Adds an entry. Returns the one that it replaces, and a new right neighbour if the node was full.
    pub(super) fn insert(&mut self, entry: V, key: &V::Key) -> (Option<V>, Option<Child<V>>) {
        match self {
            Node::Leaf(leaf) => {
                let leaf = Arc::make_mut(leaf);
                if leaf.len() < ENTRIES_MAX || leaf.get(key).is_some() {
                    return (leaf.insert(entry, key), None);
                }
                let mut right = leaf.split(key);
                let half = match right.first() {
                    Some(first) if first.compare(key) == Ordering::Greater => leaf,
                    _ => &mut right,
                };
                half.insert(entry, key);
                let first = right.first().expect("it was split off or takes the entry").separator();
                (None, Some(Child { first, node: Node::Leaf(Arc::new(right)) }))
            }
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let at = inner.child_of(key);
                let (replaced, split) = inner.children[at].node.insert(entry, key);
                (replaced, split.and_then(|split| inner.add_child(at + 1, split)))
            }
        }
    }

    /// Removes an entry. The node may have too few entries afterwards; its parent then merges it.
    pub(super) fn remove(&mut self, key: &V::Key) -> Option<V> {
        match self {
            Node::Leaf(leaf) => {
                leaf.get(key)?;
                Arc::make_mut(leaf).remove(key)
            }
            Node::Inner(inner) => {
                // This copies the path even if the key is absent. Only rows can be absent, and tables are small.
                let inner = Arc::make_mut(inner);
                let at = inner.child_of(key);
                let removed = inner.children[at].node.remove(key)?;
                inner.merge_small_child(at);
                Some(removed)
            }
        }
    }

    /// See [`CowTree::free`](super::CowTree::free). Returns whether the caller can drop the node.
    pub(super) fn free(&mut self, leaves: &mut usize) -> bool {
        let Node::Inner(inner) = self else {
            let has_budget = *leaves > 0;
            *leaves -= usize::from(has_budget);
            return has_budget;
        };
        // Of a shared node only a reference is dropped.
        let Some(inner) = Arc::get_mut(inner) else { return true };
        while inner.children.last_mut().is_some_and(|child| child.node.free(leaves)) {
            inner.children.pop();
        }
        inner.children.is_empty()
    }

    pub(super) fn measure(&self, shape: &mut Shape) {
        match self {
            Node::Leaf(leaf) => {
                shape.leaves += 1;
                shape.node_bytes += leaf.bytes();
            }
            Node::Inner(inner) => {
                shape.inners += 1;
                shape.node_bytes += size_of::<Inner<V>>()
                    + size_of::<usize>()
                    + inner.children.capacity() * size_of::<Child<V>>();
                for child in &inner.children {
                    child.node.measure(shape);
                }
            }
        }
    }

    /// Adds everything of the right neighbour.
    fn absorb(&mut self, right: Child<V>) {
        match (self, right.node) {
            (Node::Leaf(left), Node::Leaf(node)) => {
                let rest = Arc::make_mut(left).append(into_leaf(node));
                assert!(rest.len() == 0, "merged leaves overflow by {}", rest.len());
            }
            (Node::Inner(left), Node::Inner(node)) => {
                let mut children =
                    Arc::try_unwrap(node).unwrap_or_else(|shared| Inner::clone(&shared)).children;
                // The bound of a leftmost child may be wrong, and it is no longer leftmost.
                children[0].first = right.first;
                Arc::make_mut(left).children.append(&mut children);
            }
            _ => unreachable!("all leaves are at the same depth"),
        }
    }
}

impl<V: Keyed> Clone for Leaf<V> {
    fn clone(&self) -> Leaf<V> {
        let touched = self.entries.iter().fold(0, |sum, entry| sum ^ entry.touch());
        std::hint::black_box(touched);
        Leaf { entries: self.entries.clone() }
    }
}

impl<V: Keyed> Inner<V> {
    /// Where a key belongs.
    fn child_of(&self, key: &V::Key) -> usize {
        self.children[1..].partition_point(|child| child.first.borrow() <= key)
    }

    /// Adds a child. Returns a new right neighbour if the node was full.
    fn add_child(&mut self, at: usize, child: Child<V>) -> Option<Child<V>> {
        if self.children.len() < CHILDREN_MAX {
            self.children.insert(at, child);
            return None;
        }
        let right = if at == self.children.len() {
            vec![child]
        } else {
            let mut right = self.children.split_off(CHILDREN_MAX / 2);
            match at.checked_sub(CHILDREN_MAX / 2) {
                Some(at) => right.insert(at, child),
                None => self.children.insert(at, child),
            }
            right
        };
        let first = right[0].first.clone();
        Some(Child { first, node: Node::Inner(Arc::new(Inner { children: right })) })
    }

    /// After a removal from child `at`: drops it if it is empty, and merges it if it has few entries.
    fn merge_small_child(&mut self, at: usize) {
        let len = self.children[at].node.len();
        if len == 0 {
            self.children.remove(at);
        } else if len < ENTRIES_MIN {
            let left_of_pair = [at.checked_sub(1), Some(at)].into_iter().flatten().find(|&left| {
                self.children.get(left + 1).is_some_and(|right| {
                    self.children[left].node.len() + right.node.len() <= MERGED_MAX
                })
            });
            if let Some(left) = left_of_pair {
                let right = self.children.remove(left + 1);
                self.children[left].node.absorb(right);
            }
        }
    }
}

impl<V: Keyed> Leaf<V> {
    pub(super) fn new(entries: Vec<V>) -> Leaf<V> {
        Leaf { entries }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn first(&self) -> Option<&V> {
        self.entries.first()
    }

    pub(super) fn last(&self) -> Option<&V> {
        self.entries.last()
    }

    /// The index of the entry, or where it would be inserted. Searches around a guess in growing steps, then
    /// by halving.
    fn find(&self, key: &V::Key) -> Result<usize, usize> {
        let (Some(first), Some(last)) = (self.first(), self.last()) else { return Err(0) };
        let (mut low, mut high, mut step) = (0, self.len(), 1);
        let mut at = V::guess(key, first, last, self.len());
        while low < high {
            if !(low..high).contains(&at) {
                at = low + (high - low) / 2;
            }
            match self.entries[at].compare(key) {
                Ordering::Equal => return Ok(at),
                Ordering::Less => {
                    low = at + 1;
                    at += step;
                }
                Ordering::Greater => {
                    high = at;
                    at = at.saturating_sub(step);
                }
            }
            step *= 2;
        }
        Err(low)
    }

    pub(super) fn get(&self, key: &V::Key) -> Option<&V> {
        self.find(key).ok().map(|at| &self.entries[at])
    }

    pub(super) fn scan(
        &self,
        from: Option<&V::Key>,
        visit: &mut dyn FnMut(&V) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let start = from.map_or(0, |from| self.find(from).unwrap_or_else(|at| at));
        self.entries[start..].iter().try_for_each(visit)
    }

    pub(super) fn push(&mut self, entry: V) {
        self.entries.push(entry);
    }

    pub(super) fn extend_from(&mut self, other: &Leaf<V>) {
        self.entries.extend_from_slice(&other.entries);
    }

    pub(super) fn insert(&mut self, entry: V, key: &V::Key) -> Option<V> {
        match self.find(key) {
            Ok(at) => Some(std::mem::replace(&mut self.entries[at], entry)),
            Err(at) => {
                if self.len() == self.entries.capacity() {
                    // Doubling could allocate more than a leaf may hold.
                    self.entries.reserve_exact(self.len().max(4).min(ENTRIES_MAX - self.len()));
                }
                self.entries.insert(at, entry);
                None
            }
        }
    }

    pub(super) fn remove(&mut self, key: &V::Key) -> Option<V> {
        let at = self.find(key).ok()?;
        let removed = self.entries.remove(at);
        if self.entries.len() < self.entries.capacity() / 2 {
            self.entries.shrink_to_fit();
        }
        Some(removed)
    }

    /// Adds entries above all keys. Returns those that do not fit.
    fn append(&mut self, mut entries: Leaf<V>) -> Leaf<V> {
        let fitting = entries.len().min(ENTRIES_MAX - self.len());
        // Exactly, because most leaves become full and then need no spare space.
        self.entries.reserve_exact(fitting);
        self.entries.extend(entries.entries.drain(..fitting));
        entries
    }

    /// Splits a full leaf to make space for `key`: in the middle, or at the end if the key comes last.
    fn split(&mut self, key: &V::Key) -> Leaf<V> {
        let at = match self.find(key) {
            Err(at) if at == self.len() => at,
            _ => self.len() / 2,
        };
        Leaf::new(self.entries.split_off(at))
    }

    /// Of the node with its reference count and entries.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Leaf<V>>() + size_of::<usize>() + self.entries.capacity() * size_of::<V>()
    }
}
