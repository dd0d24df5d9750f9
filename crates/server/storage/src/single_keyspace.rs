//! The view of one keyspace as a state of its own, for snapshots and backups of that keyspace alone.

use std::ops::ControlFlow;
use std::sync::Arc;

use state::engine::{Engine as _, EngineError, EngineView, Write};
use state::schema::{Table, meta};
use state::tenant::Deletion;
use state::{Revision, Version};

use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, copy_rows, in_memory, put};

/// The history before a version.
struct EarlierChanges {
    view: Arc<dyn EngineView>,
    until: Version,
}

/// Leaves out the other keyspaces with their catalog, and the incomplete revision of a [`Deletion`]. The rows are copied to memory.
///
/// # Errors
/// The view cannot be read.
pub fn single_keyspace(view: Arc<dyn EngineView>) -> Result<Arc<dyn EngineView>, EngineError> {
    let mut writes = copy_rows(&*view)?;
    writes.retain(|write| !matches!(write, Write::Put(Table::Keyspace, ..)));
    let (mut totals, mut until) = (HistoryTotals::of(&*view), Version::MAX);
    if let Some(deletion) = Deletion::read(&*view)? {
        let last = Revision(deletion.revision().0 - 1);
        until = Version::first_of(deletion.revision());
        totals.newest = totals.newest.min(Version::first_of(last));
        view.scan_changes(until, Version::MAX, &mut |change| {
            totals.size.take(change.record.wire_bytes());
            ControlFlow::Continue(())
        })?;
        writes.push(Write::Delete(Table::Meta, meta::DELETION.into()));
        writes.push(put(Table::Meta, meta::REVISION, &meta::encode_revision(last)));
    }
    Ok(Arc::new(JoinedView::join(
        EarlierChanges { view, until },
        totals,
        in_memory(writes)?.view(),
    )))
}

impl History for EarlierChanges {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        self.view.scan_history(from, until.min(self.until), visit)
    }
}
