//! A leaf whose keys are rows of a [`Block`], with their [later versions](crate::index::later) in a
//! second block.
//!
//! ```text
//! create ─▶ row ── update, delete ──▶ row and later versions ── sweep ──▶ row, or nothing
//! ```
//!
//! Each step edits a copy of the leaf. An older tree lacks the newer versions. That is correct,
//! because it serves only revisions from before the step.

use triomphe::Arc;

use super::{Leaf, Split};
use crate::index::Forgotten;
use crate::index::bits::{below, has_bit, insert_bit, set_bit};
use crate::index::block::{BLOCK_BYTES_FULL, Block, ROWS_MAX};
use crate::index::edit::TreeBytes;
use crate::index::later::LaterVersions;
use crate::index::rows::{Details, Row};
use crate::index::versions::{DroppedVersions, Versions, VersionsBuilder};
use crate::types::Revision;

const _: () = assert!(ROWS_MAX + 1 < 64, "one bit each, and space to shift past the last");

/// A leaf and the reference counts of it and its rows.
const LEAF_BYTES: usize = size_of::<PackedLeaf>() + 2 * size_of::<usize>();

#[derive(Clone, Debug)]
pub(in crate::index) struct PackedLeaf {
    /// Bit `i` is set if key `i` exists.
    pub(super) live: u64,
    /// A sweep below this revision finds nothing here.
    pub(super) garbage_from: Revision,
    pub(in crate::index) block: Block,
    later: LaterVersions,
}

impl PackedLeaf {
    pub(super) fn empty() -> PackedLeaf {
        PackedLeaf::of_live_keys(Block::of(&[]))
    }

    /// A leaf of keys with one put each.
    pub(in crate::index) fn of_live_keys(block: Block) -> PackedLeaf {
        let later = LaterVersions::default();
        PackedLeaf { live: below(block.len()), garbage_from: Revision::MAX, block, later }
    }

    /// A leaf whose rows have these versions.
    pub(in crate::index) fn new(
        block: Block,
        versions: &[Versions<'_>],
        garbage_from: Revision,
    ) -> PackedLeaf {
        let is_live = versions.iter().rev().map(|it| it.newest().is_put());
        let live = is_live.fold(0, |bits, is_live| bits << 1 | u64::from(is_live));

        // Otherwise each leaf of ascending keys would take over the garbage of the one before, and
        // the sweep would copy them all.
        if live == below(block.len()) && versions.iter().all(|it| it.later.is_empty()) {
            return PackedLeaf::of_live_keys(block);
        }
        PackedLeaf { live, garbage_from, block, later: LaterVersions::of(versions) }
    }

    #[inline]
    pub(in crate::index) fn is_live(&self, i: usize) -> bool {
        has_bit(self.live, i)
    }

    #[inline]
    pub(in crate::index) fn versions(&self, i: usize) -> Versions<'_> {
        let (later, chunk) = self.later.get(i);
        Versions { row: self.block.short_row(i).details, chunk, later }
    }

    /// Its memory without the chunks.
    pub(in crate::index) fn size_bytes(&self) -> usize {
        LEAF_BYTES + self.block.size_bytes() + self.later.size_bytes()
    }

    /// Adds the newest version of a key, and sets `superseded` to the put that it supersedes.
    pub(super) fn add(
        &mut self,
        row: Row<'_>,
        superseded: &mut Option<Forgotten>,
        bytes: &mut TreeBytes,
    ) -> Option<Split<Leaf>> {
        let found = self.block.find(row.key);
        if !row.details.is_put() || found.is_ok() {
            self.garbage_from = self.garbage_from.min(row.details.revision());
        }

        let i = match found {
            Ok(i) => i,
            Err(i) => return self.insert(i, row, bytes),
        };
        let versions = self.versions(i);
        *superseded = self.is_live(i).then(|| versions.newest().describe(row.key.len()));

        let chunk = versions.chunk_before(row.details, bytes);
        self.set_later(self.later.with(i, row.details.bytes(), chunk), bytes);
        set_bit(&mut self.live, i, row.details.is_put());
        None
    }

