//! The first pass: finds the whole records of each segment.

use bytes::Bytes;
use state::{ClusterId, MemberId};

use crate::messages::SegmentId;
use crate::wal::record;
use crate::wal::segment::{self, HEADER_BYTES, HeaderError, Segment};

use super::records::{Located, Records};
use super::{Place, ReplayError, SegmentSource};

/// The records of a segment.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) id: SegmentId,
    /// Its header, unless that is damaged or another segment's.
    pub(super) head: Option<Segment>,
    /// The salt, also from the header of a segment that the file was before.
    pub(super) salt: Option<u32>,
    pub(super) records: Records,
    /// Whole records after a bad one. They are not data, but they show what was durable.
    pub(super) stray: Vec<Stray>,
    /// Where `records` end.
    pub(super) end: usize,
    /// Whether the next record was begun at `end`.
    pub(super) begun: bool,
    /// Whether all bytes are zero.
    pub(super) blank: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Stray {
    pub(super) record: Located,
    pub(super) synced_through: u64,
}

impl Scan {
    pub(super) fn at(&self, offset: usize) -> Place {
        Place { segment: self.id, offset: offset as u64 }
    }

    /// The last record that follows the header, and those after a bad one.
    pub(super) fn witnesses(&self) -> impl Iterator<Item = Located> {
        self.records.last().into_iter().chain(self.stray.iter().map(|stray| stray.record))
    }

    /// The highest record that one of this segment knows to be durable.
    pub(super) fn synced_through(&self) -> u64 {
        let of_strays = self.stray.iter().map(|stray| stray.synced_through);
        of_strays.fold(self.records.synced_through, u64::max)
    }
}

pub(super) fn read(source: &dyn SegmentSource, segment: SegmentId) -> Result<Bytes, ReplayError> {
    source.read(segment).map_err(|source| ReplayError::Read { segment, source })
}

pub(super) fn read_all(
    source: &dyn SegmentSource,
    cluster: ClusterId,
    member: MemberId,
) -> Result<Vec<Scan>, ReplayError> {
    let mut ids = source.list().map_err(ReplayError::List)?;
    ids.sort_unstable();
    ids.dedup();
    let mut scans = Vec::with_capacity(ids.len());
    for id in ids {
        let bytes = read(source, id)?;
        scans.push(scan(id, &bytes, cluster, member)?);
    }
    Ok(scans)
}

fn scan(
    id: SegmentId,
    bytes: &Bytes,
    cluster: ClusterId,
    member: MemberId,
) -> Result<Scan, ReplayError> {
    let head = match Segment::decode(bytes) {
        Ok(head) if (head.cluster, head.member) != (cluster, member) => {
            let (cluster, member) = (head.cluster, head.member);
            return Err(ReplayError::Foreign { segment: id, cluster, member });
        }
        Ok(head) => Some(head),
        Err(HeaderError::Newer { format }) => {
            return Err(ReplayError::Newer { segment: id, format });
        }
        Err(HeaderError::Unreadable) => None,
    };
    let mut scan = Scan {
        id,
        head: head.filter(|head| head.id == id),
        salt: head.map(|head| head.salt),
        records: Records::default(),
        stray: Vec::new(),
        end: HEADER_BYTES.min(bytes.len()),
        begun: false,
        blank: bytes.iter().all(|byte| *byte == 0),
    };
    if let Some(head) = scan.head {
        let mut number = head.first_number;
        while let Some(frame) = record::decode(&bytes[scan.end..], head.seed()) {
            if frame.number != number {
                break;
            }
            scan.records.push(frame);
            scan.end += frame.bytes;
            // No log gets so far, but a damaged header may hold any number.
            let Some(next) = number.checked_add(1) else { break };
            number = next;
        }
        scan.records.shrink_to_fit();
        let rest = record::peek(&bytes[scan.end..]);
        scan.begun = rest.is_some_and(|frame| frame.number == number);
    }
    Ok(scan)
}

/// Finds whole records at any byte from `from` on whose number is above `above`.
pub(super) fn find_strays(bytes: &[u8], from: usize, seed: u32, above: u64) -> Vec<Stray> {
    const CHUNK: usize = 4096;
    let mut found = Vec::new();
    let mut at = from;
    while let Some(rest) = bytes.get(at..).filter(|rest| rest.len() >= record::FRAME_BYTES) {
        if rest.len() >= CHUNK && rest[..CHUNK].iter().all(|byte| *byte == 0) {
            // A record begins with its length, of whose four bytes at least one is not zero.
            at += CHUNK - 3;
            continue;
        }
        let plausible = record::peek(rest)
            .is_some_and(|frame| frame.number > above && frame.number - above < 1 << 32);
        // The checksum comes last: old bytes have a possible length at thousands of offsets.
        match plausible.then(|| record::decode(rest, seed)).flatten() {
            Some(frame) => {
                let record = Located { number: frame.number, offset: at, bytes: frame.bytes };
                found.push(Stray { record, synced_through: frame.synced_through });
                at += frame.bytes;
            }
            None => at += 1,
        }
    }
    found
}

/// Searches segments without a readable header for records that show what was durable.
pub(super) fn look_behind_bad_starts(
    source: &dyn SegmentSource,
    scans: &mut [Scan],
    cluster: ClusterId,
    member: MemberId,
    salt: u32,
) -> Result<(), ReplayError> {
    for scan in scans.iter_mut().filter(|scan| scan.records.is_empty() && !scan.blank) {
        let bytes = read(source, scan.id)?;
        let seed = segment::seed(cluster, member, scan.id, salt);
        scan.stray = find_strays(&bytes, HEADER_BYTES, seed, 0);
    }
    Ok(())
}
