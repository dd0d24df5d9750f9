//! What an edit carries from the root of a tree to a leaf.

use triomphe::Arc;

use super::Forgotten;
use super::rows::Row;
use crate::record::Record;

/// The memory of a tree, which its edits keep up to date.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TreeBytes {
    /// Of its packed leaves and their chunks.
    pub(super) packed: usize,
    /// Of all that edits have replaced while an older tree had it.
    pub(super) replaced: u64,
}

impl TreeBytes {
    pub(super) fn add(&mut self, bytes: usize) {
        self.packed += bytes;
    }

    pub(super) fn remove(&mut self, bytes: usize, is_shared: bool) {
        self.packed -= bytes;
        self.replaced += if is_shared { bytes as u64 } else { 0 };
    }

    /// Copies a node if an older tree has it.
    pub(super) fn edit<'a, N: Clone>(&mut self, node: &'a mut Arc<N>) -> &'a mut N {
        self.replaced += if node.is_unique() { 0 } else { size_of::<N>() as u64 };
        Arc::make_mut(node)
    }
}

/// A new version, in the form that the leaves of its tree keep.
pub(super) enum Addition<'a> {
    Record(&'a Record),
    /// The leaf sets `superseded` to the put before it.
    Row {
        row: Row<'a>,
        superseded: &'a mut Option<Forgotten>,
    },
}
