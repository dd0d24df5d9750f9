//! Remembers which version of etcd the data came from, so that its snapshots are written for that version.

use std::sync::Arc;

use state::engine::{Engine as _, EngineError, EngineView, Write};
use state::etcd_replay::EtcdVersion;
use state::schema::{Table, meta};

use crate::joined_view::{HistoryTotals, JoinedView, copy_rows, in_memory, put};

/// The version that the data came from; the newest one if it did not come from etcd.
///
/// # Errors
/// The view cannot be read.
pub fn source_version(view: &dyn EngineView) -> Result<EtcdVersion, EngineError> {
    Ok(view.meta(meta::SOURCE_VERSION, EtcdVersion::parse)?.unwrap_or(EtcdVersion::V3_7))
}

/// A database of etcd with the version that its log has set since.
///
/// # Errors
/// The view cannot be read.
pub fn with_source_version(
    database: Arc<dyn EngineView>,
    version: EtcdVersion,
) -> Result<Arc<dyn EngineView>, EngineError> {
    with_row(database, row(version))
}

/// One keyspace with the version of its cluster, which a downgrade lowers. Only `default` has that among its own rows.
///
/// # Errors
/// The view cannot be read.
pub fn with_cluster_version(
    keyspace: Arc<dyn EngineView>,
    version: Option<&[u8]>,
) -> Result<Arc<dyn EngineView>, EngineError> {
    match version.filter(|text| EtcdVersion::parse(text) != Some(EtcdVersion::V3_7)) {
        Some(version) => with_row(keyspace, put(Table::Meta, meta::CLUSTER_VERSION, version)),
        None => Ok(keyspace),
    }
}

fn with_row(view: Arc<dyn EngineView>, row: Write) -> Result<Arc<dyn EngineView>, EngineError> {
    let mut writes = copy_rows(&*view)?;
    writes.push(row);
    let totals = HistoryTotals::of(&*view);
    Ok(Arc::new(JoinedView::join(view, totals, in_memory(writes)?.view())))
}

pub(super) fn row(version: EtcdVersion) -> Write {
    match version {
        EtcdVersion::V3_7 => Write::Delete(Table::Meta, meta::SOURCE_VERSION.into()),
        older => put(Table::Meta, meta::SOURCE_VERSION, older.to_string().as_bytes()),
    }
}
