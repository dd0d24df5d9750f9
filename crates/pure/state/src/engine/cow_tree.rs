//! A persistent B+tree: a clone is an immutable view and costs two reference counts.
//!
//! The memory engine stores the history and each table in one. A clone and the original share all nodes.
//! A write copies the nodes on its path that are shared, and edits the others in place: a turn of 256
//! writes copies a node once, not 256 times.
//!
//! ```text
//! CowTree ── root ─▶ inner ─▶ leaf [2 3 5] [8 9 12]     64 entries a leaf, packed by appending
//!         └─ tail ─────────────────────────────▶ [13 14] newest entries, up to 16
//! ```
//!
//! *Appending* is fast, for the history: a key above all others goes to the tail, and a full tail moves into
//! the last leaf as a whole. If every turn is published, this copies about 15 entries a turn (8 of the
//! tail, the rest a sixteenth of the path), where a tree without a tail copies 60. Leaves are full
//! afterwards, because one that overflows at its end splits off only the new keys.
//!
//! *Removing* drops empty nodes, and merges a node below a quarter with a neighbour if both fit into three
//! quarters of a node.
//!
//! ```
//! use bytes::Bytes;
//! use state::engine::cow_tree::{CowTree, Row};
//!
//! let row = |key: &'static str| Row { key: key.into(), value: Bytes::new() };
//! let mut rows = CowTree::new();
//! rows.insert(row("a"));
//! let view = rows.clone();
//! rows.insert(row("b"));
//! rows.remove(b"a");
//! assert!(view.get(b"a").is_some() && view.get(b"b").is_none());
//! assert!(rows.get(b"a").is_none() && rows.get(b"b").is_some());
//! ```
//!
//! What it does not do: it does not publish clones (the engine does) and does not count keys in a range
//! (the key index does).
//!
//! # Freeing memory
//! The last holder of a node frees it. A writer without old clones frees at most the nodes that the current
//! turn replaced; a reader that drops an old clone frees everything that was replaced since. Dropping the
//! last clone frees the whole tree: [`CowTree::free`] does that in steps.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;
use triomphe::Arc;

use crate::mvcc::record::Record;
use crate::types::{Revision, Version};
use node::{Child, ENTRIES_MAX, Inner, Leaf, Node};

mod node;
#[cfg(test)]
mod tests;

/// Entries of a tail. A published turn copies half of them on average; a smaller tail moves into the
/// tree more often, which copies a path.
const TAIL_MAX: usize = 16;
const _: () = assert!(TAIL_MAX <= ENTRIES_MAX, "a moved tail makes at most one new leaf");

/// An entry that contains its own key, so that the tree stores it once. Clones are cheap.
pub trait Keyed: Clone {
    /// The type of a key in a search.
    type Key: Ord + ?Sized;
    /// The type of a key in inner nodes.
    type Separator: Clone + Borrow<Self::Key>;

    /// How this entry's key compares with `key`.
    fn compare(&self, key: &Self::Key) -> Ordering;

    /// A copy of this entry's key.
    fn separator(&self) -> Self::Separator;

    /// The index at which a search for `key` among `len` entries from `first` to `last` begins.
    ///
    /// Reading a key may be a cache miss; a good guess avoids most of them.
    fn guess(_key: &Self::Key, _first: &Self, _last: &Self, len: usize) -> usize {
        len / 2
    }

    /// Reads from the memory whose reference count a clone increases.
    ///
    /// Copying a leaf increases the count of each entry, one cache miss after the other; plain reads before
    /// that overlap.
    fn touch(&self) -> u64 {
        0
    }
}

impl Keyed for Record {
    type Key = Version;
    type Separator = Version;

    fn compare(&self, key: &Version) -> Ordering {
        self.version().cmp(key)
    }

    fn separator(&self) -> Version {
        self.version()
    }

    fn guess(key: &Version, first: &Record, last: &Record, len: usize) -> usize {
        guess_by_revision(key.main, first.revision(), last.revision(), len)
    }

    fn touch(&self) -> u64 {
        self.version().main.0.cast_unsigned()
    }
}

/// Where `key` is among `len` entries if their revisions are evenly spread, which they are in most
/// leaves, whatever share of them was forgotten.
pub fn guess_by_revision(key: Revision, first: Revision, last: Revision, len: usize) -> usize {
    let (width, from_first) =
        (last.0.abs_diff(first.0), key.clamp(first, last).0.abs_diff(first.0));
    let guess = u128::from(from_first) * (len as u128 - 1) / u128::from(width.max(1));
    usize::try_from(guess).expect("below len")
}

/// A row of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: Bytes,
    pub value: Bytes,
}

impl Keyed for Row {
    type Key = [u8];
    type Separator = Bytes;

    fn compare(&self, key: &[u8]) -> Ordering {
        self.key[..].cmp(key)
    }

    fn separator(&self) -> Bytes {
        self.key.clone()
    }
}

/// An ordered set of entries; see the module.
#[derive(Clone)]
pub struct CowTree<V: Keyed> {
    root: Option<Node<V>>,
    /// Every key in it is above every key in `root`.
    tail: Arc<Leaf<V>>,
    len: usize,
}

/// The nodes of a tree, for tests and measurements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shape {
    /// Leaves, without the tail.
    pub leaves: usize,
    /// Nodes above them.
    pub inners: usize,
    /// Bytes of the nodes with their entries and separators, without the memory that entries refer to.
    pub node_bytes: usize,
}

