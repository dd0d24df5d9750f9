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
//!
//! A segment is read in parts, because a full leader has no memory for a whole one.

use std::ops::ControlFlow;

use bytes::{Buf as _, Bytes};

use crate::messages::SegmentId;

use super::record::{self, Entry, FRAME_BYTES};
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

/// Some bytes of a segment. They are read together with its header, and follow that in the result.
#[derive(Clone, Copy, Debug)]
pub struct SegmentPart {
    pub segment: SegmentId,
    pub offset: usize,
    /// Fewer are read at the end of the file.
    pub bytes: usize,
}

impl SegmentPart {
    /// Takes it from the bytes of its whole segment.
    pub fn of(self, whole: &[u8]) -> Vec<u8> {
        let rest = whole.get(self.offset..).unwrap_or_default();
        [&whole[..HEADER_BYTES.min(whole.len())], &rest[..self.bytes.min(rest.len())]].concat()
    }
}

/// Reads ranges. One that follows the last is found without a search.
pub struct RangeReader {
    part_bytes: usize,
    last: Option<LastRecord>,
}

/// The last record in which an entry was found.
#[derive(Clone, Copy)]
struct LastRecord {
    segment: SegmentId,
    offset: usize,
    first_index: u64,
}

impl RangeReader {
    /// It reads so many bytes at a time, or one larger record.
    pub fn new(part_bytes: usize) -> RangeReader {
        RangeReader { part_bytes: part_bytes.max(FRAME_BYTES), last: None }
    }

    /// Reads entries from `range.low` on, without a gap; fewer than asked for if some are not there
    /// any more.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn read<E>(
        &mut self,
        range: &LogRange,
        mut read: impl FnMut(SegmentPart) -> Result<Vec<u8>, E>,
    ) -> Result<Vec<Entry>, E> {
        // A record replaces all entries from its first one on, so no earlier record has `low`.
        let start = self.last.filter(|it| it.first_index <= range.low);
        let start = start.filter(|it| range.segments.contains(&it.segment));
        let segments = range.segments.iter().filter(|id| start.is_none_or(|it| **id >= it.segment));

        let mut found = Found { next: range.low, bytes: 0, entries: Vec::new() };
        for &segment in segments {
            let start = start.filter(|it| it.segment == segment);
            let offset = start.map_or(HEADER_BYTES, |it| it.offset);
            let part = SegmentPart { segment, offset, bytes: self.part_bytes };

            if self.read_segment(part, range, &mut found, &mut read)?.is_break() {
                break;
            }
        }
        Ok(found.entries)
    }

    /// Reads from the record at `part.offset` on.
    fn read_segment<E>(
        &mut self,
        mut part: SegmentPart,
        range: &LogRange,
        found: &mut Found,
        read: &mut impl FnMut(SegmentPart) -> Result<Vec<u8>, E>,
    ) -> Result<ControlFlow<()>, E> {
        let mut next_number = None;
        loop {
            let mut rest = Bytes::from(read(part)?);
            let head = Segment::decode(&rest).ok().filter(|head| head.id == part.segment);
            let Some(head) = head else { return Ok(ControlFlow::Break(())) };
            rest.advance(HEADER_BYTES);
            let is_last_part = rest.len() < part.bytes;

            while let Some(frame) = record::decode(&rest, head.seed()) {
                let Ok(log_record) = record::read(&rest.split_to(frame.bytes)) else {
                    return Ok(ControlFlow::Continue(()));
                };

                let first_index = log_record.first_index;
                if found.take(range, first_index, log_record.entries) {
                    let SegmentPart { segment, offset, .. } = part;
                    self.last = Some(LastRecord { segment, offset, first_index });
                }
                if found.next >= range.high || found.bytes >= range.bytes_max {
                    return Ok(ControlFlow::Break(()));
                }
                part.offset += frame.bytes;
                next_number = frame.number.checked_add(1);
            }

            // Old bytes follow the last record, and may announce any length.
            let number = next_number.or((part.offset == HEADER_BYTES).then_some(head.first_number));
            let needed_bytes = match rest.len() < FRAME_BYTES {
                true => Some(FRAME_BYTES),
                false => record::announced_bytes(&rest, number),
            };
            match needed_bytes.filter(|bytes| *bytes > rest.len() && !is_last_part) {
                Some(bytes) => part.bytes = bytes.max(self.part_bytes),
                None => return Ok(ControlFlow::Continue(())),
            }
        }
    }
}

struct Found {
    /// The index of the next entry.
    next: u64,
    bytes: u64,
    entries: Vec<Entry>,
}

impl Found {
    /// Returns whether any of them was wanted.
    fn take(&mut self, range: &LogRange, first_index: u64, entries: Vec<Entry>) -> bool {
        let next_before = self.next;
        for (index, entry) in (first_index..).zip(entries) {
            let is_wanted = index == self.next
                && index < range.high
                && self.bytes < range.bytes_max
                && range.terms.term_of(index) == Some(entry.term);
            if is_wanted {
                self.next += 1;
                self.bytes += (entry.data.len() + entry.context.len()) as u64;
                // A copy, so that no entry keeps the whole part in memory.
                let data = Bytes::copy_from_slice(&entry.data);
                let context = Bytes::copy_from_slice(&entry.context);
                self.entries.push(Entry { data, context, ..entry });
            }
        }
        self.next > next_before
    }
}
