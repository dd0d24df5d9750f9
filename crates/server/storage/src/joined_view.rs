//! A state that is read from a backup: a history that stays in its files, and the rows of another view.
//!
//! ```text
//! record, scan_history ─▶ History     a file of etcd, a checkpoint, several backups, or a part of another view
//! get, scan ────────────▶ rows        usually in memory
//! ```

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use state::engine::memory::MemoryEngine;
use state::engine::{
    ContentSize, Engine, EngineBatch, EngineError, EngineView, SectionSize, Write,
};
use state::mvcc::record::Record;
use state::schema::Table;
use state::{KeyspaceId, Version};

/// See the module.
pub struct JoinedView<H> {
    pub(crate) history: H,
    pub(crate) totals: HistoryTotals,
    /// Its history is ignored.
    pub(crate) rows: Arc<dyn EngineView>,
    /// The other keyspaces.
    pub(crate) tenants: Tenants,
}

pub(crate) type Tenants = BTreeMap<KeyspaceId, Arc<dyn EngineView>>;

impl<H> JoinedView<H> {
    /// A state without other keyspaces.
    pub(crate) fn join(
        history: H,
        totals: HistoryTotals,
        rows: Arc<dyn EngineView>,
    ) -> JoinedView<H> {
        JoinedView { history, totals, rows, tenants: Tenants::new() }
    }
}

/// Changes that can be read in order.
pub(crate) trait History: Send + Sync {
    /// See [`EngineView::scan_history`].
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError>;
}

pub(crate) type Visit<'a> = &'a mut dyn FnMut(&Record) -> ControlFlow<()>;

/// What a view must know of its history without reading it.
#[derive(Clone, Copy, Default)]
pub(crate) struct HistoryTotals {
    pub(crate) size: SectionSize,
    pub(crate) newest: Version,
}

impl HistoryTotals {
    pub(crate) fn of(view: &dyn EngineView) -> HistoryTotals {
        HistoryTotals { size: view.content_size().history, newest: view.newest() }
    }

    /// Counts the next change.
    pub(crate) fn add(&mut self, record: &Record) {
        self.size.add(record.wire_bytes());
        self.newest = record.version();
    }
}

impl History for Arc<dyn EngineView> {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        self.scan_history(from, until, visit)
    }
}

impl<H: History> EngineView for JoinedView<H> {
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError> {
        let mut found = None;
        self.history.visit(version, version.next(), &mut |record| {
            found = Some(record.clone());
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: Visit<'_>,
    ) -> Result<(), EngineError> {
        self.history.visit(from, until, visit)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.rows.scan(table, from, visit)
    }

    fn content_size(&self) -> ContentSize {
        ContentSize { history: self.totals.size, ..self.rows.content_size() }
    }

    fn newest(&self) -> Version {
        self.totals.newest
    }

    fn keyspaces(&self) -> Vec<KeyspaceId> {
        self.tenants.keys().copied().collect()
    }

    fn keyspace(&self, id: KeyspaceId) -> Arc<dyn EngineView> {
        self.tenants.get(&id).cloned().unwrap_or_else(|| MemoryEngine::new().view())
    }
}

/// The writes that copy all rows of a view.
pub(crate) fn copy_rows(view: &dyn EngineView) -> Result<Vec<Write>, EngineError> {
    let mut writes = Vec::new();
    for table in Table::ALL {
        writes.extend(view.rows(table, |key, value| Some(put(table, key, value)))?);
    }
    Ok(writes)
}

/// The write of a copy of this row.
pub(crate) fn put(table: Table, key: &[u8], value: &[u8]) -> Write {
    Write::Put(table, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
}

/// An engine in memory with these rows.
pub(crate) fn in_memory(writes: Vec<Write>) -> Result<MemoryEngine, EngineError> {
    let mut engine = MemoryEngine::new();
    engine.commit(EngineBatch { writes })?;
    Ok(engine)
}
