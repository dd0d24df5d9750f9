//! A view of the engine that the member can take from its reader, also in the middle of a scan.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use state::KeyspaceId;
use state::engine::{ContentSize, EngineError, EngineView, StoredChange};
use state::mvcc::record::Record;
use state::schema::Table;
use state::types::Version;

use super::Held;

pub(super) struct HeldView {
    /// The views of all keyspaces share it, so that they end together.
    root: Held<Arc<dyn EngineView>>,
    keyspace: Option<KeyspaceId>,
    /// The results of the methods that cannot fail. They must not change when the hold ends.
    content_size: ContentSize,
    newest: Version,
    keyspaces: Vec<KeyspaceId>,
}

impl HeldView {
    pub(super) fn new(root: Held<Arc<dyn EngineView>>, keyspace: Option<KeyspaceId>) -> HeldView {
        let (content_size, newest, keyspaces) = Default::default();
        let mut held = HeldView { root, keyspace, content_size, newest, keyspaces };
        if let Ok(view) = held.view() {
            (held.content_size, held.newest) = (view.content_size(), view.newest());
            held.keyspaces = view.keyspaces();
        }
        held
    }

    fn view(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        let root = self.root.with(|root| Arc::clone(root))?;
        Ok(match self.keyspace {
            Some(id) => root.keyspace(id),
            None => root,
        })
    }

    /// Stops a scan when the hold has ended. The scan must then fail, or it would look complete.
    fn next(&self, visited: ControlFlow<()>) -> ControlFlow<()> {
        if self.root.note_progress().is_ok() { visited } else { ControlFlow::Break(()) }
    }
}

impl EngineView for HeldView {
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError> {
        self.view()?.record(version)
    }

    fn record_in_memory(&self, version: Version) -> Result<Option<Record>, EngineError> {
        self.view()?.record_in_memory(version)
    }

    fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError> {
        self.view()?.records(versions)
    }

    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.view()?.scan_history(from, until, &mut |record| self.next(visit(record)))?;
        self.root.note_progress()
    }

    fn scan_changes(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(StoredChange<'_>) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.view()?.scan_changes(from, until, &mut |change| self.next(visit(change)))?;
        self.root.note_progress()
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.view()?.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.view()?.scan(table, from, &mut |key, row| self.next(visit(key, row)))?;
        self.root.note_progress()
    }

    fn content_size(&self) -> ContentSize {
        self.content_size
    }

    fn newest(&self) -> Version {
        self.newest
    }

    fn keyspaces(&self) -> Vec<KeyspaceId> {
        self.keyspaces.clone()
    }

    fn keyspace(&self, id: KeyspaceId) -> Arc<dyn EngineView> {
        Arc::new(HeldView::new(self.root.clone(), Some(id)))
    }
}
