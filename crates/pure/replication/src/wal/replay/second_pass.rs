//! The second pass: reads the records that count, one after the other, and gives away entries that
//! are known to be committed, so that a start never holds the whole log in memory.
//!
//! ```text
//!  record 7   entries 10-12, commit 9      in memory: 10 11 12
//!  record 8   entry 13, commit 12          given: 10 11 12          in memory: 13
//! ```
//!
//! An entry is only given away if its record and the one that commits it are known to be durable: an
//! engine with files of its own may keep what it is given, and must never be ahead of the log.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use state::LogIndex;

use crate::messages::SegmentId;
use crate::wal::record::{Entry, LogRecord};
use crate::wal::terms::Terms;
use crate::wal::writer::LiveSegment;

use super::chain::{Chain, OpenPart};
use super::records::Located;
use super::{Place, Recovered, ReplayError, SegmentSource};

/// An entry and its place in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedEntry {
    pub index: LogIndex,
    pub entry: Entry,
}

/// The second pass over a log, see the module.
#[derive(Debug)]
pub struct Replay<S> {
    source: S,
    chain: Chain,
    /// The oldest segment that is needed.
    oldest: SegmentId,
    /// The record to read next, and the place of its segment in `chain.scans`.
    next_record: Option<(usize, Located)>,
    open: Option<OpenPart>,
    /// Segments with a record that counts and is known to be durable.
    used: BTreeSet<SegmentId>,
    /// The log as it was after the last record, without its entries.
    log: Recovered,
    /// Its entries from `log.first_index` on.
    entries: VecDeque<Entry>,
    entry_bytes: usize,
    /// Whether a record has said where the log begins.
    has_begun: bool,
    /// The last entry that the engine held at the beginning.
    applied: u64,
    /// The next entry to give away.
    next_index: u64,
    /// The last entry that may be given away.
    committed: u64,
    /// How many bytes of entries stay in memory although they were given away.
    keep_bytes: usize,
}

impl<S: SegmentSource> Replay<S> {
    pub(super) fn new(
        source: S,
        chain: Chain,
        oldest: SegmentId,
        log: Recovered,
        applied: LogIndex,
        keep_bytes: usize,
    ) -> Replay<S> {
        Replay {
            source,
            next_record: chain.next(None),
            chain,
            oldest,
            open: None,
            used: BTreeSet::new(),
            log,
            entries: VecDeque::new(),
            entry_bytes: 0,
            has_begun: false,
            applied: applied.0,
            next_index: applied.0.max(1),
            committed: 0,
            keep_bytes,
        }
    }

    /// The next committed entry, from the applied one on: its term shows whether log and engine agree.
    /// `None` when the rest of the log is not known to be committed and durable.
    ///
    /// A log that begins later gives its first entry.
    ///
    /// # Errors
    /// A record cannot be read or does not follow from those before it.
    pub fn next_committed(&mut self) -> Result<Option<IndexedEntry>, ReplayError> {
        loop {
            self.next_index = self.next_index.max(self.log.first_index);
            if self.next_index <= self.committed {
                let entry = self.entry(self.next_index).cloned();
                let entry = entry.expect("what was not given away is in memory");
                let index = LogIndex(self.next_index);
                self.next_index += 1;
                return Ok(Some(IndexedEntry { index, entry }));
            }
            self.forget_given();
            if self.is_next_uncovered() || !self.read_record()? {
                return Ok(None);
            }
        }
    }

    /// Takes back the entry that was given away last: it is given to the consensus with the rest of the log.
    pub fn take_back_last(&mut self) {
        assert!(self.next_index > self.log.first_index, "no entry was given away");
        self.next_index -= 1;
    }

    /// Where the log began anew, if a record that was read says so.
    pub fn snapshot(&self) -> Option<&crate::wal::SnapshotMark> {
        self.log.snapshot.as_ref()
    }

    /// Reads the rest of the log, and gives what a member needs to go on with it.
    ///
    /// # Errors
    /// As for [`Replay::next_committed`].
    pub fn finish(mut self) -> Result<Recovered, ReplayError> {
        while self.read_record()? {
            self.forget_given();
        }
        let mut log = self.log;
        if !self.has_begun {
            // Everything in it has been applied and its segments are gone.
            log.first_index = self.applied + 1;
            log.begins_at = log.first_index;
        }
        log.entries = self.entries.into();
        log.covered = self.chain.covered;
        log.through = self.chain.through;
        log.cut = self.chain.cut();
        let segments = self.chain.scans.iter().map(|scan| scan.id);
        log.void = segments.filter(|id| *id < self.oldest || !self.used.contains(id)).collect();
        Ok(log)
    }

