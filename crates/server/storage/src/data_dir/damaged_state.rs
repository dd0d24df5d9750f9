//! Takes a saved state out of use that has failed a checksum, while the log stays.
//!
//! ```text
//!   the mark DAMAGED          the running member has found the damage; a startup does not read every value
//!   <home>/rocksdb.damaged/   the files of RocksDB, until the member has its data again
//! ```
//!
//! Snapshot files need none of this: each startup reads them to their end.

use replication::wal::LogEnd;

use super::marks::DAMAGED;
use super::set_aside::rename;
use super::{DataDir, Marks, OldFiles};
use crate::files::{FileError, remove_durably, sync_dir};

pub(super) const DAMAGED_ROCKSDB: &str = "rocksdb.damaged";

impl Marks<'_> {
    /// # Errors
    /// The mark cannot be written or removed.
    pub fn set_state_damaged(&self, is_damaged: bool) -> Result<(), FileError> {
        if is_damaged { self.set(DAMAGED, b"") } else { self.remove(&[DAMAGED]) }
    }

    pub fn is_state_damaged(&self) -> bool {
        self.has(DAMAGED)
    }
}

impl DataDir {
    /// Lets RocksDB begin empty. It must not be open.
    ///
    /// # Errors
    /// Its files cannot be moved.
    pub fn set_state_aside(&self) -> Result<(), FileError> {
        self.remove_old_rocksdb()?;
        let (folder, place) = (self.rocksdb()?, self.home.join(DAMAGED_ROCKSDB));
        if place.exists() {
            // It comes from a repair that has not ended, and may have less than the files before it.
            remove_durably(&folder)?;
        } else if folder.exists() {
            rename(&folder, &place)?;
            sync_dir(&self.home)?;
        }
        self.marks().set_state_damaged(false)
    }

    /// What [`DataDir::set_state_aside`] has kept. It has no entry beyond the log that is in use.
    pub fn damaged_rocksdb(&self) -> Option<OldFiles> {
        let path = self.home.join(DAMAGED_ROCKSDB);
        path.exists().then_some(OldFiles { path, end: LogEnd::EMPTY, log: None })
    }
}
