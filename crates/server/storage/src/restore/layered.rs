//! An engine that adds changes to a backup, which stays as it is.
//!
//! ```text
//! history   backup ─ then ─▶ memory
//! rows      copied from the backup to memory
//! ```
//!
//! It needs memory for the rows and the added changes only. It removes nothing from the history of the backup, and changes
//! only `default`.

use std::sync::Arc;

use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView, Write};
use state::{LogIndex, Version};

use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, copy_rows, in_memory};

pub struct LayeredEngine {
    backup: Arc<dyn EngineView>,
    added: MemoryEngine,
}

struct Layers {
    backup: Arc<dyn EngineView>,
    added: Arc<dyn EngineView>,
}

impl LayeredEngine {
    /// # Errors
    /// The rows of the backup cannot be read.
    pub fn new(backup: Arc<dyn EngineView>) -> Result<LayeredEngine, EngineError> {
        let added = in_memory(copy_rows(&*backup)?)?;
        Ok(LayeredEngine { backup, added })
    }
}

impl Engine for LayeredEngine {
    /// # Panics
    /// If the batch removes a change, or writes to a tenant.
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        let removes = batch.writes.iter().any(|write| matches!(write, Write::Forget(_)));
        assert!(!removes, "the history of a backup stays whole");
        let has_tenant = batch.writes.iter().any(|write| matches!(write, Write::In(..)));
        assert!(!has_tenant, "the tenants of a backup stay as they are");
        self.added.commit(batch)
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.commit(batch)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        let (backup, added) = (Arc::clone(&self.backup), self.added.view());
        let (mut totals, later) = (HistoryTotals::of(&*backup), HistoryTotals::of(&*added));
        totals.size.entries += later.size.entries;
        totals.size.bytes += later.size.bytes;
        totals.newest = totals.newest.max(later.newest);
        let tenants = backup.keyspaces().into_iter().map(|id| (id, backup.keyspace(id))).collect();
        let history = Layers { backup, added: Arc::clone(&added) };
        Arc::new(JoinedView { history, totals, rows: added, tenants })
    }

    fn durable_index(&self) -> LogIndex {
        LogIndex(0)
    }

    fn keeps_values_resident(&self) -> bool {
        false
    }

    fn size(&self) -> EngineSize {
        let bytes = self.view().content_size().data_bytes();
        EngineSize { total_bytes: bytes, in_use_bytes: bytes }
    }
}

impl History for Layers {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        let mut is_ended = false;
        self.backup.scan_history(from, until, &mut |record| {
            let flow = visit(record);
            is_ended = flow.is_break();
            flow
        })?;
        if is_ended { Ok(()) } else { self.added.scan_history(from, until, visit) }
    }
}
