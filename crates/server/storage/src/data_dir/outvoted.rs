//! The data of a member that the other voters have outvoted. They may be the ones that are wrong, so only a person deletes it.
//!
//! ```text
//!   <data-dir>/set-aside-outvoted-1/
//!     snapshot.db   all keyspaces, as a backup; encrypted if the member is
//!     REPAIRING     exists until the repair has ended; empty
//! ```
//!
//! After a restart, `REPAIRING` says that the copy need not be made again, and that the alarm of this member was not raised by hand.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::{DataDir, Location};
use crate::archive::BackupContent;
use crate::files::{
    FileError, SyncingWriter, create_dir, create_truncated, names_in, sync_dir, temporary_name,
};
use crate::limits::INCREMENTAL_SYNC_BYTES;
use crate::volume::Volume;

const PREFIX: &str = "set-aside-outvoted-";
const SNAPSHOT: &str = "snapshot.db";
const REPAIRING: &str = "REPAIRING";

impl DataDir {
    /// Keeps the data durably, unless a repair that has not ended has done so. Returns the path of the file.
    ///
    /// # Errors
    /// The data cannot be read or written.
    pub fn keep_outvoted_data(&self, content: BackupContent) -> Result<PathBuf, FileError> {
        let folder = match self.outvoted_repair() {
            Some(folder) => folder,
            None => self.begin_outvoted_repair()?,
        };
        let path = folder.join(SNAPSHOT);
        if !path.exists() {
            let temporary = temporary_name(&path);
            write(&temporary, content).inspect_err(|_| {
                // The log may need the space.
                let _ = fs::remove_file(&temporary);
            })?;
            fs::rename(&temporary, &path).map_err(FileError::new("rename to", &path))?;
        }
        sync_dir(&folder)?;
        Ok(path)
    }

    /// The directory of a repair that has not ended.
    pub fn outvoted_repair(&self) -> Option<PathBuf> {
        let mut folders = Location::new(&self.path).folders_aside(PREFIX).into_iter();
        folders.find(|folder| folder.join(REPAIRING).exists())
    }

    /// Data that is outvoted after this gets a copy of its own.
    ///
    /// # Errors
    /// The mark cannot be removed.
    pub fn end_outvoted_repair(&self) -> Result<(), FileError> {
        let Some(folder) = self.outvoted_repair() else { return Ok(()) };
        // It exists only after a crash.
        let _ = fs::remove_file(temporary_name(&folder.join(SNAPSHOT)));
        let mark = folder.join(REPAIRING);
        fs::remove_file(&mark).map_err(FileError::new("remove", &mark))?;
        sync_dir(&folder)?;
        // This fails unless the directory is empty.
        let _ = fs::remove_dir(&folder);
        Ok(())
    }

    fn begin_outvoted_repair(&self) -> Result<PathBuf, FileError> {
        let mut folders =
            (1..u64::MAX).map(|number| self.place_aside(&format!("{PREFIX}{number}")));
        let is_free =
            |it: &PathBuf| !it.exists() || names_in(it).is_ok_and(|names| names.is_empty());
        let folder = folders.find(is_free).expect("fewer than 2^64 directories");
        create_dir(&folder)?;
        create_truncated(&folder.join(REPAIRING))?;
        sync_dir(&folder)?;
        Ok(folder)
    }
}

fn write(path: &Path, mut content: BackupContent) -> Result<(), FileError> {
    let file = create_truncated(path)?;
    let copy = || {
        // An attempt that fills the disk would stop the log.
        if Volume::measure(path)?.free_bytes < content.total_bytes() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut writer = SyncingWriter::new(file, INCREMENTAL_SYNC_BYTES);
        while let Some(chunk) = content.next_chunk().map_err(io::Error::other)? {
            writer.write_all(&chunk)?;
        }
        writer.finish()
    };
    copy().map_err(FileError::new("write", path))
}
