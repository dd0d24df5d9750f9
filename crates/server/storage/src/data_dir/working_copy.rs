//! Makes a data directory of a home that a user names as a backup: `member/snap/db`, in its place or copied.
//!
//! ```text
//! manifest and saved state ──────────────────────────────┬─▶ a data directory
//! the member's log if it is in place, else log-copy/ ────┘
//! ```
//!
//! Opening an engine and replaying a log change files, but a backup must stay as it is, and may be read-only.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use replication::messages::SegmentId;
use replication::wal::Segment;
use replication::wal::segment::HEADER_BYTES;

use super::layout::{names_if_any, segments_in};
use super::log_copy::LOG_COPY;
use super::log_folder::{is_same_file, owner_of};
use super::manifest::MANIFEST;
use super::no_room::GIVEN_UP;
use super::{DataDir, DataDirError, LOG, Location, SNAP, is_engine_folder, runs};
use crate::files::{FileError, create_dir, create_truncated, names_in};
use crate::log_disk::segment_path;

/// The large files, which never change and are therefore linked.
const IMMUTABLE_EXTENSIONS: [&str; 3] = ["snap", "sst", "blob"];

/// RocksDB deletes a larger table by truncating it in steps, which would follow a link.
const LINKED_TABLE_BYTES_MAX: u64 = 64 << 20;

impl DataDir {
    /// Fills the empty data directory `path` from `home`. Returns the last segment of the log.
    ///
    /// # Errors
    /// The home has no log, is a mixture of two, or cannot be copied.
    pub fn create_working_copy(home: &Path, path: &Path) -> Result<SegmentId, DataDirError> {
        // From its second run on, `cp -a member/snap/db backup.db` writes to `backup.db/db`.
        let nested = home.join("db");
        let home = if DataDir::is_home(&nested) { nested.as_path() } else { home };
        let home = home.canonicalize().map_err(FileError::new("find", home))?;
        runs::reject_overlay(&home)?;
        let location = Location::new(path);
        copy_without_log(&home, &location)?;
        let mut last = None;
        for (id, file) in find_log(&home)? {
            if !is_other_segment(&file, id).map_err(FileError::new("read", &file))? {
                copy_file(&file, &segment_path(&location.default_log(), id))?;
                last = Some(id);
            }
        }
        last.ok_or(DataDirError::CopyWithoutLog { home })
    }

    /// Fills the empty data directory `path` with the saved state of this one.
    ///
    /// # Errors
    /// It cannot be copied.
    pub fn copy_state_to(&self, path: &Path) -> Result<(), FileError> {
        let home = self.home.canonicalize().map_err(FileError::new("find", &self.home))?;
        copy_without_log(&home, &Location::new(path))
    }
}

fn copy_without_log(home: &Path, location: &Location) -> Result<(), FileError> {
    create_dir(&location.database())?;
    for name in names_in(home)? {
        if [MANIFEST, SNAP, GIVEN_UP].contains(&name.as_str()) || is_engine_folder(&name) {
            copy_state(&home.join(&name), &location.database().join(&name))?;
        }
    }
    create_dir(&location.default_log())
}

fn find_log(home: &Path) -> Result<BTreeMap<SegmentId, PathBuf>, FileError> {
    let (own, folder) = (home.join(LOG), home.join(LOG_COPY));
    // An earlier release does not refresh the copy.
    let names = if runs::is_last_listed(home)? { names_if_any(&folder)? } else { Vec::new() };
    let parse = |name: &String| Some((SegmentId(name.parse().ok()?), folder.join(name)));
    let copied: BTreeMap<_, _> = names.iter().filter_map(parse).collect();
    let is_in_member = home.ends_with("snap/db");
    // The link of a copy leads to the log of the original, which has gone on since. Only the flat layout has no owner.
    let owns_link = || {
        owner_of(home).is_none_or(|owner| {
            let original = Location::new(&owner).database();
            is_same_file(&original, home)
                || (is_in_member && copied.is_empty() && !original.exists())
        })
    };
    let in_place = match own.symlink_metadata() {
        Ok(found) if found.is_dir() || owns_link() => segments_in(&own)?,
        Err(_) if is_in_member => segments_in(&home.join("../../wal"))?,
        _ => BTreeMap::new(),
    };
    Ok(if in_place.is_empty() { copied } else { in_place })
}

/// Whether the file was copied just before its first write, or just after it was recycled.
fn is_other_segment(file: &Path, id: SegmentId) -> io::Result<bool> {
    let mut header = Vec::new();
    File::open(file)?.take(HEADER_BYTES as u64).read_to_end(&mut header)?;
    Ok(Segment::decode(&header).is_ok_and(|header| header.id != id))
}

fn copy_state(from: &Path, to: &Path) -> Result<(), FileError> {
    let extension = from.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    let is_small = || from.metadata().is_ok_and(|it| it.len() <= LINKED_TABLE_BYTES_MAX);
    let may_link = IMMUTABLE_EXTENSIONS.contains(&extension) && (extension == "snap" || is_small());

    if extension == "tmp" {
        Ok(())
    } else if from.is_dir() {
        create_dir(to)?;
        names_in(from)?.iter().try_for_each(|name| copy_state(&from.join(name), &to.join(name)))
    } else if may_link && symlink(from, to).is_ok() {
        Ok(())
    } else {
        copy_file(from, to)
    }
}

/// Unlike [`fs::copy`], it makes a writable file of a read-only one.
fn copy_file(from: &Path, to: &Path) -> Result<(), FileError> {
    let mut source = File::open(from).map_err(FileError::new("read", from))?;
    io::copy(&mut source, &mut create_truncated(to)?)
        .map(drop)
        .map_err(FileError::new("copy to", to))
}
