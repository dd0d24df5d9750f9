//! Reads the data directory of a member that does not run, for the offline commands and for restores.

pub(crate) mod log_files;
pub(crate) mod newest_state;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use config::Config;
use member::startup::encryption_key;
use replication::wal::{CheckedLog, ReplayError};
use storage::data_dir::{DataDir, Stamp};
use storage::encryption::MasterKeys;
use storage::log_disk::{LogDir, LogOptions};

use crate::arguments::{Arguments, BadArguments, KEY_FLAGS};
use log_files::LogFiles;

/// The locked data directory of a member.
pub(crate) struct StoppedMember {
    pub(crate) config: Config,
    pub(crate) data_dir: Arc<DataDir>,
    pub(crate) master: Option<MasterKeys>,
}

impl StoppedMember {
    pub(crate) fn open(arguments: &Arguments) -> Result<StoppedMember> {
        let missing = || BadArguments("--data-dir is missing".to_owned());
        StoppedMember::open_at(arguments, arguments.get("data-dir").ok_or_else(missing)?)
    }

    /// The same for another data directory than that in the arguments.
    pub(crate) fn open_at(arguments: &Arguments, path: &str) -> Result<StoppedMember> {
        let stamp = DataDir::stamp_of(Path::new(path))?;
        let stamp = stamp.with_context(|| format!("there is no member in {path}"))?;
        let (data_dir, engine) =
            (format!("--data-dir={path}"), format!("--engine={}", stamp.engine));
        let config = arguments.config(&KEY_FLAGS, &[&data_dir, &engine])?.config;
        let master = encryption_key::read(config.encryption_key.as_ref())?;
        let data_dir = DataDir::open_with(&config.data_dir, &stamp, master.as_ref())?;
        Ok(StoppedMember { config, data_dir: Arc::new(data_dir), master })
    }

    /// A member in the empty directory `path` that has the same saved state, and no log.
    pub(crate) fn copy_state_to(&self, path: &Path) -> Result<StoppedMember> {
        self.data_dir.copy_state_to(path)?;

        let data_dir = Arc::new(DataDir::open_with(path, self.stamp(), self.master.as_ref())?);
        Ok(StoppedMember { config: self.config.clone(), data_dir, master: None })
    }

    pub(crate) fn stamp(&self) -> &Stamp {
        self.data_dir.stamp()
    }

    pub(crate) fn log_files(&self) -> LogFiles {
        let options = LogOptions { keys: self.data_dir.keys(), ..LogOptions::default() };
        LogFiles::new(LogDir::new(&self.data_dir.log(), options))
    }

    /// Checks the log. `None` if there is none.
    pub(crate) fn check_log(
        &self,
        files: LogFiles,
    ) -> Result<Option<CheckedLog<LogFiles>>, ReplayError> {
        let Stamp { cluster, member, .. } = *self.stamp();
        CheckedLog::open(files, cluster, member)
    }
}
