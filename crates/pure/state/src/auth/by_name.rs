//! Users or roles by their names. A change copies only a few nodes, although readers keep the map.

use std::cmp::Ordering;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::engine::cow_tree::{CowTree, Keyed};

pub(super) struct ByName<T>(CowTree<Named<T>>);

struct Named<T> {
    name: Arc<str>,
    value: Arc<T>,
}

impl<T> ByName<T> {
    pub(super) fn get(&self, name: &str) -> Option<&Arc<T>> {
        self.0.get(name).map(|named| &named.value)
    }

    /// Returns the value that it replaces.
    pub(super) fn insert(&mut self, name: &str, value: Arc<T>) -> Option<Arc<T>> {
        self.0.insert(Named { name: name.into(), value }).map(|old| old.value)
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// What `select` returns, in the order of the names.
    pub(super) fn select<U>(&self, mut select: impl FnMut(&Arc<str>, &T) -> Option<U>) -> Vec<U> {
        let mut selected = Vec::new();
        let _: ControlFlow<()> = self.0.scan("", &mut |named| {
            selected.extend(select(&named.name, &named.value));
            ControlFlow::Continue(())
        });
        selected
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Arc<str>> + use<T> {
        self.select(|name, _| Some(Arc::clone(name))).into_iter()
    }
}

impl<T> Default for ByName<T> {
    fn default() -> ByName<T> {
        ByName(CowTree::new())
    }
}

impl<T> Clone for ByName<T> {
    fn clone(&self) -> ByName<T> {
        ByName(self.0.clone())
    }
}

impl<T: fmt::Debug> fmt::Debug for ByName<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        self.select(|name, value| {
            map.entry(name, value);
            None::<()>
        });
        map.finish()
    }
}

impl<T> Clone for Named<T> {
    fn clone(&self) -> Named<T> {
        Named { name: Arc::clone(&self.name), value: Arc::clone(&self.value) }
    }
}

impl<T> Keyed for Named<T> {
    type Key = str;
    type Separator = Arc<str>;

    fn compare(&self, name: &str) -> Ordering {
        (*self.name).cmp(name)
    }

    fn separator(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }
}
