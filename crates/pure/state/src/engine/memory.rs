//! The memory engine: history and tables in copy-on-write trees.
//!
//! ```text
//! MemoryEngine ── Arc<MemoryView> { history: CowTree<Record>, tables: [CowTree<Row>; 8], keyspaces }
//!                      └── view() hands out the same Arc; the next commit copies what it changes
//! ```
//!
//! Taking a view costs one reference count, whatever the size of the data. Readers and snapshots use their
//! views while commits continue: a commit copies the nodes that it changes and does not wait. Removed
//! changes stay in memory as long as a view can see them.
//!
//! The engine does not use the disk. A member restarts from its snapshot and log files alone, so
//! [`Engine::durable_index`] is always 0, and only snapshots allow to shorten the log.
//!
//! ```
//! use state::engine::memory::MemoryEngine;
//! use state::engine::{EngineBatch, Engine, Write};
//! use state::schema::Table;
//!
//! let mut engine = MemoryEngine::new();
//! let before = engine.view();
//! let row = Write::Put(Table::User, "ada".into(), "…".into());
//! engine.commit(EngineBatch { writes: vec![row] }).unwrap();
//! assert_eq!(before.get(Table::User, b"ada").unwrap(), None);
//! assert!(engine.view().get(Table::User, b"ada").unwrap().is_some());
//! ```
//!
//! # Freeing memory
//! The engine keeps no old view, so a commit frees only what it replaces itself. The last holder of an old
//! view frees everything that was replaced since. Dropping an engine without views frees all of it at
//! once: after installing a snapshot, do that on a thread that may take long.

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::engine::by_keyspace::ByKeyspace;
use crate::engine::cow_tree::{CowTree, Row};
use crate::engine::{
    ContentSize, Engine, EngineBatch, EngineError, EngineSize, EngineView, Forgotten, Write,
};
use crate::mvcc::record::{Record, RecordKind};
use crate::schema::Table;
use crate::types::{KeyspaceId, LogIndex, Version};

/// Keeps everything in memory. A clone is a second engine in the same state, and cheap.
#[derive(Clone, Default)]
pub struct MemoryEngine {
    now: Arc<MemoryView>,
}

/// The state of a [`MemoryEngine`].
#[derive(Clone, Default)]
struct MemoryView {
    history: CowTree<Record>,
    /// By position in [`Table::ALL`].
    tables: [CowTree<Row>; Table::ALL.len()],
    content: ContentSize,
    /// The other keyspaces, and the sum of their bytes.
    keyspaces: ByKeyspace<MemoryView>,
    keyspaces_bytes: u64,
}

impl MemoryEngine {
    /// An engine that holds nothing.
    pub fn new() -> MemoryEngine {
        MemoryEngine::default()
    }
}

impl Engine for MemoryEngine {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        let now = Arc::make_mut(&mut self.now);
        for write in batch.writes {
            now.apply(write);
        }
        Ok(())
    }

    /// A crash loses everything.
    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.commit(batch)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        Arc::clone(&self.now) as Arc<dyn EngineView>
    }

    fn durable_index(&self) -> LogIndex {
        LogIndex(0)
    }

    fn keeps_values_resident(&self) -> bool {
        true
    }

    /// See [`ContentSize::data_bytes`].
    ///
    /// Exact, not rounded to pages, so that removed changes count at once. Nodes and allocator overhead are
    /// not counted: the same data must have the same size on every member.
    fn size(&self) -> EngineSize {
        let bytes = self.now.content.data_bytes() + self.now.keyspaces_bytes;
        EngineSize { total_bytes: bytes, in_use_bytes: bytes }
    }
}

impl MemoryView {
    fn apply(&mut self, write: Write) {
        match write {
            Write::Append(record) => self.append(record),
            Write::Forget(Forgotten { version, .. }) => {
                if let Some(record) = self.history.remove(&version) {
                    self.content.history.take(record.bytes().len() as u64);
                }
            }
            Write::Put(table, key, value) => {
                let at = table.position();
                let size = &mut self.content.tables[at];
                size.add((key.len() + value.len()) as u64);
                if let Some(old) = self.tables[at].insert(Row { key, value }) {
                    size.take((old.key.len() + old.value.len()) as u64);
                }
            }
            Write::Delete(table, key) => {
                let at = table.position();
                if let Some(old) = self.tables[at].remove(&key) {
                    self.content.tables[at].take((old.key.len() + old.value.len()) as u64);
                }
            }
            Write::In(id, writes) => {
                let mut view = self
                    .keyspaces
                    .get(id)
                    .map_or_else(Default::default, |view| MemoryView::clone(view));
                self.keyspaces_bytes -= view.content.entry_bytes();
                writes.into_iter().for_each(|write| view.apply(write));
                let bytes = view.content.entry_bytes();
                self.keyspaces_bytes += bytes;
                self.keyspaces.set(id, (bytes > 0).then_some(view));
            }
        }
    }

    fn append(&mut self, record: Record) {
        let version = record.version();
        assert!(
            record.kind() != RecordKind::Stored,
            "the record of {version:?} came without its value"
        );
        if let Some(last) = self.history.last() {
            let last = last.version();
            assert!(last < version, "history went from {last:?} to {version:?}");
        }
        self.content.history.add(record.bytes().len() as u64);
        self.history.insert(record);
    }
}

impl EngineView for MemoryView {
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError> {
        Ok(self.history.get(&version).cloned())
    }

    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let _stopped_early = self.history.scan(&from, &mut |record| {
            if record.version() < until { visit(record) } else { ControlFlow::Break(()) }
        });
        Ok(())
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<bytes::Bytes>, EngineError> {
        Ok(self.tables[table.position()].get(key).map(|row| row.value.clone()))
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let _stopped_early =
            self.tables[table.position()].scan(from, &mut |row| visit(&row.key, &row.value));
        Ok(())
    }

    fn content_size(&self) -> ContentSize {
        self.content
    }

    fn newest(&self) -> Version {
        self.history.last().map_or_else(Version::default, Record::version)
    }

    fn keyspaces(&self) -> Vec<KeyspaceId> {
        self.keyspaces.ids()
    }

    fn keyspace(&self, id: KeyspaceId) -> Arc<dyn EngineView> {
        let view: Arc<MemoryView> = self.keyspaces.get(id).cloned().unwrap_or_default();
        view
    }
}

#[cfg(test)]
mod tests;
