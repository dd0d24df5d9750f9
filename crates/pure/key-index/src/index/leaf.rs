//! The lowest nodes of the tree: sorted keys, and which of them are live.
//!
//! All leaves of a tree are of one kind. They are *plain* if the records are in memory anyway, because they have the values.
//! Otherwise they are *packed*.

use std::ops::ControlFlow;

use triomphe::{Arc, ThinArc};

use super::bits::below;
use super::edit::{Addition, TreeBytes};
use super::heads::common_prefix;
use super::versions::DroppedVersions;
use crate::types::{RangeEnd, Revision};

mod entry;
mod packed;
mod plain;

use entry::Slot;
pub(super) use entry::{Entry, Visibility};
pub(super) use packed::PackedLeaf;
use plain::PlainLeaf;

/// A leaf with fewer keys than this looks for a neighbour to merge with.
const KEYS_MIN: usize = 15;
/// Merging makes no leaf fuller than this, so that the next insertion does not split it again.
const KEYS_MERGED: usize = 45;
/// Slots that a scan reads ahead, so that their cache misses overlap.
const AHEAD: usize = 8;

/// A reference to a leaf. An edit copies the leaf if it is shared.
#[derive(Clone, Debug)]
pub(super) enum Leaf {
    Plain(Arc<PlainLeaf>),
    Packed(Arc<PackedLeaf>),
}

/// Why a scan ended early.
pub(super) enum ScanStop<B> {
    /// The next key is past the range.
    PastEnd,
    /// The visitor stopped it.
    Visitor(B),
}

/// Keys from this one on are in the node to its right.
pub(super) type Separator = ThinArc<(), u8>;

/// The new right neighbour of a node that was full.
pub(super) struct Split<N> {
    pub(super) separator: Separator,
    pub(super) right: N,
    /// The right node holds only the new key.
    pub(super) append: bool,
}

impl Split<Leaf> {
    /// `right` begins with `first`, and follows a leaf that ends with `last`.
    pub(super) fn new(last: &[u8], first: &[u8], right: Leaf, append: bool) -> Split<Leaf> {
        let separator = match append {
            // The lowest key that may follow, so that keys between the two leaves go to the one with space.
            true => &[last, &[0]].concat(),
            false => &first[..=common_prefix(last, first)],
        };
        Split { separator: ThinArc::from_header_and_slice((), separator), right, append }
    }
}

impl Leaf {
    pub(super) fn empty(is_packed: bool) -> Leaf {
        match is_packed {
            true => Leaf::Packed(Arc::new(PackedLeaf::empty())),
            false => Leaf::Plain(Arc::new(PlainLeaf::empty())),
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Leaf::Plain(leaf) => leaf.len(),
            Leaf::Packed(leaf) => leaf.block.len(),
        }
    }

    pub(super) fn live_count(&self) -> u32 {
        self.live().count_ones()
    }

