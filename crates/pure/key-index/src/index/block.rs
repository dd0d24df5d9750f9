//! Sorted rows in one immutable allocation. What all their keys begin and end with is stored once.
//!
//! ```text
//! keys     /pods/17/status   /pods/203/status
//! block    end of each row (4 bytes) │ "/pods/" │ "/status" │ "17" details │ "203" details
//! ```

use std::cmp::Ordering;

use triomphe::Arc;

use super::heads::common_prefix;
use super::rows::{Details, Row, Rows};

/// The rows of a full block. A leaf has a bit for each, and one more row before it splits.
pub(super) const ROWS_MAX: usize = 62;
/// A block of long keys is full at this size, because each new key copies it.
pub(super) const BLOCK_BYTES_FULL: usize = 8 << 10;
const END_BYTES: usize = size_of::<u32>();
const CACHE_LINE_BYTES: usize = 64;
/// A search reads ahead so much of a block. Of a larger one it needs only a small part.
const READ_AHEAD_BYTES: usize = 1280;

#[derive(Clone, Debug)]
pub(super) struct Block {
    bytes: Arc<[u8]>,
    prefix_at: u32,
    suffix_at: u32,
    /// The ends of the rows count from here.
    rows_at: u32,
}

impl Block {
    /// Packs rows that are in the order of their keys.
    pub(super) fn of(rows: &[Row<'_>]) -> Block {
        let [first, last] = [rows.first(), rows.last()].map(|row| row.map_or(&[][..], |it| it.key));
        let (prefix, mut suffix) = first.split_at(common_prefix(first, last));
        let mut row_bytes = 0;
        for row in rows {
            let rest = &row.key[prefix.len()..];
            if !suffix.is_empty() && !rest.ends_with(suffix) {
                let pairs = rest.iter().rev().zip(suffix.iter().rev());
                suffix = &suffix[suffix.len() - pairs.take_while(|(a, b)| a == b).count()..];
            }
            row_bytes += rest.len() + row.details.bytes().len();
        }
        let prefix_at = rows.len() * END_BYTES;
        let rows_at = prefix_at + prefix.len() + suffix.len();
        let mut bytes = Vec::with_capacity(rows_at + row_bytes);
        bytes.resize(prefix_at, 0);
        bytes.extend_from_slice(prefix);
        bytes.extend_from_slice(suffix);
        for (i, row) in rows.iter().enumerate() {
            bytes.extend_from_slice(&row.key[prefix.len()..row.key.len() - suffix.len()]);
            bytes.extend_from_slice(row.details.bytes());
            let end = offset(bytes.len() - rows_at);
            bytes[i * END_BYTES..][..END_BYTES].copy_from_slice(&end.to_le_bytes());
        }
        Block::new(&bytes, prefix_at, prefix, suffix)
    }

    fn new(bytes: &[u8], prefix_at: usize, prefix: &[u8], suffix: &[u8]) -> Block {
        Block {
            bytes: Arc::from(bytes),
            prefix_at: offset(prefix_at),
            suffix_at: offset(prefix_at + prefix.len()),
            rows_at: offset(prefix_at + prefix.len() + suffix.len()),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.prefix_at as usize / END_BYTES
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_shared(&self) -> bool {
        !self.bytes.is_unique()
    }

    /// At least the size of the rows with their whole keys.
    pub(super) fn unpacked_bytes(&self) -> usize {
        self.bytes.len() + self.len() * (self.rows_at - self.prefix_at) as usize
    }

    /// Where `key` is (`Ok`), or where it would be inserted (`Err`).
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.read_ahead();
        let Some(rest) = key.strip_prefix(self.prefix()) else {
            return Err(if key < self.prefix() { 0 } else { self.len() });
        };
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let i = low.midpoint(high);
            let middle = self.short_row(i).key;
            let (front, back) = rest.split_at(middle.len().min(rest.len()));
            match middle.cmp(front).then_with(|| self.suffix().cmp(back)) {
                Ordering::Equal => return Ok(i),
                Ordering::Less => low = i + 1,
                Ordering::Greater => high = i,
            }
        }
        Err(low)
    }

    /// Safe prefetch: independent reads, whose cache misses overlap.
    pub(super) fn read_ahead(&self) {
        let lines = self.bytes[..self.bytes.len().min(READ_AHEAD_BYTES)].chunks(CACHE_LINE_BYTES);
        std::hint::black_box(lines.fold(0, |sum, line| sum ^ line[0]));
    }

    /// A row whose key lacks the prefix and the suffix.
    #[inline(always)]
    pub(super) fn short_row(&self, i: usize) -> Row<'_> {
        Row::split(&self.bytes[self.rows_at as usize..][self.start(i)..self.start(i + 1)])
    }

