//! The marks that say whether the history of a data directory counts.
//!
//! `OUTDATED`: the directory is older than its cluster. Without it, a supervisor would restart the member, and it would serve its
//! old data whenever it is faster than the other members. `FORCED`: the operator has chosen this directory over all others.

use replication::repair::Directory;
use state::repair::Cause;

use super::marks::{FORCED, OUTDATED, RECOVERY};
use super::{DataDir, DataDirError, Marks};
use crate::files::FileError;

impl Marks<'_> {
    /// Writes the mark, durably. `reason` is for the operator.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn set_outdated(&self, reason: &str) -> Result<(), FileError> {
        self.set(OUTDATED, format!("{reason}\n").as_bytes())
    }

    /// The reason in the mark; `None` if there is no mark.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn outdated(&self) -> Result<Option<String>, FileError> {
        Ok(self.read(OUTDATED)?.map(|reason| String::from_utf8_lossy(&reason).trim().to_owned()))
    }

    /// Whether [`set_forced`](Marks::set_forced) was ever called.
    pub fn was_forced(&self) -> bool {
        self.has(FORCED)
    }

    /// Records that the operator has chosen the history of this directory, and removes the mark of an outdated one.
    ///
    /// # Errors
    /// The files cannot be changed.
    pub fn set_forced(&self) -> Result<(), FileError> {
        self.set(FORCED, b"")?;
        // The consensus lifts the fence of a directory that has an id, when it has registered that.
        if self.data_dir.directory() == Directory::fenced(Cause::Outdated) && self.has(OUTDATED) {
            self.data_dir.save_directory(Directory::default())?;
        }
        self.remove(&[RECOVERY, OUTDATED])
    }
}

impl DataDir {
    /// Replaces the mark with a fence, behind which the member may run.
    ///
    /// # Errors
    /// The files cannot be changed.
    pub fn fence_outdated(&self) -> Result<(), DataDirError> {
        self.fence(Cause::Outdated)?;
        Ok(self.marks().remove(&[OUTDATED])?)
    }
}
