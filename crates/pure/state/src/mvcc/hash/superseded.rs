//! Which change has superseded which put, in the order of the superseding changes.
//!
//! ```text
//! an entry    distance from the last change [sub]   distance back to the put [sub]       varints
//! ```
//!
//! An entry takes about five bytes.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use arrayvec::ArrayVec;
use triomphe::Arc;

use super::distance::{DISTANCE_BYTES_MAX, read_after, read_before, write_after, write_before};
use crate::engine::cow_tree::{CowTree, Keyed};
use crate::types::Version;

/// With these a chunk fits 512 bytes, a size that allocators keep. Each turn copies the last chunk.
const CHUNK_BYTES: usize = 464;

const _: () = assert!(size_of::<SupersededChunk>() <= 512 - size_of::<usize>());

/// A put that was the newest version of its key until another change came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Superseded {
    pub(super) put: Version,
    pub(super) by: Version,
}

/// A list that grows at its end. A clone costs a few reference counts.
#[derive(Clone, Default)]
pub(super) struct SupersededList {
    closed: CowTree<Arc<SupersededChunk>>,
    open: Option<Arc<SupersededChunk>>,
}

impl SupersededList {
    pub(super) fn push(&mut self, entry: Superseded) {
        let is_full = |chunk: &Arc<SupersededChunk>| {
            chunk.bytes.remaining_capacity() < 2 * DISTANCE_BYTES_MAX
        };
        if self.open.as_ref().is_none_or(is_full) {
            let chunk = SupersededChunk { first: entry.by, last: entry.by, bytes: ArrayVec::new() };
            self.push_chunk(Arc::new(chunk));
        }

        let chunk = Arc::make_mut(self.open.as_mut().expect("a chunk has space"));
        write_after(chunk.last, entry.by, |byte| chunk.bytes.push(byte));
        write_before(entry.by, entry.put, |byte| chunk.bytes.push(byte));
        chunk.last = entry.by;
    }

    pub(super) fn push_chunk(&mut self, chunk: Arc<SupersededChunk>) {
        if let Some(closed) = self.open.replace(chunk) {
            self.closed.insert(closed);
        }
    }

    /// Visits the chunks that begin at `from` or later.
    pub(super) fn scan(
        &self,
        from: Version,
        visit: &mut dyn FnMut(&Arc<SupersededChunk>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.closed.scan(&from, visit)?;
        self.open.iter().filter(|open| open.first >= from).try_for_each(visit)
    }

    /// See [`CowTree::free`].
    pub(super) fn free(&mut self, leaves: usize) -> bool {
        self.closed.free(leaves)
    }
}

/// At least one entry.
#[derive(Clone)]
pub(super) struct SupersededChunk {
    /// The superseding change of its first entry.
    pub(super) first: Version,
    last: Version,
    bytes: ArrayVec<u8, CHUNK_BYTES>,
}

impl SupersededChunk {
    pub(super) fn entries(&self) -> impl Iterator<Item = Superseded> {
        let mut rest = &self.bytes[..];
        let mut by = self.first;

        std::iter::from_fn(move || {
            by = read_after(by, &mut rest)?;
            Some(Superseded { put: read_before(by, &mut rest)?, by })
        })
    }
}

impl Keyed for Arc<SupersededChunk> {
    type Key = Version;
    type Separator = Version;

    fn compare(&self, key: &Version) -> Ordering {
        self.first.cmp(key)
    }

    fn separator(&self) -> Version {
        self.first
    }
}

#[test]
fn entries_come_back_as_they_were_pushed() {
    let version = |main, sub| Version { main: crate::Revision(main), sub };
    let small =
        (0..1000).map(|i| (version((2 + i % 7).into(), 0), version((9 + i / 3).into(), i % 3 * 2)));
    let extreme = [(version(1, u32::MAX), version(i64::MAX, 0))];
    let entries: Vec<_> = small.chain(extreme).map(|(put, by)| Superseded { put, by }).collect();

    let mut list = SupersededList::default();
    entries.iter().for_each(|entry| list.push(*entry));

    let mut found = Vec::new();
    let _: ControlFlow<()> = list.scan(Version::default(), &mut |chunk| {
        found.extend(chunk.entries());
        ControlFlow::Continue(())
    });
    assert_eq!(found, entries);
}
