//! A leaf in which each key has a slot.

use std::ops::Range;

use arrayvec::ArrayVec;
use triomphe::Arc;

use super::{Entry, Leaf, Slot, Split};
use crate::index::bits::{below, has_bit, insert_bit, remove_bit, set_bit};
use crate::index::heads::{self, common_prefix, head};
use crate::record::Record;

/// Slots per leaf: with 60 a leaf fits 1,024 bytes, a size that allocators keep.
const SLOTS_MAX: usize = 60;

const _: () = assert!(SLOTS_MAX < 64, "one bit each, and space to shift past the last");
const _: () = assert!(size_of::<PlainLeaf>() <= 1024 - size_of::<usize>());

/// Sorted slots.
#[derive(Clone, Debug)]
pub(in crate::index) struct PlainLeaf {
    /// Bit `i` is set if the key of slot `i` exists.
    pub(super) live: u64,
    /// All keys begin with the same `skip` bytes.
    skip: u32,
    heads: ArrayVec<u64, SLOTS_MAX>,
    pub(super) slots: ArrayVec<Slot, SLOTS_MAX>,
}

impl PlainLeaf {
    pub(super) fn empty() -> PlainLeaf {
        PlainLeaf { live: 0, skip: 0, heads: ArrayVec::new(), slots: ArrayVec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        heads::search(&self.heads, self.skip(), key, |i| self.slots[i].newest().locked_key())
    }

    pub(super) fn entry(&self, i: usize) -> Entry<'_> {
        Entry::Slot { slot: &self.slots[i], live: has_bit(self.live, i) }
    }

    pub(super) fn read_ahead(&self, keys: Range<usize>) {
        Slot::read_ahead(&self.slots[keys]);
    }

    pub(super) fn set(&mut self, record: Record) -> Option<Split<Leaf>> {
        let live = record.is_put();
        match self.find(record.key()) {
            Ok(i) => {
                self.slots[i].newest().replace(Some(record));
                set_bit(&mut self.live, i, live);
            }
            Err(i) if self.len() < SLOTS_MAX => self.insert_at(i, Slot::new(record), live),
            Err(i) => return Some(self.split(i, Slot::new(record), live)),
        }
        None
    }

    /// Adds `slot` at `i` to a leaf that is full.
    fn split(&mut self, i: usize, slot: Slot, live: bool) -> Split<Leaf> {
        // Ascending keys fill leaf after leaf.
        let append = i == SLOTS_MAX;
        let mut right = match append {
            // A single key shares all its bytes. The keys that follow reduce that to their common prefix.
            true => PlainLeaf { skip: to_skip(slot.key().len()), ..PlainLeaf::empty() },
            false => self.split_off(SLOTS_MAX / 2),
        };
        match i.checked_sub(self.len()) {
            Some(i) => right.insert_at(i, slot, live),
            None => self.insert_at(i, slot, live),
        }
        self.narrow();
        right.narrow();
        let (last, first) = (self.slots[self.len() - 1].key(), right.slots[0].key());
        Split::new(&last, &first, Leaf::Plain(Arc::new(right)), append)
    }

    pub(super) fn remove(&mut self, i: usize) {
        self.heads.remove(i);
        self.slots.remove(i);
        remove_bit(&mut self.live, i);
    }

    /// Takes over the slots of the right neighbour.
    pub(super) fn merge(&mut self, right: &PlainLeaf) {
        if let (Some(mine), Some(theirs)) = (self.slots.first(), right.slots.first()) {
            let common = common_prefix(&mine.key(), &theirs.key()).min(self.skip());
            self.widen(common.min(right.skip()));
            let (theirs, from, to) = (theirs.key(), right.skip(), self.skip());
            let heads = right.heads.iter().map(|&head| heads::widened(head, &theirs, from, to));
            self.heads.extend(heads);
        } else {
            self.skip = right.skip;
            self.heads = right.heads.clone();
        }
        self.live |= right.live << self.slots.len();
        self.slots.extend(right.slots.iter().cloned());
    }

    fn skip(&self) -> usize {
        self.skip as usize
    }

    fn insert_at(&mut self, i: usize, slot: Slot, live: bool) {
        let key = slot.key();
        // An empty leaf may have the skip of its former keys.
        let known = self.slots.first().map(|known| common_prefix(&known.key(), &key));
        match known {
            Some(common) => self.widen(common.min(self.skip())),
            None => self.skip = to_skip(self.skip().min(key.len())),
        }
        self.heads.insert(i, head(&key, self.skip()));
        self.slots.insert(i, slot);
        insert_bit(&mut self.live, i, live);
    }

    fn split_off(&mut self, at: usize) -> PlainLeaf {
        let right = PlainLeaf {
            live: self.live >> at,
            skip: self.skip,
            heads: self.heads.drain(at..).collect(),
            slots: self.slots.drain(at..).collect(),
        };
        self.live &= below(at);
        right
    }

    /// Skips less, because the new key has a shorter prefix in common with the others.
    fn widen(&mut self, skip: usize) {
        if skip < self.skip() {
            let (old, known) = (self.skip(), self.slots[0].key());
            for head in &mut self.heads {
                *head = heads::widened(*head, &known, old, skip);
            }
            self.skip = to_skip(skip);
        }
    }

    /// Skips more if that is worth reading every key: longer skips make equal heads rarer.
    fn narrow(&mut self) {
        let (first, last) = (self.slots[0].key(), self.slots[self.len() - 1].key());
        let common = common_prefix(&first, &last);
        if common >= self.skip() + 4 {
            self.skip = to_skip(common);
            let skip = self.skip();
            self.heads = self.slots.iter().map(|slot| head(&slot.key(), skip)).collect();
        }
    }
}

/// As the leaf stores it. Skipping less than all common bytes is always correct.
fn to_skip(skip: usize) -> u32 {
    u32::try_from(skip).unwrap_or(u32::MAX)
}
