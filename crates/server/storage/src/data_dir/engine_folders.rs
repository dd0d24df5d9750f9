//! The directories of RocksDB in a data directory. Each installed snapshot begins a new one.

use std::fs;
use std::path::{Path, PathBuf};

use state::LogIndex;

use super::{DataDir, ROCKSDB, set_aside};
use crate::files::{FileError, names_in, sync_dir, temporary_name};

/// Where older releases move a damaged engine, before they create an empty one.
const DAMAGED_ROCKSDB: &str = "rocksdb.damaged";

impl DataDir {
    /// The folder of the RocksDB engine. It does not exist until the engine creates it. After the data was replaced by a
    /// snapshot of another member, it is another one; see [`DataDir::new_rocksdb`].
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub fn rocksdb(&self) -> Result<PathBuf, FileError> {
        // The names have an ascending number of fixed length at the end.
        let newest = self.rocksdb_folders()?.pop();
        Ok(self.home.join(newest.as_deref().unwrap_or(ROCKSDB)))
    }

    /// Fills a new folder for the state at `index`, which replaces the present one as soon as this returns: a crash before
    /// leaves the old one in use.
    ///
    /// # Errors
    /// `fill` fails, or the folder cannot be renamed.
    pub fn new_rocksdb<E: From<FileError>>(
        &self,
        index: LogIndex,
        fill: impl FnOnce(&Path) -> Result<(), E>,
    ) -> Result<PathBuf, E> {
        let folder = self.next_rocksdb(index)?;
        let unfinished = temporary_name(&folder);
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished).map_err(FileError::new("remove", &unfinished))?;
        }
        fill(&unfinished).inspect_err(|_| {
            // The disk may be full. If the removal fails, the next start tries again.
            let _ = fs::remove_dir_all(&unfinished);
        })?;
        fs::rename(&unfinished, &folder).map_err(FileError::new("rename to", &folder))?;
        sync_dir(&self.home)?;
        Ok(folder)
    }

    /// The same for a snapshot that consists of RocksDB's files. One rename moves them, so a crash leaves them in either place.
    ///
    /// # Errors
    /// The snapshot cannot be renamed.
    pub fn adopt_rocksdb(&self, index: LogIndex, snapshot: &Path) -> Result<PathBuf, FileError> {
        let folder = self.next_rocksdb(index)?;
        fs::rename(snapshot, &folder).map_err(FileError::new("rename to", &folder))?;
        sync_dir(&self.home)?;
        sync_dir(&self.snapshots())?;
        Ok(folder)
    }

    /// Lets an engine that an older release has moved away take the place of the empty one. Returns
    /// whether there was one.
    ///
    /// # Errors
    /// It cannot be renamed.
    pub fn take_back_rocksdb(&self) -> Result<bool, FileError> {
        let moved = self.home.join(DAMAGED_ROCKSDB);
        if moved.exists() {
            self.adopt_rocksdb(LogIndex(0), &moved).map(|_| true)
        } else {
            Ok(false)
        }
    }

    fn next_rocksdb(&self, index: LogIndex) -> Result<PathBuf, FileError> {
        // The same state can be installed twice, and the new directory must have the highest number.
        let newest = self.rocksdb_folders()?.pop().and_then(|name| rocksdb_number(&name));
        let number = newest.map_or(index.0, |newest| index.0.max(newest.saturating_add(1)));
        Ok(self.home.join(format!("{ROCKSDB}-{number:016x}")))
    }

    /// Removes all folders of the engine but the one in use, which is open nowhere else. Returns
    /// their paths.
    ///
    /// # Errors
    /// One cannot be removed.
    pub fn remove_old_rocksdb(&self) -> Result<Vec<PathBuf>, FileError> {
        let used = self.rocksdb_folders()?.pop();
        let is_old = |name: &String| is_engine_folder(name) && Some(name) != used.as_ref();
        let folders = names_in(&self.home)?.into_iter().filter(is_old);
        let paths: Vec<PathBuf> = folders.map(|folder| self.home.join(folder)).collect();

        for path in &paths {
            fs::remove_dir_all(path).map_err(FileError::new("remove", path))?;
        }
        Ok(paths)
    }

    /// Removes all folders of RocksDB.
    ///
    /// # Errors
    /// A folder cannot be removed.
    pub fn remove_rocksdb(&self) -> Result<(), FileError> {
        self.remove_old_rocksdb()?;
        let folder = self.rocksdb()?;
        if folder.exists() {
            // A kill must not leave a part of the files under a name that is opened.
            set_aside::rename(&folder, &temporary_name(&folder))?;
            sync_dir(&self.home)?;
        }
        self.remove_old_rocksdb().map(drop)
    }

    /// The finished folders, oldest first.
    fn rocksdb_folders(&self) -> Result<Vec<String>, FileError> {
        let is_finished = |name: &String| name == ROCKSDB || rocksdb_number(name).is_some();
        Ok(names_in(&self.home)?.into_iter().filter(is_finished).collect())
    }
}

/// Whether it is the name of a directory of RocksDB, finished or not.
pub(super) fn is_engine_folder(name: &str) -> bool {
    let name = name.strip_suffix(".tmp").unwrap_or(name);
    [ROCKSDB, DAMAGED_ROCKSDB].contains(&name) || rocksdb_number(name).is_some()
}

/// The number in the name of a directory that was filled from a snapshot.
fn rocksdb_number(name: &str) -> Option<u64> {
    let digits =
        name.strip_prefix(ROCKSDB)?.strip_prefix('-').filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}
