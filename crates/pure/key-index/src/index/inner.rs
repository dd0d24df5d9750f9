//! The upper nodes of the tree: children, the keys between them, and the live keys below each.
//!
//! ```text
//!            separators      "g"       "p"
//! children              leaf     leaf      leaf
//! live keys              41       38        60
//! ```
//!
//! A change copies a published node once (`make_mut`), then edits the copy. Copying
//! counts a reference for every child, which is most of its cost; the separators change rarely and
//! stay shared.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use arrayvec::ArrayVec;
use triomphe::{Arc, ThinArc};

use super::edit::{Addition, TreeBytes};
use super::heads::{self, common_prefix, head};
use super::leaf::{Entry, Leaf, ScanStop, Separator, Split};
use super::versions::DroppedVersions;
use crate::types::{RangeEnd, Revision};

/// The capacity of a node: one more than it keeps, so that it splits after the insertion.
/// Each change of a packed key copies a node of each level, so wider nodes slow it down.
const CAPACITY: usize = 24;
const CHILDREN_MAX: usize = CAPACITY - 1;
const CHILDREN_MIN: usize = 6;
const CHILDREN_MERGED: usize = 18;

/// An upper node. It has at least one child.
#[derive(Clone, Debug)]
pub(super) struct Inner {
    counts: ArrayVec<u32, CAPACITY>,
    children: Children,
    separators: Separators,
    /// At most the lowest [`Leaf::garbage_from`] below it.
    garbage_from: Revision,
}

#[derive(Clone, Debug)]
enum Children {
    Leaves(ArrayVec<Leaf, CAPACITY>),
    Inners(ArrayVec<Arc<Inner>, CAPACITY>),
}

impl Children {
    /// The first child with the oldest garbage, and the revision of that.
    fn oldest_garbage(&self) -> Option<(usize, Revision)> {
        let revisions: ArrayVec<Revision, CAPACITY> = match self {
            Children::Leaves(children) => children.iter().map(Leaf::garbage_from).collect(),
            Children::Inners(children) => children.iter().map(|it| it.garbage_from).collect(),
        };
        revisions.into_iter().enumerate().min_by_key(|(_, revision)| *revision)
    }

    fn garbage_from(&self) -> Revision {
        self.oldest_garbage().map_or(Revision::MAX, |(_, revision)| revision)
    }
}

