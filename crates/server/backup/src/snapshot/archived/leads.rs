//! Finds the clusters in a store whose revisions are far beyond those of a restored state.
//!
//! An earlier restore, a recovery or the restore of a tenant has skipped revisions, and clients
//! have seen those that followed. A backup does not say which restore has begun its cluster, so all
//! clusters count, and tenants count by their names.

use std::collections::BTreeMap;

use anyhow::Result;
use state::catalog::{Catalog, DEFAULT_NAME};
use state::checkpoint::CheckpointHeader;
use state::engine::EngineView;
use state::{ClusterId, Revision};

use super::contents::Contents;
use super::reading::Reading;
use crate::snapshot::bump::UNSAVED_REVISIONS_MAX;

/// No cluster gets so far, so a name with a higher revision was invented.
const REVISION_MAX: Revision = Revision(1 << 53);

/// See [`Opened::leads`](crate::snapshot::opened::Opened::leads).
pub(super) fn find(
    restored: &dyn EngineView,
    contents: &Contents,
    reading: &Reading<'_>,
) -> Result<BTreeMap<ClusterId, u64>> {
    let catalog = Catalog::read(restored)?;
    let mut leads = BTreeMap::new();

    for (directory, label) in contents.directories(None) {
        let name = label.map_or(DEFAULT_NAME, |label| label.name.as_str());
        let Some(id) = catalog.id_of(name) else { continue };

        let header = match id.is_default() {
            true => CheckpointHeader::of(restored, directory)?,
            false => CheckpointHeader::of(&*restored.keyspace(id), directory)?,
        };
        let far = Revision(header.revision.0.saturating_add(UNSAVED_REVISIONS_MAX.into()));

        let revisions = reading.list_after(directory, far)?.into_iter().map(|name| name.revision);
        if let Some(newest) = revisions.filter(|revision| *revision <= REVISION_MAX).max() {
            let lead = leads.entry(label.map_or(directory, |label| label.cluster)).or_insert(0);
            *lead = newest.0.abs_diff(header.revision.0).max(*lead);
        }
    }

    Ok(leads)
}
