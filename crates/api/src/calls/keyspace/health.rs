//! The calls of health checks. They reveal no data, so they need no permission.

use std::sync::Arc;

use state::outcome::AlarmMember;
use tokio::time::timeout;

use crate::{Api, EtcdError, Result};

impl Api {
    /// The same for a member that starts: it is not ready before [`Api::set_ready`].
    pub fn starting(self) -> Api {
        Api { ready: Arc::default(), ..self }
    }

    /// Releases the requests that wait for startup.
    pub fn set_ready(&self) {
        // An error says that it is ready already.
        let _ = self.ready.set(());
    }

    /// Whether the member has started. It stays ready when it loses its quorum.
    pub fn is_ready(&self) -> bool {
        self.ready.initialized()
    }

    /// Waits until the member has started. Cancel safe.
    ///
    /// # Errors
    /// It stops before that.
    pub async fn until_ready(&self) -> Result<()> {
        if self.is_ready() {
            return Ok(());
        }
        let ready = self.draining.run_until_cancelled(self.ready.wait()).await;
        ready.copied().ok_or(EtcdError::Stopped)
    }

    /// As [`until_ready`](Api::until_ready), for no longer than a request may take.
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

    /// The version that the cluster has decided on, once it has.
    pub fn cluster_version(&self) -> Option<String> {
        self.store.status().cluster_version
    }
}
