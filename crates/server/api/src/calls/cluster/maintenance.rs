//! Calls for operators about this member as a whole: its leadership, its files and its threads.

use std::time::Duration;

use member::handle::LEADER_POLL;
use metastore_proto::etcdserverpb::MoveLeaderRequest;
use replication::messages::Query;
use state::MemberId;
use telemetry::cpu_profile::{self, ProfileError};
use telemetry::metrics::{Counted, METRICS};
use thread_group::task;
use tokio::time::Instant;

use crate::access::authorize::Authorized;
use crate::access::permissions::Maintenance;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Result};

impl ClusterApi {
    /// Transfers the leadership of this member, and waits until the other one leads. Only the client limits how long this
    /// takes.
    pub async fn move_leader(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MoveLeaderRequest,
    ) -> Result<()> {
        let permission = keyspace.authorize(caller, Maintenance::MOVE_LEADER).await?;
        if !self.store.leads() {
            return Err(EtcdError::NotLeader);
        }
        self.transfer_leadership(&permission, MemberId(request.target_id)).await
    }

    /// The same on any member: one that does not lead asks the leader. etcd rejects the call there.
    pub async fn move_leader_from_any_member(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MoveLeaderRequest,
    ) -> Result<()> {
        // The leader does not check the permission again.
        self.store.read_barrier().await?;
        let permission = keyspace.authorize(caller, Maintenance::MOVE_LEADER).await?;
        self.transfer_leadership(&permission, MemberId(request.target_id)).await
    }

    async fn transfer_leadership(
        &self,
        permission: &Authorized<Maintenance>,
        target: MemberId,
    ) -> Result<()> {
        if !self.store.is_voter(permission, target.0) {
            return Err(EtcdError::BadLeaderTransferee);
        }
        let timing = self.config().raft;
        let begun = Instant::now();
        let mut next_attempt = begun;
        while self.store.status().leader != target.0 {
            if begun.elapsed() > timing.request_timeout() {
                return Err(EtcdError::TransferTimeout);
            }
            if Instant::now() >= next_attempt {
                // The first may be lost.
                next_attempt = Instant::now() + 2 * timing.election;
                self.store.transfer_leadership(permission, target).await?;
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
        Ok(())
    }

    /// Returns free space to the disk.
    ///
    /// Compacted data is removed continuously, so there is nothing to rewrite. The call waits for the removal that is under
    /// way, because operators check the size next. An engine with files then frees its space at once, while it serves
    /// requests. The call fails if the engine cannot write. A tenant may call it too, but only waits.
    pub async fn defragment(&self, keyspace: &KeyspaceApi, caller: &Caller) -> Result<()> {
        let permission = keyspace.authorize(caller, Maintenance::DEFRAGMENT).await?;
        let _duration = METRICS.maintenance.defragmentations.start_timer();
        let _running = Counted::new(&METRICS.maintenance.defragmentations_running);
        let sweep = keyspace.authorize(caller, Query::AwaitSweep).await?;
        match keyspace.store.query(sweep.clone()).await {
            // With pauses between its batches, a compaction takes as long as the operator wants.
            Err(EtcdError::Timeout) if keyspace.config().compaction_batches.is_some() => {
                keyspace.store.await_sweep(&sweep).await?;
            }
            // A view may be open for longer than the request timeout. The data that it shows is removed later.
            Ok(_) | Err(EtcdError::Timeout) => {}
            Err(error) => return Err(error),
        }
        if keyspace.tenancy.is_some() {
            // The files belong to all keyspaces.
            return Ok(());
        }
        self.store.free_space(&permission).await?;
        tracing::info!("finished defragment");
        Ok(())
    }

    /// The stacks of all threads of the member, as a text.
    ///
    /// # Errors
    /// The caller may not read them, or the member stops.
    pub async fn stacks(&self, keyspace: &KeyspaceApi, caller: &Caller) -> Result<String> {
        let _ = keyspace.authorize(caller, Maintenance::SHOW_STACKS).await?;
        let stacks = task::spawn_blocking(telemetry::stacks::text);
        stacks.await.map_err(|_| EtcdError::Stopped)
    }

    /// A CPU profile of the next `duration`, or why the member cannot record one.
    ///
    /// # Errors
    /// The caller may not read stacks.
    pub async fn cpu_profile(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        duration: Duration,
    ) -> Result<std::result::Result<Vec<u8>, ProfileError>> {
        let _ = keyspace.authorize(caller, Maintenance::SHOW_STACKS).await?;
        Ok(cpu_profile::record(duration).await)
    }
}
