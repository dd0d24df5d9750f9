//! The second block of a packed leaf: the [versions](super::versions) that follow those in its
//! rows.
//!
//! ```text
//! keys    0 1 0 0 1                  bit `i` is set if key `i` has later versions
//! bytes   end of each (2 bytes) │ details details │ details
//! ```
//!
//! It is immutable, and has no keys. So a change copies little, and older trees share the rows.

use arrayvec::ArrayVec;
use triomphe::ThinArc;

use super::bits::{below, has_bit, insert_bit, set_bit};
use super::block::ROWS_MAX;
use super::versions::{Chunk, LATER_BYTES_MAX, Versions};

const END_BYTES: usize = size_of::<u16>();
const BLOCK_BYTES_MAX: usize = (ROWS_MAX + 1) * (END_BYTES + LATER_BYTES_MAX);
/// The reference count, the head and the length.
const HEAD_BYTES: usize = 40;

const _: () = assert!(BLOCK_BYTES_MAX <= u16::MAX as usize);

/// It takes no allocation while each key has one version.
#[derive(Clone, Debug, Default)]
pub(super) struct LaterVersions(Option<ThinArc<Head, u8>>);

#[derive(Clone, Debug, Default)]
struct Head {
    keys: u64,
    /// The same for the keys that have a chunk.
    chunked: u64,
    /// One for each bit of `chunked`.
    chunks: Option<ThinArc<(), Chunk>>,
}

impl LaterVersions {
    /// Takes the versions of all keys of a leaf.
    pub(super) fn of(all: &[Versions<'_>]) -> LaterVersions {
        let mut head = Head::default();
        let mut bytes = Vec::new();
        let mut end = 0;
        for (i, versions) in all.iter().enumerate().filter(|(_, it)| !it.later.is_empty()) {
            set_bit(&mut head.keys, i, true);
            set_bit(&mut head.chunked, i, versions.chunk.is_some());
            end += versions.later.len();
            bytes.extend_from_slice(&encode_end(end));
        }

        all.iter().for_each(|versions| bytes.extend_from_slice(versions.later));
        head.chunks = to_chunks(all.iter().filter_map(|it| it.chunk.cloned()).collect());
        LaterVersions((head.keys != 0).then(|| ThinArc::from_header_and_slice(head, &bytes)))
    }

    #[inline]
    pub(super) fn has(&self, i: usize) -> bool {
        self.0.as_ref().is_some_and(|block| has_bit(block.header.header.keys, i))
    }

    /// The later versions of key `i`, and its newest chunk.
    #[inline]
    pub(super) fn get(&self, i: usize) -> (&[u8], Option<&Chunk>) {
        let Some(block) = self.0.as_ref().filter(|_| self.has(i)) else { return (&[], None) };
        let head = &block.header.header;

        let (ends, details) = block.slice.split_at(END_BYTES * rank(head.keys, 63));
        let at = rank(head.keys, i);
        let chunks = head.chunks.as_ref().filter(|_| has_bit(head.chunked, i));
        let chunk = chunks.map(|chunks| &chunks.slice[rank(head.chunked, i)]);
        (&details[start(ends, at)..start(ends, at + 1)], chunk)
    }

    /// A copy in which key `i` has one more version. A new `chunk` has taken over its others.
    pub(super) fn with(&self, i: usize, next: &[u8], chunk: Option<Chunk>) -> LaterVersions {
        let (mut head, old) = match &self.0 {
            Some(block) => (block.header.header.clone(), &block.slice),
            None => (Head::default(), &[][..]),
        };
        let count = rank(head.keys, 63);
        let (ends, details) = old.split_at(END_BYTES * count);

        let at = rank(head.keys, i);
        let following = rank(head.keys, i + 1);
        let old_end = start(ends, following);
        let kept_end = if chunk.is_some() { start(ends, at) } else { old_end };
        let end = kept_end + next.len();

        let mut bytes = ArrayVec::<u8, BLOCK_BYTES_MAX>::new();
        let mut append = |part: &[u8]| bytes.try_extend_from_slice(part).expect("it has space");
        append(&ends[..END_BYTES * at]);
        append(&encode_end(end));
        for moved in following..count {
            append(&encode_end(start(ends, moved + 1) - old_end + end));
        }
        [&details[..kept_end], next, &details[old_end..]].into_iter().for_each(append);

        set_bit(&mut head.keys, i, true);
        if let Some(chunk) = chunk {
            head.set_chunk(i, chunk);
        }
        LaterVersions(Some(ThinArc::from_header_and_slice(head, &bytes)))
    }

    /// A copy for a leaf that has a new key at `i`; `None` if it would be the same.
    pub(super) fn with_new_key(&self, i: usize) -> Option<LaterVersions> {
        let block = self.0.as_ref().filter(|block| block.header.header.keys >> i != 0)?;

        let mut head = block.header.header.clone();
        insert_bit(&mut head.keys, i, false);
        insert_bit(&mut head.chunked, i, false);
        Some(LaterVersions(Some(ThinArc::from_header_and_slice(head, &block.slice))))
    }

    /// Its memory without the chunks.
    pub(super) fn size_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |block| {
            let chunks = rank(block.header.header.chunked, 63);
            HEAD_BYTES + block.slice.len() + chunks * size_of::<Chunk>()
        })
    }

    pub(super) fn is_shared(&self) -> bool {
        self.0.as_ref().is_some_and(|block| ThinArc::strong_count(block) > 1)
    }
}

impl Head {
    fn set_chunk(&mut self, i: usize, chunk: Chunk) {
        let mut chunks = self.chunks.as_ref().map_or_else(Vec::new, |it| it.slice.to_vec());
        chunks.splice(rank(self.chunked, i)..rank(self.chunked, i + 1), [chunk]);

        set_bit(&mut self.chunked, i, true);
        self.chunks = to_chunks(chunks);
    }
}

fn to_chunks(chunks: Vec<Chunk>) -> Option<ThinArc<(), Chunk>> {
    (!chunks.is_empty()).then(|| ThinArc::from_header_and_iter((), chunks.into_iter()))
}

/// How many bits are set below bit `i`.
#[inline]
fn rank(bits: u64, i: usize) -> usize {
    (bits & below(i)).count_ones() as usize
}

#[inline]
fn start(ends: &[u8], at: usize) -> usize {
    ends[..at * END_BYTES].last_chunk().map_or(0, |end| u16::from_le_bytes(*end).into())
}

fn encode_end(end: usize) -> [u8; END_BYTES] {
    u16::try_from(end).expect("further versions are in chunks").to_le_bytes()
}
