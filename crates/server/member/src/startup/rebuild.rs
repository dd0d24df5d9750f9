//! `--rebuild`: replaces the data of this member by that of the leader, before it serves clients.
//!
//! It takes the steps of an automatic repair. A person has decided, so it needs no proof and no budget, and keeps no copy. It cannot
//! replace a log that is lost or damaged.

use anyhow::{Result, ensure};
use futures_util::future::BoxFuture;
use replication::comparison::Standing;
use state::LogIndex;
use state::repair::Cause;

use super::open::Running;
use crate::maintenance::digests::examine;
use crate::maintenance::replacement;

/// Replaces the data, and waits until that is done.
///
/// # Errors
/// There is no other voter, or this member has stopped.
pub fn replace_data(member: &Running) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let Running { handle, data_dir, .. } = member;
        ensure!(
            replacement::has_source(handle),
            "--rebuild: the cluster has no other member to take the data from; only a voter can send it"
        );
        tracing::info!("replacing the data of this member by that of the leader");
        replacement::replace(handle, Cause::Requested).await?;
        tracing::info!("replaced the data of this member by that of the leader");
        if handle.has_corrupt_alarm()
            && let Standing::Disputed | Standing::Minority | Standing::Outvoted =
                examine(handle, LogIndex(0)).await?
        {
            return Ok(());
        }
        replacement::finish(handle, data_dir).await
    })
}
