//! Deletes the saved state to make room for a snapshot, while the log stays. The marks are empty, so that they fit on a full disk.
//!
//! ```text
//!   <home>/GIVING_UP   while it exists, each startup continues the deletion
//!   <home>/GIVEN_UP    its name afterwards, until the member has a state again
//! ```

use state::LogIndex;

use super::set_aside::rename;
use super::{DataDir, Marks};
use crate::files::{FileError, remove_durably, sync_dir, write_atomically};
use crate::snapshots::SnapshotFiles;

pub(super) const GIVING_UP: &str = "GIVING_UP";
pub(super) const GIVEN_UP: &str = "GIVEN_UP";

impl Marks<'_> {
    /// # Errors
    /// The mark cannot be written or removed.
    pub fn set_giving_up_state(&self, is_planned: bool) -> Result<(), FileError> {
        let mark = self.data_dir.home.join(GIVING_UP);
        if is_planned { write_atomically(&mark, b"") } else { remove_durably(&mark) }
    }

    pub fn is_giving_up_state(&self) -> bool {
        self.data_dir.home.join(GIVING_UP).exists()
    }

    pub fn has_given_up_state(&self) -> bool {
        self.data_dir.home.join(GIVEN_UP).exists()
    }

    /// # Errors
    /// The mark cannot be removed.
    pub fn note_new_state(&self) -> Result<(), FileError> {
        remove_durably(&self.data_dir.home.join(GIVEN_UP))
    }
}

impl DataDir {
    /// Carries out the marked deletion. No engine may be open.
    ///
    /// # Errors
    /// A file cannot be removed. The next call continues.
    pub fn give_up_state(&self) -> Result<(), FileError> {
        SnapshotFiles::of(self)?.remove_through(LogIndex(u64::MAX))?;
        sync_dir(&self.snapshots())?;
        self.remove_rocksdb()?;
        rename(&self.home.join(GIVING_UP), &self.home.join(GIVEN_UP))?;
        sync_dir(&self.home)
    }
}
