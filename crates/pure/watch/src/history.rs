//! The past changes that a stream reads when deliveries are missing.
//!
//! [`History`] is the part of the store that catching up needs. [`Reader`] implements it; the tests of
//! watching have a store of their own, small enough to be obviously right.

use std::ops::ControlFlow;
use std::sync::Arc;

use state::engine::{EngineError, EngineView};
use state::mvcc::index::{IndexView, ViewError};
use state::mvcc::record::Record;
use state::types::{Revision, Version};
use state::view::Reader;

/// The past changes of a store. Only [`History::scan`] and [`History::records`] may wait for a disk.
pub trait History {
    /// The newest revision that readers may see.
    fn revision(&self) -> Revision;

    /// The lowest revision that may be read; `None` before the first compaction.
    fn compacted(&self) -> Option<Revision>;

    /// The same, or a lower revision that the hub holds. No change is removed before this returns a
    /// higher revision.
    fn kept_from(&self) -> Option<Revision> {
        self.compacted()
    }

    /// The lowest revision whose keys are kept. Events up to it have no previous value.
    fn oldest_kept(&self) -> Option<Revision> {
        self.compacted()
    }

    /// Whether the member has freed its data to install a snapshot. A stream waits for the end of that: a step may fail meanwhile.
    fn is_unloaded(&self) -> bool {
        false
    }

    /// Whether no read waits for a disk.
    fn is_resident(&self) -> bool {
        true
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

    /// The changes with their values; `None` for each that is not stored.
    ///
    /// # Errors
    /// The storage failed.
    fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError>;

    /// The change with its value, if a cache has it.
    fn record_in_memory(&self, _version: Version) -> Option<Record> {
        None
    }

    /// The version of `key` at `revision`, which may lack its value. `None` also if it is not kept.
    ///
    /// # Errors
    /// The data is unloaded.
    fn version_at(&self, key: &[u8], revision: Revision) -> Result<Option<Record>, EngineError>;

    /// Keeps the changes of `revision`, unless it is below [`History::kept_from`] afterwards.
    ///
    /// # Errors
    /// The data is unloaded.
    fn view_of(&self, revision: Revision) -> Result<RevisionView, EngineError>;
}

/// See [`History::view_of`].
pub struct RevisionView {
    /// The keys one revision before; `None` if that is not kept.
    pub before: Option<IndexView>,
    /// Has the values of `before` too.
    pub engine: Arc<dyn EngineView>,
    pub is_resident: bool,
}

impl History for Reader {
    fn view_of(&self, revision: Revision) -> Result<RevisionView, EngineError> {
        let before = self.kept_at(Revision(revision.0 - 1)).ok();
        let view = before.clone().map_or_else(|| self.latest_loaded(), Ok);

        Ok(RevisionView {
            engine: Arc::clone(view.map_err(|_| EngineError::Unloaded)?.engine()),
            before: before.map(|view| view.index().clone()),
            is_resident: self.keeps_values_resident(),
        })
    }

    fn revision(&self) -> Revision {
        Reader::revision(self)
    }

    fn compacted(&self) -> Option<Revision> {
        Reader::compacted(self)
    }

    fn kept_from(&self) -> Option<Revision> {
        Reader::kept_from(self)
    }

    fn oldest_kept(&self) -> Option<Revision> {
        Reader::oldest_kept(self)
    }

    fn is_unloaded(&self) -> bool {
        Reader::is_unloaded(self)
    }

    fn is_resident(&self) -> bool {
        self.keeps_values_resident()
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

    fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError> {
        self.engine_view().records(versions)
    }

    fn record_in_memory(&self, version: Version) -> Option<Record> {
        // The read that follows a miss reports the error.
        self.engine_view().record_in_memory(version).ok()?
    }

    fn version_at(&self, key: &[u8], revision: Revision) -> Result<Option<Record>, EngineError> {
        match self.kept_at(revision) {
            Ok(view) => Ok(view.index().get(key)),
            Err(ViewError::Unloaded) => Err(EngineError::Unloaded),
            Err(_) => Ok(None),
        }
    }
}
