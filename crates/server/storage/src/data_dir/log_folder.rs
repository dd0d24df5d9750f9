//! The log in the directory of `--wal-dir`, for example on a disk of its own.
//!
//! ```text
//! <home>/log ─▶ /disk2/log      a symbolic link
//! ```
//!
//! By the link, a later startup without the flag finds the log, and so do the offline commands. Other files there are left alone.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use super::layout::{Location, first_segment};
use super::{DataDir, DataDirError, DirectoryLock, LOG};
use crate::files::{FileError, create_dir, sync_dir, temporary_name, write_atomically};

/// The data directory that the link was made for.
const OWNER: &str = "LOG_OWNER";

/// Links the home to `--wal-dir`, if that is set. Only a member that is not new can have a log, which was moved or copied there.
pub(super) fn place_log(
    location: Location<'_>,
    home: &Path,
    is_new: bool,
) -> Result<(), DataDirError> {
    let Some(folder) = location.log_folder else { return drop_stale_link(location, home) };
    link(location, home, folder, is_new)?;
    let owner = location.path.canonicalize().map_err(FileError::new("find", location.path))?;
    let is_linked = home != location.path && home.join(LOG).is_symlink();
    if is_linked && owner_of(home) != Some(owner.clone()) {
        write_atomically(&home.join(OWNER), owner.as_os_str().as_bytes())?;
    }
    Ok(())
}

/// The operator has moved the log to its default place, and dropped the flag.
fn drop_stale_link(location: Location<'_>, home: &Path) -> Result<(), DataDirError> {
    let link = home.join(LOG);
    if has_left_link(location, home)? {
        fs::remove_file(&link).map_err(FileError::new("remove", &link))?;
    }
    Ok(())
}

/// Whether the home has a link, but the log is in its default place.
///
/// # Errors
/// Both places have a log. The operator may believe that the member has given up the linked one,
/// and remove that disk with all later writes.
pub(super) fn has_left_link(location: Location<'_>, home: &Path) -> Result<bool, DataDirError> {
    let link = home.join(LOG);
    let default = location.default_log();
    if home == location.path
        || !link.is_symlink()
        || first_segment(&default)?.is_none()
        || is_same_file(&link, &default)
    {
        return Ok(false);
    }

    if first_segment(&link)?.is_some() {
        let linked = fs::read_link(&link).map_err(FileError::new("read", &link))?;
        return Err(DataDirError::TwoLogs { linked, default });
    }
    Ok(true)
}

pub(super) fn owner_of(home: &Path) -> Option<PathBuf> {
    fs::read(home.join(OWNER)).ok().map(|bytes| OsString::from_vec(bytes).into())
}

/// Two data directories can have the same link. `None` on a file system that cannot lock a directory.
pub(super) fn lock_linked(log: &Path) -> Result<Option<DirectoryLock>, DataDirError> {
    if !log.is_symlink() {
        return Ok(None);
    }
    let folder = File::open(log).map_err(FileError::new("open", log))?;
    match folder.try_lock() {
        Ok(()) => Ok(Some(DirectoryLock(folder))),
        Err(TryLockError::WouldBlock) => {
            Err(DataDirError::InUse { path: fs::read_link(log).unwrap_or_default() })
        }
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

impl DataDir {
    /// Rejects the copy of a data directory that would follow its link into the log of the original. A moved one is no copy.
    ///
    /// # Errors
    /// It is such a copy.
    pub fn reject_shared_log(location: Location<'_>) -> Result<(), DataDirError> {
        let (None, Some(owner)) = (location.log_folder, owner_of(&location.database())) else {
            return Ok(());
        };
        let resolve = |path: PathBuf| path.canonicalize().ok();
        let (own, others) = (location.database(), Location::new(&owner).database());
        match resolve(own.join(LOG)) {
            Some(log)
                if resolve(others.join(LOG)).as_ref() == Some(&log)
                    && !is_same_file(&own, &others) =>
            {
                Err(DataDirError::SharedLog { owner, log })
            }
            _ => Ok(()),
        }
    }
}

/// A directory can be mounted in two places.
pub(super) fn is_same_file(a: &Path, b: &Path) -> bool {
    let id = |path: &Path| path.metadata().map(|found| (found.dev(), found.ino())).ok();
    id(a) == id(b)
}

fn link(
    location: Location<'_>,
    home: &Path,
    folder: &Path,
    is_new: bool,
) -> Result<(), DataDirError> {
    create_dir(folder)?;
    let wanted = folder.canonicalize().map_err(FileError::new("find", folder))?;
    let segment = first_segment(&wanted)?;
    if let (true, Some(segment)) = (is_new, &segment) {
        return Err(DataDirError::OtherLog { path: wanted, segment: segment.clone() });
    }
    let (log, link) = (location.log_of(home), home.join(LOG));
    if log.canonicalize().is_ok_and(|found| found == wanted) {
        return Ok(());
    }
    match fs::read_link(&link) {
        // After a copy of both directories, the link still names the original.
        Ok(_) if is_new || segment.is_some() => {}
        Ok(found) => return Err(DataDirError::OtherLogFolder { found, wanted }),
        Err(_) if first_segment(&log)?.is_some() => {
            return Err(DataDirError::OtherLogFolder { found: log, wanted });
        }
        Err(_) if link.exists() => {
            fs::remove_dir(&link).map_err(FileError::new("remove", &link))?
        }
        Err(_) => {}
    }
    let temporary = temporary_name(&link);
    // An interrupted startup may have left it.
    let _ = fs::remove_file(&temporary);
    symlink(&wanted, &temporary).map_err(FileError::new("link", &temporary))?;
    fs::rename(&temporary, &link).map_err(FileError::new("rename to", &link))?;
    Ok(sync_dir(home)?)
}
