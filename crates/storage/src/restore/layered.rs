//! An engine that adds changes to a backup, which stays as it is.
//!
//! ```text
//! history   backup ─ then ─▶ memory
//! rows      copied from the backup to memory
//! ```
//!
//! It needs memory for the rows and the added changes only. It removes nothing from the history of the backup.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use state::engine::memory::MemoryEngine;
use state::engine::{
    ContentSize, Engine, EngineBatch, EngineError, EngineSize, EngineView, SectionSize, Write,
};
use state::mvcc::record::Record;
use state::schema::Table;
use state::{LogIndex, Version};

pub struct LayeredEngine {
    backup: Arc<dyn EngineView>,
    added: MemoryEngine,
}

struct LayeredView {
    backup: Arc<dyn EngineView>,
    added: Arc<dyn EngineView>,
}

impl LayeredEngine {
    /// # Errors
    /// The rows of the backup cannot be read.
    pub fn new(backup: Arc<dyn EngineView>) -> Result<LayeredEngine, EngineError> {
        let mut writes = Vec::new();
        for table in Table::ALL {
            backup.scan(table, b"", &mut |key, value| {
                let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
                writes.push(Write::Put(table, key, value));
                ControlFlow::Continue(())
            })?;
        }
        let mut added = MemoryEngine::new();
        added.commit(EngineBatch { writes })?;
        Ok(LayeredEngine { backup, added })
    }
}

impl Engine for LayeredEngine {
    /// # Panics
    /// If the batch removes a change.
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        let removes = batch.writes.iter().any(|write| matches!(write, Write::Forget(_)));
        assert!(!removes, "the history of a backup stays whole");
        self.added.commit(batch)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        let (backup, added) = (Arc::clone(&self.backup), self.added.view());
        Arc::new(LayeredView { backup, added })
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

impl EngineView for LayeredView {
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError> {
        match self.added.record(version)? {
            Some(record) => Ok(Some(record)),
            None => self.backup.record(version),
        }
    }

    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let mut is_ended = false;
        self.backup.scan_history(from, until, &mut |record| {
            let flow = visit(record);
            is_ended = flow.is_break();
            flow
        })?;
        if is_ended { Ok(()) } else { self.added.scan_history(from, until, visit) }
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.added.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.added.scan(table, from, visit)
    }

    fn content_size(&self) -> ContentSize {
        let added = self.added.content_size();
        let SectionSize { entries, bytes } = self.backup.content_size().history;
        let history = SectionSize {
            entries: entries + added.history.entries,
            bytes: bytes + added.history.bytes,
        };
        ContentSize { history, ..added }
    }

    fn newest(&self) -> Version {
        self.backup.newest().max(self.added.newest())
    }
}
