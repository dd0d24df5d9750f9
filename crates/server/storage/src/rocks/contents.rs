//! What the engine knows about its keyspaces without reading them. Each view has a copy.

use state::engine::ContentSize;
use state::engine::by_keyspace::ByKeyspace;
use state::engine::steps::{CompleteHistory, StepMark};
use state::{KeyspaceId, Version};

/// Describes one keyspace.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Content {
    pub(super) size: ContentSize,
    pub(super) newest: Version,
}

impl Content {
    pub(super) fn history(self) -> CompleteHistory {
        CompleteHistory { newest: self.newest, size: self.size.history }
    }
}

#[derive(Clone, Default)]
pub(super) struct Contents {
    default: Content,
    /// The others that are not empty, and the sum of their bytes.
    tenants: ByKeyspace<Content>,
    tenants_bytes: u64,
}

impl Contents {
    pub(super) fn get(&self, id: KeyspaceId) -> Content {
        if id.is_default() {
            self.default
        } else {
            self.tenants.get(id).map(|it| **it).unwrap_or_default()
        }
    }

    pub(super) fn set(&mut self, id: KeyspaceId, content: Content) {
        if id.is_default() {
            self.default = content;
            return;
        }
        let bytes = content.size.entry_bytes();
        self.tenants_bytes = self.tenants_bytes - self.get(id).size.entry_bytes() + bytes;
        self.tenants.set(id, (bytes > 0).then_some(content));
    }

    /// Goes back to before the steps of an incomplete entry. Views show no newer change then.
    pub(super) fn rewind(&mut self, mark: &StepMark) {
        for (id, CompleteHistory { newest, size: history }) in mark.keyspaces() {
            self.set(id, Content { size: ContentSize { history, ..self.get(id).size }, newest });
        }
    }

    pub(super) fn tenants(&self) -> Vec<KeyspaceId> {
        self.tenants.ids()
    }

    /// See [`ContentSize::data_bytes`].
    pub(super) fn data_bytes(&self) -> u64 {
        self.default.size.data_bytes() + self.tenants_bytes
    }
}
