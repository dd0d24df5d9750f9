//! The keys that a read can see: those of a published view, or of the writer's own state in the middle of
//! a transaction. Range and compare work on both.

use std::ops::ControlFlow;

use crate::engine::EngineError;
use crate::mvcc::index::ScanEnd;
use crate::mvcc::record::{Record, RecordKind};
use crate::types::{KeyRange, Revision, Version};
use crate::view::{ReadBudget, ReadView};

/// Keys that one step of a short read visits, existing or not.
const SCAN_SLOTS_PER_STEP: usize = 4096;
/// Values that are read from the engine before checking whether the read was cancelled: enough that the
/// engine finds values that were written together with one seek.
const RESOLVED_PER_STEP: usize = 4096;

/// The live keys at one revision.
pub trait Keys {
    /// The revision of the store, for the header of the answer.
    fn store_revision(&self) -> Revision;

    /// The version of `key`, if it is live.
    fn get(&self, key: &[u8]) -> Option<Record>;

    /// How many keys of `range` are live.
    fn count(&self, range: &KeyRange) -> u64;

    /// The same for a list that is read in pages.
    fn count_page(&self, range: &KeyRange) -> u64 {
        self.count(range)
    }

    /// Visits the live keys of `range` in ascending order.
    fn scan(&self, range: &KeyRange, visit: &mut dyn FnMut(Record) -> ControlFlow<()>);

    /// The same version with its value in memory.
    ///
    /// # Errors
    /// The engine failed, or does not have a version that is in the index.
    fn resolve(&self, record: Record) -> Result<Record, EngineError>;

    /// The same for many, in their order.
    ///
    /// # Errors
    /// As for [`Keys::resolve`].
    fn resolve_all(&self, records: Vec<Record>) -> Result<Vec<Record>, EngineError> {
        records.into_iter().map(|record| self.resolve(record)).collect()
    }
}

impl Keys for ReadView {
    fn store_revision(&self) -> Revision {
        ReadView::store_revision(self)
    }

    fn get(&self, key: &[u8]) -> Option<Record> {
        self.index().get(key)
    }

    fn count(&self, range: &KeyRange) -> u64 {
        self.count_with(|| self.index().count(range))
    }

    fn count_page(&self, range: &KeyRange) -> u64 {
        self.count_with(|| self.pages().count(self.index(), range))
    }

    fn scan(&self, range: &KeyRange, visit: &mut dyn FnMut(Record) -> ControlFlow<()>) {
        let mut rest = range.clone();
        loop {
            let wanted = SCAN_SLOTS_PER_STEP;
            let given = self.budget().map_or(wanted, |budget| budget.slots(wanted));
            if given == 0 {
                return;
            }
            let mut slots = given;
            let end = self.index().scan(&rest, &mut slots, visit);
            if let Some(budget) = self.budget() {
                budget.spend(given - slots);
            }
            let ScanEnd::Budget(next) = end else { return };
            rest.start = next;
        }
    }

    fn resolve(&self, record: Record) -> Result<Record, EngineError> {
        if record.kind() != RecordKind::Stored {
            return Ok(record);
        }
        let version = record.version();
        if self.budget().is_some_and(ReadBudget::is_memory_only) {
            return self.resolve_in_memory(version);
        }
        self.engine().record(version)?.ok_or(EngineError::Missing { version })
    }

    fn resolve_all(&self, mut records: Vec<Record>) -> Result<Vec<Record>, EngineError> {
        // Checking each record would cost a cache miss.
        if self.keeps_values_resident() {
            return Ok(records);
        }
        let stored = |record: &&mut Record| record.kind() == RecordKind::Stored;
        if self.budget().is_some_and(ReadBudget::is_memory_only) {
            for record in records.iter_mut().filter(stored) {
                *record = self.resolve_in_memory(record.version())?;
            }
            return Ok(records);
        }
        for step in records.chunks_mut(RESOLVED_PER_STEP) {
            self.check_budget()?;
            let missing: Vec<_> = step.iter_mut().filter(stored).collect();
            let versions: Vec<_> = missing.iter().map(|record| record.version()).collect();
            let found = self.engine().records(&versions)?;
            for ((record, found), version) in missing.into_iter().zip(found).zip(versions) {
                *record = found.ok_or(EngineError::Missing { version })?;
            }
        }
        Ok(records)
    }
}

impl ReadView {
    fn count_with(&self, count: impl FnOnce() -> u64) -> u64 {
        self.known_count.unwrap_or_else(|| if self.is_count_too_long() { 0 } else { count() })
    }

    /// Interrupts a read with a small budget that would count by visiting every key.
    fn is_count_too_long(&self) -> bool {
        let is_small = self.budget().is_some_and(ReadBudget::is_memory_only);
        let too_long = is_small && !self.index().counts_at_once();
        if too_long && let Some(budget) = self.budget() {
            budget.cancel();
        }
        too_long
    }

    fn resolve_in_memory(&self, version: Version) -> Result<Record, EngineError> {
        if let Some(record) = self.engine().record_in_memory(version)? {
            return Ok(record);
        }
        if let Some(budget) = self.budget() {
            budget.cancel();
        }
        Err(EngineError::Interrupted)
    }
}
