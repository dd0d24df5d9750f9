//! Builds a packed tree from a whole history, by sorting it.
//!
//! ```text
//! changes by version ─▶ runs: sorted by key, packed ─▶ merge ─▶ full leaves, from left to right
//! ```
//!
//! To insert each change would cost cache misses and a copy of its block. The merge frees each block that it has read, so the runs
//! and the tree together take little more memory than the tree.
//!
//! That holds only while most changes have different keys: a row of a run has its key, and a later
//! version in the tree has none. So the loader [ends](IndexLoader::is_full) where many are
//! superseded.

use triomphe::Arc;

use super::Forgotten;
use super::block::{BLOCK_BYTES_FULL, Block, ROWS_MAX};
use super::edit::TreeBytes;
use super::leaf::{Leaf, PackedLeaf, Split};
use super::rows::{Row, Rows};
use super::tree::Tree;
use super::versions::{Versions, VersionsBuilder};
use crate::record::Summary;
use crate::types::{Revision, Version};

mod merge;
mod run;
mod superseded_share;

use merge::Merge;
use run::Run;
use superseded_share::SupersededShare;

/// Superseded changes may take as much memory as one run, or one of so many parts of all runs.
const SUPERSEDED_PARTS: u64 = 16;

/// The rows of a run. Longer runs leave the cache while they are sorted, and shorter ones while they are merged.
const RUN_BYTES: usize = 4 << 20;

/// Collects the changes for [`KeyIndex::load_packed`](super::KeyIndex::load_packed).
pub struct IndexLoader {
    runs: Vec<Run>,
    unsorted: Rows,
    run_bytes: usize,
    share: SupersededShare,
    pub(super) newest: Version,
}

/// A deletion, or a put that has superseded another.
pub(super) struct LoadedGarbage {
    pub(super) change: Forgotten,
    pub(super) superseded: Option<Forgotten>,
}

impl Default for IndexLoader {
    fn default() -> IndexLoader {
        IndexLoader::new(0)
    }
}

impl IndexLoader {
    /// A loader for a history of about so many changes.
    pub fn new(changes_count: u64) -> IndexLoader {
        IndexLoader {
            runs: Vec::new(),
            unsorted: Rows::default(),
            run_bytes: RUN_BYTES,
            share: SupersededShare::new(changes_count),
            newest: Version::default(),
        }
    }

    /// A loader that sorts so many bytes at a time.
    pub fn with_run_bytes(run_bytes: usize) -> IndexLoader {
        IndexLoader { run_bytes, ..IndexLoader::default() }
    }

    /// Whether further changes should be added to the loaded index, which needs less memory.
    pub fn is_full(&self) -> bool {
        let SupersededShare { all_bytes, superseded_bytes, .. } = self.share;
        superseded_bytes > (all_bytes / SUPERSEDED_PARTS).max(self.run_bytes as u64)
    }

    /// # Panics
    /// If `change` is older than one before it.
    pub fn add(&mut self, change: &Summary<'_>) {
        assert!(change.version > self.newest, "{:?} after {:?}", change.version, self.newest);
        self.newest = change.version;
        self.share.add(change);
        self.unsorted.push_change(change);
        if self.unsorted.size_bytes() >= self.run_bytes {
            self.runs.push(Run::sorted(&self.unsorted));
            self.unsorted.clear();
        }
    }

    /// Returns the tree, and its garbage in ascending order.
    pub(super) fn finish(mut self) -> (Tree, Vec<LoadedGarbage>) {
        self.runs.push(Run::sorted(&std::mem::take(&mut self.unsorted)));
        let (mut merge, mut leaves) = (Merge::new(self.runs), Leaves::default());
        while let Some(row) = merge.row() {
            if leaves.rows.last().is_some_and(|last| last.key == row.key) {
                leaves.add_version(row);
            } else if let Some(block) = merge.whole_block() {
                leaves.end_leaf();
                leaves.add_leaf(PackedLeaf::of_live_keys(block.clone()));
                merge.skip_block();
                continue;
            } else {
                leaves.add_key(row);
            }
            merge.skip_row();
        }
        leaves.end_leaf();
        leaves.garbage.sort_unstable_by_key(|garbage| garbage.change.version);
        (Tree::packed(leaves.done, leaves.bytes), leaves.garbage)
    }
}

/// Makes leaves of rows that arrive by key, and then by version.
#[derive(Default)]
struct Leaves {
    done: Vec<Split<Leaf>>,
    bytes: TreeBytes,
    /// The last key in `done`.
    last_key: Vec<u8>,
    /// The oldest version of each key of the next leaf.
    rows: Rows,
    /// The position and all versions of those of its keys that have several.
    changed: Vec<(usize, VersionsBuilder)>,
    garbage: Vec<LoadedGarbage>,
    /// The garbage of the next leaf begins here.
    garbage_done: usize,
}

impl Leaves {
    fn add_key(&mut self, row: Row<'_>) {
        if self.rows.len() == ROWS_MAX || self.rows.size_bytes() >= BLOCK_BYTES_FULL {
            self.end_leaf();
        }
        self.rows.push([row.key, row.details.bytes()]);
        if !row.details.is_put() {
            let change = row.details.describe(row.key.len());
            self.garbage.push(LoadedGarbage { change, superseded: None });
        }
    }

    /// Adds a newer version of the last key.
    fn add_version(&mut self, row: Row<'_>) {
        let last = self.rows.len() - 1;
        if self.changed.last().is_none_or(|(i, _)| *i != last) {
            self.changed.push((last, VersionsBuilder::from(only(self.rows.get(last)))));
        }
        let (_, key) = self.changed.last_mut().expect("it was just added");

        let change = row.details.describe(row.key.len());
        let previous = key.versions().map(|it| it.newest().describe(row.key.len()));
        let superseded = previous.filter(|it| it.is_put);
        if superseded.is_some() || !change.is_put {
            self.garbage.push(LoadedGarbage { change, superseded });
        }
        key.push(row.details, &mut self.bytes);
    }

    fn end_leaf(&mut self) {
        if self.rows.len() == 0 {
            return;
        }

        let rows = self.rows.to_vec();
        let mut versions: Vec<Versions<'_>> = rows.iter().copied().map(only).collect();
        for (i, key) in &self.changed {
            versions[*i] = key.versions().expect("it has several");
        }
        let revisions = self.garbage[self.garbage_done..].iter().map(|it| it.change.version.main);
        let garbage_from = revisions.min().unwrap_or(Revision::MAX);

        self.add_leaf(PackedLeaf::new(Block::of(&rows), &versions, garbage_from));
        self.rows.clear();
        self.changed.clear();
        self.garbage_done = self.garbage.len();
    }

    fn add_leaf(&mut self, leaf: PackedLeaf) {
        let block = &leaf.block;
        let first = block.key(0);
        let last = std::mem::replace(&mut self.last_key, block.key(block.len() - 1));
        self.bytes.add(leaf.size_bytes());
        // The separator of the first leaf is not used, and no key precedes it.
        let is_first = self.done.is_empty();
        self.done.push(Split::new(&last, &first, Leaf::Packed(Arc::new(leaf)), is_first));
    }
}

fn only(row: Row<'_>) -> Versions<'_> {
    Versions { row: row.details, chunk: None, later: &[] }
}
