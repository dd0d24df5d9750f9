//! Creates a member with its first content, as a whole or not at all.
//!
//! ```text
//! member/snap/restoring/ and the log ─┬─ rename ─▶ member/snap/db/
//!                                     └─ rename ─▶ member/snap/converted/     while `db` is etcd's file
//! ```
//!
//! The log is written in its final place, which may be another disk. While `restoring` exists, no member starts, and the log there
//! belongs to it.

use std::fs;
use std::path::Path;

use super::layout::{Layout, Location, first_segment, names_if_any};
use super::log_copy::LogCopy;
use super::manifest::MANIFEST;
use super::{DataDir, DataDirError, Stamp, lock, runs};
use crate::encryption::MasterKeys;
use crate::files::{FileError, create_dir, sync_dir};
use crate::log_disk::segment_files::FileName;

/// What a new member takes the place of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Predecessor {
    None,
    /// [`EtcdDir::finish`](crate::etcd::EtcdDir::finish) completes the exchange.
    Etcd,
}

impl DataDir {
    /// Creates a member, and lets `fill` write its files.
    pub(crate) fn create_whole<E: From<DataDirError> + From<FileError>>(
        location: Location<'_>,
        predecessor: Predecessor,
        stamp: &Stamp,
        master: Option<&MasterKeys>,
        fill: impl FnOnce(&DataDir) -> Result<(), E>,
    ) -> Result<(), E> {
        let target = match predecessor {
            Predecessor::None => DataDir::refuse_content(location).map(|()| location.database()),
            Predecessor::Etcd => reject_log(location).map(|()| location.converted()),
        }?;
        let unfinished = location.unfinished();
        create_dir(&unfinished)?;
        let locked = lock(location, &unfinished)?;
        // Another process may have finished since the check above, and the log would be its own.
        if target.join(MANIFEST).exists() {
            fs::remove_dir_all(&unfinished).map_err(FileError::new("remove", &unfinished))?;
            return Err(DataDirError::InUse { path: location.path.to_path_buf() }.into());
        }
        let opened = DataDir::open_home(location, unfinished.clone(), locked, stamp, master);
        let filled = opened.map_err(E::from).and_then(|new| {
            fill(&new)?;
            runs::mark_restored(&unfinished)?;
            LogCopy::of(&new).refresh();
            Ok(new)
        });
        // The backup may be larger than the disk. If the removal fails, the next attempt repeats it.
        let _filled = filled.inspect_err(|_| drop(discard(location)))?;
        if target.exists() {
            // An interrupted first startup has left it, without data.
            let _lock = lock(location, &target)?;
            fs::remove_dir_all(&target).map_err(FileError::new("remove", &target))?;
        }
        fs::rename(&unfinished, &target).map_err(FileError::new("rename to", &target))?;
        sync_dir(&location.snap())?;
        Ok(location.remove_objections()?)
    }

    /// Checks that there is no member and no log yet.
    ///
    /// # Errors
    /// There is one, or a directory cannot be read.
    pub fn refuse_content(location: Location<'_>) -> Result<(), DataDirError> {
        let entry = match location.find() {
            Ok(None) => return reject_log(location),
            Ok(Some(Layout::Flat)) => MANIFEST,
            Ok(Some(Layout::Member)) | Err(DataDirError::Etcd { .. }) => "member",
            Err(error) => return Err(error),
        };
        Err(DataDirError::NotEmpty { path: location.path.to_path_buf(), entry: entry.to_owned() })
    }

    /// Removes what an interrupted restore has left.
    ///
    /// # Errors
    /// The restore still runs, or a file cannot be removed.
    pub fn remove_unfinished(path: &Path) -> Result<(), DataDirError> {
        let location = Location::new(path);
        let homes = [location.database(), location.converted()];
        let has_member = location.is_flat() || homes.iter().any(|at| at.join(MANIFEST).exists());
        if has_member || !location.unfinished().exists() {
            return Ok(());
        }
        let _lock = lock(location, &location.unfinished())?;
        Ok(discard(location)?)
    }
}

/// Checks both places: an interrupted creation may have no link yet.
pub(crate) fn reject_log(location: Location<'_>) -> Result<(), DataDirError> {
    for path in [location.named_log(), location.default_log()] {
        if let Some(segment) = first_segment(&path)? {
            return Err(DataDirError::OtherLog { path, segment });
        }
    }
    Ok(())
}

/// Removes the log first: only the unfinished home says that it is worthless.
fn discard(location: Location<'_>) -> Result<(), FileError> {
    let unfinished = location.unfinished();
    let log = location.log_of(&unfinished);
    for name in names_if_any(&log)? {
        if FileName::parse(&name) != FileName::Foreign {
            let file = log.join(name);
            fs::remove_file(&file).map_err(FileError::new("remove", &file))?;
            sync_dir(&log)?;
        }
    }
    fs::remove_dir_all(&unfinished).map_err(FileError::new("remove", &unfinished))?;
    // Scripts take `member/` for data. A directory with content stays.
    for folder in [location.default_log(), location.snap(), location.member()] {
        let _ = fs::remove_dir(folder);
    }
    Ok(())
}
