//! Leaves the files of RocksDB as they are, while a startup only reads them or the member does
//! without them.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Result, bail};
use replication::save_schedule::SaveKind;
use state::LogIndex;
use storage::data_dir::DataDir;
use storage::read_back::{Damage, Throttle};

use super::engine_controls::{AppliedState, DiskNeeds, MemoryUse, SaveMethod, Upkeep};
use crate::requests::messages::SavedState;

pub(super) struct UnusedFiles {
    pub(super) data_dir: Arc<DataDir>,
    /// The disk space that the next engine needs.
    pub(super) reserve_bytes: u64,
}

impl SaveMethod for UnusedFiles {
    fn kind(&self) -> SaveKind {
        SaveKind::Never
    }

    fn save(&self, _state: AppliedState, _is_cancelled: &AtomicBool) -> Result<SavedState> {
        bail!("this member waits for the data of the leader")
    }

    fn discard(&self) {
        match self.data_dir.remove_old_rocksdb() {
            Ok(paths) => {
                for path in paths.iter().map(|path| path.display()) {
                    tracing::info!(
                        %path,
                        "removed old files, because the cluster has all their data"
                    );
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to remove replaced data; the next startup tries again");
            }
        }
    }
}

impl DiskNeeds for UnusedFiles {
    fn save_bytes(&self, _data_bytes: u64, _log_bytes: u64) -> u64 {
        0
    }

    fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }
}

impl Upkeep for UnusedFiles {
    fn read_back(&self, _throttle: Throttle<'_>) -> Result<Vec<Damage>> {
        Ok(Vec::new())
    }

    fn shrink(&self, _applied: LogIndex, _is_cancelled: &AtomicBool) -> Result<LogIndex> {
        Ok(LogIndex(0))
    }
}

impl MemoryUse for UnusedFiles {}