    /// How many live keys are below `key`.
    pub(super) fn rank(&self, key: &[u8]) -> u32 {
        (self.live() & below(self.position(key))).count_ones()
    }

    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        match self {
            Leaf::Plain(leaf) => leaf.find(key),
            Leaf::Packed(leaf) => leaf.block.find(key),
        }
    }

    #[inline]
    pub(super) fn entry(&self, i: usize) -> Entry<'_> {
        match self {
            Leaf::Plain(leaf) => leaf.entry(i),
            Leaf::Packed(leaf) => Entry::Packed { leaf, at: i },
        }
    }

    /// Adds the newest version of a key, which may be new. A full leaf splits.
    pub(super) fn add(&mut self, new: Addition<'_>, bytes: &mut TreeBytes) -> Option<Split<Leaf>> {
        match (self, new) {
            (Leaf::Plain(leaf), Addition::Record(record)) => bytes.edit(leaf).set(record.clone()),
            (Leaf::Packed(leaf), Addition::Row { row, superseded }) => {
                bytes.edit(leaf).add(row, superseded, bytes)
            }
            _ => unreachable!("the tree knows the kind of its leaves"),
        }
    }

    /// Removes the slot of a key that is not live.
    pub(super) fn remove(&mut self, key: &[u8], bytes: &mut TreeBytes) {
        let at = self.find(key).expect("the caller has found the slot");
        let Leaf::Plain(leaf) = self else { unreachable!("only plain leaves have slots") };
        bytes.edit(leaf).remove(at);
    }

    /// A sweep below this revision finds nothing here. Plain leaves do not record their garbage.
    pub(super) fn garbage_from(&self) -> Revision {
        match self {
            Leaf::Plain(_) => Revision::MAX,
            Leaf::Packed(leaf) => leaf.garbage_from,
        }
    }

    /// See [`PackedLeaf::sweep`].
    pub(super) fn sweep(
        &mut self,
        lowest_read: Revision,
        dropped: &mut DroppedVersions,
        bytes: &mut TreeBytes,
    ) {
        if let Leaf::Packed(leaf) = self {
            bytes.edit(leaf).sweep(lowest_read, dropped, bytes);
        }
    }

    /// The memory of a packed leaf, without its chunks.
    pub(super) fn packed_bytes(&self) -> usize {
        match self {
            Leaf::Plain(_) => 0,
            Leaf::Packed(leaf) => leaf.size_bytes(),
        }
    }

    /// Whether this leaf and its right neighbour should be one.
    pub(super) fn merges_with(&self, right: &Leaf) -> bool {
        let fits = match (self, right) {
            (Leaf::Packed(left), Leaf::Packed(right)) => left.has_space_for(right),
            _ => true,
        };
        fits && self.len().min(right.len()) < KEYS_MIN && self.len() + right.len() <= KEYS_MERGED
    }

    /// Takes over the keys of the right neighbour.
    pub(super) fn merge(&mut self, right: &Leaf, bytes: &mut TreeBytes) {
        match (self, right) {
            (Leaf::Plain(left), Leaf::Plain(right)) => bytes.edit(left).merge(right),
            (Leaf::Packed(left), Leaf::Packed(right)) => bytes.edit(left).merge(right, bytes),
            _ => unreachable!("the leaves of a tree are of one kind"),
        }
    }

    /// Visits the keys from `from` on until `end`.
    pub(super) fn scan<B>(
        &self,
        from: Option<&[u8]>,
        end: &RangeEnd,
        visit: &mut impl FnMut(Entry<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<ScanStop<B>> {
        let start = from.map_or(0, |key| self.position(key));
        let stop = match end {
            RangeEnd::Unbounded => self.len(),
            RangeEnd::Before(end) => self.position(end),
            RangeEnd::Single => unreachable!("a single key is looked up, not scanned for"),
        };
        for ahead in (start..stop).step_by(AHEAD) {
            let next = ahead..stop.min(ahead + AHEAD);
            if let Leaf::Plain(leaf) = self {
                leaf.read_ahead(next.clone());
            }
            for i in next {
                visit(self.entry(i)).map_break(ScanStop::Visitor)?;
            }
        }
        if stop < self.len() {
            ControlFlow::Break(ScanStop::PastEnd)
        } else {
            ControlFlow::Continue(())
        }
    }

    /// How many nodes refer to this leaf.
    pub(super) fn holders(&self) -> usize {
        match self {
            Leaf::Plain(leaf) => Arc::count(leaf),
            Leaf::Packed(leaf) => Arc::count(leaf),
        }
    }

    pub(super) fn slots(&self) -> &[Slot] {
        match self {
            Leaf::Plain(leaf) => &leaf.slots,
            Leaf::Packed(_) => &[],
        }
    }

    fn position(&self, key: &[u8]) -> usize {
        let (Ok(i) | Err(i)) = self.find(key);
        i
    }

    fn live(&self) -> u64 {
        match self {
            Leaf::Plain(leaf) => leaf.live,
            Leaf::Packed(leaf) => leaf.live,
        }
    }
}

#[cfg(test)]
impl Leaf {
    /// Checks the invariants of a leaf whose keys are between `low` and `high`.
    pub(super) fn check(&self, low: Option<&[u8]>, high: Option<&[u8]>) -> Result<(), String> {
        use crate::record::Record;

        let records: Vec<Record> = (0..self.len()).map(|i| self.entry(i).newest()).collect();
        let keys: Vec<&[u8]> = records.iter().map(Record::key).collect();
        let holds = [
            (keys.is_sorted_by(|a, b| a < b), "keys ascend"),
            (keys.first().is_none_or(|&first| low.is_none_or(|low| first >= low)), "low bound"),
            (keys.last().is_none_or(|&last| high.is_none_or(|high| last < high)), "high bound"),
            (self.live() & !below(self.len()) == 0, "no live bit past the keys"),
            ((0..self.len()).all(|i| self.find(keys[i]) == Ok(i)), "each key is found"),
        ];
        match holds.iter().find(|(holds, _)| !holds) {
            Some((_, rule)) => Err(format!("leaf of {}: {rule}", self.len())),
            None => Ok(()),
        }
    }
}
