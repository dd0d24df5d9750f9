//! How an engine makes its state durable outside the log.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::Result;
use replication::save_schedule::SaveKind;
use state::engine::{EngineSize, EngineView};
use state::{LogIndex, State, Term};
use storage::file_set::Export;

use crate::requests::messages::SavedState;

pub(crate) trait SaveMethod: Send + Sync {
    /// What decides when the next save is due. It is called after each turn.
    fn kind(&self) -> SaveKind;

    /// Saves this state or a later one. Takes long: runs on a thread of its own, and may fail early
    /// once `is_cancelled` is set.
    ///
    /// # Errors
    /// No further state was saved.
    fn save(&self, state: AppliedState, is_cancelled: &AtomicBool) -> Result<SavedState>;

    /// The same, after which a startup needs neither older files nor the log before this state.
    ///
    /// # Errors
    /// As for [`SaveMethod::save`].
    fn rewrite(&self, state: AppliedState, is_cancelled: &AtomicBool) -> Result<SavedState> {
        self.save(state, is_cancelled)
    }

    /// Prepares the files of an engine of this size for other members; `None` if a stream is
    /// better.
    fn export(&self, _size: EngineSize) -> Option<Export> {
        None
    }

    /// The member stops. Readers may keep the engine open until the process ends, so what shortens
    /// the next startup is done here.
    fn close(&self) {}

    /// Removes the saved state, which an installed snapshot has replaced durably. Readers may still
    /// use it.
    fn discard(&self);
}

/// A published state.
pub(crate) struct AppliedState {
    /// The data in the engine.
    pub view: Arc<dyn EngineView>,
    /// The last entry applied to it.
    pub index: LogIndex,
    pub term: Term,
}

impl AppliedState {
    pub(crate) fn of(state: &State) -> AppliedState {
        let view = state.reader().engine_view();
        AppliedState { view, index: state.applied(), term: state.applied_term() }
    }
}
