//! Consecutive changes, sorted by key and packed, to be read once.

use std::collections::VecDeque;

use crate::index::block::{BLOCK_BYTES_FULL, Block, ROWS_MAX};
use crate::index::heads::{common_prefix, head};
use crate::index::rows::{Row, Rows};

/// How often keys with equal heads get new heads, before they are compared as a whole.
const HEAD_ROUNDS_MAX: usize = 4;

pub(super) struct Run {
    /// Those that have unread rows.
    blocks: VecDeque<RunBlock>,
    /// The next row of the first block, and its key.
    at: usize,
    key: Vec<u8>,
}

struct RunBlock {
    block: Block,
    /// All rows are puts, and none is followed in the run by another version of its key.
    is_leaf: bool,
}

/// A row while it is sorted.
#[derive(Clone, Copy)]
struct Place {
    head: u64,
    row: u32,
    /// The next row in the order has the same key.
    is_superseded: bool,
}

impl Run {
    /// The versions of a key stay in their order.
    pub(super) fn sorted(rows: &Rows) -> Run {
        let places = (0..).map(|row| Place { head: 0, row, is_superseded: false });
        let mut places: Vec<Place> = places.take(rows.len()).collect();
        sort(rows, &mut places, HEAD_ROUNDS_MAX);
        let mut blocks = VecDeque::with_capacity(rows.len().div_ceil(ROWS_MAX));
        let (mut next, mut bytes, mut is_leaf) = (Vec::new(), 0, true);
        for (i, place) in places.iter().enumerate() {
            let row = rows.get(place.row as usize);
            next.push(row);
            bytes += row.key.len();
            is_leaf &= row.details.is_put() && !place.is_superseded;
            if next.len() == ROWS_MAX || bytes >= BLOCK_BYTES_FULL || i + 1 == places.len() {
                blocks.push_back(RunBlock { block: Block::of(&next), is_leaf });
                next.clear();
                (bytes, is_leaf) = (0, true);
            }
        }
        let mut run = Run { blocks, at: 0, key: Vec::new() };
        run.read_key();
        run
    }

    /// The key of the next row.
    pub(super) fn key(&self) -> Option<&[u8]> {
        (!self.blocks.is_empty()).then_some(&self.key)
    }

    pub(super) fn last_key(&self) -> Option<Vec<u8>> {
        self.blocks.back().map(|last| last.block.key(last.block.len() - 1))
    }

    #[inline]
    pub(super) fn row(&self) -> Option<Row<'_>> {
        Some(Row { key: &self.key, ..self.blocks.front()?.block.short_row(self.at) })
    }

    /// The block that begins with the next row, if it can be a leaf as far as this run knows.
    pub(super) fn whole_block(&self) -> Option<&Block> {
        self.blocks.front().filter(|next| self.at == 0 && next.is_leaf).map(|next| &next.block)
    }

    pub(super) fn skip_row(&mut self) {
        self.at += 1;
        if self.at == self.blocks[0].block.len() { self.skip_block() } else { self.read_key() }
    }

    pub(super) fn skip_block(&mut self) {
        self.blocks.pop_front();
        self.at = 0;
        if let Some(next) = self.blocks.front() {
            next.block.read_ahead();
        }
        self.read_key();
    }

    fn read_key(&mut self) {
        let Some(next) = self.blocks.front() else { return };
        let [prefix, middle, suffix] = next.block.key_parts(self.at);
        if self.at == 0 {
            prefix.clone_into(&mut self.key);
        }
        self.key.truncate(prefix.len());
        self.key.extend_from_slice(middle);
        if !suffix.is_empty() {
            self.key.extend_from_slice(suffix);
        }
    }
}

/// Sorts by the eight bytes behind the common prefix, and then each group in which those are equal.
fn sort(rows: &Rows, places: &mut [Place], rounds: usize) {
    let key = |place: &Place| rows.get(place.row as usize).key;
    if rounds == 0 || places.len() <= 2 {
        places.sort_unstable_by_key(|place| (key(place), place.row));
        for i in 1..places.len() {
            places[i - 1].is_superseded = key(&places[i - 1]) == key(&places[i]);
        }
        return;
    }
    let mut prefix = key(&places[0]);
    for key in places.iter().map(key) {
        if !key.starts_with(prefix) {
            prefix = &prefix[..common_prefix(prefix, key)];
        }
    }
    for place in &mut *places {
        place.head = head(key(place), prefix.len());
    }
    places.sort_unstable_by_key(|place| place.head);
    let len = places.len();
    for group in places.chunk_by_mut(|a, b| a.head == b.head).filter(|group| group.len() > 1) {
        sort(rows, group, if group.len() == len { 0 } else { rounds - 1 });
    }
}
