//! The format levels of the cluster, and the command that raises the active one.

use node::upgrade::{Levels, NotFinalizable};
use state::command::Operation;
use state::members::Member;

use crate::access::permissions::{AnyUser, Maintenance};
use crate::{Api, Caller, Reply, Result};

/// The members, and their levels.
#[derive(Clone, Debug)]
pub struct UpgradeStatus {
    pub members: Vec<Member>,
    pub levels: Levels,
}

impl Api {
    /// Asks all members for their levels.
    pub async fn upgrade_status(&self, caller: &Caller) -> Result<Reply<UpgradeStatus>> {
        self.store.read_barrier().await?;
        let permission = self.authorize(caller, AnyUser("MemberList")).await?;
        let levels = self.store.levels(&permission).await;
        let outcome = UpgradeStatus { members: self.store.members(&permission), levels };
        Ok(self.reply(outcome))
    }

    /// Activates the highest level that all members read, unless that is the active one.
    pub async fn upgrade_finalize(
        &self,
        caller: &Caller,
    ) -> Result<Result<Reply<UpgradeStatus>, NotFinalizable>> {
        let _ = self.authorize(caller, Maintenance::UPGRADE_FINALIZE).await?;
        let status = self.upgrade_status(caller).await?;
        let raise = match status.outcome.levels.finalize() {
            Ok(Some(raise)) => raise,
            Ok(None) => return Ok(Ok(status)),
            Err(obstacle) => return Ok(Err(obstacle)),
        };
        self.propose(caller, Operation::RaiseLevel(raise), 0).await?;
        self.upgrade_status(caller).await.map(Ok)
    }
}
