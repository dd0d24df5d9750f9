//! The leases of the target. No event tells that one has begun or ended, so they are copied when a key needs them.

use std::collections::BTreeSet;
use std::time::Duration;

use ctl_core::calls::Call as _;
use ctl_core::failure::Failure;
use ctl_core::join::{join_all, try_join_all};
use metastore_client::{Client, Error, LeaseId, Reason, Rpc};
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;

use super::Target;

/// The lifetime of a lease that has ended in the source before it was copied. Its keys are deleted by a later event.
const ENDED_LEASE_TTL: Duration = Duration::from_secs(60);

/// The interval in which etcd's leases are renewed: half of the shortest lifetime.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Leases that are renewed or looked up at the same time.
const LEASES_AT_ONCE: usize = 100;

impl Target {
    /// Creates the leases of new keys.
    pub(super) async fn grant_leases(
        &mut self,
        source: &Client,
        leases: impl Iterator<Item = LeaseId>,
    ) -> Result<(), Error> {
        let new = leases.filter(|id| !self.leases.contains(id)).collect();
        self.copy_leases(source, new).await
    }

    async fn copy_leases(
        &mut self,
        source: &Client,
        leases: BTreeSet<LeaseId>,
    ) -> Result<(), Error> {
        let new: Vec<LeaseId> = leases.into_iter().collect();
        for ids in new.chunks(LEASES_AT_ONCE) {
            try_join_all(ids.iter().map(|id| self.copy_lease(source, *id))).await?;
            self.leases.extend(ids);
        }
        Ok(())
    }

    async fn copy_lease(&self, source: &Client, id: LeaseId) -> Result<(), Error> {
        let ttl = source.lease_status(id).await?.map_or(ENDED_LEASE_TTL, |lease| lease.ttl);
        let ttl = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let request = pb::LeaseGrantRequest { id: id.0, ttl };
        let rpc = Rpc::repeatable(Method::LeaseGrant.name());
        match request.send_as(rpc, &self.client).await {
            Err(Error::Refused { reason: Reason::LeaseExists, .. }) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Removes the leases that have ended in the source, and creates those that have no keys.
    pub async fn match_leases(&mut self, source: &Client) -> Result<(), Failure> {
        let expected = source.leases().await?.into_iter().collect();
        self.revoke_unused(&expected).await?;
        let missing = expected.difference(&self.leases).copied().collect();
        Ok(self.copy_leases(source, missing).await?)
    }

    /// Revokes the leases without keys, except those in `kept`. A change that needs one creates it again.
    pub(super) async fn revoke_unused(&mut self, kept: &BTreeSet<LeaseId>) -> Result<(), Error> {
        self.leases = self.client.leases().await?.into_iter().collect();
        let others: Vec<LeaseId> = self.leases.difference(kept).copied().collect();
        for ids in others.chunks(LEASES_AT_ONCE) {
            let revoked = try_join_all(ids.iter().map(|id| revoke_if_unused(&self.client, *id)));
            for id in revoked.await?.into_iter().flatten() {
                self.leases.remove(&id);
            }
        }
        Ok(())
    }
}

/// Returns the lease if it is gone.
async fn revoke_if_unused(client: &Client, id: LeaseId) -> Result<Option<LeaseId>, Error> {
    // The event that deletes its keys may not have arrived. To revoke the lease would delete them, too.
    if client.lease_status(id).await?.is_some_and(|lease| !lease.keys.is_empty()) {
        return Ok(None);
    }
    unless_ended(client.revoke(id).await).map(|()| Some(id))
}

/// Their owners renew them in the source.
pub(super) async fn renew_leases(client: Client) {
    loop {
        // After an error the next round may come in time.
        let _ = renew(&client, &client.leases().await.unwrap_or_default()).await;
        tokio::time::sleep(RENEWAL_INTERVAL).await;
    }
}

/// Renews each of these leases that still exists, even after an error.
pub(crate) async fn renew(client: &Client, leases: &[LeaseId]) -> Result<(), Error> {
    let mut result = Ok(());
    for ids in leases.chunks(LEASES_AT_ONCE) {
        let renewals = join_all(ids.iter().map(|id| client.keep_alive_once(*id))).await;
        result = result.and(renewals.into_iter().try_for_each(unless_ended));
    }
    result
}

fn unless_ended<T>(result: Result<T, Error>) -> Result<(), Error> {
    match result {
        Ok(_) | Err(Error::Refused { reason: Reason::LeaseNotFound, .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
