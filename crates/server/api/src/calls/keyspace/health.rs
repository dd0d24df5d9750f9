//! The calls of health checks. They reveal no data, so they need no permission.

use http::HeaderValue;
use member::status::NodeStatus;
use state::outcome::AlarmMember;
use tokio::time::timeout;

use crate::{EtcdError, KeyspaceApi, Result};

impl KeyspaceApi {
    /// Whether the member has started, and is not fenced. It stays ready when it loses its quorum.
    pub fn is_ready(&self) -> bool {
        self.shared.ready.initialized() && !self.store.is_fenced()
    }

    /// Waits until the member is ready. Cancel safe.
    ///
    /// # Errors
    /// It stops before that.
    pub async fn until_ready(&self) -> Result<()> {
        if self.is_ready() {
            return Ok(());
        }
        let ready = async {
            self.shared.ready.wait().await;
            self.until_fence_is(false).await;
        };
        self.shared.draining.run_until_cancelled(ready).await.ok_or(EtcdError::Stopped)
    }

    /// As [`until_ready`](KeyspaceApi::until_ready), but a fence may last for long: the client must try another member.
    pub async fn until_ready_or_fenced(&self) -> Result<()> {
        tokio::select! {
            biased;
            ready = self.until_ready() => ready,
            () = self.until_fence_is(true) => Err(EtcdError::NoLeader),
        }
    }

    async fn until_fence_is(&self, is_fenced: bool) {
        // The store keeps the sender.
        let _ = self.store.own_repair().wait_for(|status| status.is_fenced == is_fenced).await;
    }

    /// The same for no longer than a request may take.
    pub async fn until_ready_or_timeout(&self) -> Result<()> {
        if self.is_ready() {
            return Ok(());
        }
        let ready = timeout(self.config().raft.request_timeout(), self.until_ready_or_fenced());
        ready.await.unwrap_or(Err(EtcdError::Timeout))
    }

    /// Whether the member can read its own data, and unless `serializable` whether the cluster confirms it.
    pub async fn check_read(&self, serializable: bool) -> Result<()> {
        if !serializable {
            if self.store.repair_wait().is_some() {
                return Err(EtcdError::NoLeader);
            }
            self.until_ready_or_timeout().await?;
            self.store.read_barrier().await?;
        }
        self.store.read_any_key()
    }

    /// Why this member does not serve, and what it waits for.
    pub fn repair_wait(&self) -> Option<String> {
        Some(format!("this member {}", self.store.repair_wait()?))
    }

    /// The alarms that affect this member. Those of another one without a vote do not.
    pub fn active_alarms(&self) -> Vec<AlarmMember> {
        let (mut alarms, keyspace) = (self.store.alarms(), self.store.published());
        alarms.retain(|alarm| {
            let is_of_tenant = self.tenancy.is_some() && keyspace.tables.alarms.contains(*alarm);
            let is_local = self.store.inspect_cluster(|it| it.tables.is_local_alarm(*alarm));
            is_of_tenant || !is_local || alarm.member == self.store.member_id()
        });
        alarms
    }

    /// Whether this member serves only what a learner of etcd serves. A standby serves everything.
    pub fn is_learner(&self) -> bool {
        self.store.is_plain_learner()
    }

    /// The value of [`DATA_AGE`](crate::header_names::DATA_AGE), which only a standby sends.
    pub fn data_age_header(&self) -> Option<HeaderValue> {
        self.store.is_standby().then(|| match self.store.data_age() {
            Some(age) => u64::try_from(age.as_millis()).unwrap_or(u64::MAX).into(),
            None => HeaderValue::from_static("unknown"),
        })
    }

    /// Leader and progress. The metrics show them as well, so they need no permission.
    pub fn node_status(&self) -> NodeStatus {
        self.store.status()
    }

    /// The version that the cluster has decided on, once it has.
    pub fn cluster_version(&self) -> Option<String> {
        self.store.status().cluster_version
    }
}
