//! The calls of health checks. They reveal no data, so they need no permission.

use http::HeaderValue;
use member::status::NodeStatus;
use state::outcome::AlarmMember;
use tokio::time::timeout;

use crate::{EtcdError, KeyspaceApi, Result};

impl KeyspaceApi {
    /// Whether the member has started. It stays ready when it loses its quorum.
    pub fn is_ready(&self) -> bool {
        self.shared.ready.initialized()
    }

    /// Waits until the member has started. Cancel safe.
    ///
    /// # Errors
    /// It stops before that.
    pub async fn until_ready(&self) -> Result<()> {
        if self.is_ready() {
            return Ok(());
        }
        let ready = self.shared.draining.run_until_cancelled(self.shared.ready.wait()).await;
        ready.copied().ok_or(EtcdError::Stopped)
    }

    /// As [`until_ready`](KeyspaceApi::until_ready), for no longer than a request may take.
    pub async fn until_ready_or_timeout(&self) -> Result<()> {
        if self.is_ready() {
            return Ok(());
        }
        let ready = timeout(self.config().raft.request_timeout(), self.until_ready());
        ready.await.unwrap_or(Err(EtcdError::Timeout))
    }

    /// Whether the member can read its own data, and unless `serializable` whether the cluster confirms it.
    pub async fn check_read(&self, serializable: bool) -> Result<()> {
        if !serializable {
            self.until_ready_or_timeout().await?;
            self.store.read_barrier().await?;
        }
        self.store.read_any_key()
    }

    pub fn active_alarms(&self) -> Vec<AlarmMember> {
        self.store.alarms()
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
