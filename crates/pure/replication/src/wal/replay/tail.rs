//! Confirms a large tail where it is, because a full disk has no room to repeat it.
//!
//! A write that waits for space keeps every later record from covering the ones before it. So the tail is largest when the disk is full.

use std::ops::Range;

use super::CheckedLog;
use crate::messages::SegmentId;
use crate::wal::segment::HEADER_BYTES;

/// The bytes of one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    pub segment: SegmentId,
    pub bytes: Range<usize>,
}

impl<S> CheckedLog<S> {
    /// Covers the whole records at the end if they exceed `repeated_bytes_max`, so that the first write does not repeat them.
    ///
    /// `make_durable` must write them again in their place, and sync them and the names of their segments.
    ///
    /// # Errors
    /// Those of `make_durable`. The log is unchanged then, and can be replayed.
    pub fn confirm_large_tail<E>(
        &mut self,
        repeated_bytes_max: u64,
        make_durable: impl FnOnce(&[Extent]) -> Result<(), E>,
    ) -> Result<(), E> {
        let chain = &mut self.chain;
        let records = std::iter::successors(chain.next(None), |it| chain.next(Some(*it)));
        let uncovered = records.filter(|(_, record)| record.number > chain.covered);
        let extents = uncovered.map(|(at, record)| {
            let start = if record.offset == HEADER_BYTES { 0 } else { record.offset };
            Extent { segment: chain.scans[at].id, bytes: start..record.end() }
        });
        let tail: Vec<Extent> = extents.collect();
        let Some(last) = tail.last() else { return Ok(()) };
        // The header of a torn repetition would void these records as soon as they are covered.
        let mut heads = chain.scans.iter().filter_map(|scan| scan.head);
        let has_torn_repetition =
            heads.any(|head| head.id > last.segment && head.first_number <= chain.through);
        let bytes: usize = tail.iter().map(|extent| extent.bytes.len()).sum();
        if bytes as u64 > repeated_bytes_max && !has_torn_repetition {
            make_durable(&tail)?;
            chain.covered = chain.through;
        }
        Ok(())
    }
}
