//! All versions of one packed key, as the [details](super::rows) of each.
//!
//! ```text
//!               oldest                              newest
//! one version   row
//! a few         row                                 later later
//! many          chunk ◀─ chunk ◀─ chunk             later          the row is outdated
//! ```
//!
//! Each change of a leaf copies its [later versions](super::later), so a key keeps only a few
//! there. Trees share the chunks, whose bytes never change.

use arrayvec::ArrayVec;
use parking_lot::RwLock;
use triomphe::ThinArc;

use super::Forgotten;
use super::edit::TreeBytes;
use super::rows::{DETAILS_BYTES_MAX, Details};
use crate::types::{Revision, Version};

/// The later versions of a key move into a chunk when they exceed this size: about four.
const LATER_BYTES_FULL: usize = 32;
/// A put and its deletion may follow before that happens.
pub(super) const LATER_BYTES_MAX: usize = LATER_BYTES_FULL + 2 * DETAILS_BYTES_MAX;
/// A chunk is copied to take more versions until it has this size: about forty.
const CHUNK_BYTES_FULL: usize = 400;
/// The reference count, the length and the link of a chunk.
const CHUNK_HEAD_BYTES: usize = 32;

#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) row: Details<'a>,
    pub(super) chunk: Option<&'a Chunk>,
    /// Oldest first. Not empty if there is a chunk.
    pub(super) later: &'a [u8],
}

impl<'a> Versions<'a> {
    #[inline]
    pub(super) fn newest(self) -> Details<'a> {
        Details::newest_first(self.later).next().unwrap_or(self.row)
    }

    /// Visits the versions up to `last`, newest first, until `visit` returns something.
    pub(super) fn find<T>(
        self,
        last: Version,
        mut visit: impl FnMut(Details<'_>) -> Option<T>,
    ) -> Option<T> {
        let mut search = |bytes: &[u8]| {
            Details::newest_first(bytes).skip_while(|it| it.is_after(last)).find_map(&mut visit)
        };

        if let Some(found) = search(self.later) {
            return Some(found);
        }
        let Some(newest) = self.chunk else { return search(self.row.bytes()) };

        std::iter::successors(Some(newest.clone()), Chunk::older)
            .filter(|chunk| chunk.first_revision() <= last.main)
            .find_map(|chunk| search(chunk.bytes()))
    }

    /// The chunk that takes over the later versions before `next` is added, if that is due.
    ///
    /// The deletion of a key never makes one, so that its price does not depend on the key.
    pub(super) fn chunk_before(self, next: Details<'_>, bytes: &mut TreeBytes) -> Option<Chunk> {
        if self.later.len() <= LATER_BYTES_FULL || !next.is_put() && self.newest().is_put() {
            return None;
        }

        let chunk = match self.chunk {
            None => Chunk::new(&[self.row.bytes(), self.later].concat(), None),
            Some(open) if open.bytes().len() < CHUNK_BYTES_FULL => {
                bytes.remove(open.size_bytes(), true);
                Chunk::new(&[open.bytes(), self.later].concat(), open.older())
            }
            Some(full) => Chunk::new(self.later, Some(full.clone())),
        };
        bytes.add(chunk.size_bytes());
        Some(chunk)
    }
}

/// The versions of a key while its leaf is built.
#[derive(Default)]
pub(super) struct VersionsBuilder {
    row: ArrayVec<u8, DETAILS_BYTES_MAX>,
    chunk: Option<Chunk>,
    later: ArrayVec<u8, LATER_BYTES_MAX>,
}

impl VersionsBuilder {
    pub(super) fn from(versions: Versions<'_>) -> VersionsBuilder {
        VersionsBuilder {
            row: versions.row.bytes().try_into().expect("details have a limited size"),
            chunk: versions.chunk.cloned(),
            later: versions.later.try_into().expect("further versions are in a chunk"),
        }
    }

