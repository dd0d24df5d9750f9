//! Checks what the member does against what it has done before.
//!
//! * An entry that the applier got never changes: same index, same term, same bytes, in every run.
//! * The applier gets entries without a gap, and their times never run backwards.
//! * Recovery finds a prefix of what was logged, and everything acknowledged is in it.
//! * A durable term is not lost.

use std::collections::BTreeMap;

use bytes::Bytes;
use replication::messages::LogWrite;
use replication::wal::record::{self, FRAME_BYTES};
use replication::wal::segment::HEADER_BYTES;
use replication::wal::{LogRecord, Recovered};
use state::apply::{CommittedEntry, Payload};
use state::command::batch_time;

/// A broken promise, in words.
pub type Violation = String;

/// Records the promises of a member.
#[derive(Clone, Debug, Default)]
pub struct Oracle {
    /// The entries that the applier got in any run of the member, by index.
    sent: BTreeMap<u64, LoggedEntry>,
    /// The last of them in this run.
    last: u64,
    /// All entries of the log, durable or not, by index.
    logged: BTreeMap<u64, LoggedEntry>,
    /// The writes of this run that are not acknowledged yet, by number.
    writes: BTreeMap<u64, LogRecord>,
    /// The last entry of acknowledged writes.
    durable_index: u64,
    /// The highest term of acknowledged writes.
    durable_term: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct LoggedEntry {
    term: u64,
    data: Bytes,
}

impl Oracle {
    /// How many entries the applier got in all runs.
    pub fn acknowledged(&self) -> usize {
        self.sent.len()
    }

    /// The last entry that the applier got in any run.
    pub fn acknowledged_through(&self) -> u64 {
        self.sent.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// The last entry that the applier got in this run.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// The member has asked for a write.
    pub fn appended(&mut self, write: &LogWrite) {
        let at = if write.offset == 0 { HEADER_BYTES } else { 0 };
        let batch = record::read(&write.bytes.slice(at..)).expect("a record of our own");
        assert!(write.bytes.len() >= at + FRAME_BYTES);
        if let Some(mark) = &batch.snapshot {
            self.logged.retain(|index, _| *index <= mark.index);
        }
        if !batch.entries.is_empty() {
            self.logged.retain(|index, _| *index < batch.first_index);
        }
        for (index, entry) in (batch.first_index..).zip(&batch.entries) {
            let (term, data) = (entry.term, entry.data.clone());
            self.logged.insert(index, LoggedEntry { term, data });
        }
        self.writes.insert(write.number, batch);
    }

    /// A write was acknowledged.
    pub fn persisted(&mut self, number: u64) {
        let Some(batch) = self.writes.remove(&number) else { return };
        if let Some(last) = batch.last_index() {
            self.durable_index = last;
        }
        if let Some(hard) = batch.hard {
            self.durable_term = self.durable_term.max(hard.term);
        }
    }

    /// The applier gets entries: clients may be answered from now on.
    ///
    /// # Errors
    /// They differ from those that it got before.
    pub fn sent_to_applier(&mut self, entries: &[CommittedEntry]) -> Result<(), Violation> {
        for entry in entries {
            let (index, term) = (entry.index.0, entry.term.0);
            if index != self.last + 1 {
                return Err(format!("{index} was applied after {}", self.last));
            }
            self.last = index;
            let data = match &entry.payload {
                Payload::Empty | Payload::Note(_) => Bytes::new(),
                Payload::Batch(batch) => batch.clone(),
                Payload::Membership { context, .. } => context.clone(),
            };
            self.check_time(index, &entry.payload)?;
            let entry = LoggedEntry { term, data };
            let before = self.sent.entry(index).or_insert_with(|| entry.clone());
            if *before != entry {
                return Err(format!("entry {index} of term {} became one of {term}", before.term));
            }
        }
        Ok(())
    }

    fn check_time(&self, index: u64, payload: &Payload) -> Result<(), Violation> {
        let Payload::Batch(batch) = payload else { return Ok(()) };
        let time = batch_time(batch).map_err(|error| error.to_string())?;
        let mut before = self.sent.range(..index).rev();
        let before = before.find_map(|(_, entry)| batch_time(&entry.data).ok());
        match before.filter(|before| *before > time) {
            Some(before) => Err(format!("{time} at entry {index} follows {before}")),
            None => Ok(()),
        }
    }

    /// The member starts with this log, and an engine that holds everything up to `applied`.
    ///
    /// # Errors
    /// The log lacks an acknowledged entry, or has another one in its place.
    pub fn recovered(&mut self, recovered: &Recovered, applied: u64) -> Result<(), Violation> {
        let (first, last) = (recovered.first_index, recovered.last_index());
        let promised = self.acknowledged_through().max(self.durable_index);
        if last < promised {
            return Err(format!("the log ends at {last}, but {promised} was acknowledged"));
        }
        for (index, entry) in (first..).zip(&recovered.entries) {
            let logged = self.logged.get(&index);
            let same = logged.is_some_and(|l| l.term == entry.term && l.data == entry.data);
            if !same && index > applied {
                return Err(format!("entry {index} was never logged like this"));
            }
            let sent = self.sent.get(&index).filter(|sent| !sent.data.is_empty());
            let is_batch = entry.kind == replication::wal::EntryKind::Normal;
            if let Some(sent) = sent.filter(|_| is_batch)
                && (sent.term, &sent.data) != (entry.term, &entry.data)
            {
                return Err(format!("entry {index} was acknowledged with other bytes"));
            }
        }
        if recovered.hard.term < self.durable_term {
            let (term, durable) = (recovered.hard.term, self.durable_term);
            return Err(format!("term {durable} was durable, the log says {term}"));
        }
        self.logged.retain(|index, _| *index <= last);
        self.writes.clear();
        self.last = applied;
        Ok(())
    }
}
