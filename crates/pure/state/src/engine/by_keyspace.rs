//! A map from keyspaces to values. A clone is cheap, so that each view of an engine can have one.

use std::cmp::Ordering;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::cow_tree::{CowTree, Keyed};
use crate::types::KeyspaceId;

pub struct ByKeyspace<T>(CowTree<Entry<T>>);

struct Entry<T> {
    id: KeyspaceId,
    value: Arc<T>,
}

impl<T> ByKeyspace<T> {
    pub fn get(&self, id: KeyspaceId) -> Option<&Arc<T>> {
        self.0.get(&id).map(|entry| &entry.value)
    }

    /// Replaces the value of a keyspace; `None` removes it.
    pub fn set(&mut self, id: KeyspaceId, value: Option<T>) {
        match value {
            Some(value) => self.0.insert(Entry { id, value: Arc::new(value) }),
            None => self.0.remove(&id),
        };
    }

    /// In ascending order.
    pub fn ids(&self) -> Vec<KeyspaceId> {
        let mut ids = Vec::with_capacity(self.0.len());
        let _: ControlFlow<()> = self.0.scan(&KeyspaceId::DEFAULT, &mut |entry| {
            ids.push(entry.id);
            ControlFlow::Continue(())
        });
        ids
    }
}

impl<T> Default for ByKeyspace<T> {
    fn default() -> ByKeyspace<T> {
        ByKeyspace(CowTree::new())
    }
}

impl<T> Clone for ByKeyspace<T> {
    fn clone(&self) -> ByKeyspace<T> {
        ByKeyspace(self.0.clone())
    }
}

impl<T> Clone for Entry<T> {
    fn clone(&self) -> Entry<T> {
        Entry { id: self.id, value: Arc::clone(&self.value) }
    }
}

impl<T> Keyed for Entry<T> {
    type Key = KeyspaceId;
    type Separator = KeyspaceId;

    fn compare(&self, id: &KeyspaceId) -> Ordering {
        self.id.cmp(id)
    }

    fn separator(&self) -> KeyspaceId {
        self.id
    }
}