    /// `None` if the key has no version.
    pub(super) fn versions(&self) -> Option<Versions<'_>> {
        let row = Details::newest_first(&self.row).next()?;
        Some(Versions { row, chunk: self.chunk.as_ref(), later: &self.later })
    }

    pub(super) fn push(&mut self, next: Details<'_>, bytes: &mut TreeBytes) {
        let Some(versions) = self.versions() else {
            return self.row.extend(next.bytes().iter().copied());
        };

        if let Some(chunk) = versions.chunk_before(next, bytes) {
            self.chunk = Some(chunk);
            self.later.clear();
        }
        self.later.extend(next.bytes().iter().copied());
    }

    /// Moves the versions that no reader at `lowest_read` or above sees to `dropped`. Returns the
    /// lowest revision at which a sweep may find more.
    ///
    /// It copies one chunk at most, and links that in the place of the old one. Older trees notice
    /// this, but have no reader below `lowest_read` either.
    pub(super) fn sweep(
        &mut self,
        lowest_read: Revision,
        key_bytes: usize,
        dropped: &mut DroppedVersions,
        bytes: &mut TreeBytes,
    ) -> Revision {
        let mut last_kept = None;
        let mut rest = self.chunk.clone();
        while let Some(chunk) = rest.take_if(|chunk| chunk.first_revision() > lowest_read) {
            rest = chunk.older();
            last_kept = Some(chunk);
        }

        let boundary = rest;
        let older = boundary.as_ref().and_then(Chunk::older);
        let oldest = match &boundary {
            Some(chunk) => chunk.bytes(),
            None if last_kept.is_some() => &[],
            None => &self.row[..],
        };
        let tail = [oldest, if last_kept.is_some() { &[] } else { &self.later }].concat();

        let following = last_kept.as_ref().map_or(Revision::MAX, Chunk::first_revision);
        let (garbage_bytes, garbage_from) = find_garbage(&tail, following, lowest_read);
        if garbage_bytes == 0 && older.is_none() {
            return garbage_from;
        }

        let (garbage, kept) = tail.split_at(garbage_bytes);
        dropped.push(key_bytes, Chunk::new(garbage, older), bytes);
        bytes.remove(boundary.as_ref().map_or(0, Chunk::size_bytes), false);
        self.keep(kept, last_kept, bytes);
        garbage_from
    }

    /// Replaces what is older than the chunk `last_kept`, or without one all versions.
    fn keep(&mut self, kept: &[u8], last_kept: Option<Chunk>, bytes: &mut TreeBytes) {
        if let Some(last_kept) = last_kept {
            let oldest = (!kept.is_empty()).then(|| Chunk::new(kept, None));
            bytes.add(oldest.as_ref().map_or(0, Chunk::size_bytes));
            last_kept.replace_older(oldest);
            return;
        }

        *self = VersionsBuilder::default();
        let newest_first: Vec<Details<'_>> = Details::newest_first(kept).collect();
        newest_first.into_iter().rev().for_each(|details| self.push(details, bytes));
    }
}

/// Returns how many bytes at the start of `versions` are garbage, and the revision from which the
/// next one may be. The version after them has the revision `following`.
fn find_garbage(versions: &[u8], following: Revision, lowest_read: Revision) -> (usize, Revision) {
    let mut garbage_bytes = versions.len();
    let mut garbage_from = following;
    let mut superseded_at = following;

    for details in Details::newest_first(versions) {
        let due = if details.is_put() { superseded_at } else { details.revision() };
        if due <= lowest_read {
            break;
        }
        garbage_bytes -= details.bytes().len();
        garbage_from = due;
        superseded_at = details.revision();
    }
    (garbage_bytes, garbage_from)
}

/// Consecutive versions of a key, oldest first, and the link to those before them.
#[derive(Clone, Debug)]
pub(super) struct Chunk(ThinArc<OlderChunk, u8>);

#[derive(Debug)]
struct OlderChunk(RwLock<Option<Chunk>>);

impl Chunk {
    fn new(bytes: &[u8], older: Option<Chunk>) -> Chunk {
        Chunk(ThinArc::from_header_and_slice(OlderChunk(RwLock::new(older)), bytes))
    }

    fn bytes(&self) -> &[u8] {
        &self.0.slice
    }

    fn size_bytes(&self) -> usize {
        CHUNK_HEAD_BYTES + self.bytes().len()
    }

    fn first_revision(&self) -> Revision {
        Details::first_revision(self.bytes())
    }

    fn older(&self) -> Option<Chunk> {
        self.0.header.header.0.read().clone()
    }

    fn replace_older(&self, older: Option<Chunk>) -> Option<Chunk> {
        std::mem::replace(&mut self.0.header.header.0.write(), older)
    }
}

impl Drop for OlderChunk {
    /// Frees a long chain one by one: the derived drop would recurse once for each chunk.
    fn drop(&mut self) {
        let mut next = self.0.get_mut().take();
        while let Some(chunk) = next.filter(|chunk| ThinArc::strong_count(&chunk.0) == 1) {
            next = chunk.replace_older(None);
        }
    }
}

/// Versions that have left the tree, until the engine is told of them. One leaf may lose millions.
#[derive(Default)]
pub(super) struct DroppedVersions {
    /// In both lists, the oldest versions of a key are at the end.
    chunks: Vec<DroppedChunk>,
    decoded: Vec<Forgotten>,
}

struct DroppedChunk {
    key_bytes: usize,
    chunk: Chunk,
}

impl DroppedVersions {
    /// Takes a new chunk, and the chunks of the tree that it links to.
    fn push(&mut self, key_bytes: usize, newest: Chunk, bytes: &mut TreeBytes) {
        bytes.add(newest.size_bytes());

        let mut next = Some(newest);
        while let Some(chunk) = next {
            next = chunk.replace_older(None);
            bytes.remove(chunk.size_bytes(), false);
            if !chunk.bytes().is_empty() {
                self.chunks.push(DroppedChunk { key_bytes, chunk });
            }
        }
    }

    /// A key loses its oldest version first. Otherwise a crash could revive it.
    pub(super) fn pop(&mut self) -> Option<Forgotten> {
        if self.decoded.is_empty() {
            let DroppedChunk { key_bytes, chunk } = self.chunks.pop()?;
            let versions = Details::newest_first(chunk.bytes());
            self.decoded.extend(versions.map(|details| details.describe(key_bytes)));
        }
        self.decoded.pop()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.decoded.is_empty()
    }
}
