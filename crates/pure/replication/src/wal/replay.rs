//! Reads the log of a member that starts, in two passes.
//!
//! The first pass ([`CheckedLog`]) reads every segment and finds the whole records; from their numbers
//! alone it decides which are void, which are covered, where the tail is cut and whether the log
//! is damaged ([`crate::wal`] has the argument). The second ([`Replay`]) reads the valid records.
//!
//! ```text
//! number    93 94 95 96 97 98         covered 95 (98 says so): 93-95 must be there
//! segment 7  ✓  ✓  ✓  ✗  ✓            96 is torn: cut here, 97 and 98 are void
//! segment 8                 ✓
//! ```
//!
//! It changes nothing on disk: the next segment records where the tail was cut.

mod chain;
mod records;
mod scan;
mod second_pass;
mod tail;

use std::collections::BTreeMap;

use bytes::Bytes;
use state::{ClusterId, LogIndex, MemberId};

use crate::messages::SegmentId;
use crate::wal::read::SegmentPart;
use crate::wal::record::{self, Entry, Frame, HardState, RecordError, SnapshotMark};
use crate::wal::segment;
use crate::wal::terms::Terms;
use crate::wal::writer::LiveSegment;

use chain::Chain;
use records::Located;
use scan::{find_strays, look_behind_bad_starts, read_all};
pub use second_pass::{IndexedEntry, Replay};
pub use tail::Extent;

/// Reads the segments of a log.
pub trait SegmentSource {
    /// All segments, in any order.
    ///
    /// # Errors
    /// They cannot be listed.
    fn list(&self) -> Result<Vec<SegmentId>, std::io::Error>;

    /// All bytes of a segment. The preallocated end may be missing or hold old bytes of another segment.
    ///
    /// # Errors
    /// They cannot be read.
    fn read(&self, segment: SegmentId) -> Result<Bytes, std::io::Error>;

    /// A part of a segment that was read before. It begins with a record.
    ///
    /// # Errors
    /// It cannot be read.
    fn read_part(&self, part: SegmentPart) -> Result<Bytes, std::io::Error> {
        Ok(part.of(&self.read(part.segment)?).into())
    }
}

impl<S: SegmentSource + ?Sized> SegmentSource for &S {
    fn list(&self) -> Result<Vec<SegmentId>, std::io::Error> {
        (**self).list()
    }

    fn read(&self, segment: SegmentId) -> Result<Bytes, std::io::Error> {
        (**self).read(segment)
    }

    fn read_part(&self, part: SegmentPart) -> Result<Bytes, std::io::Error> {
        (**self).read_part(part)
    }
}

/// The content of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// See [`segment::Segment::salt`].
    pub salt: u32,
    pub hard: HardState,
    /// The last state after which the log began anew, if a record names one.
    pub snapshot: Option<SnapshotMark>,
    /// The index of the first entry that is on disk.
    pub begins_at: u64,
    /// The index of the first of `entries`.
    pub first_index: u64,
    /// The entries from the applied one on, if it is still there, and perhaps some before it.
    pub entries: Vec<Entry>,
    /// The terms of all entries on disk.
    pub terms: Terms,
    /// The last record that is known to be durable.
    pub covered: u64,
    /// The last record that was whole.
    pub through: u64,
    /// Entries from this index on were read from uncovered records and must be written again.
    pub again_from: Option<u64>,
    /// `snapshot` was read from an uncovered record and must be written again.
    pub again_snapshot: bool,
    /// Needed segments with covered records, oldest first.
    pub segments: Vec<LiveSegment>,
    /// Segments that are no longer needed after the first write of this start.
    pub void: Vec<SegmentId>,
    /// The number for a new segment.
    pub next_segment: SegmentId,
    /// Where a torn tail was cut off, if there was one.
    pub cut: Option<Place>,
}

impl Recovered {
    /// The index of the last entry; that of the snapshot if there are none.
    pub fn last_index(&self) -> u64 {
        self.first_index + self.entries.len() as u64 - 1
    }
}

/// A position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub segment: SegmentId,
    /// In bytes.
    pub offset: u64,
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "log segment {} at byte {}", self.segment.0, self.offset)
    }
}

/// The log cannot be trusted, or not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("list the log segments")]
    List(#[source] std::io::Error),
    #[error("read log segment {}", segment.0)]
    Read { segment: SegmentId, source: std::io::Error },
    /// A record that was durable is damaged.
    #[error("{0} is damaged: what stood there had been acknowledged")]
    Rot(Place),
    /// A segment has the highest number: no other can follow. No member has written that file.
    #[error("there is no number for a log segment after {}", .0.0)]
    NoName(SegmentId),
    /// A segment that is needed is not there.
    #[error("log segment {} is missing", .0.0)]
    Missing(SegmentId),
    /// It is the log of another member.
    #[error("log segment {} belongs to {member} of {cluster}", segment.0)]
    Foreign { segment: SegmentId, cluster: ClusterId, member: MemberId },
    /// A newer program wrote it.
    #[error("log segment {} has format {format}, this program reads {}", segment.0, segment::FORMAT)]
    Newer { segment: SegmentId, format: u16 },
    /// A record is whole but cannot be understood.
    #[error("read the record in {place}")]
    Record { place: Place, source: RecordError },
    /// A record is whole but does not follow from those before it.
    #[error("{place} continues at entry {found}, but the log ends at {last}")]
    Gap {
        place: Place,
        /// The first index in the record.
        found: u64,
        /// The last index before it.
        last: u64,
    },
}

/// A log in which every record that matters has been found sound. Only their places are in memory.
#[derive(Debug)]
pub struct CheckedLog<S> {
    source: S,
    chain: Chain,
    oldest: SegmentId,
    next_segment: SegmentId,
    salt: u32,
}