    fn insert(&mut self, i: usize, row: Row<'_>, bytes: &mut TreeBytes) -> Option<Split<Leaf>> {
        self.set_block(self.block.with(i, row), bytes);
        if let Some(later) = self.later.with_new_key(i) {
            self.set_later(later, bytes);
        }
        insert_bit(&mut self.live, i, row.details.is_put());

        let len = self.block.len();
        let is_full = len > ROWS_MAX || (len > 1 && self.block.size_bytes() > BLOCK_BYTES_FULL);
        is_full.then(|| self.split(i + 1 == len, bytes))
    }

    fn split(&mut self, append: bool, bytes: &mut TreeBytes) -> Split<Leaf> {
        let rows = self.block.unpack();
        let rows = rows.to_vec();
        let versions = self.all_versions();

        // Ascending keys fill leaf after leaf.
        let at = if append { rows.len() - 1 } else { rows.len() / 2 };
        let [left, right] = [0..at, at..rows.len()].map(|half| {
            PackedLeaf::new(Block::of(&rows[half.clone()]), &versions[half], self.garbage_from)
        });

        self.replace(left, bytes);
        bytes.add(right.size_bytes());
        Split::new(rows[at - 1].key, rows[at].key, Leaf::Packed(Arc::new(right)), append)
    }

    /// Moves the versions that no reader at `lowest_read` or above sees to `dropped`, and removes
    /// the keys that have no other.
    pub(super) fn sweep(
        &mut self,
        lowest_read: Revision,
        dropped: &mut DroppedVersions,
        bytes: &mut TreeBytes,
    ) {
        let mut garbage_from = Revision::MAX;
        let mut swept = Vec::new();
        // `dropped` is a stack, and the engine is fastest with ascending versions.
        for i in (0..self.block.len()).rev().filter(|i| self.later.has(*i) || !self.is_live(*i)) {
            let mut key = VersionsBuilder::from(self.versions(i));
            let key_bytes = self.block.key_parts(i).iter().map(|part| part.len()).sum();
            garbage_from = garbage_from.min(key.sweep(lowest_read, key_bytes, dropped, bytes));
            swept.push((i, key));
        }

        let mut swept = swept.iter().rev().peekable();
        let kept = (0..self.block.len()).map(|i| match swept.next_if(|(at, _)| *at == i) {
            Some((_, key)) => key.versions(),
            None => Some(self.versions(i)),
        });
        let kept: Vec<Option<Versions<'_>>> = kept.collect();

        let details: Vec<Option<Details<'_>>> = kept.iter().map(|it| Some((*it)?.row)).collect();
        let block = self.block.with_details(&details);
        let kept: Vec<Versions<'_>> = kept.into_iter().flatten().collect();
        self.replace(PackedLeaf::new(block, &kept, garbage_from), bytes);
    }

    pub(super) fn has_space_for(&self, right: &PackedLeaf) -> bool {
        self.block.unpacked_bytes() + right.block.unpacked_bytes() <= BLOCK_BYTES_FULL
    }

    pub(super) fn merge(&mut self, right: &PackedLeaf, bytes: &mut TreeBytes) {
        let rows = [self.block.unpack(), right.block.unpack()];
        let block = Block::of(&[rows[0].to_vec(), rows[1].to_vec()].concat());
        let versions = [self.all_versions(), right.all_versions()].concat();
        let merged = PackedLeaf::new(block, &versions, self.garbage_from.min(right.garbage_from));

        self.replace(merged, bytes);
        bytes.remove(right.size_bytes(), true);
    }

    fn all_versions(&self) -> Vec<Versions<'_>> {
        (0..self.block.len()).map(|i| self.versions(i)).collect()
    }

    fn replace(&mut self, leaf: PackedLeaf, bytes: &mut TreeBytes) {
        self.live = leaf.live;
        self.garbage_from = leaf.garbage_from;
        self.set_block(leaf.block, bytes);
        self.set_later(leaf.later, bytes);
    }

    fn set_block(&mut self, block: Block, bytes: &mut TreeBytes) {
        bytes.add(block.size_bytes());
        bytes.remove(self.block.size_bytes(), self.block.is_shared());
        self.block = block;
    }

    fn set_later(&mut self, later: LaterVersions, bytes: &mut TreeBytes) {
        bytes.add(later.size_bytes());
        bytes.remove(self.later.size_bytes(), self.later.is_shared());
        self.later = later;
    }
}