/// What a removal takes from the tree.
pub(super) enum Removal<'a> {
    /// The slot of a key that is not live.
    Slot(&'a [u8]),
    /// The versions that no reader at `lowest_read` or above sees, in the leaf with the oldest.
    Garbage { lowest_read: Revision, dropped: &'a mut DroppedVersions },
}

/// The keys between children: child `i` holds keys from `keys[i - 1]` on and below `keys[i]`.
///
/// In one allocation, because a search reads them at each level: the words of the prefix that all have
/// in common, then their heads. The keys themselves are rarely read.
type Separators = ThinArc<SeparatorsHead, u64>;

#[derive(Debug)]
struct SeparatorsHead {
    skip: usize,
    keys: Vec<Separator>,
}

fn to_separators(keys: Vec<Separator>) -> Separators {
    let ends = keys.first().zip(keys.last());
    let skip = ends.map_or(0, |(first, last)| common_prefix(&first.slice, &last.slice));
    let heads = keys.iter().map(|key| head(&key.slice, skip));
    let words: Vec<u64> = match keys.first() {
        Some(first) => heads::prefix_words(&first.slice, skip).chain(heads).collect(),
        None => Vec::new(),
    };
    ThinArc::from_header_and_slice(SeparatorsHead { skip, keys }, &words)
}

impl Inner {
    fn new(counts: ArrayVec<u32, CAPACITY>, children: Children, keys: Vec<Separator>) -> Inner {
        let garbage_from = children.garbage_from();
        Inner { counts, children, separators: to_separators(keys), garbage_from }
    }

    pub(super) fn empty(is_packed: bool) -> Inner {
        let children = Children::Leaves([Leaf::empty(is_packed)].into_iter().collect());
        Inner::new([0].into_iter().collect(), children, Vec::new())
    }

    /// A root above two nodes.
    pub(super) fn above(left: Arc<Inner>, split: Split<Arc<Inner>>) -> Inner {
        let counts = [left.live_count(), split.right.live_count()].into_iter().collect();
        let children = Children::Inners([left, split.right].into_iter().collect());
        Inner::new(counts, children, vec![split.separator])
    }

    /// The root above leaves in ascending order, unless there are none.
    pub(super) fn above_all(leaves: Vec<Split<Leaf>>) -> Option<Arc<Inner>> {
        let mut level = Inner::parents(leaves, Leaf::live_count, Children::Leaves);
        while level.len() > 1 {
            level = Inner::parents(level, |inner| inner.live_count(), Children::Inners);
        }
        level.pop().map(|root| root.right)
    }

    fn parents<N>(
        nodes: Vec<Split<N>>,
        live_count: fn(&N) -> u32,
        to_children: fn(ArrayVec<N, CAPACITY>) -> Children,
    ) -> Vec<Split<Arc<Inner>>> {
        let (mut nodes, mut parents) = (nodes.into_iter(), Vec::new());
        while nodes.len() > 0 {
            let group = nodes.by_ref().take(CHILDREN_MERGED).map(|it| (it.separator, it.right));
            let (mut keys, children): (Vec<_>, ArrayVec<_, CAPACITY>) = group.unzip();
            let (separator, counts) = (keys.remove(0), children.iter().map(live_count).collect());
            let right = Arc::new(Inner::new(counts, to_children(children), keys));
            parents.push(Split { separator, right, append: false });
        }
        parents
    }

    /// Copies the node if it is shared.
    fn make_mut<'a>(this: &'a mut Arc<Inner>, bytes: &mut TreeBytes) -> &'a mut Inner {
        if !this.is_unique() {
            this.read_ahead();
        }
        bytes.edit(this)
    }

    /// To count a reference waits for one cache miss after the other. Plain reads before that overlap.
    fn read_ahead(&self) {
        std::hint::black_box::<usize>(match &self.children {
            Children::Leaves(children) => children.iter().map(Leaf::holders).sum(),
            Children::Inners(children) => children.iter().map(Arc::count).sum(),
        });
    }

    pub(super) fn live_count(&self) -> u32 {
        self.counts.iter().sum()
    }

    pub(super) fn garbage_from(&self) -> Revision {
        self.garbage_from
    }

    fn child(&self, key: &[u8]) -> usize {
        let SeparatorsHead { skip, keys } = &self.separators.header.header;
        let (prefix, heads) = self.separators.slice.split_at(skip.div_ceil(8));
        match heads::compare_prefix(key, prefix, *skip) {
            Ordering::Less => 0,
            Ordering::Greater => keys.len(),
            Ordering::Equal => {
                let at = |i: usize| &keys[i].slice;
                match heads::search_behind_prefix(heads, *skip, key, at) {
                    Ok(i) => i + 1,
                    Err(i) => i,
                }
            }
        }
    }

    fn separator_keys(&self) -> &[Separator] {
        &self.separators.header.header.keys
    }

    /// The only child, if it is an upper node: it can replace this one as the root.
    pub(super) fn only_inner(&self) -> Option<&Arc<Inner>> {
        match &self.children {
            Children::Inners(children) if children.len() == 1 => children.first(),
            _ => None,
        }
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<Entry<'_>> {
        let mut inner = self;
        loop {
            let i = inner.child(key);
            match &inner.children {
                Children::Inners(children) => inner = &children[i],
                Children::Leaves(children) => {
                    return children[i].find(key).ok().map(|at| children[i].entry(at));
                }
            }
        }
    }

    /// How many live keys are below `key`.
    pub(super) fn rank(&self, key: &[u8]) -> u64 {
        let (mut inner, mut rank) = (self, 0u64);
        loop {
            let i = inner.child(key);
            rank += u64::from(inner.counts[..i].iter().sum::<u32>());
            match &inner.children {
                Children::Inners(children) => inner = &children[i],
                Children::Leaves(children) => return rank + u64::from(children[i].rank(key)),
            }
        }
    }

    /// Visits keys in ascending order from `from` on until `end`.
    pub(super) fn scan<B>(
        &self,
        from: Option<&[u8]>,
        end: &RangeEnd,
        visit: &mut impl FnMut(Entry<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<ScanStop<B>> {
        let first = from.map_or(0, |key| self.child(key));
        for i in first..self.len() {
            let from = if i == first { from } else { None };
            match &self.children {
                Children::Inners(children) => children[i].scan(from, end, visit)?,
                Children::Leaves(children) => children[i].scan(from, end, visit)?,
            }
        }
        ControlFlow::Continue(())
    }

    /// Adds the newest version of a key, which may be new.
    pub(super) fn add(
        this: &mut Arc<Inner>,
        key: &[u8],
        new: Addition<'_>,
        bytes: &mut TreeBytes,
    ) -> Option<Split<Arc<Inner>>> {
        let inner = Inner::make_mut(this, bytes);
        let i = inner.child(key);
        let (separator, mut append) = match &mut inner.children {
            Children::Leaves(children) => {
                let split = children[i].add(new, bytes);
                inner.garbage_from = inner.garbage_from.min(children[i].garbage_from());
                inner.counts[i] = children[i].live_count();
                let split = split?;
                inner.counts.insert(i + 1, split.right.live_count());
                children.insert(i + 1, split.right);
                (split.separator, split.append)
            }
            Children::Inners(children) => {
                let split = Inner::add(&mut children[i], key, new, bytes);
                inner.garbage_from = inner.garbage_from.min(children[i].garbage_from);
                inner.counts[i] = children[i].live_count();
                let split = split?;
                inner.counts.insert(i + 1, split.right.live_count());
                children.insert(i + 1, split.right);
                (split.separator, split.append)
            }
        };
        // The new child may have the new garbage.
        inner.garbage_from = inner.children.garbage_from();
        let mut keys = inner.separator_keys().to_vec();
        keys.insert(i, separator);
        inner.separators = to_separators(keys);
        if inner.len() <= CHILDREN_MAX {
            return None;
        }
        append &= i + 2 == inner.len();
        // Ascending keys leave full nodes behind; otherwise both halves get space.
        let (separator, right) = inner.split_off(if append { CHILDREN_MAX } else { CAPACITY / 2 });
        Some(Split { separator, right: Arc::new(right), append })
    }

    /// If it removes the last key, `this` has no children afterwards, and the caller removes it.
    pub(super) fn remove(this: &mut Arc<Inner>, removal: Removal<'_>, bytes: &mut TreeBytes) {
        let inner = Inner::make_mut(this, bytes);
        let is_sweep = matches!(removal, Removal::Garbage { .. });
        let i = match removal {
            Removal::Slot(key) => inner.child(key),
            Removal::Garbage { .. } => inner.children.oldest_garbage().expect("it has a child").0,
        };

        let emptied = match &mut inner.children {
            Children::Leaves(children) => {
                match removal {
                    Removal::Slot(key) => children[i].remove(key, bytes),
                    Removal::Garbage { lowest_read, dropped } => {
                        children[i].sweep(lowest_read, dropped, bytes);
                    }
                }
                children[i].len() == 0
            }
            Children::Inners(children) => {
                Inner::remove(&mut children[i], removal, bytes);
                children[i].len() == 0
            }
        };

        if emptied {
            if let Children::Leaves(children) = &inner.children {
                bytes.remove(children[i].packed_bytes(), false);
            }
            inner.remove_child(i, i.saturating_sub(1));
        } else if i + 1 < inner.len() && inner.merges(i) {
            inner.merge(i, bytes);
        } else if i > 0 && inner.merges(i - 1) {
            inner.merge(i - 1, bytes);
        }
        if is_sweep {
            inner.garbage_from = inner.children.garbage_from();
        }
    }

    /// How many children there are.
    pub(super) fn len(&self) -> usize {
        self.counts.len()
    }

    fn remove_child(&mut self, child: usize, separator: usize) {
        self.counts.remove(child);
        match &mut self.children {
            Children::Leaves(children) => drop(children.remove(child)),
            Children::Inners(children) => drop(children.remove(child)),
        }
        if !self.separator_keys().is_empty() {
            let mut keys = self.separator_keys().to_vec();
            keys.remove(separator);
            self.separators = to_separators(keys);
        }
    }

    fn merges(&self, left: usize) -> bool {
        match &self.children {
            Children::Leaves(children) => children[left].merges_with(&children[left + 1]),
            Children::Inners(children) => {
                let (left, right) = (children[left].len(), children[left + 1].len());
                left.min(right) < CHILDREN_MIN && left + right <= CHILDREN_MERGED
            }
        }
    }

    fn merge(&mut self, left: usize, bytes: &mut TreeBytes) {
        let between = self.separator_keys()[left].clone();
        match &mut self.children {
            Children::Leaves(children) => {
                let right = children[left + 1].clone();
                children[left].merge(&right, bytes);
            }
            Children::Inners(children) => {
                let right = Arc::clone(&children[left + 1]);
                bytes.edit(&mut children[left]).append(between, &right);
            }
        }
        self.counts[left] += self.counts[left + 1];
        self.remove_child(left + 1, left);
    }

    /// Takes over the children of the right neighbour, which is of the same height.
    fn append(&mut self, between: Separator, right: &Inner) {
        match (&mut self.children, &right.children) {
            (Children::Leaves(mine), Children::Leaves(theirs)) => {
                mine.extend(theirs.iter().cloned())
            }
            (Children::Inners(mine), Children::Inners(theirs)) => {
                mine.extend(theirs.iter().cloned())
            }
            _ => unreachable!("neighbours are of the same height"),
        }
        self.garbage_from = self.garbage_from.min(right.garbage_from);
        self.counts.extend(right.counts.iter().copied());
        let mut keys = self.separator_keys().to_vec();
        keys.push(between);
        keys.extend(right.separator_keys().iter().cloned());
        self.separators = to_separators(keys);
    }

    fn split_off(&mut self, at: usize) -> (Separator, Inner) {
        let mut keys = self.separator_keys().to_vec();
        let right_keys = keys.split_off(at);
        let separator = keys.pop().expect("a node that splits has many children");
        let children = match &mut self.children {
            Children::Leaves(children) => Children::Leaves(children.drain(at..).collect()),
            Children::Inners(children) => Children::Inners(children.drain(at..).collect()),
        };
        let right = Inner::new(self.counts.drain(at..).collect(), children, right_keys);
        self.separators = to_separators(keys);
        (separator, right)
    }
}

/// A part of a tree that is being [freed](super::retired).
pub(super) enum Node {
    Inner(Arc<Inner>),
    Leaf(Leaf),
}

impl Node {
    /// Drops the node, but moves the children that only it has to `rest`. Returns how many leaves and slots that has freed.
    pub(super) fn free(self, rest: &mut Vec<Node>) -> usize {
        let mut inner = match self {
            Node::Inner(inner) => inner,
            Node::Leaf(leaf) => return 1 + leaf.slots().iter().filter(|it| it.is_unique()).count(),
        };
        let Some(inner) = Arc::get_mut(&mut inner) else { return 0 };
        inner.read_ahead();
        match &mut inner.children {
            Children::Leaves(children) => {
                rest.extend(children.drain(..).filter(|it| it.holders() == 1).map(Node::Leaf))
            }
            Children::Inners(children) => {
                rest.extend(children.drain(..).filter(Arc::is_unique).map(Node::Inner))
            }
        }
        0
    }
}

#[cfg(test)]
impl Inner {
    /// Checks the invariants of a node whose keys are between `low` and `high`. Returns its height, the
    /// number of its leaves and of the slots in them.
    pub(super) fn check(
        &self,
        low: Option<&[u8]>,
        high: Option<&[u8]>,
    ) -> Result<(usize, usize, usize), String> {
        let keys = self.separator_keys();
        let rule = |holds: bool, rule: &str| if holds { Ok(()) } else { Err(rule.to_owned()) };
        rule(keys.len() + 1 == self.len(), "one separator between two children")?;
        rule(self.len() <= CHILDREN_MAX, "space in the node")?;
        rule(self.garbage_from <= self.children.garbage_from(), "oldest garbage")?;
        let (mut height, mut leaves, mut slots) = (0, 0, 0);
        for i in 0..self.len() {
            let low = if i == 0 { low } else { Some(&keys[i - 1].slice) };
            let high = keys.get(i).map_or(high, |key| Some(&key.slice));
            let live = match &self.children {
                Children::Leaves(children) => {
                    children[i].check(low, high)?;
                    let alone = self.len() == 1;
                    rule(children[i].len() > 0 || alone, "empty leaf")?;
                    (leaves, slots) = (leaves + 1, slots + children[i].len());
                    children[i].live_count()
                }
                Children::Inners(children) => {
                    let below = children[i].check(low, high)?;
                    rule(i == 0 || height == below.0, "children of one height")?;
                    height = below.0;
                    (leaves, slots) = (leaves + below.1, slots + below.2);
                    children[i].live_count()
                }
            };
            rule(self.counts[i] == live, "count of live keys")?;
        }
        Ok((height + 1, leaves, slots))
    }

    pub(super) fn miscount(this: &mut Arc<Inner>) {
        Arc::make_mut(this).counts[0] += 1;
    }
}
