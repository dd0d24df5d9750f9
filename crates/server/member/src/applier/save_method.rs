//! What an engine provides to save its state. [`super::state_saver`] decides when it does.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use state::engine::{EngineError, EngineSize, EngineView};
use state::{LogIndex, State, Term};
use storage::file_set::Export;
use storage::read_back::{Damage, Pace};
use storage::volume::Reserve;

use crate::capacity::DataSize;
use crate::requests::messages::SavedState;

/// Saves the state of an engine.
pub trait SaveMethod: Send + Sync {
    /// How much the log must grow between two saves, if the last one found `saved_bytes` of data and
    /// there are `data_bytes` now.
    fn due_bytes(&self, saved_bytes: u64, data_bytes: u64) -> u64;

    /// Saves this state or a later one. Takes long: runs on a thread of its own, and may fail early once
    /// `is_cancelled` is set.
    ///
    /// # Errors
    /// No further state was saved.
    fn save(
        &self,
        state: AppliedState,
        is_cancelled: &AtomicBool,
    ) -> Result<SavedState, anyhow::Error>;

    /// The same, after which a startup needs neither older files nor the log before this state.
    ///
    /// # Errors
    /// As for [`SaveMethod::save`].
    fn rewrite(
        &self,
        state: AppliedState,
        is_cancelled: &AtomicBool,
    ) -> anyhow::Result<SavedState> {
        self.save(state, is_cancelled)
    }

    /// Reads the files from the disk, and returns the damaged ones that [`SaveMethod::rewrite`] replaces.
    ///
    /// # Errors
    /// They cannot be read for another reason than damage.
    fn read_back(&self, pace: Pace<'_>) -> anyhow::Result<Vec<Damage>>;

    /// Prepares the files of an engine of this size for other members; `None` if a stream is better.
    fn export(&self, _size: EngineSize) -> Option<Export> {
        None
    }

    /// Damage that any read has found in a file whose contents are not in memory.
    fn damage(&self) -> Option<&Damage> {
        None
    }

    /// Frees the old data that a running save keeps in memory, without waiting for its disk. That
    /// save fails, unless it has read all of the data.
    fn release_view(&self) {}

    /// Resizes the caches of the engine for a memory limit.
    fn fit_into(&self, _limit_bytes: u64) {}

    /// Whether a save would free space on the disk.
    fn frees_space(&self) -> bool {
        false
    }

    /// Whether that space is worth a save, even if the log does not grow.
    fn frees_much_space(&self) -> bool {
        false
    }

    /// Whether a save that a client requests can be risked: a failed one may stop the engine.
    fn has_room_to_save(&self) -> bool {
        true
    }

    /// Rewrites the files of the engine without what was deleted from it. Takes as long as reading and writing all data.
    ///
    /// # Errors
    /// The files cannot be written.
    fn compact(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// The member stops. Readers may keep the engine open until the process ends, so what shortens the next startup is done here.
    fn close(&self) {}

    /// Frees the disk space of the engine's state, which an installed snapshot has replaced durably. Readers may still use it.
    fn discard(&self);

    /// About how much a save writes, with `data_bytes` of data and `log_bytes` of log since the last one.
    fn save_bytes(&self, data_bytes: u64, log_bytes: u64) -> u64;

    /// See [`replication::disk_space::DiskUsage::working_bytes`].
    fn working_bytes(&self) -> u64 {
        0
    }

    /// See [`replication::disk_space::DiskUsage::is_rewriting`].
    fn is_rewriting(&self) -> bool {
        false
    }

    /// About how much the deletion of `key_count` keys of `data` writes, before a compaction can free anything.
    fn tombstone_bytes(&self, _key_count: u64, _data: DataSize) -> u64 {
        0
    }

    /// The space that the engine needs to recover from a disk that others have filled.
    fn reserve_bytes(&self) -> u64 {
        0
    }

    /// Gives the engine that space.
    fn set_reserve(&self, _reserve: Arc<Reserve>) {}

    /// Whether the files have so much garbage that [`SaveMethod::clean`] is worthwhile, however much space is free.
    fn is_cleaning_due(&self, _data_bytes: u64) -> bool {
        false
    }

    /// Makes that due for any amount of garbage.
    fn request_cleaning(&self) {}

    /// Rewrites some files without their garbage.
    ///
    /// # Errors
    /// The files cannot be listed.
    fn clean(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Carries out [`replication::disk_space::Remedy::Shrink`]. Returns an entry, at most
    /// `applied`, up to which a startup needs no log.
    ///
    /// # Errors
    /// The files cannot be read or removed.
    fn shrink(&self, applied: LogIndex, is_cancelled: &AtomicBool) -> anyhow::Result<LogIndex>;
}

/// A published state.
pub struct AppliedState {
    /// The data in the engine.
    pub view: Arc<dyn EngineView>,
    /// The last entry applied to it.
    pub index: LogIndex,
    pub term: Term,
}

impl AppliedState {
    pub(super) fn of(state: &State) -> AppliedState {
        let view = state.reader().engine_view();
        AppliedState { view, index: state.applied(), term: state.applied_term() }
    }
}