impl<S: SegmentSource> CheckedLog<S> {
    /// Finds and judges the records of the log of `member`: the first pass. `None` if there is no log at
    /// all.
    ///
    /// # Errors
    /// The log is damaged where it had been acknowledged, belongs to another member, was written by a
    /// newer program, or cannot be read. Nothing has been changed.
    pub fn open(
        source: S,
        cluster: ClusterId,
        member: MemberId,
    ) -> Result<Option<CheckedLog<S>>, ReplayError> {
        CheckedLog::open_from(source, cluster, member, SegmentId::default())
    }

    /// The same as if the segments before `floor` had been released. Each segment begins with term and vote, so the rest is a whole log
    /// if it [continues](CheckedLog::first_entry) a saved state.
    ///
    /// # Errors
    /// As for [`CheckedLog::open`].
    pub fn open_from(
        source: S,
        cluster: ClusterId,
        member: MemberId,
        floor: SegmentId,
    ) -> Result<Option<CheckedLog<S>>, ReplayError> {
        let mut scans = read_all(&source, cluster, member)?;
        let Some(last) = scans.last() else { return Ok(None) };
        let next_segment = last.id.0.checked_add(1).ok_or(ReplayError::NoName(last.id))?;
        let next_segment = SegmentId(next_segment);
        let Some(salt) = scans.iter().find_map(|scan| scan.salt) else {
            // Nothing can be told about a log without a single header, unless it was never written.
            return match scans.iter().find(|scan| !scan.blank) {
                Some(scan) => Err(ReplayError::Rot(scan.at(0))),
                None => Ok(None),
            };
        };
        look_behind_bad_starts(&source, &mut scans, cluster, member, salt)?;
        let mut chain = Chain::new(scans);
        if chain.scans.iter().all(|scan| scan.records.is_empty() && scan.stray.is_empty()) {
            return Ok(None);
        }
        chain.look_behind_the_end(&source)?;
        chain.judge_headers(floor)?;
        if chain.covered == 0 && chain.through == 0 {
            // Torn before its first write was durable: nothing was acknowledged.
            return Ok(None);
        }
        let oldest = chain.oldest(&source)?.max(floor);
        chain.check(oldest)?;
        Ok(Some(CheckedLog { source, chain, oldest, next_segment, salt }))
    }

    /// The first entry on disk.
    pub fn first_entry(self) -> Option<LogIndex> {
        let mut replay = self.replay(LogIndex(0), 0);
        if let Some(first) = replay.next_committed().ok()? {
            return Some(first.index);
        }

        let log = replay.finish().ok()?;
        (log.last_index() >= log.begins_at).then_some(LogIndex(log.begins_at))
    }

    /// Whether it is the log of a member that has joined, and has not received an entry or a snapshot.
    pub fn is_blank(self) -> bool {
        let mut replay = self.replay(LogIndex(0), 0);
        matches!(replay.next_committed(), Ok(None))
            && replay.finish().is_ok_and(|log| log.snapshot.is_some() && log.last_index() == 0)
    }

    /// The random number in all segments of this log. It tells the log from an earlier one of the same member.
    pub fn salt(&self) -> u32 {
        self.salt
    }

    /// The end of the last whole record of each segment that has records.
    pub fn ends(&self) -> Vec<Place> {
        let ends = self
            .chain
            .scans
            .iter()
            .filter_map(|scan| Some(scan.at(scan.witnesses().map(Located::end).max()?)));
        ends.collect()
    }

    /// Where a torn end is cut off, if there is one.
    pub fn cut(&self) -> Option<Place> {
        self.chain.cut()
    }

    /// The last state after which the log began anew. If the engine is behind it, the member stopped while it was
    /// installing a snapshot of another member.
    ///
    /// # Errors
    /// The record that names it cannot be read.
    pub fn snapshot(&self) -> Result<Option<SnapshotMark>, ReplayError> {
        self.chain.snapshot(&self.source)
    }

    /// Begins the second pass, for an engine that holds everything up to `applied`. About `keep_bytes`
    /// of the newest entries stay in memory although they were given away.
    pub fn replay(self, applied: LogIndex, keep_bytes: usize) -> Replay<S> {
        let CheckedLog { source, chain, oldest, next_segment, salt } = self;
        let log = Recovered { salt, next_segment, ..Recovered::default() };
        Replay::new(source, chain, oldest, log, applied, keep_bytes)
    }
}

/// Reads a whole log into memory, but for what the engine holds: both passes at once. `None` if there
/// is no log at all.
///
/// # Errors
/// As for [`CheckedLog::open`] and [`Replay::finish`].
pub fn replay(
    source: &dyn SegmentSource,
    cluster: ClusterId,
    member: MemberId,
    applied: LogIndex,
) -> Result<Option<Recovered>, ReplayError> {
    let log = CheckedLog::open(source, cluster, member)?;
    log.map(|log| log.replay(applied, 0).finish()).transpose()
}

/// The whole records of a segment by their offsets, also those behind a damaged one.
pub fn whole_records(bytes: &[u8], seed: u32) -> BTreeMap<usize, Frame> {
    let mut offsets = segment::HEADER_BYTES..bytes.len();
    let first = offsets.find_map(|at| Some((at, record::decode(&bytes[at..], seed)?.number)));
    let found = first.map(|(at, number)| find_strays(bytes, at, seed, number.saturating_sub(1)));
    let frames = found.into_iter().flatten().map(|stray| stray.record);
    frames.filter_map(|it| Some((it.offset, record::peek(&bytes[it.offset..])?))).collect()
}
