//! Creates a data directory with its first content, as a whole or not at all.
//!
//! ```text
//! <data-dir>/restoring/{MANIFEST, log/, snap/, BORN} ─▶ <data-dir>/{log/, snap/, BORN} ─▶ MANIFEST
//! ```
//!
//! The directory itself is not renamed, because it may be the root of a volume. Until the manifest is in its place, a member
//! refuses to start with it.

use std::fs;
use std::path::Path;

use super::manifest::MANIFEST;
use super::{DataDir, DataDirError, LOCK, LOG, LOG_CREATED, SNAP, Stamp, lock, names_in};
use crate::encryption::MasterKeys;
use crate::files::{FileError, create_dir, sync_dir};

/// The folder that is filled first.
pub(super) const UNFINISHED: &str = "restoring";

impl DataDir {
    /// Creates a directory, which must be empty or missing, and lets `fill` write into it.
    ///
    /// # Errors
    /// The directory is not empty, a file cannot be written, or `fill` fails.
    pub fn create_whole<E: From<DataDirError> + From<FileError>>(
        path: &Path,
        stamp: &Stamp,
        master: Option<&MasterKeys>,
        fill: impl FnOnce(&DataDir) -> Result<(), E>,
    ) -> Result<(), E> {
        DataDir::refuse_content(path)?;
        create_dir(path)?;
        let _lock = lock(path)?;
        // Again, because another process may have filled it before it was locked.
        DataDir::refuse_content(path)?;
        let unfinished = path.join(UNFINISHED);
        let filled = DataDir::open_with(&unfinished, stamp, master)
            .map_err(E::from)
            .and_then(|data_dir| fill(&data_dir));
        if let Err(error) = filled {
            // The backup may be larger than the disk. If this fails, the next message says what to do.
            let _ = fs::remove_dir_all(&unfinished);
            return Err(error);
        }
        publish(path, &unfinished)?;
        Ok(())
    }

    /// Checks that a directory is empty or missing.
    ///
    /// # Errors
    /// It has content, or cannot be read.
    pub fn refuse_content(path: &Path) -> Result<(), DataDirError> {
        if !path.exists() {
            return Ok(());
        }
        let path_buf = || path.to_path_buf();
        // With the manifest the directory is whole, and a member may have written to it since.
        if path.join(UNFINISHED).exists() && !path.join(MANIFEST).exists() {
            return Err(DataDirError::Unfinished { path: path_buf() });
        }
        let is_content = |name: &String| name != LOCK && name != "lost+found";
        match names_in(path)?.into_iter().find(is_content) {
            Some(entry) => Err(DataDirError::NotEmpty { path: path_buf(), entry }),
            None => Ok(()),
        }
    }

    /// Removes what [`DataDir::create_whole`] has left if it was interrupted.
    ///
    /// # Errors
    /// The directory is in use, or a file cannot be removed.
    pub fn remove_unfinished(path: &Path) -> Result<(), DataDirError> {
        let unfinished = path.join(UNFINISHED);
        // A restore creates the lock file first. Without it, the files are somebody else's.
        if !unfinished.exists() || !path.join(LOCK).exists() || path.join(MANIFEST).exists() {
            return Ok(());
        }
        let _lock = lock(path)?;
        // Another process may have finished it before it was locked.
        if path.join(MANIFEST).exists() {
            return Ok(());
        }
        let remove = |path: &Path| match path.is_dir() {
            true => fs::remove_dir_all(path),
            false => fs::remove_file(path),
        };
        // The folder that shows that the others are not finished is the last one.
        let others = [LOG, SNAP, LOG_CREATED].map(|name| path.join(name));
        for path in others.iter().filter(|path| path.exists()).chain([&unfinished]) {
            remove(path).map_err(FileError::new("remove", path))?;
        }
        Ok(())
    }
}

fn publish(path: &Path, unfinished: &Path) -> Result<(), FileError> {
    let names = names_in(unfinished)?;
    let mut content =
        names.iter().map(String::as_str).filter(|name| ![LOCK, MANIFEST].contains(name));
    let rename = |name: &str| {
        let target = path.join(name);
        fs::rename(unfinished.join(name), &target).map_err(FileError::new("rename to", &target))
    };
    content.try_for_each(rename)?;
    sync_dir(path)?;
    rename(MANIFEST)?;
    sync_dir(path)?;
    fs::remove_dir_all(unfinished).map_err(FileError::new("remove", unfinished))
}
