//! Converts fuzzed bytes into a log of a few segments.
//!
//! ```text
//! input     flags  applied  segment segment …
//! segment   id     length (2, little-endian)  bytes
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use replication::messages::SegmentId;
use replication::wal::{Segment, SegmentSource, record};
use state::{ClusterId, LogIndex, MemberId};

/// The cluster of the log.
pub const CLUSTER: ClusterId = ClusterId(0xc1);
/// The member of the log.
pub const MEMBER: MemberId = MemberId(0xe1);

/// Flag: do not correct the checksums.
const KEEP_CHECKSUMS: u8 = 1;
const SEGMENTS_MAX: usize = 8;

/// A log, and the applied index of the engine.
pub struct Log {
    segments: BTreeMap<SegmentId, Bytes>,
    pub applied: LogIndex,
}

impl Log {
    /// Parses any bytes.
    pub fn parse(input: &[u8]) -> Log {
        let (flags, rest) = input.split_first().unwrap_or((&0, &[]));
        let (applied, mut rest) = rest.split_first().unwrap_or((&0, &[]));
        let mut segments = BTreeMap::new();
        while let Some((&[id, low, high], tail)) = rest.split_first_chunk::<3>() {
            let length = usize::from(u16::from_le_bytes([low, high])).min(tail.len());
            let (bytes, tail) = tail.split_at(length);
            rest = tail;
            let mut bytes = bytes.to_vec();
            if flags & KEEP_CHECKSUMS == 0 {
                correct_checksums(&mut bytes);
            }
            segments.insert(SegmentId(u64::from(id)), Bytes::from(bytes));
            if segments.len() == SEGMENTS_MAX {
                break;
            }
        }
        Log { segments, applied: LogIndex(u64::from(*applied)) }
    }
}

impl SegmentSource for Log {
    fn list(&self) -> Result<Vec<SegmentId>, std::io::Error> {
        Ok(self.segments.keys().copied().collect())
    }

    fn read(&self, segment: SegmentId) -> Result<Bytes, std::io::Error> {
        Ok(self.segments[&segment].clone())
    }
}

/// Corrects the checksums of the header and of all records.
fn correct_checksums(bytes: &mut [u8]) {
    let Some((header, records)) = bytes.split_at_mut_checked(64) else { return };
    let crc = crc32c::crc32c(&header[..60]);
    header[60..].copy_from_slice(&crc.to_le_bytes());
    let Ok(segment) = Segment::decode(header) else { return };
    let seed = segment.seed();
    let mut at = 0;
    while let Some(frame) = record::peek(&records[at..]) {
        let record = &mut records[at..at + frame.bytes];
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(seed, &record[..4]), &record[8..]);
        record[4..8].copy_from_slice(&crc.to_le_bytes());
        at += frame.bytes;
    }
}
