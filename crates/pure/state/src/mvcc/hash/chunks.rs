//! The checksums of consecutive changes, in chunks that also know their joined checksum.
//!
//! ```text
//! a change    CRC (4 bytes)   wire bytes, put or not, has a sub   [sub]   distance from the last revision       varints
//! ```
//!
//! A change takes about seven bytes. A hash joins a chunk as a whole unless it must leave out one of its changes, and a compaction
//! copies only the chunks from which it removes something.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use triomphe::Arc;

use super::checksum::Checksum;
use super::distance::usual_sub;
use crate::engine::cow_tree::{CowTree, Keyed};
use crate::mvcc::history_key::HistoryKey;
use crate::mvcc::record::wire::{read_varint, write_varint};
use crate::types::{Revision, Version};

/// With these a chunk fits 1,024 bytes, a size that allocators keep. Each turn copies the last chunk.
const CHUNK_BYTES: usize = 944;
/// The CRC and three varints.
const CHANGE_BYTES_MAX: usize = 4 + 10 + 5 + 10;

const _: () = assert!(size_of::<Chunk>() <= 1024 - size_of::<usize>());

/// One change.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChangeSum {
    pub(super) version: Version,
    pub(super) is_put: bool,
    pub(super) wire_bytes: u64,
    /// Of its storage key and its wire bytes.
    pub(super) crc: u32,
}

impl ChangeSum {
    pub(super) fn checksum(&self) -> Checksum {
        let key_bytes = HistoryKey::new(self.version, !self.is_put).len() as u64;
        Checksum::new(self.crc, key_bytes + self.wire_bytes)
    }
}

/// A list that grows at its end. A clone costs a few reference counts.
#[derive(Clone, Default)]
pub(super) struct Chunks {
    closed: CowTree<Arc<Chunk>>,
    open: Option<Arc<Chunk>>,
}

impl Chunks {
    pub(super) fn push(&mut self, change: ChangeSum) {
        if !self.has_space(0) {
            self.open_with(Arc::new(Chunk::beginning_at(change.version)));
        }
        Arc::make_mut(self.open.as_mut().expect("a chunk has space")).push(change);
    }

    /// Shares `chunk`, unless it fits into the last one: so chunks stay half full on average.
    pub(super) fn push_chunk(&mut self, chunk: &Arc<Chunk>) {
        if self.has_space(chunk.used) {
            chunk.changes().for_each(|change| self.push(change));
        } else {
            self.open_with(Arc::clone(chunk));
        }
    }

    /// Visits the chunks that begin at `from` or later.
    pub(super) fn scan(
        &self,
        from: Version,
        visit: &mut dyn FnMut(&Arc<Chunk>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.closed.scan(&from, visit)?;
        self.open.iter().filter(|open| open.first >= from).try_for_each(visit)
    }

    /// See [`CowTree::free`].
    pub(super) fn free(&mut self, leaves: usize) -> bool {
        self.closed.free(leaves)
    }

    fn has_space(&self, bytes: usize) -> bool {
        self.open.as_ref().is_some_and(|open| open.used + bytes + CHANGE_BYTES_MAX <= CHUNK_BYTES)
    }

    fn open_with(&mut self, chunk: Arc<Chunk>) {
        if let Some(closed) = self.open.replace(chunk) {
            self.closed.insert(closed);
        }
    }
}

/// At least one change.
#[derive(Clone)]
#[repr(C)] // Keeps what a hash reads next to the reference count.
pub(super) struct Chunk {
    pub(super) first: Version,
    pub(super) last: Version,
    /// Of all changes.
    pub(super) checksum: Checksum,
    pub(super) count: u16,
    pub(super) puts: u16,
    used: usize,
    bytes: [u8; CHUNK_BYTES],
}

impl Chunk {
    fn beginning_at(first: Version) -> Chunk {
        let checksum = Checksum::new(0, 0);
        Chunk { first, last: first, checksum, count: 0, puts: 0, used: 0, bytes: [0; CHUNK_BYTES] }
    }

    fn push(&mut self, change: ChangeSum) {
        let ChangeSum { version, is_put, wire_bytes, crc } = change;
        let distance = version.main.0.wrapping_sub(self.last.main.0).cast_unsigned();
        let has_sub = version.sub != usual_sub(self.last, distance);
        let mut used = self.used;
        let mut emit = |byte| {
            self.bytes[used] = byte;
            used += 1;
        };
        crc.to_le_bytes().into_iter().for_each(&mut emit);
        write_varint(wire_bytes << 2 | u64::from(is_put) << 1 | u64::from(has_sub), &mut emit);
        if has_sub {
            write_varint(version.sub.into(), &mut emit);
        }
        write_varint(distance, &mut emit);
        (self.used, self.last) = (used, version);
        self.checksum = self.checksum.followed_by(change.checksum());
        self.count += 1;
        self.puts += u16::from(is_put);
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = ChangeSum> {
        let (mut rest, mut version) = (&self.bytes[..self.used], self.first);
        std::iter::from_fn(move || {
            let crc;
            (crc, rest) = rest.split_first_chunk()?;
            let mut number = || read_varint(&mut rest).expect("a change is written whole");
            let size = number();
            let sub = (size & 1 == 1).then(|| u32::try_from(number()).expect("it had 32 bits"));
            let distance = number();
            let main = Revision(version.main.0.wrapping_add_unsigned(distance));
            version = Version { main, sub: sub.unwrap_or(usual_sub(version, distance)) };
            let crc = u32::from_le_bytes(*crc);
            Some(ChangeSum { version, is_put: size & 2 != 0, wire_bytes: size >> 2, crc })
        })
    }
}

impl Keyed for Arc<Chunk> {
    type Key = Version;
    type Separator = Version;

    fn compare(&self, key: &Version) -> Ordering {
        self.first.cmp(key)
    }

    fn separator(&self) -> Version {
        self.first
    }
}
