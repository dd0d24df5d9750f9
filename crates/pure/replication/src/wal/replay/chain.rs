//! Decides from the numbers of the records which are void, covered, torn or damaged.

use bytes::Bytes;
use state::mutants::{self, Mutant};

use crate::messages::SegmentId;
use crate::wal::read::SegmentPart;
use crate::wal::record::{self, LogRecord, SnapshotMark};
use crate::wal::segment::HEADER_BYTES;

use super::records::{Located, Records};
use super::scan::{Scan, find_strays, read};
use super::{Place, ReplayError, SegmentSource};

/// The second pass reads so much at once. The data may fill the memory by then.
const PART_BYTES: usize = 256 << 10;

/// The records of all segments.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) scans: Vec<Scan>,
    /// The records that are not void, ascending.
    valid: Vec<Run>,
    /// The highest record that some record knows to be durable.
    pub(super) covered: u64,
    /// The last of the consecutive valid records that begin at or below `covered + 1`.
    pub(super) through: u64,
}

/// The first records of a segment, by their numbers.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// The place of the segment in `scans`.
    at: usize,
    first: u64,
    last: u64,
}

/// The part of a segment that was read last.
#[derive(Debug)]
pub(super) struct OpenPart {
    /// The place of the segment in `scans`.
    at: usize,
    offset: usize,
    bytes: Bytes,
}

impl OpenPart {
    fn slice(&self, at: usize, record: Located) -> Option<Bytes> {
        let start = record.offset.checked_sub(self.offset).filter(|_| at == self.at)?;
        let end = start + record.bytes;
        (end <= self.bytes.len()).then(|| self.bytes.slice(start..end))
    }
}

impl Chain {
    pub(super) fn new(scans: Vec<Scan>) -> Chain {
        let mut chain = Chain { scans, valid: Vec::new(), covered: 0, through: 0 };
        chain.measure();
        chain
    }

    /// Finds the valid records, and the last one that any record knows to be durable.
    fn measure(&mut self) {
        self.covered = self.scans.iter().map(Scan::synced_through).max().unwrap_or(0);
        self.valid.clear();
        // A segment that was in use voids what older segments hold from its number on. Without a
        // header it was torn as a whole, or is rotten, which is judged apart.
        let mut limit = u64::MAX;
        for (at, scan) in self.scans.iter().enumerate().rev() {
            if let Some((first, last)) = scan.records.first().zip(scan.records.last())
                && first.number < limit
            {
                self.valid.push(Run { at, first: first.number, last: last.number.min(limit - 1) });
            }
            let Some(head) = scan.head else { continue };
            if scan.witnesses().next().is_some() || head.first_number <= self.covered {
                limit = limit.min(head.first_number);
            }
        }
        self.valid.reverse();
        self.through = self.covered;
        for run in &self.valid {
            if run.first.saturating_sub(1) <= self.through {
                self.through = self.through.max(run.last);
            }
        }
    }

    /// The valid records up to `through`.
    fn counting(&self) -> impl DoubleEndedIterator<Item = Run> {
        let begun = self.valid.iter().filter(|run| run.first <= self.through);
        begun.map(|run| Run { last: run.last.min(self.through), ..*run })
    }

    /// The record that counts after `previous`, or the first one, with the place of its segment.
    pub(super) fn next(&self, previous: Option<(usize, Located)>) -> Option<(usize, Located)> {
        let number = previous.map_or(Some(0), |(_, record)| record.number.checked_add(1))?;
        let run = self.valid.get(self.valid.partition_point(|run| run.last < number))?;

        let records = &self.scans[run.at].records;
        let record = match previous {
            Some((at, record)) if at == run.at => records.after(record),
            _ => records.first(),
        };
        record.filter(|record| record.number <= self.through).map(|record| (run.at, record))
    }

    /// The valid record with this number.
    fn find(&self, number: u64) -> Option<(usize, Located)> {
        let run = self.valid.iter().find(|run| (run.first..=run.last).contains(&number))?;
        let record = self.scans[run.at].records.iter().find(|record| record.number == number)?;
        Some((run.at, record))
    }

    /// Those of the records that count which `list` names.
    fn marked(&self, list: fn(&Records) -> &[Located]) -> impl Iterator<Item = (usize, Located)> {
        self.counting().flat_map(move |run| {
            let records = list(&self.scans[run.at].records).iter();
            records.filter(move |it| it.number <= run.last).map(move |record| (run.at, *record))
        })
    }

    /// Searches for whole records after the last valid one, in that segment and later ones. Elsewhere the
    /// later segments show what was durable.
    pub(super) fn look_behind_the_end(
        &mut self,
        source: &dyn SegmentSource,
    ) -> Result<(), ReplayError> {
        let from = self.counting().next_back().map_or(0, |run| run.at);
        for scan in self.scans.iter_mut().skip(from).filter(|scan| !scan.records.is_empty()) {
            let Some(head) = scan.head else { continue };
            let bytes = read(source, scan.id)?;
            let above = scan.records.last().map_or(0, |record| record.number);
            scan.stray = find_strays(&bytes, scan.end, head.seed(), above);
        }
        self.measure();
        Ok(())
    }

    /// A header is written with the first record of its segment. If a record behind knows that one
    /// to be durable, the header was, and has rotted.
    pub(super) fn judge_headers(&self, floor: SegmentId) -> Result<(), ReplayError> {
        for scan in self.scans.iter().filter(|scan| scan.head.is_none() && scan.id >= floor) {
            let Some(first) = scan.stray.first().map(|stray| stray.record) else { continue };
            let is_first = first.offset == HEADER_BYTES;
            let head = if is_first { first.number } else { first.number - 1 };
            if scan.stray.iter().any(|record| record.synced_through >= head) {
                return Err(ReplayError::Rot(scan.at(0)));
            }
        }
        Ok(())
    }

