//! What `snapshot restore --dry-run` says about each keyspace, so that a timer can rehearse it.

use std::time::SystemTime;

use anyhow::{Result, ensure};
use serde::Serialize;
use state::ClusterId;
use state::catalog::{Catalog, DEFAULT_NAME};
use state::checkpoint::CheckpointHeader;
use storage::restore::RestoredState;

use super::opened::Opened;

#[derive(Serialize)]
pub(super) struct RestoredKeyspace {
    name: String,
    revision: i64,
    /// Only scheduled backups have a time.
    as_of: Option<String>,
}

/// `default` comes first. The revisions are without the last `bump_count` ones.
pub(super) fn keyspaces(
    state: &RestoredState,
    opened: &Opened,
    cluster: ClusterId,
    bump_count: i64,
) -> Result<Vec<RestoredKeyspace>> {
    let view = state.view();
    let text = |time: &SystemTime| humantime::format_rfc3339_seconds(*time).to_string();

    let mut keyspaces = vec![RestoredKeyspace {
        name: DEFAULT_NAME.to_owned(),
        revision: state.revision().0 - bump_count,
        as_of: opened.as_of_time(),
    }];
    for tenant in Catalog::read(&*view)?.tenants().filter(|tenant| !tenant.is_restoring) {
        let id = tenant.keyspace_id();
        keyspaces.push(RestoredKeyspace {
            name: tenant.name.clone(),
            revision: CheckpointHeader::of(&*view.keyspace(id), cluster)?.revision.0 - bump_count,
            as_of: opened.tenant_times.get(&id).map(text),
        });
    }
    Ok(keyspaces)
}

/// The first line of a restore describes `default`.
pub(super) fn lines(keyspaces: &[RestoredKeyspace]) -> String {
    let line = |RestoredKeyspace { name, revision, as_of }: &RestoredKeyspace| {
        let as_of = as_of.as_ref().map_or(String::new(), |time| format!(", as of {time}"));
        format!("keyspace {name}: revision {revision}{as_of}\n")
    };
    keyspaces.iter().skip(1).map(line).collect()
}

/// A real restore only warns of these keyspaces, because the others are needed. Nobody reads the
/// warnings of a timer.
pub(super) fn check(opened: &Opened, report: &str) -> Result<()> {
    ensure!(
        opened.missing.is_empty(),
        "a restore would lack the data of these keyspaces: {}\n{}",
        opened.missing.join(", "),
        report.trim_end()
    );
    Ok(())
}
