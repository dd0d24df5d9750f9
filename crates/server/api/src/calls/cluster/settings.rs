//! Calls that show and change settings of the running member.

use config::{Changes, Config, LogLevels};
use member::requests::replies::RequestError;
use tokio::sync::{mpsc, oneshot};

use crate::access::permissions::Maintenance;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Result};

/// A request to the task that has the settings, with the sender for its answer.
#[derive(Debug)]
pub enum SettingsRequest {
    /// Read them again. The answer says what has changed, or why they are refused.
    Reload(oneshot::Sender<Result<Changes, String>>),
    /// Return them as a configuration file, without secrets.
    Show(oneshot::Sender<String>),
}

/// Why the settings were not read again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReloadError {
    /// The caller may not do that, or the member stops.
    Refused(EtcdError),
    /// What is wrong with the settings.
    Invalid(String),
}

impl From<EtcdError> for ReloadError {
    fn from(error: EtcdError) -> ReloadError {
        ReloadError::Refused(error)
    }
}

impl ClusterApi {
    /// Sends requests about the settings to this queue. Without one they fail.
    pub fn with_settings(mut self, settings: mpsc::Sender<SettingsRequest>) -> ClusterApi {
        self.settings = Some(settings);
        self
    }

    async fn ask<T>(&self, request: fn(oneshot::Sender<T>) -> SettingsRequest) -> Result<T> {
        let settings = self.settings.as_ref().ok_or(EtcdError::Stopped)?;
        let (reply, answer) = oneshot::channel();
        settings.send(request(reply)).await.map_err(|_| EtcdError::Stopped)?;
        answer.await.map_err(|_| EtcdError::Stopped)
    }

    /// The settings as a configuration file, without secrets.
    ///
    /// # Errors
    /// The caller may not read them, or the member stops.
    pub async fn show_settings(&self, keyspace: &KeyspaceApi, caller: &Caller) -> Result<String> {
        let _ = keyspace.authorize(caller, Maintenance::SHOW_SETTINGS).await?;
        self.ask(SettingsRequest::Show).await
    }

    /// Reads the settings again, and uses those that can change while the member runs.
    ///
    /// # Errors
    /// See [`ReloadError`]. The former settings stay in use.
    pub async fn reload(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
    ) -> Result<Changes, ReloadError> {
        let _ = keyspace.authorize(caller, Maintenance::RELOAD).await?;
        self.ask(SettingsRequest::Reload).await?.map_err(ReloadError::Invalid)
    }

    /// Logs events of these levels until the settings are read again.
    ///
    /// # Errors
    /// The caller may not do that.
    pub async fn set_log_levels(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        levels: &LogLevels,
    ) -> Result<()> {
        let _ = keyspace.authorize(caller, Maintenance::SET_LOG_LEVELS).await?;
        telemetry::set_levels(levels);
        tracing::info!(%levels, "the levels of the log have changed");
        Ok(())
    }

    /// Uses these settings from now on; see [`Config::adopt`].
    ///
    /// # Errors
    /// The member has stopped.
    pub fn set_config(&self, config: Config) -> Result<(), RequestError> {
        if let (Some(audit), Some(settings)) = (&self.default.shared.audit, &config.audit) {
            audit.set_policy(settings);
        }
        self.store.set_config(config)
    }
}
