//! The files of a member that a recovery has lost. They are kept, because they may have writes that exist nowhere else.
//!
//! ```text
//!   <home>/RECOVERY                       the recovery, as protobuf; `OUTDATED` exists as well
//!   <data-dir>/superseded-ID/member/      all files after `set_aside`: a data directory of its own
//!   <wal-dir>/superseded-ID/              its log, if that was in `--wal-dir`
//! ```

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use node::identity::Superseded;
use prost::Message as _;
use state::recovery::Recovery;

use super::{DataDir, LOG, Location};
use crate::files::{FileError, create_dir, names_in, sync_dir, temporary_name, write_atomically};
use crate::log_disk::segment_files::FileName;

pub(super) const RECOVERY: &str = "RECOVERY";

/// The files of a member are where they were, or partly moved: the next attempt continues.
#[derive(Debug, thiserror::Error)]
pub enum SetAsideError {
    #[error("{} has the layout of format level 1: move it away, and start again", .0.display())]
    Flat(PathBuf),
    #[error(transparent)]
    File(#[from] FileError),
}

impl DataDir {
    /// Records the proof durably, and marks the directory as outdated.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn mark_superseded(&self, proof: &Superseded) -> Result<(), FileError> {
        write_atomically(&self.home.join(RECOVERY), &proof.recovery.encode_to_vec())?;
        self.mark_outdated(&proof.to_string())
    }

    /// The recovery that [`DataDir::mark_superseded`] has recorded, unless `--force-new-cluster` has overruled it since.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn superseded_by(&self) -> Result<Option<Recovery>, FileError> {
        let path = self.home.join(RECOVERY);
        match fs::read(&path)
            .and_then(|bytes| Recovery::decode(&bytes[..]).map_err(io::Error::other))
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(FileError::new("read", &path)),
        }
    }

    /// Makes room for a new member. Returns the data directory that the files are in now.
    ///
    /// # Errors
    /// See [`SetAsideError`].
    pub fn set_aside(self) -> Result<PathBuf, SetAsideError> {
        if self.home == self.path {
            return Err(SetAsideError::Flat(self.path.clone()));
        }
        let name = format!("superseded-{:x}", self.stamp().member.0);
        let link = self.home.join(LOG);
        if let Some(folder) = fs::read_link(&link).ok().filter(|folder| !folder.ends_with(&name)) {
            move_log(&link, &folder, &folder.join(&name))?;
        }
        let place = self.path.join(name);
        create_dir(&place)?;
        rename(&Location::new(&self.path).member(), &Location::new(&place).member())?;
        sync_dir(&place)?;
        sync_dir(&self.path)?;
        Ok(place)
    }
}

/// Moves the files of the log, and then the link to them.
fn move_log(link: &Path, from: &Path, to: &Path) -> Result<(), FileError> {
    create_dir(to)?;
    for name in
        names_in(from)?.iter().filter(|name| !matches!(FileName::parse(name), FileName::Foreign))
    {
        rename(&from.join(name), &to.join(name))?;
    }
    sync_dir(to)?;
    sync_dir(from)?;
    let temporary = temporary_name(link);
    // An interrupted attempt may have left it.
    let _ = fs::remove_file(&temporary);
    symlink(to, &temporary).map_err(FileError::new("link", &temporary))?;
    rename(&temporary, link)?;
    link.parent().map_or(Ok(()), sync_dir)
}

fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(FileError::new("rename to", to))
}