    fn entry(&self, index: u64) -> Option<&Entry> {
        let at = index.checked_sub(self.log.first_index)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    fn last_index(&self) -> u64 {
        (self.log.first_index + self.entries.len() as u64).saturating_sub(1)
    }

    fn is_next_uncovered(&self) -> bool {
        self.next_record.is_some_and(|(_, record)| record.number > self.chain.covered)
    }

    /// Reads the next record that counts; `false` if there is none.
    fn read_record(&mut self) -> Result<bool, ReplayError> {
        let Some((at, record)) = self.next_record else { return Ok(false) };
        self.next_record = self.chain.next(self.next_record);
        let log_record = self.chain.read_log_record(&self.source, &mut self.open, at, record)?;
        let scan = &self.chain.scans[at];
        let (segment, place) = (scan.id, scan.at(record.offset));
        let needs_confirming_record = record.number > self.chain.covered;
        // Uncovered records are written again: a segment that has no others is not needed.
        if !needs_confirming_record && self.used.insert(segment) {
            self.log.segments.push(LiveSegment { id: segment, last_index: 0 });
        }
        self.take(log_record, place, needs_confirming_record)?;
        if !needs_confirming_record {
            self.committed = self.log.hard.commit.min(self.last_index());
        }
        Ok(true)
    }

    fn take(
        &mut self,
        log_record: LogRecord,
        place: Place,
        needs_confirming_record: bool,
    ) -> Result<(), ReplayError> {
        let log = &mut self.log;
        if let Some(needed) = log_record.needed_before().filter(|_| !needs_confirming_record)
            && let Some(segment) = log.segments.last_mut()
        {
            segment.last_index = needed.max(segment.last_index);
        }
        if let Some(hard) = log_record.hard {
            log.hard = hard;
        }
        if let Some(commit) = log_record.commit {
            log.hard.commit = commit;
        }
        if let Some(mark) = log_record.snapshot {
            log.again_snapshot = needs_confirming_record;
            log.again_from = None;
            let first_index = mark.index + 1;
            log.snapshot = Some(mark);
            self.begin_at(first_index);
        }
        if log_record.entries.is_empty() {
            return Ok(());
        }
        let first = log_record.first_index;
        let (end, applied) = (self.last_index(), self.applied);
        if !self.has_begun || (first > end + 1 && first <= applied + 1) {
            // The engine holds the missing entries: an earlier start has repeated only what it needed.
            self.begin_at(first);
        } else if first > end + 1 {
            return Err(ReplayError::Gap { place, found: first, last: end });
        }
        let log = &mut self.log;
        if needs_confirming_record {
            log.again_from = Some(log.again_from.map_or(first, |from| from.min(first)));
        }
        self.replace(first, log_record.entries);
        Ok(())
    }

    /// Lets the log begin anew with the entry at `first_index`.
    fn begin_at(&mut self, first_index: u64) {
        self.entries.clear();
        self.entry_bytes = 0;
        self.log.first_index = first_index;
        self.log.begins_at = first_index;
        self.log.terms = Terms::default();
        self.has_begun = true;
    }

    /// Adds entries; they replace those at and above the first of them.
    fn replace(&mut self, first: u64, entries: Vec<Entry>) {
        let known = self.log.first_index;
        self.log.terms.truncate(first);
        let keep = usize::try_from(first.saturating_sub(known)).unwrap_or(usize::MAX);
        while self.entries.len() > keep {
            let removed = self.entries.pop_back();
            self.entry_bytes -= removed.map_or(0, |entry| size(&entry));
        }
        for (index, entry) in (first..).zip(entries) {
            self.log.terms.push(index, entry.term);
            if index < known {
                continue;
            }
            // A copy, so that no entry keeps the whole part in memory.
            let data = Bytes::copy_from_slice(&entry.data);
            let context = Bytes::copy_from_slice(&entry.context);
            self.entry_bytes += size(&entry);
            self.entries.push_back(Entry { data, context, ..entry });
        }
    }

    /// Frees entries that were given away or that the engine held before, except the newest of them and
    /// those that the next segment has to say again.
    fn forget_given(&mut self) {
        let again_from = self.log.again_from.unwrap_or(u64::MAX);
        while self.log.first_index < self.next_index.min(again_from) {
            let Some(first) = self.entries.front() else { break };
            let rest_bytes = self.entry_bytes - size(first);
            if rest_bytes < self.keep_bytes {
                break;
            }
            self.entries.pop_front();
            self.entry_bytes = rest_bytes;
            self.log.first_index += 1;
        }
    }
}

fn size(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len()
}