    /// The oldest segment that is needed, as the log itself says.
    pub(super) fn oldest(&self, source: &dyn SegmentSource) -> Result<SegmentId, ReplayError> {
        // Only valid records count: a void segment may name one that was torn together with it.
        if self.counting().next().is_none() {
            let begins = |scan: &&Scan| scan.head.is_some_and(|h| h.first_number <= self.covered);
            let damaged = self.scans.iter().rfind(begins).unwrap_or(&self.scans[0]);
            return Err(ReplayError::Rot(damaged.at(damaged.end)));
        }
        let heads = self.counting().filter_map(|run| self.scans[run.at].head);
        let mut oldest = heads.map(|head| head.oldest).max().unwrap_or_default();
        let mut open = None;
        for (at, record) in self.marked(|records| &records.with_oldest) {
            if let Some(said) = self.read_log_record(source, &mut open, at, record)?.oldest {
                oldest = oldest.max(said);
            }
        }
        Ok(oldest)
    }

    /// The last state after which the log began anew, if a record names one.
    pub(super) fn snapshot(
        &self,
        source: &dyn SegmentSource,
    ) -> Result<Option<SnapshotMark>, ReplayError> {
        let Some((at, record)) = self.marked(|records| &records.with_snapshot).last() else {
            return Ok(None);
        };
        Ok(self.read_log_record(source, &mut None, at, record)?.snapshot)
    }

    /// Reads a record again that the first pass has found.
    pub(super) fn read_log_record(
        &self,
        source: &dyn SegmentSource,
        open: &mut Option<OpenPart>,
        at: usize,
        record: Located,
    ) -> Result<LogRecord, ReplayError> {
        let Located { offset, bytes, .. } = record;
        let place = self.scans[at].at(offset);

        open.take_if(|part| part.slice(at, record).is_none());
        let part = match open {
            Some(part) => part,
            none => {
                let segment = place.segment;
                let bytes = source
                    .read_part(SegmentPart { segment, offset, bytes: bytes.max(PART_BYTES) })
                    .map_err(|source| ReplayError::Read { segment, source })?;
                let bytes = bytes.slice(HEADER_BYTES.min(bytes.len())..);
                none.insert(OpenPart { at, offset, bytes })
            }
        };

        // The segment was longer in the first pass.
        let bytes = part.slice(at, record).ok_or(ReplayError::Rot(place))?;
        record::read(&bytes).map_err(|source| ReplayError::Record { place, source })
    }

    /// Checks that every covered record from the oldest needed segment on is there.
    pub(super) fn check(&mut self, oldest: SegmentId) -> Result<(), ReplayError> {
        let scans = &self.scans;
        self.valid.retain(|run| scans[run.at].id >= oldest);
        let Some(base) = scans.iter().find(|scan| scan.id == oldest) else {
            return Err(ReplayError::Missing(oldest));
        };
        let Some(head) = base.head else { return Err(ReplayError::Rot(base.at(0))) };
        let mut expected = head.first_number;
        let mut before = None;
        for run in &self.valid {
            if run.first != expected {
                break;
            }
            if let Some(before) = before.replace(run.at) {
                self.check_link(before, run.at)?;
            }
            expected = run.last + 1;
        }
        if expected <= self.covered && mutants::is(Mutant::DamageTakenForTail) {
            self.valid.retain(|run| run.last < expected);
            (self.covered, self.through) = (expected - 1, expected - 1);
            return Ok(());
        }
        if expected <= self.covered {
            return Err(self.damage_at(expected, base));
        }
        Ok(())
    }

    /// Checks that a segment follows the one that its header names. A whole segment between them may be
    /// unreadable while an older one still holds void records with its numbers.
    fn check_link(&self, before: usize, at: usize) -> Result<(), ReplayError> {
        let previous = self.scans[at].head.and_then(|head| head.previous);
        match previous {
            Some(previous) if previous != self.scans[before].id => {
                let damaged = self.scans.iter().find(|scan| scan.id == previous);
                Err(damaged.map_or(ReplayError::Missing(previous), |s| ReplayError::Rot(s.at(0))))
            }
            _ => Ok(()),
        }
    }

    fn damage_at(&self, number: u64, base: &Scan) -> ReplayError {
        let before = number.checked_sub(1).and_then(|number| self.find(number));
        let Some((at, record)) = before else { return ReplayError::Rot(base.at(HEADER_BYTES)) };
        let here = &self.scans[at];
        let end = record.end();
        let Some(next) = self.scans.get(at + 1) else { return ReplayError::Rot(here.at(end)) };
        match next.head {
            _ if here.begun => ReplayError::Rot(here.at(end)),
            Some(head) if head.first_number == number => ReplayError::Rot(next.at(HEADER_BYTES)),
            None if !next.blank => ReplayError::Rot(next.at(0)),
            _ if next.id.0 > here.id.0 + 1 => ReplayError::Missing(SegmentId(here.id.0 + 1)),
            _ => ReplayError::Rot(here.at(end)),
        }
    }

    /// Where a torn end of the log is cut off, if there is one.
    pub(super) fn cut(&self) -> Option<Place> {
        let lost = self.scans.iter().flat_map(Scan::witnesses).any(|r| r.number > self.through);
        let (at, record) = self.find(self.counting().next_back()?.last)?;
        let here = &self.scans[at];
        let end = record.end();
        (lost || (here.begun && here.end == end)).then(|| here.at(end))
    }
}
