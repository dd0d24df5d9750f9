//! The state that the log continues after, for a startup and for the commands that read a stopped
//! member.
//!
//! ```text
//! read ─▶ install, if the log names a newer snapshot ─▶ the log fits ─▶ open for writing ─▶ apply
//! ```
//!
//! A state that is damaged or does not fit the log is never opened for writing, so its files stay
//! as they are.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use config::{Config, Engine};
use replication::consensus::{self, EngineState, Restart};
use replication::messages::EntryId;
use replication::replay::ReplayedState;
use replication::snapshots::due_at_startup;
use replication::wal::{CheckedLog, SnapshotMark};
use state::alarms::Quota;
use state::apply::CommittedEntry;
use state::{LogIndex, State};
use storage::data_dir::DataDir;
use storage::log_start::Segments;
use storage::snapshots::SnapshotName;

use crate::applier::engine_controls::EngineControls;
use crate::applier::engines::{self, Installer, OpenEngine};

/// See [`OpenEngine`] for the fields that it has too.
pub struct SavedState {
    pub state: State,
    /// The log continues after this snapshot, which is newer than `state` and cannot be loaded.
    pub missing: Option<SnapshotMark>,
    pub damaged: Vec<SnapshotName>,
    pub(super) controls: EngineControls,
    older: Option<EntryId>,
    is_writable: bool,
}

impl SavedState {
    /// # Errors
    /// The engine is damaged, or the disk fails.
    pub fn read(config: &Config, data_dir: &Arc<DataDir>) -> Result<SavedState> {
        SavedState::of(config, engines::read(config, data_dir)?)
    }

    /// What a member has that cannot use its saved state.
    pub(super) fn empty(config: &Config, data_dir: &Arc<DataDir>) -> Result<SavedState> {
        SavedState::of(config, engines::empty(config, data_dir)?)
    }

    /// Installs the snapshot at `mark` if the engine lacks it: the member was restored, or has
    /// stopped during the installation.
    ///
    /// # Errors
    /// The disk fails.
    pub fn install(
        self,
        config: &Config,
        data_dir: &Arc<DataDir>,
        mark: Option<SnapshotMark>,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<SavedState> {
        let Some(mark) = due_at_startup(mark, self.state.applied()) else { return Ok(self) };
        let SavedState { state, controls, damaged, .. } = self;
        let open =
            if state.applied() == LogIndex(0) { SavedState::empty } else { SavedState::read };
        // Two states may not fit into the memory.
        drop(state);

        let installer = Installer::new(config.clone(), Arc::clone(data_dir));
        let installed = installer.install(mark.entry(), on_read);
        let Some(engine) = installed.context("install the snapshot of another member")? else {
            return Ok(SavedState { missing: Some(mark), damaged, ..open(config, data_dir)? });
        };

        let installed = SavedState::of(config, engine)?;
        controls.saving.discard();
        Ok(SavedState { is_writable: true, ..installed })
    }

    /// Begins to read the entries that this state lacks.
    ///
    /// # Errors
    /// The members cannot be read.
    pub fn restart(
        &self,
        settings: consensus::Config,
        log: CheckedLog<Segments>,
    ) -> Result<Restart<Segments>> {
        Ok(Restart::new(settings, log, self.engine_state()?, self.older))
    }

    /// What the log must know about the state.
    pub(super) fn engine_state(&self) -> Result<EngineState> {
        Ok(EngineState {
            index: self.state.applied(),
            term: self.state.applied_term(),
            time: self.state.time(),
            conf_state: engines::conf_state(&*self.state.reader().engine_view())?,
        })
    }

    /// # Errors
    /// The files cannot be written.
    pub fn open_for_writing(self, config: &Config, data_dir: &DataDir) -> Result<SavedState> {
        if self.is_writable {
            return Ok(self);
        }

        let OpenEngine { engine, controls, .. } = engines::open(config, data_dir)?;
        let mut state = self.state;
        ensure!(
            engine.durable_index() == state.applied(),
            "the data has changed while it was read"
        );
        match state.applied() {
            LogIndex(0) => state = State::open(engine, Quota(config.limits.quota_bytes))?,
            _ => state.reopen(engine),
        }
        Ok(SavedState { state, controls, is_writable: true, ..self })
    }

    /// # Errors
    /// An entry cannot be read, or the engine fails.
    pub fn apply(self, entries: &mut dyn Iterator<Item = Result<CommittedEntry>>) -> Result<State> {
        assert!(self.is_writable, "the state is opened for writing first");

        let mut replayed = ReplayedState::new(self.state);
        for entry in entries {
            replayed.apply(entry?).context("replay the log")?;
        }
        replayed.finish().context("replay the log")
    }

    fn of(config: &Config, opened: OpenEngine) -> Result<SavedState> {
        let OpenEngine { engine, controls, older, damaged } = opened;
        let state =
            State::open(engine, Quota(config.limits.quota_bytes)).context("open the data")?;
        let is_writable = config.engine == Engine::Memory;
        Ok(SavedState { state, missing: None, damaged, controls, older, is_writable })
    }
}
