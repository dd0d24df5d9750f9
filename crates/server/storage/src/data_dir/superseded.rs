//! The files of a member that a recovery has lost. They are kept, because they may have writes that exist nowhere else.
//!
//! ```text
//!   the mark RECOVERY                     the recovery, as protobuf; `OUTDATED` exists as well
//!   <data-dir>/superseded-ID/member/      all files after `set_aside`: a data directory of its own
//!   <wal-dir>/superseded-ID/              its log, if that was in `--wal-dir`
//! ```

use std::path::{Path, PathBuf};
use std::{fs, io};

use prost::Message as _;
use replication::identity::Superseded;
use state::recovery::Recovery;

use super::manifest::MANIFEST;
use super::marks::{self, RECOVERY};
use super::peers::PEERS;
use super::registration::DIRECTORY;
use super::room::can_rename;
use super::set_aside::{is_state, link_log, move_log, rename};
use super::{DataDir, LOG, Location, Marks};
use crate::files::{FileError, create_dir, names_in, sync_dir};

/// The files of a member are where they were, or partly moved: the next attempt continues.
#[derive(Debug, thiserror::Error)]
pub enum SetAsideError {
    #[error("{} has the layout of format level 1: move it away, and start again", .0.display())]
    Flat(PathBuf),
    #[error(transparent)]
    File(#[from] FileError),
}

impl Marks<'_> {
    /// Records the proof durably, and marks the directory as outdated.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn set_superseded(&self, proof: &Superseded) -> Result<(), FileError> {
        self.set(RECOVERY, &proof.recovery.encode_to_vec())?;
        self.set_outdated(&proof.to_string())
    }

    /// The recovery that [`Marks::set_superseded`] has recorded, unless `--force-new-cluster` has overruled it since.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn superseded_by(&self) -> Result<Option<Recovery>, FileError> {
        let recovery = self
            .read(RECOVERY)?
            .map(|bytes| Recovery::decode(&bytes[..]).map_err(io::Error::other));
        recovery
            .transpose()
            .map_err(FileError::new("read the recorded recovery in", &self.data_dir.home))
    }
}

impl DataDir {
    /// Makes room for a new member. Returns the data directory that the files are in now.
    ///
    /// # Errors
    /// See [`SetAsideError`].
    pub fn set_aside(self) -> Result<PathBuf, SetAsideError> {
        if self.is_flat() {
            return Err(SetAsideError::Flat(self.path().to_owned()));
        }
        let name = format!("superseded-{:x}", self.stamp().member.0);
        let place = self.place_aside(&name);
        let old = Location::new(&self.path);
        let new = Location::new(&place);

        // A mount must stay in its place. Then the home moves alone, and gets a link to its log.
        let link = fs::read_link(self.home.join(LOG)).ok();
        let is_whole = place.parent() == Some(old.path)
            && (link.is_some() || can_rename(&self.log, &self.home));
        let log = link.or((!is_whole).then(|| self.log()));
        if let Some(folder) = log.filter(|folder| !folder.ends_with(&name)) {
            move_log(&folder, &folder.join(&name))?;
            link_log(&self.home, &folder.join(&name))?;
        }

        let [from, to] = [old, new].map(|it| if is_whole { it.member() } else { it.database() });
        if to.starts_with(&from) {
            move_entries(&from, &to)?;
        } else {
            move_durably(&from, &to)?;
        }
        Ok(place)
    }
}

/// For a home that is a mount. The marks and the manifest go last, so an interrupted move continues.
fn move_entries(from: &Path, to: &Path) -> Result<(), FileError> {
    let state = names_in(from)?.into_iter().filter(|name| is_state(name));
    let last = [PEERS, LOG].into_iter().chain(marks::ALL).chain([DIRECTORY, MANIFEST]);

    let names = state.chain(last.map(str::to_owned));
    let mut due = names.filter(|name| from.join(name).exists() && !to.join(name).exists());
    due.try_for_each(|name| move_durably(&from.join(&name), &to.join(&name)))
}

fn move_durably(from: &Path, to: &Path) -> Result<(), FileError> {
    let [left, entered] = [from, to].map(|it| it.parent().expect("it is in a data directory"));
    create_dir(entered)?;
    rename(from, to)?;
    sync_dir(entered)?;
    sync_dir(left)
}
