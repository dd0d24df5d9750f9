//! Reads the configuration file again while the member runs.
//!
//! ```text
//! SIGHUP, POST /config/reload ─▶ read and check the file ─┬▶ invalid: the former settings stay in use
//!                                                         ├▶ settings that can change: used from now on
//!                                                         └▶ others: a line each with the reason
//! ```
//!
//! Flags and environment variables of a process cannot change. Certificates and keys need no reload: their files are read again
//! when they change.

use std::path::PathBuf;
use std::sync::Arc;

use admission::connections::ConnectionLimits;
use api::{ClusterApi, SettingsRequest};
use config::{AutoCompaction, Changes, Config, Loaded, Settings, chain};
use frontend::listen::ListenSettings;
use thread_group::task;

use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;

/// The settings of the running member, and what uses them.
pub(crate) struct Reloader {
    pub(crate) file: Option<PathBuf>,
    pub(crate) settings: Settings,
    pub(crate) cluster: Arc<ClusterApi>,
    pub(crate) connections: ConnectionLimits,
    pub(crate) compaction: watch::Sender<AutoCompaction>,
}

impl Reloader {
    /// Reloads at each signal, and answers requests, until the member stops.
    pub(crate) async fn run(
        mut self,
        hangups: Arc<Notify>,
        mut requests: mpsc::Receiver<SettingsRequest>,
        draining: CancellationToken,
    ) {
        let mut shares = self.cluster.admission().share_changes();
        loop {
            let request = tokio::select! {
                () = draining.cancelled() => return,
                () = hangups.notified() => None,
                Some(request) = requests.recv() => Some(request),
                Ok(()) = shares.changed() => {
                    self.resize_connections(&self.cluster.config());
                    continue;
                }
            };
            // In each case, the client may have gone.
            match request {
                Some(SettingsRequest::Show(answer)) => drop(answer.send(self.settings.to_yaml())),
                Some(SettingsRequest::Reload(answer)) => drop(answer.send(self.reload().await)),
                // The log has the result.
                None => drop(self.reload().await),
            }
        }
    }

    async fn reload(&mut self) -> Result<Changes, String> {
        let Some(file) = self.file.clone() else {
            tracing::info!(
                "nothing to reload without a configuration file; changed certificates need no reload"
            );
            return Err("this member has no configuration file, and flags cannot change".to_owned());
        };
        let path = file.display().to_string();
        // A file system that hangs must not stop anything else.
        let read = task::spawn_blocking(move || Config::read_file(file)).await;
        let read = read.map_err(|error| error.to_string());
        match read.and_then(|read| read.map_err(|error| chain(&error))) {
            Ok(loaded) => Ok(self.adopt(&loaded)),
            Err(error) => {
                tracing::error!(path, error, "cannot reload; the former settings stay in use");
                Err(error)
            }
        }
    }

    fn resize_connections(&self, config: &Config) {
        let listen = ListenSettings::new(config, self.cluster.admission());
        self.connections.resize(&listen.connections, listen.source_connections_max);
    }

    fn adopt(&mut self, new: &Loaded) -> Changes {
        for notice in &new.notices {
            notice.log();
        }
        let changes = self.settings.adopt(&new.settings);
        let mut config = Config::clone(&self.cluster.config());
        config.adopt(&new.config);
        // Also if the file is the same: a request may have changed them since.
        telemetry::set_levels(&config.logging.levels);
        self.resize_connections(&config);
        self.compaction.send_if_modified(|current| {
            std::mem::replace(current, config.auto_compaction) != config.auto_compaction
        });
        // A core thread that has failed uses no settings.
        let _ = self.cluster.set_config(config);
        for setting in &changes.changed {
            tracing::info!(setting, "a setting has changed");
        }
        for (setting, reason) in &changes.refused {
            tracing::warn!(setting, reason, "a setting cannot change until the member restarts");
        }
        let changed = changes.changed.len();
        tracing::info!(changed, refused = changes.refused.len(), "reloaded the configuration");
        changes
    }
}
