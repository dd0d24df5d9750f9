//! Raises the active format level of the cluster.

use replication::upgrade::NotFinalizable;
use state::command::Operation;

use crate::access::permissions::Maintenance;
use crate::{Caller, ClusterApi, KeyspaceApi, Reply, Result, UpgradeStatus};

impl ClusterApi {
    /// Activates the highest level that all members read, unless that is the active one.
    pub async fn upgrade_finalize(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
    ) -> Result<Result<Reply<UpgradeStatus>, NotFinalizable>> {
        let _ = keyspace.authorize(caller, Maintenance::UPGRADE_FINALIZE).await?;
        let status = keyspace.upgrade_status(caller).await?;
        let raise = match status.outcome.levels.finalize() {
            Ok(Some(raise)) => raise,
            Ok(None) => return Ok(Ok(status)),
            Err(obstacle) => return Ok(Err(obstacle)),
        };
        keyspace.propose(caller, Operation::RaiseLevel(raise), 0).await?;
        keyspace.upgrade_status(caller).await.map(Ok)
    }
}
