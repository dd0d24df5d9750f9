//! Where the consecutive records of a segment are.
//!
//! A log of small writes has millions of records, and a start needs their places while it loads
//! the data. So only their lengths are kept.

use crate::wal::record::Frame;
use crate::wal::segment::HEADER_BYTES;

/// The place of a record in its segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Located {
    pub(super) number: u64,
    pub(super) offset: usize,
    pub(super) bytes: usize,
}

impl Located {
    pub(super) fn end(self) -> usize {
        self.offset + self.bytes
    }
}

/// The records that follow one another from the header on.
#[derive(Debug, Default)]
pub(super) struct Records {
    lengths: Vec<u32>,
    last: Option<Located>,
    /// The highest record that one of them knows to be durable.
    pub(super) synced_through: u64,
    /// Those that name the oldest segment.
    pub(super) with_oldest: Vec<Located>,
    pub(super) with_snapshot: Vec<Located>,
}

impl Records {
    /// `frame` must have the number after the last one.
    pub(super) fn push(&mut self, frame: Frame) {
        let offset = self.last.map_or(HEADER_BYTES, Located::end);
        let record = Located { number: frame.number, offset, bytes: frame.bytes };

        self.lengths.push(u32::try_from(frame.bytes).expect("a frame has four bytes for it"));
        self.last = Some(record);
        self.synced_through = self.synced_through.max(frame.synced_through);
        self.with_oldest.extend(frame.says_oldest.then_some(record));
        self.with_snapshot.extend(frame.has_snapshot.then_some(record));
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.lengths.shrink_to_fit();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    pub(super) fn first(&self) -> Option<Located> {
        let number = self.last?.number - (self.lengths.len() as u64 - 1);
        Some(Located { number, offset: HEADER_BYTES, bytes: self.lengths[0] as usize })
    }

    pub(super) fn last(&self) -> Option<Located> {
        self.last
    }

    pub(super) fn after(&self, record: Located) -> Option<Located> {
        let number = record.number.checked_add(1)?;
        let at = usize::try_from(number - self.first()?.number).ok()?;
        Some(Located { number, offset: record.end(), bytes: *self.lengths.get(at)? as usize })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Located> {
        std::iter::successors(self.first(), |record| self.after(*record))
    }
}
