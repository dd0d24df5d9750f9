//! Frames log records and decides where they are written: offset and segment, when the next segment begins,
//! and which ones are no longer needed.
//!
//! ```text
//! begin ─▶ segment 1: header + record 1 ─▶ record 2 ─▶ … full ─▶ segment 2: header + record 9 ─▶ …
//! ```
//!
//! The first record of every segment carries the whole hard state, so that the segments before it
//! can be removed without losing the vote. A record that does not fit begins a segment; one that
//! is larger than a segment gets its own. It does *not* write: it returns what to write.

use std::collections::VecDeque;

use bytes::Bytes;
use state::{ClusterId, MemberId};

use crate::messages::{LogWrite, SegmentId};
use crate::wal::record::{self, HardState, LogRecord};
use crate::wal::segment::{HEADER_BYTES, Segment};

/// Where a start continues the log.
#[derive(Clone, Debug)]
pub struct Origin {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// See [`Segment::salt`].
    pub salt: u32,
    /// The segment to begin; never used before.
    pub segment: SegmentId,
    /// The number of the next record.
    pub number: u64,
    /// Older segments that are still needed, oldest first.
    pub older: Vec<LiveSegment>,
}

/// A segment that is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveSegment {
    pub id: SegmentId,
    /// The last entry that it ever held, even if it was replaced since, or that after its mark; 0 if none. See
    /// [`LogRecord::needed_before`].
    pub last_index: u64,
}

/// The end of the log.
#[derive(Debug)]
pub struct Writer {
    head: Segment,
    segment_bytes: u64,
    /// Where the next record goes; 0 if the segment has not been begun.
    offset: u64,
    /// The number of the next record.
    number: u64,
    /// Writes since this writer was made.
    writes: u64,
    hard: HardState,
    /// Whether records have space for a seal.
    has_seals: bool,
    /// Oldest first; the last one is being written.
    live: VecDeque<LiveSegment>,
    /// The newest segment that was found damaged.
    damaged: Option<SegmentId>,
}

impl Writer {
    /// Continues a log in a new segment.
    pub fn new(origin: Origin, hard: HardState, segment_bytes: u64) -> Writer {
        let mut live: VecDeque<_> = origin.older.into();
        let oldest = live.front().map_or(origin.segment, |segment| segment.id);
        live.push_back(LiveSegment { id: origin.segment, last_index: 0 });
        let head = Segment {
            previous: live.iter().rev().nth(1).map(|segment| segment.id),
            cluster: origin.cluster,
            member: origin.member,
            id: origin.segment,
            first_number: origin.number,
            oldest,
            salt: origin.salt,
        };
        Writer {
            head,
            segment_bytes,
            offset: 0,
            number: origin.number,
            writes: 0,
            hard,
            has_seals: false,
            live,
            damaged: None,
        }
    }

    /// The same with space in each record for the seal of a storage that encrypts.
    pub fn with_seals(self, has_seals: bool) -> Writer {
        Writer { has_seals, ..self }
    }

    /// The number of the last record framed.
    pub fn last_number(&self) -> u64 {
        self.number - 1
    }

    /// The hard state in the log, writes in flight included.
    pub fn hard(&self) -> HardState {
        self.hard
    }

    /// The segment that is being written.
    pub fn segment(&self) -> SegmentId {
        self.head.id
    }

    /// The segments that are needed, oldest first.
    pub fn live(&self) -> impl Iterator<Item = SegmentId> {
        self.live.iter().map(|segment| segment.id)
    }

    /// The same up to `last`, with their entries.
    pub fn live_through(&self, last: SegmentId) -> Vec<LiveSegment> {
        self.live.iter().copied().take_while(|segment| segment.id <= last).collect()
    }

    /// Writes no more records into a segment.
    pub fn note_damage(&mut self, segment: SegmentId) {
        self.damaged = self.damaged.max(Some(segment));
        if segment == self.head.id && self.offset > 0 {
            self.begin_segment();
        }
    }

    /// Where the log must begin to have no damaged segment; `None` if it has none.
    pub fn first_after_damage(&self) -> Option<SegmentId> {
        let damaged = self.damaged.filter(|damaged| *damaged >= self.oldest())?;
        self.live().find(|segment| *segment > damaged)
    }

