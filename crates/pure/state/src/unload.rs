//! Frees the memory of a state before that of another member is loaded, so that a member never has both.
//!
//! | freed, in every keyspace | kept as last published |
//! |---|---|
//! | index, checksums, leases, the engine | users, roles, tokens, members, alarms, revisions, sizes |
//!
//! So requests are still authorized, and no header goes back. Each read of what is freed fails with [`EngineError::Unloaded`].
//! No file is touched.

#[cfg(test)]
mod tests;

use std::ops::ControlFlow;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;

use crate::State;
use crate::engine::{ContentSize, Engine, EngineBatch, EngineError, EngineSize, EngineView};
use crate::keyspace::Keyspace;
use crate::mvcc::index::KeyIndex;
use crate::mvcc::record::Record;
use crate::schema::Table;
use crate::types::{KeyspaceId, LogIndex, Version};
use crate::view::{Published, Reader};

impl State {
    /// Frees the data, all of which must be published. Until [`State::replace`], nothing may be applied, swept or published.
    pub fn unload(&mut self) {
        let engine = NoEngine { size: self.default.published.load().size };
        let cluster = self.default.unloaded(Some(engine.view()));
        for (id, keyspace) in self.tenants.keyspaces_mut() {
            keyspace.unload(id, keyspace.unloaded(None), &cluster);
        }
        self.default.unload(KeyspaceId::DEFAULT, Arc::clone(&cluster), &cluster);
        self.engine = Box::new(engine);
    }

    /// Whether it is between [`State::unload`] and [`State::replace`].
    pub fn is_unloaded(&self) -> bool {
        self.reader().is_unloaded()
    }
}

impl Keyspace {
    /// A new cell: a reader that has just found the old index must still find the old engine.
    fn unloaded(&self, engine: Option<Arc<dyn EngineView>>) -> Arc<ArcSwap<Published>> {
        Arc::new(ArcSwap::from_pointee(Published {
            engine,
            hashes: Default::default(),
            unloaded_keys: Some(self.reader.key_count()),
            ..Published::clone(&self.published.load())
        }))
    }

    fn unload(
        &mut self,
        id: KeyspaceId,
        published: Arc<ArcSwap<Published>>,
        cluster: &Arc<ArcSwap<Published>>,
    ) {
        let index = KeyIndex::small(self.reader.revision(), self.reader.compacted());
        let (own, cluster) = (Arc::clone(&published), Arc::clone(cluster));
        let reader = Reader::new(id, index.reader(), own, cluster, self.is_resident);
        reader.set_tenants(Arc::unwrap_or_clone(self.reader.tenants()));
        self.reader.follow(&reader);
        (self.index, self.published) = (index, published);
        (self.hashes, self.leases) = Default::default();
    }
}

/// The engine of an unloaded state, and its view.
#[derive(Clone, Copy)]
struct NoEngine {
    size: EngineSize,
}

impl Engine for NoEngine {
    fn commit(&mut self, _: EngineBatch) -> Result<(), EngineError> {
        Err(EngineError::Unloaded)
    }

    fn commit_step(&mut self, _: EngineBatch) -> Result<(), EngineError> {
        Err(EngineError::Unloaded)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        Arc::new(*self)
    }

    fn durable_index(&self) -> LogIndex {
        LogIndex(0)
    }

    fn keeps_values_resident(&self) -> bool {
        false
    }

    fn size(&self) -> EngineSize {
        self.size
    }
}

impl EngineView for NoEngine {
    fn record(&self, _: Version) -> Result<Option<Record>, EngineError> {
        Err(EngineError::Unloaded)
    }

    fn scan_history(
        &self,
        _: Version,
        _: Version,
        _: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        Err(EngineError::Unloaded)
    }

    fn get(&self, _: Table, _: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Err(EngineError::Unloaded)
    }

    fn scan(
        &self,
        _: Table,
        _: &[u8],
        _: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        Err(EngineError::Unloaded)
    }

    fn content_size(&self) -> ContentSize {
        ContentSize::default()
    }

    fn newest(&self) -> Version {
        Version::default()
    }

    fn keyspaces(&self) -> Vec<KeyspaceId> {
        Vec::new()
    }

    fn keyspace(&self, _: KeyspaceId) -> Arc<dyn EngineView> {
        self.view()
    }
}
