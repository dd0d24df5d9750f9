//! The past changes that a stream reads when deliveries are missing.
//!
//! [`History`] is the part of the store that catching up needs. [`Reader`] implements it; the tests of
//! watching have a store of their own, small enough to be obviously right.

use std::ops::ControlFlow;

use state::engine::EngineError;
use state::mvcc::index::IndexView;
use state::mvcc::record::{BadRecord, Record, RecordKind};
use state::types::{Revision, Version};
use state::view::Reader;

/// The past changes of a store.
pub trait History {
    /// The newest revision that readers may see.
    fn revision(&self) -> Revision;

    /// The lowest revision that may be read; `None` before the first compaction. No change is removed
    /// before this returns a higher revision.
    fn compacted(&self) -> Option<Revision>;

    /// Whether the member has freed its data to install a snapshot. A stream waits for the end of that: a step may fail meanwhile.
    fn is_unloaded(&self) -> bool {
        false
    }

    /// Visits the changes of `first..=last` in order, until told to stop.
    ///
    /// # Errors
    /// The storage failed.
    fn scan(
        &self,
        first: Revision,
        last: Revision,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError>;

    /// The key index at the newest revision. Without one, every catch-up scans.
    fn index(&self) -> Option<IndexView> {
        None
    }

    /// The changes with their values, or `None` if one of them is not stored.
    ///
    /// # Errors
    /// The storage failed.
    fn records(&self, versions: &[Version]) -> Result<Option<Vec<Record>>, EngineError> {
        Ok(versions.iter().map(|version| self.stored(*version).ok()).collect())
    }

    /// The version of `key` at `revision`, with its value. `None` also if it is no longer known: clients
    /// do not rely on previous values.
    fn value_at(&self, key: &[u8], revision: Revision) -> Option<Record>;

    /// The change `version` with its value.
    ///
    /// # Errors
    /// The storage failed or has lost it.
    fn stored(&self, version: Version) -> Result<Record, EngineError>;
}

impl History for Reader {
    fn revision(&self) -> Revision {
        Reader::revision(self)
    }

    fn compacted(&self) -> Option<Revision> {
        Reader::compacted(self)
    }

    fn is_unloaded(&self) -> bool {
        Reader::is_unloaded(self)
    }

    fn scan(
        &self,
        first: Revision,
        last: Revision,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let (from, until) = (Version::first_of(first), Version::first_of(last.next()));
        self.engine_view().scan_history(from, until, visit)
    }

    fn index(&self) -> Option<IndexView> {
        Some(self.latest_loaded().ok()?.index().clone())
    }

    fn records(&self, versions: &[Version]) -> Result<Option<Vec<Record>>, EngineError> {
        Ok(self.engine_view().records(versions)?.into_iter().collect())
    }

    fn value_at(&self, key: &[u8], revision: Revision) -> Option<Record> {
        let view = self.at(revision).ok()?;
        let record = view.index().get(key)?;
        if record.kind() == RecordKind::Stored {
            return view.engine().record(record.version()).ok()?;
        }
        Some(record)
    }

    fn stored(&self, version: Version) -> Result<Record, EngineError> {
        let record = self.engine_view().record(version)?;
        Ok(record.ok_or(BadRecord { version })?)
    }
}
