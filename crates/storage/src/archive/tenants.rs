//! Separates the data of tenants from the backups of `default`, and joins them again.
//!
//! A checkpoint with a catalog and no data of its tenants looks like a cluster whose tenants are empty. So such a backup has one
//! more row, which says that the data is elsewhere.

use std::collections::BTreeMap;
use std::sync::Arc;

use state::KeyspaceId;
use state::catalog::Catalog;
use state::engine::{Engine as _, EngineError, EngineView, Write};
use state::schema::Table;

use crate::joined_view::{HistoryTotals, JoinedView, Tenants, copy_rows, in_memory, put};

/// The key of that row in [`Table::Meta`]. No member has it in its state.
const WITHOUT_TENANTS: &[u8] = b"without-tenants";

/// The view of `default` with the catalog, and without the data of tenants.
///
/// # Errors
/// The rows cannot be read.
pub fn without_tenants(view: Arc<dyn EngineView>) -> Result<Arc<dyn EngineView>, EngineError> {
    if Catalog::read(&*view)?.tenants().next().is_none() {
        return Ok(view);
    }
    join(view, put(Table::Meta, WITHOUT_TENANTS, b""), Tenants::new())
}

/// Whether the data of the tenants in the catalog is in other backups.
///
/// # Errors
/// The rows cannot be read.
pub fn lacks_tenants(view: &dyn EngineView) -> Result<bool, EngineError> {
    Ok(view.get(Table::Meta, WITHOUT_TENANTS)?.is_some())
}

/// The whole cluster, from the backups of `default` and of its tenants.
///
/// # Errors
/// The rows cannot be read.
pub fn with_tenants(
    default: Arc<dyn EngineView>,
    tenants: BTreeMap<KeyspaceId, Arc<dyn EngineView>>,
) -> Result<Arc<dyn EngineView>, EngineError> {
    join(default, Write::Delete(Table::Meta, WITHOUT_TENANTS.into()), tenants)
}

fn join(
    history: Arc<dyn EngineView>,
    change: Write,
    tenants: Tenants,
) -> Result<Arc<dyn EngineView>, EngineError> {
    let mut writes = copy_rows(&*history)?;
    writes.push(change);
    let (totals, rows) = (HistoryTotals::of(&*history), in_memory(writes)?.view());
    Ok(Arc::new(JoinedView { history, totals, rows, tenants }))
}
