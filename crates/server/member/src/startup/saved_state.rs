//! The state that the log continues after, for a startup and for the commands that read a stopped member.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use config::Config;
use replication::messages::EntryId;
use replication::snapshots::due_at_startup;
use replication::wal::SnapshotMark;
use state::State;
use state::alarms::Quota;
use storage::data_dir::DataDir;
use storage::snapshots::SnapshotName;

use crate::applier::engines::{self, Installer, OpenEngine};
use crate::applier::state_saver::SaveMethod;

/// See [`OpenEngine`] for the fields that it has too.
pub struct SavedState {
    pub state: State,
    pub older: Option<EntryId>,
    /// The log continues after this snapshot, which is newer than `state` and cannot be loaded.
    pub missing: Option<SnapshotMark>,
    pub(super) save_method: Arc<dyn SaveMethod>,
    pub(super) damaged: Vec<SnapshotName>,
    /// That of the state which a snapshot has just replaced. Only a startup discards its files.
    pub(super) replaced: Option<Arc<dyn SaveMethod>>,
}

impl SavedState {
    /// Installs the snapshot at `mark` if the engine lacks it: the member was restored, or has stopped during the installation.
    ///
    /// # Errors
    /// The engine is damaged, or the disk fails.
    pub fn open(
        config: &Config,
        data_dir: &Arc<DataDir>,
        quota: Quota,
        mark: Option<SnapshotMark>,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<SavedState> {
        let open =
            || SavedState::of(engines::open(config, data_dir)?, quota).context("open the data");
        let saved = open()?;
        let Some(mark) = due_at_startup(mark, saved.state.applied()) else { return Ok(saved) };
        let SavedState { state, save_method, older, damaged, .. } = saved;
        // The memory may not have room for two states.
        drop(state);
        let installed =
            Installer::new(config.clone(), Arc::clone(data_dir)).install(mark.entry(), on_read);
        let Some(engine) = installed.context("install the snapshot of another member")? else {
            // It keeps the files of the engine locked.
            drop(save_method);
            return Ok(SavedState { missing: Some(mark), older, damaged, ..open()? });
        };
        let installed = SavedState::of(engine, quota).context("open the data of another member")?;
        Ok(SavedState { replaced: Some(save_method), damaged, ..installed })
    }

    fn of(opened: OpenEngine, quota: Quota) -> Result<SavedState> {
        let OpenEngine { engine, save_method, older, damaged } = opened;
        let state = State::open(engine, quota)?;
        Ok(SavedState { state, older, missing: None, save_method, damaged, replaced: None })
    }
}