    pub(super) fn key(&self, i: usize) -> Vec<u8> {
        self.key_parts(i).concat()
    }

    #[inline]
    pub(super) fn key_parts(&self, i: usize) -> [&[u8]; 3] {
        [self.prefix(), self.short_row(i).key, self.suffix()]
    }

    pub(super) fn unpack(&self) -> Rows {
        let mut rows = Rows::with_capacity(self.len(), self.unpacked_bytes());
        for i in 0..self.len() {
            let Row { key, details } = self.short_row(i);
            rows.push([self.prefix(), key, self.suffix(), details.bytes()]);
        }
        rows
    }

    /// A copy that has `row` at `i`, before the row that is there now.
    pub(super) fn with(&self, i: usize, row: Row<'_>) -> Block {
        let rest = row.key.strip_prefix(self.prefix());
        if let Some(key) = rest.and_then(|rest| rest.strip_suffix(self.suffix())) {
            return self.with_short_row(i, Row { key, ..row });
        }
        let rows = self.unpack();
        let mut rows = rows.to_vec();
        rows.insert(i, row);
        Block::of(&rows)
    }

    /// A copy with other details for each row, and without the rows that have none.
    pub(super) fn with_details(&self, details: &[Option<Details<'_>>]) -> Block {
        let prefix_at = details.iter().flatten().count() * END_BYTES;
        let mut bytes = Vec::with_capacity(2 * self.bytes.len());
        bytes.resize(prefix_at, 0);
        bytes.extend_from_slice(&self.bytes[self.prefix_at as usize..self.rows_at as usize]);

        let rows_at = bytes.len();
        let kept = details.iter().enumerate().filter_map(|(i, details)| Some((i, (*details)?)));
        for (at, (i, details)) in kept.enumerate() {
            bytes.extend_from_slice(self.short_row(i).key);
            bytes.extend_from_slice(details.bytes());
            let end = offset(bytes.len() - rows_at);
            bytes[at * END_BYTES..][..END_BYTES].copy_from_slice(&end.to_le_bytes());
        }
        Block::new(&bytes, prefix_at, self.prefix(), self.suffix())
    }

    /// Inserts a short row without decoding the others.
    fn with_short_row(&self, at: usize, row: Row<'_>) -> Block {
        let start = self.start(at);
        let row_bytes = row.key.len() + row.details.bytes().len();
        let mut bytes = Vec::with_capacity(self.bytes.len() + END_BYTES + row_bytes);
        bytes.extend_from_slice(&self.bytes[..at * END_BYTES]);
        for i in at..=self.len() {
            bytes.extend_from_slice(&offset(self.start(i) + row_bytes).to_le_bytes());
        }

        let prefix_at = bytes.len();
        let (before, after) = self.bytes.split_at(self.rows_at as usize + start);
        for part in [&before[self.prefix_at as usize..], row.key, row.details.bytes(), after] {
            bytes.extend_from_slice(part);
        }
        Block::new(&bytes, prefix_at, self.prefix(), self.suffix())
    }

    #[inline]
    fn prefix(&self) -> &[u8] {
        &self.bytes[self.prefix_at as usize..self.suffix_at as usize]
    }

    #[inline]
    fn suffix(&self) -> &[u8] {
        &self.bytes[self.suffix_at as usize..self.rows_at as usize]
    }

    #[inline]
    fn start(&self, i: usize) -> usize {
        self.bytes[..i * END_BYTES].last_chunk().map_or(0, |end| u32::from_le_bytes(*end) as usize)
    }
}

fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a block has few long keys, and each came in a request")
}
