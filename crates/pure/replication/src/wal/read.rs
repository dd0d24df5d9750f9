//! Reads old entries of a log that is being written, for members that are behind.
//!
//! ```text
//! wanted 12..20    segment 3: 9 10 11 12 13 (term 4)   segment 4: 12 13 14 … (term 5)
//! terms  12: 5     the first 12 was replaced: its term is another one
//! ```
//!
//! Only committed entries are read like this. Their terms are known, and a record with the right index and term holds the
//! right entry, so it does not matter how often the log was truncated before. A segment that has been recycled meanwhile ends
//! the range early: the caller asks again, and then learns that the entries are gone.

use bytes::Bytes;

use crate::messages::SegmentId;

use super::record::{self, Entry};
use super::segment::{HEADER_BYTES, Segment};
use super::terms::Terms;

/// Entries to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRange {
    /// The index of the first entry.
    pub low: u64,
    /// The index after the last entry.
    pub high: u64,
    /// The range ends after the entry with which it has so many bytes.
    pub bytes_max: u64,
    /// The segments that may hold them, oldest first.
    pub segments: Vec<SegmentId>,
    /// The terms of these entries.
    pub terms: Terms,
}

/// Reads entries from `range.low` on, without a gap; fewer than asked for if some are not there any more.
/// `read` returns the bytes of a segment.
///
/// # Errors
/// Those of `read`.
pub fn read_range<E>(
    range: &LogRange,
    mut read: impl FnMut(SegmentId) -> Result<Bytes, E>,
) -> Result<Vec<Entry>, E> {
    let mut found = Found { next: range.low, bytes: 0, entries: Vec::new() };
    for segment in &range.segments {
        let bytes = read(*segment)?;
        let Ok(head) = Segment::decode(&bytes) else { break };
        if head.id != *segment {
            break;
        }
        let mut offset = HEADER_BYTES;
        while let Some(frame) = record::decode(&bytes[offset..], head.seed()) {
            let end = offset + frame.bytes;
            let Ok(log_record) = record::read(&bytes.slice(offset..end)) else { break };
            offset = end;
            found.take(range, log_record.first_index, log_record.entries);
            if found.next >= range.high || found.bytes >= range.bytes_max {
                return Ok(found.entries);
            }
        }
    }
    Ok(found.entries)
}

struct Found {
    /// The index of the next entry.
    next: u64,
    bytes: u64,
    entries: Vec<Entry>,
}

impl Found {
    fn take(&mut self, range: &LogRange, first_index: u64, entries: Vec<Entry>) {
        for (index, entry) in (first_index..).zip(entries) {
            let is_wanted = index == self.next
                && index < range.high
                && self.bytes < range.bytes_max
                && range.terms.term_of(index) == Some(entry.term);
            if is_wanted {
                self.next += 1;
                self.bytes += (entry.data.len() + entry.context.len()) as u64;
                // A copy, so that no entry keeps the whole segment in memory.
                let data = Bytes::copy_from_slice(&entry.data);
                let context = Bytes::copy_from_slice(&entry.context);
                self.entries.push(Entry { data, context, ..entry });
            }
        }
    }
}
