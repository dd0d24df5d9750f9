//! Builds a packed tree from a whole history, by sorting it.
//!
//! ```text
//! changes by version ─▶ runs: sorted by key, packed ─▶ merge ─▶ full leaves, from left to right
//! ```
//!
//! To insert each change would cost cache misses and a copy of its block. The merge frees each block that it has read, so the runs
//! and the tree together take little more memory than the tree.

use triomphe::Arc;

use super::block::{BLOCK_BYTES_FULL, Block, ROWS_MAX};
use super::leaf::{Leaf, PackedLeaf, Split};
use super::rows::{Row, Rows};
use super::tree::Tree;
use crate::record::{Record, Summary};
use crate::types::Version;

mod merge;
mod run;

use merge::Merge;
use run::Run;

/// The rows of a run. Longer runs leave the cache while they are sorted, and shorter ones while they are merged.
const RUN_BYTES: usize = 4 << 20;

/// Collects the changes for [`KeyIndex::load_packed`](super::KeyIndex::load_packed).
pub struct IndexLoader {
    runs: Vec<Run>,
    unsorted: Rows,
    run_bytes: usize,
    pub(super) newest: Version,
}

impl Default for IndexLoader {
    fn default() -> IndexLoader {
        IndexLoader::with_run_bytes(RUN_BYTES)
    }
}

impl IndexLoader {
    /// A loader that sorts so many bytes at a time.
    pub fn with_run_bytes(run_bytes: usize) -> IndexLoader {
        let (unsorted, newest) = Default::default();
        IndexLoader { runs: Vec::new(), unsorted, run_bytes, newest }
    }

    /// # Panics
    /// If `change` is older than one before it.
    pub fn add(&mut self, change: &Summary<'_>) {
        assert!(change.version > self.newest, "{:?} after {:?}", change.version, self.newest);
        self.newest = change.version;
        self.unsorted.push_change(change);
        if self.unsorted.size_bytes() >= self.run_bytes {
            self.runs.push(Run::sorted(&self.unsorted));
            self.unsorted.clear();
        }
    }

    /// Returns the tree, and in ascending order the changes that are deletions or have a previous version.
    pub(super) fn finish(mut self) -> (Tree, Vec<Record>) {
        self.runs.push(Run::sorted(&self.unsorted));
        let (mut merge, mut leaves) = (Merge::new(self.runs), Leaves::default());
        while let Some(row) = merge.row() {
            if leaves.rows.last().is_some_and(|last| last.key == row.key) {
                leaves.add_version(row);
            } else if let Some(block) = merge.whole_block() {
                leaves.end_leaf();
                leaves.add_leaf(block.clone());
                merge.skip_block();
                continue;
            } else {
                leaves.add_key(row);
            }
            merge.skip_row();
        }
        leaves.end_leaf();
        leaves.garbage.sort_unstable_by_key(|(version, _)| *version);
        (Tree::packed(leaves.done), leaves.garbage.into_iter().map(|(_, it)| it).collect())
    }
}

/// Makes leaves of rows that arrive by key, and then by version.
#[derive(Default)]
struct Leaves {
    done: Vec<Split<Leaf>>,
    /// The last key in `done`.
    last_key: Vec<u8>,
    /// The oldest version of each key of the next leaf.
    rows: Rows,
    /// The position and the newest version of those that need a slot.
    slots: Vec<(usize, Record)>,
    /// With their versions, so that sorting reads no record.
    garbage: Vec<(Version, Record)>,
}

impl Leaves {
    fn add_key(&mut self, row: Row<'_>) {
        if self.rows.len() == ROWS_MAX || self.rows.size_bytes() >= BLOCK_BYTES_FULL {
            self.end_leaf();
        }
        self.rows.push([row.key, row.details]);
        if !row.is_put() {
            self.add_slot(row.to_record());
        }
    }

    /// Adds a newer version of the last key.
    fn add_version(&mut self, row: Row<'_>) {
        let last = self.rows.len() - 1;
        let record = row.to_record();
        record.follow(match self.slots.pop_if(|(i, _)| *i == last) {
            Some((_, previous)) => previous,
            None => self.rows.get(last).to_record(),
        });
        self.add_slot(record);
    }

    fn add_slot(&mut self, record: Record) {
        self.garbage.push((record.version(), record.clone()));
        self.slots.push((self.rows.len() - 1, record));
    }

    fn end_leaf(&mut self) {
        if self.rows.len() > 0 {
            self.add_leaf(Block::of(&self.rows.to_vec()));
            self.rows.clear();
        }
    }

    fn add_leaf(&mut self, block: Block) {
        let first = block.key(0);
        let last = std::mem::replace(&mut self.last_key, block.key(block.len() - 1));
        let mut leaf = PackedLeaf::new(block);
        for (i, record) in self.slots.drain(..) {
            leaf.set_slot(i, record);
        }
        // The separator of the first leaf is not used, and no key precedes it.
        let is_first = self.done.is_empty();
        self.done.push(Split::new(&last, &first, Leaf::Packed(Arc::new(leaf)), is_first));
    }
}