    /// Frames a log record as the next write.
    pub fn append(&mut self, mut log_record: LogRecord, synced_through: u64) -> LogWrite {
        if let Some(hard) = log_record.hard {
            self.hard = hard;
        } else if let Some(commit) = log_record.commit {
            self.hard.commit = commit;
        }
        let mut bytes = Vec::with_capacity(size_hint(&log_record));
        if self.offset > 0 {
            self.encode(&log_record, synced_through, &mut bytes);
            if self.offset + bytes.len() as u64 > self.segment_bytes {
                bytes.clear();
                self.begin_segment();
            }
        }
        if self.offset == 0 {
            log_record.hard = Some(self.hard);
            log_record.commit = None;
            bytes.extend(self.head.encode());
            self.encode(&log_record, synced_through, &mut bytes);
        }
        if let Some(last) = log_record.needed_before() {
            let segment = self.live.back_mut().expect("the segment being written is live");
            segment.last_index = last.max(segment.last_index);
        }
        let offset = self.offset;
        self.offset += bytes.len() as u64;
        self.number += 1;
        self.writes += 1;
        let bytes = Bytes::from(bytes);
        LogWrite { number: self.writes, segment: self.head.id, offset, bytes }
    }

    fn encode(&self, log_record: &LogRecord, synced_through: u64, bytes: &mut Vec<u8>) {
        let (start, seed) = (bytes.len(), self.head.seed());
        record::encode(log_record, self.number, synced_through, seed, bytes);
        if self.has_seals {
            record::add_seal(bytes, start, seed);
        }
    }

    fn begin_segment(&mut self) {
        self.head.previous = Some(self.head.id);
        self.head.id = SegmentId(self.head.id.0 + 1);
        self.head.first_number = self.number;
        self.head.oldest = self.oldest();
        self.live.push_back(LiveSegment { id: self.head.id, last_index: 0 });
        self.offset = 0;
    }

    /// The oldest segment that holds an entry at or above `index`, or else the one being written.
    pub fn needed_from(&self, index: u64) -> SegmentId {
        let needed = self.live.iter().find(|segment| segment.last_index >= index);
        needed.map_or(self.head.id, |segment| segment.id)
    }

    /// How many older segments have entries after `index`, or none at all. The last of them may be nearly
    /// empty and is not counted.
    pub fn segments_after(&self, index: u64) -> usize {
        let older = self.live.iter().rev().skip(2);
        older.take_while(|segment| segment.last_index > index || segment.last_index == 0).count()
    }

    /// The segments that may hold entries from `index` on, oldest first.
    pub fn segments_from(&self, index: u64) -> Vec<SegmentId> {
        let needed = self.needed_from(index);
        self.live().filter(|segment| *segment >= needed).collect()
    }

    /// The oldest of the newest segments that together take at most `bytes`, the one being written included.
    pub fn newest_within(&self, bytes: u64) -> SegmentId {
        let count = usize::try_from(bytes / self.segment_bytes).unwrap_or(usize::MAX).max(1);
        let at = self.live.len().saturating_sub(count);
        self.live.get(at).map_or(self.head.id, |segment| segment.id)
    }

    /// The oldest segment that is needed.
    pub fn oldest(&self) -> SegmentId {
        self.live.front().expect("the segment being written is live").id
    }

    /// Takes note that the segments before `first` are no longer needed; the next log record must record it. Returns the last
    /// entry that they may have held.
    pub fn forget_before(&mut self, first: SegmentId) -> u64 {
        let mut last_index = 0;
        while self.live.len() > 1 && self.oldest() < first {
            let segment = self.live.pop_front();
            last_index = last_index.max(segment.map_or(0, |segment| segment.last_index));
        }
        last_index
    }
}

fn size_hint(log_record: &LogRecord) -> usize {
    let entries = log_record.entries.iter().map(|e| e.data.len() + e.context.len() + 16);
    HEADER_BYTES + record::FRAME_BYTES + record::SEAL_BYTES + 64 + entries.sum::<usize>()
}

#[test]
fn a_mark_is_kept_until_the_entry_after_it_is_applied() {
    let origin = Origin {
        cluster: ClusterId(1),
        member: MemberId(1),
        salt: 0,
        segment: SegmentId(1),
        number: 1,
        older: Vec::new(),
    };
    // Each record gets its own segment.
    let mut writer = Writer::new(origin, HardState::default(), 1);
    let snapshot = Some(record::SnapshotMark { index: 5, ..record::SnapshotMark::default() });
    writer.append(LogRecord { snapshot, ..LogRecord::default() }, 0);
    let entries = vec![record::Entry::default(); 2];
    writer.append(LogRecord { first_index: 6, entries, ..LogRecord::default() }, 0);
    let needed: Vec<u64> = (5..=7).map(|index| writer.needed_from(index).0).collect();
    assert_eq!(needed, [1, 1, 2]);
}
