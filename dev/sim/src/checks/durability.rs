//! What a member applies is durable: on its own disk, and on more than half of the voters of some membership. What was
//! durable is there after a restart.
//!
//! The disks are judged by the writes that they have acknowledged, not by what happens to be on them.

use std::collections::BTreeMap;

use replication::messages::LogWrite;
use replication::wal::record;
use replication::wal::segment::HEADER_BYTES;
use replication::wal::{LogRecord, Terms};
use state::MemberId;
use state::apply::CommittedEntry;

use super::Violation;

/// The durable logs of all members.
#[derive(Debug, Default)]
pub struct Durability {
    logs: BTreeMap<MemberId, DurableLog>,
    /// Disks that were replaced. What they have acknowledged may be committed later.
    former_logs: Vec<(MemberId, DurableLog)>,
    /// The voters of each membership that was in force.
    memberships: Vec<Vec<MemberId>>,
}

/// What one disk has acknowledged.
#[derive(Clone, Debug, Default)]
pub struct DurableLog {
    /// Writes that are not acknowledged, by number.
    in_flight: BTreeMap<u64, LogRecord>,
    /// Everything up to this entry is in a durable state outside the log.
    saved_through: u64,
    terms: Terms,
    last: u64,
    /// The log of the next run ends here at least.
    least: u64,
}

impl Durability {
    /// These voters can decide from now on, besides those of all earlier memberships.
    pub fn add_membership(&mut self, mut voters: Vec<MemberId>) {
        voters.sort_unstable();
        if !self.memberships.contains(&voters) {
            self.memberships.push(voters);
        }
    }

    /// A member asks its disk for a write.
    pub fn appended(&mut self, member: MemberId, write: &LogWrite) {
        let at = if write.offset == 0 { HEADER_BYTES } else { 0 };
        let record = record::read(&write.bytes.slice(at..)).expect("a record of our own");
        self.logs.entry(member).or_default().in_flight.insert(write.number, record);
    }

    /// Its disk has acknowledged the write.
    pub fn persisted(&mut self, member: MemberId, number: u64) {
        let log = self.logs.entry(member).or_default();
        let Some(record) = log.in_flight.remove(&number) else { return };
        if let Some(mark) = &record.snapshot {
            // A snapshot also replaces a longer log that has other entries.
            let has_diverged = log.terms.term_of(mark.index).is_some_and(|term| term != mark.term);
            if mark.index > log.last || has_diverged {
                log.last = mark.index;
                log.terms = Terms::default();
            }
            log.saved_through = log.saved_through.max(mark.index);
        }
        if let Some(last) = record.last_index() {
            log.terms.truncate(record.first_index);
            for (index, entry) in (record.first_index..).zip(&record.entries) {
                log.terms.push(index, entry.term);
            }
            log.last = last;
        }
    }

    /// The member has stopped: what was in flight is lost as far as it knows.
    pub fn crashed(&mut self, member: MemberId) {
        let log = self.logs.entry(member).or_default();
        // A write in flight may have cut the log.
        let in_flight = std::mem::take(&mut log.in_flight).into_values();
        let ends = in_flight.filter_map(|record| {
            record.last_index().or(record.snapshot.as_ref().map(|mark| mark.index))
        });
        log.least = ends.fold(log.last, u64::min);
    }

    /// The log on a copy of a member's disk.
    pub fn copy(&self, member: MemberId) -> DurableLog {
        self.logs.get(&member).cloned().unwrap_or_default()
    }

    /// A member that has stopped gets another disk.
    pub fn replace_disk(&mut self, member: MemberId, log: DurableLog) {
        self.former_logs.extend(self.logs.insert(member, log).map(|former| (member, former)));
        self.crashed(member);
    }

    /// The member has started with a log that ends at `last`.
    ///
    /// # Errors
    /// Durable entries are missing.
    pub fn started(&self, member: MemberId, last: u64) -> Result<(), Violation> {
        let least = self.logs.get(&member).map_or(0, |log| log.least);
        if last >= least {
            return Ok(());
        }
        Err(format!("the log of {member} ends at {last} after a start, but {least} was durable"))
    }

    /// A member sends entries to its applier.
    ///
    /// # Errors
    /// The last of them is not durable here, or not on any majority.
    pub fn sent_to_applier(
        &self,
        member: MemberId,
        entries: &[CommittedEntry],
    ) -> Result<(), Violation> {
        let Some(entry) = entries.last() else { return Ok(()) };
        let holds = |member: &MemberId| {
            self.logs.get(member).is_some_and(|log| log.holds(entry.index.0, entry.term.0))
        };
        if !holds(&member) {
            return Err(format!("{member} applies {}, which is not on its disk", entry.index));
        }
        if self.logs[&member].is_cut_off(entry.index.0, entry.term.0) {
            let index = entry.index;
            return Err(format!("{member} applies {index}, which a write in flight cuts off"));
        }
        let held = |member: &MemberId| {
            self.former_logs
                .iter()
                .any(|(of, log)| of == member && log.holds(entry.index.0, entry.term.0))
        };
        let is_majority = |voters: &Vec<MemberId>| {
            voters.iter().filter(|voter| holds(voter) || held(voter)).count() * 2 > voters.len()
        };
        if self.memberships.iter().any(is_majority) {
            return Ok(());
        }
        Err(format!("{member} applies {}, which is on the disks of no majority", entry.index))
    }
}

impl DurableLog {
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Whether a write in flight replaces this entry by another one: a crash could lose it, even if a later write brings it back.
    fn is_cut_off(&self, index: u64, term: u64) -> bool {
        self.in_flight.values().any(|record| {
            let count = record.entries.len() as u64;
            let at = index.checked_sub(record.first_index).and_then(|at| usize::try_from(at).ok());
            let entry = at.and_then(|at| record.entries.get(at));
            count > 0 && at.is_some() && entry.is_none_or(|entry| entry.term != term)
        })
    }

    fn holds(&self, index: u64, term: u64) -> bool {
        index <= self.saved_through || index <= self.last && self.terms.term_of(index) == Some(term)
    }
}