impl<V: Keyed> Default for CowTree<V> {
    fn default() -> CowTree<V> {
        CowTree::new()
    }
}

impl<V: Keyed> CowTree<V> {
    /// A tree without entries.
    pub fn new() -> CowTree<V> {
        CowTree { root: None, tail: Arc::new(Leaf::new(Vec::new())), len: 0 }
    }

    /// Entries in the tree.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entry with this key.
    pub fn get(&self, key: &V::Key) -> Option<&V> {
        if self.tail_covers(key) {
            return self.tail.get(key);
        }
        self.root.as_ref()?.get(key)
    }

    /// The entry with the highest key.
    pub fn last(&self) -> Option<&V> {
        self.tail.last().or_else(|| self.root.as_ref()?.last())
    }

    /// Visits the entries whose keys are not below `from`, in ascending order, until told to stop.
    pub fn scan(
        &self,
        from: &V::Key,
        visit: &mut dyn FnMut(&V) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if !self.tail_covers(from)
            && let Some(root) = &self.root
        {
            root.scan(Some(from), visit)?;
        }
        self.tail.scan(Some(from), visit)
    }

    /// Adds an entry. Returns the one that had its key.
    pub fn insert(&mut self, entry: V) -> Option<V> {
        let separator = entry.separator();
        let key = separator.borrow();
        let replaced = if self.last().is_none_or(|last| last.compare(key) == Ordering::Less) {
            self.append(entry);
            None
        } else if self.tail_covers(key) {
            self.insert_into_tail(entry, key)
        } else {
            self.insert_into_root(entry, key)
        };
        self.len += usize::from(replaced.is_none());
        replaced
    }

    /// Removes the entry with this key.
    pub fn remove(&mut self, key: &V::Key) -> Option<V> {
        let removed = if self.tail_covers(key) {
            Arc::make_mut(&mut self.tail).remove(key)
        } else {
            self.remove_from_root(key)
        }?;
        self.len -= 1;
        Some(removed)
    }

    /// Visits all nodes.
    pub fn shape(&self) -> Shape {
        let mut shape = Shape { node_bytes: self.tail.bytes(), ..Shape::default() };
        if let Some(root) = &self.root {
            root.measure(&mut shape);
        }
        shape
    }

    /// Frees no more than `leaves` leaves, for a tree that is no longer needed and too large to be freed at
    /// once. Returns whether nothing is left. Nodes that others hold are left to them.
    pub fn free(&mut self, mut leaves: usize) -> bool {
        if self.root.as_mut().is_none_or(|root| root.free(&mut leaves)) {
            *self = CowTree::new();
        }
        self.root.is_none()
    }

    fn tail_covers(&self, key: &V::Key) -> bool {
        self.tail.first().is_some_and(|first| first.compare(key) != Ordering::Greater)
    }

    fn append(&mut self, entry: V) {
        if self.tail.len() == TAIL_MAX {
            self.move_tail();
        }
        match Arc::get_mut(&mut self.tail) {
            Some(tail) => tail.push(entry),
            // Not `make_mut`: its copy would have no space for the push.
            None => {
                let mut tail = Leaf::new(Vec::with_capacity(TAIL_MAX));
                tail.extend_from(&self.tail);
                tail.push(entry);
                self.tail = Arc::new(tail);
            }
        }
    }

    /// Moves the tail into the tree, as its last entries.
    fn move_tail(&mut self) {
        let tail = std::mem::replace(&mut self.tail, Arc::new(Leaf::new(Vec::new())));
        let entries = node::into_leaf(tail);
        if entries.len() == 0 {
            return;
        }
        let split = match &mut self.root {
            Some(root) => root.append(entries),
            None => {
                self.root = Some(Node::Leaf(Arc::new(entries)));
                None
            }
        };
        self.grow(split);
    }

    fn insert_into_tail(&mut self, entry: V, key: &V::Key) -> Option<V> {
        if self.tail.get(key).is_none() && self.tail.len() == TAIL_MAX {
            self.move_tail();
            return self.insert_into_root(entry, key);
        }
        Arc::make_mut(&mut self.tail).insert(entry, key)
    }

    fn insert_into_root(&mut self, entry: V, key: &V::Key) -> Option<V> {
        let Some(root) = &mut self.root else {
            self.root = Some(Node::Leaf(Arc::new(Leaf::new(vec![entry]))));
            return None;
        };
        let (replaced, split) = root.insert(entry, key);
        self.grow(split);
        replaced
    }

    /// Puts a new root above the old one and the node it split off.
    fn grow(&mut self, split: Option<Child<V>>) {
        let Some(split) = split else { return };
        let root = self.root.take().expect("a node that splits was the root");
        let old = Child { first: root.first(), node: root };
        self.root = Some(Node::Inner(Arc::new(Inner { children: vec![old, split] })));
    }

    fn remove_from_root(&mut self, key: &V::Key) -> Option<V> {
        let root = self.root.as_mut()?;
        let removed = root.remove(key)?;
        if root.len() == 0 {
            self.root = None;
        }
        // A root with a single child is useless.
        while let Some(Node::Inner(inner)) = &self.root
            && let [only] = &inner.children[..]
        {
            let node = only.node.clone();
            self.root = Some(node);
        }
        Some(removed)
    }
}
