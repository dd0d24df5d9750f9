//! The marks that say whether the history of a data directory counts.
//!
//! `OUTDATED`: the directory is older than its cluster. Without it, a supervisor would restart the member, and it would serve its
//! old data whenever it is faster than the other members. `FORCED`: the operator has chosen this directory over all others.

use replication::repair::Directory;
use state::repair::Cause;

use super::marks::{FORCED, OUTDATED, RECOVERY};
use super::{DataDir, DataDirError};
use crate::files::FileError;

impl DataDir {
    /// Writes the mark, durably. `reason` is for the operator.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn mark_outdated(&self, reason: &str) -> Result<(), FileError> {
        self.set_mark(OUTDATED, format!("{reason}\n").as_bytes())
    }

    /// The reason in the mark; `None` if there is no mark.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn outdated(&self) -> Result<Option<String>, FileError> {
        Ok(self.mark(OUTDATED)?.map(|reason| String::from_utf8_lossy(&reason).trim().to_owned()))
    }

    /// Replaces the mark with a fence, behind which the member may run.
    ///
    /// # Errors
    /// The files cannot be changed.
    pub fn fence_outdated(&self) -> Result<(), DataDirError> {
        self.fence(Cause::Outdated)?;
        Ok(self.remove_marks(&[OUTDATED])?)
    }

    /// Whether [`mark_forced`](DataDir::mark_forced) was ever called.
    pub fn was_forced(&self) -> bool {
        self.has_mark(FORCED)
    }

    /// Records that the operator has chosen the history of this directory, and removes the mark of an outdated one.
    ///
    /// # Errors
    /// The files cannot be changed.
    pub fn mark_forced(&self) -> Result<(), FileError> {
        self.set_mark(FORCED, b"")?;
        // The consensus lifts the fence of a directory that has an id, when it has registered that.
        if self.directory() == Directory::fenced(Cause::Outdated) && self.has_mark(OUTDATED) {
            self.save_directory(Directory::default())?;
        }
        self.remove_marks(&[RECOVERY, OUTDATED])
    }
}
