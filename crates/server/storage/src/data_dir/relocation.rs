//! Moves a member from the flat layout into `member/`, once its cluster has left format level 1.
//!
//! ```text
//!   log/ ─▶ member/wal     flight/ ─▶ member/flight     the other files ─▶ member/snap/db/     then MANIFEST
//! ```
//!
//! Each step is one rename. Until the manifest has moved, the directory counts as flat and the next opening continues. Releases that
//! know only the flat layout reject the manifest by its format, so none of them sees a part of the files.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::Path;

use state::FormatLevel;

use super::layout::{FLIGHT, Layout, Location};
use super::manifest::{self, MANIFEST};
use super::no_room::{GIVEN_UP, GIVING_UP};

use super::marks;
use super::peers::PEERS;
use super::registration::DIRECTORY;
use super::set_aside::SET_ASIDE;
use super::{
    DataDir, DataDirError, DirectoryLock, LOCK, LOG, LOG_CREATED, SNAP, is_engine_folder, lock,
};
use crate::files::{FileError, create_dir, names_in, sync_dir};

impl DataDir {
    /// Moves the files of a stopped member into `member/` if its format level asks for that.
    ///
    /// # Errors
    /// The directory is in use, or a file cannot be moved. The next opening tries again.
    pub fn relocate(path: &Path) -> Result<(), DataDirError> {
        let location = Location::new(path);
        if location.find()? != Some(Layout::Flat) {
            return Ok(());
        }
        let _lock = lock(location, path)?;
        if manifest::read(path)?.is_some_and(|manifest| manifest.level > FormatLevel::FIRST) {
            move_into_member(location)?;
        }
        Ok(())
    }
}

/// The caller has locked the flat directory. Returns the lock of the new home.
pub(super) fn move_into_member(location: Location<'_>) -> Result<DirectoryLock, DataDirError> {
    let (path, home) = (location.path, location.database());
    create_dir(&home)?;
    let new_lock = lock(location, &home)?;
    for name in names_in(path)? {
        let target = match name.as_str() {
            LOG => location.default_log(),
            FLIGHT => location.member().join(FLIGHT),
            SNAP | LOG_CREATED | DIRECTORY | PEERS | SET_ASIDE | GIVING_UP | GIVEN_UP => {
                home.join(&name)
            }
            name if is_engine_folder(name) || marks::ALL.contains(&name) => home.join(name),
            _ => continue,
        };
        move_or_link(&path.join(&name), &target, &home.join(&name))?;
    }
    let old_lock = path.join(LOCK);
    fs::remove_file(&old_lock).map_err(FileError::new("remove", &old_lock))?;
    let sync = || [&home, &location.member(), path].into_iter().try_for_each(sync_dir);
    sync()?;
    let manifest = home.join(MANIFEST);
    fs::rename(path.join(MANIFEST), &manifest).map_err(FileError::new("rename to", &manifest))?;
    sync()?;
    tracing::info!(path = %location.member().display(), "moved the files of the member");
    Ok(new_lock)
}

/// What is on another disk stays there, and gets a link.
fn move_or_link(from: &Path, to: &Path, link: &Path) -> Result<(), FileError> {
    let is_link = from.is_symlink();
    if !is_link {
        match fs::rename(from, to) {
            Err(error)
                if matches!(error.kind(), ErrorKind::CrossesDevices | ErrorKind::ResourceBusy) => {}
            moved => return moved.map_err(FileError::new("rename to", to)),
        }
    }
    if !link.is_symlink() {
        // A relative link would point elsewhere from its new place.
        let target = from.canonicalize().map_err(FileError::new("find", from))?;
        symlink(target, link).map_err(FileError::new("link", link))?;
    }
    if is_link {
        sync_dir(link.parent().expect("it is in the home"))?;
        fs::remove_file(from).map_err(FileError::new("remove", from))?;
    }
    Ok(())
}
