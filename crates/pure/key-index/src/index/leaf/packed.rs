//! A leaf whose keys are rows of a [`Block`]. Only a key with several versions, or a deleted one, also has a slot.
//!
//! ```text
//! create ─▶ row ── update, delete ──▶ row and slot ── the sweep leaves one put ──▶ row
//! ```
//!
//! Both steps edit a copy of the leaf. An older tree keeps its row, or a slot that gets no further versions. That is correct,
//! because it serves only revisions from before the step.

use std::ops::Range;

use triomphe::Arc;

use super::{Leaf, Split, below, has_bit, insert_bit, remove_bit, set_bit};
use crate::index::block::{BLOCK_BYTES_FULL, Block, ROWS_MAX};
use crate::index::entry::{Entry, Slot};
use crate::index::rows::{Row, Rows, push_details};
use crate::record::{Record, RecordKind, Summary};

const _: () = assert!(ROWS_MAX + 1 < 64, "one bit each, and room to shift past the last");

#[derive(Clone, Debug)]
pub(in crate::index) struct PackedLeaf {
    /// Bit `i` is set if key `i` exists. Each key without a slot does.
    pub(super) live: u64,
    /// Bit `i` is set if key `i` has a slot. The details in its row are outdated then.
    slotted: u64,
    /// One for each bit of `slotted`.
    pub(super) slots: Vec<Slot>,
    pub(super) block: Block,
}

impl PackedLeaf {
    pub(super) fn empty() -> PackedLeaf {
        PackedLeaf::new(Block::of(&[]))
    }

    /// A leaf of live keys.
    pub(in crate::index) fn new(block: Block) -> PackedLeaf {
        PackedLeaf { live: below(block.len()), slotted: 0, slots: Vec::new(), block }
    }

    pub(super) fn make_mut(this: &mut Arc<PackedLeaf>) -> &mut PackedLeaf {
        if !this.is_unique() {
            Slot::read_ahead(&this.slots);
        }
        Arc::make_mut(this)
    }

    pub(super) fn entry(&self, i: usize) -> Entry<'_> {
        if !has_bit(self.slotted, i) {
            return Entry::Packed { block: &self.block, at: i };
        }
        Entry::Slot { slot: &self.slots[self.slots_below(i)], live: has_bit(self.live, i) }
    }

    pub(super) fn read_ahead(&self, keys: Range<usize>) {
        Slot::read_ahead(&self.slots[self.slots_below(keys.start)..self.slots_below(keys.end)]);
    }

    pub(super) fn set(&mut self, record: Record) -> Option<Split<Leaf>> {
        match self.block.find(record.key()) {
            Ok(i) => {
                self.set_slot(i, record);
                None
            }
            Err(i) => self.insert(i, record),
        }
    }

    /// Makes `record` the newest version of key `i`.
    pub(in crate::index) fn set_slot(&mut self, i: usize, record: Record) {
        set_bit(&mut self.live, i, record.is_put());
        let at = self.slots_below(i);
        if has_bit(self.slotted, i) {
            self.slots[at].newest().replace(Some(record));
        } else {
            self.slots.insert(at, Slot::new(record));
            set_bit(&mut self.slotted, i, true);
        }
    }

    fn insert(&mut self, i: usize, record: Record) -> Option<Split<Leaf>> {
        let mut details = Vec::with_capacity(32);
        push_details(&mut details, &Summary::of(&record));
        self.block = self.block.with(i, Row { key: record.key(), details: &details });
        insert_bit(&mut self.live, i, true);
        insert_bit(&mut self.slotted, i, false);
        if !fits_row(&record) {
            self.set_slot(i, record);
        }
        let len = self.block.len();
        let is_full = len > ROWS_MAX || (len > 1 && self.block.size_bytes() > BLOCK_BYTES_FULL);
        is_full.then(|| self.split(i + 1 == len))
    }

    fn split(&mut self, append: bool) -> Split<Leaf> {
        let rows = self.block.unpack();
        let rows = rows.to_vec();
        // Ascending keys fill leaf after leaf.
        let at = if append { rows.len() - 1 } else { rows.len() / 2 };
        let right = PackedLeaf {
            live: self.live >> at,
            slotted: self.slotted >> at,
            slots: self.slots.split_off(self.slots_below(at)),
            block: Block::of(&rows[at..]),
        };
        self.live &= below(at);
        self.slotted &= below(at);
        self.block = Block::of(&rows[..at]);
        Split::new(rows[at - 1].key, rows[at].key, Leaf::Packed(Arc::new(right)), append)
    }

    /// Removes a key that is not live, and so has a slot.
    pub(super) fn remove(&mut self, i: usize) {
        assert!(!has_bit(self.live, i), "key {i} of the leaf is live");
        self.slots.remove(self.slots_below(i));
        remove_bit(&mut self.live, i);
        remove_bit(&mut self.slotted, i);
        self.block = self.block.without(i);
    }

    pub(super) fn pack(&mut self) {
        let (mut positions, mut newest) = (Vec::new(), Rows::default());
        let mut unseen = self.slotted;
        self.slots.retain(|slot| {
            let i = unseen.trailing_zeros() as usize;
            set_bit(&mut unseen, i, false);
            let Some(record) = slot.newest().get().filter(fits_row) else { return true };
            positions.push(i);
            newest.push_change(&Summary::of(&record));
            false
        });
        self.slots.shrink_to_fit();
        let rows = self.block.unpack();
        let mut rows = rows.to_vec();
        for (i, row) in positions.into_iter().zip(newest.to_vec()) {
            rows[i] = row;
            set_bit(&mut self.slotted, i, false);
        }
        self.block = Block::of(&rows);
    }

    pub(super) fn has_room_for(&self, right: &PackedLeaf) -> bool {
        self.block.unpacked_bytes() + right.block.unpacked_bytes() <= BLOCK_BYTES_FULL
    }

    pub(super) fn merge(&mut self, right: &PackedLeaf) {
        self.live |= right.live << self.block.len();
        self.slotted |= right.slotted << self.block.len();
        self.slots.extend_from_slice(&right.slots);
        let (mine, theirs) = (self.block.unpack(), right.block.unpack());
        self.block = Block::of(&[mine.to_vec(), theirs.to_vec()].concat());
    }

    fn slots_below(&self, i: usize) -> usize {
        (self.slotted & below(i)).count_ones() as usize
    }
}

/// Whether a row says everything about the key whose newest version this is.
fn fits_row(record: &Record) -> bool {
    record.kind() == RecordKind::Stored && record.previous().is_none()
}
