//! The last steps of a startup: the running member enters its name in the log, and takes its vote.

use std::time::Duration;

use anyhow::{Result, bail};
use config::Config;
use futures_util::future::BoxFuture;
use replication::upgrade::Origin;
use state::command::Operation;
use tokio::time::timeout;

use super::open::{Running, publish};
use crate::cluster::{cluster_version, own_place, upgrade};

/// Pause between two attempts to publish a member that has just started.
const READY_POLL: Duration = Duration::from_millis(20);

impl Running {
    /// Waits until the name and the addresses of the member are in the log: from then on it serves.
    ///
    /// # Errors
    /// The core thread has ended.
    pub fn become_ready<'a>(&'a self, config: &'a Config) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let publish = Operation::Publish(publish(config, self.handle.member_id()));
            let publishing = self.until_applied(publish);
            if self.handle.is_standby()
                && self.handle.own_row().is_some_and(|own| own.has_started())
            {
                upgrade::raise_level_later(&self.handle);

                // It serves its old data even if it is cut off. The applier publishes it when there is a leader.
                return timeout(2 * config.raft.election, publishing).await.unwrap_or(Ok(()));
            }
            tokio::select! {
                published = publishing => published?,
                () = own_place::until_survivor(&self.handle), if config.waits_for_place() => {
                    upgrade::raise_level_later(&self.handle);
                    return Ok(());
                }
            }
            if self.handle.inspect(|it| it.tables.members.iter().count() == 1) {
                // A caller may be about to prove that this member has bootstrapped although its cluster exists.
                self.handle.peers.until_called_back().await;
            }
            // The first members of a cluster find no version. Later on, only the leader changes it.
            let is_new = self.handle.status().cluster_version.is_none();
            if is_new {
                self.data_dir.set_founder(true)?;
            }

            let is_unanimous =
                is_new && config.waits_for_place() && !self.data_dir.marks().was_restored();
            let origin = match self.data_dir.is_founder() {
                true if is_unanimous => Origin::Unanimous,
                true => Origin::New,
                false => Origin::Existing,
            };
            upgrade::raise_level(&self.handle, &self.data_dir, origin).await;

            if let Some(version) =
                is_new.then(|| cluster_version::correction(&self.handle)).flatten()
            {
                self.until_applied(version).await?;
            }
            own_place::take_vote(&self.handle).await
        })
    }

    /// Proposes until it is applied: applying it twice does no harm. There may be no connection to the leader
    /// yet, and an election or a snapshot can hide the outcome of an attempt.
    pub(crate) async fn until_applied(&self, operation: Operation) -> Result<()> {
        loop {
            let proposed = self.handle.propose(operation.clone());
            match timeout(2 * self.handle.config().raft.election, proposed).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(reason)) => tracing::debug!(%reason, "not ready yet"),
                Err(_) => tracing::debug!("not ready yet, trying again"),
            }
            if self.core.is_finished() {
                bail!("the member stopped while it started");
            }
            tokio::time::sleep(READY_POLL).await;
        }
    }
}
