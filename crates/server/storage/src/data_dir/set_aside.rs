//! Moves the log and the state of a member away, so that it can start empty and fenced.
//!
//! ```text
//!   <home>/SET_ASIDE                       the plan; while it exists, each startup continues the move
//!   <data-dir>/set-aside-CAUSE-N/member/   the files, with a copy of the manifest: a data directory of its own
//!   <data-dir>/set-aside-CAUSE-N/SET_ASIDE the plan, once it is carried out
//!   <wal-dir>/set-aside-CAUSE-N/           the log, if that is on another disk
//! ```
//!
//! With a mount below the data directory, the files stay [within that](super::room).
//!
//! The manifest stays, so the member keeps its ids and its encryption.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use prost::Message;
use replication::known_peers::KnownPeers;
use replication::repair::Directory;
use replication::wal::LogEnd;
use state::repair::{Cause, DirectoryId};

use super::layout::{first_segment, header_of, segments_in};
use super::log_copy::LOG_COPY;
use super::manifest::MANIFEST;
use super::marks;
use super::no_room::GIVEN_UP;
use super::records::{self, Record};
use super::room::{can_rename, is_same_disk};
use super::runs;
use super::{
    DataDir, DataDirError, LOG, LOG_CREATED, Location, SNAP, Stamp, create, is_engine_folder,
};
use crate::encryption::MasterKeys;
use crate::files::{
    FileError, create_dir, names_in, remove_durably, sync_dir, temporary_name, write_atomically,
};
use crate::log_disk::segment_files::FileName;
use crate::volume::Volume;

pub(super) const SET_ASIDE: &str = "SET_ASIDE";
const PREFIX: &str = "set-aside-";

#[derive(Message)]
struct Plan {
    #[prost(enumeration = "Cause", tag = "1")]
    cause: i32,
    #[prost(uint32, tag = "2")]
    number: u32,
    /// Without it, only a person deletes the files.
    #[prost(message, optional, tag = "3")]
    end: Option<LogEnd>,
    /// The id of the next directory, if a leader or a recovery has registered it.
    #[prost(fixed64, tag = "4")]
    directory: u64,
    /// The salt of the log that `end` is about, or `u64::MAX` if there was none. Older releases do not say.
    #[prost(fixed64, optional, tag = "5")]
    log: Option<u64>,
}

impl Plan {
    fn name(&self) -> String {
        format!("{PREFIX}{}-{}", self.cause().name(), self.number)
    }
}

/// Files that were set aside, and that may be deleted if the cluster has the end of their log.
#[derive(Debug)]
pub struct OldFiles {
    pub path: PathBuf,
    pub end: LogEnd,
    /// Exists only if their log is on another disk.
    log: PathBuf,
}

impl DataDir {
    /// Decides durably that the files are set aside. [`DataDir::finish_set_aside`] moves them.
    ///
    /// # Errors
    /// The plan cannot be written.
    pub fn plan_set_aside(
        &self,
        cause: Cause,
        end: Option<LogEnd>,
        next: DirectoryId,
    ) -> Result<(), FileError> {
        let mut plan = Plan {
            cause: cause.into(),
            number: 1,
            end,
            directory: next.0,
            log: Some(self.salt_of_log()),
        };
        while self.place_aside(&plan.name()).exists() || self.log.join(plan.name()).exists() {
            plan.number += 1;
        }
        records::write(&self.home.join(SET_ASIDE), &plan)
    }

    /// Carries out the plan, if there is one. Returns where the files are, unless they had no data and are deleted.
    ///
    /// # Errors
    /// A file cannot be moved. The next call continues.
    pub fn finish_set_aside(&self) -> Result<Option<PathBuf>, DataDirError> {
        let file = self.home.join(SET_ASIDE);
        let mut plan: Plan = match records::read(&file)? {
            Record::Missing => return Ok(None),
            Record::Damaged => {
                return Err(FileError::new("read", &file)(io::ErrorKind::InvalidData.into()).into());
            }
            Record::Sound(plan) => plan,
        };
        if first_segment(&self.log)?.is_some()
            && plan.log.is_some_and(|log| log != self.salt_of_log())
        {
            // A mount has returned, and nothing is known about its log.
            plan.end = None;
            records::write(&file, &plan)?;
        }
        self.fence(plan.cause())?;
        self.save_peers(&KnownPeers::new(&self.known_peers().members))?;
        let (path, log) = (self.place_aside(&plan.name()), self.log.join(plan.name()));
        let place = Location::new(&path);
        self.move_state(&place.database())?;
        if self.log.is_symlink() || !can_rename(&self.log, &path) {
            move_log(&self.log, &log)?;
            link_log(&place.database(), &log)?;
        } else {
            move_log(&self.log, &place.default_log())?;
        }
        self.marks().remove(&marks::ALL)?;
        self.edit_record(|it| (it.log, it.log_end) = (None, None))?;
        self.set_founder(false)?;
        self.save_directory(Directory {
            id: DirectoryId(plan.directory),
            ..Directory::fenced(plan.cause())
        })?;
        rename(&file, &path.join(SET_ASIDE))?;
        sync_dir(&path)?;
        sync_dir(&self.home)?;
        if plan.end != Some(LogEnd::EMPTY) {
            return Ok(Some(path));
        }
        OldFiles { path, end: LogEnd::EMPTY, log }.remove()?;
        Ok(None)
    }

    /// `u64::MAX` if no segment has a readable header.
    fn salt_of_log(&self) -> u64 {
        let segments = segments_in(&self.log).unwrap_or_default();
        let header = segments.values().rev().find_map(|file| header_of(file));
        header.map_or(u64::MAX, |it| it.salt.into())
    }

    fn move_state(&self, to: &Path) -> Result<(), FileError> {
        create_dir(to)?;
        let manifest = self.home.join(MANIFEST);
        let manifest = fs::read(&manifest).map_err(FileError::new("read", &manifest))?;
        write_atomically(&to.join(MANIFEST), &manifest)?;
        self.copy_log_record(to)?;
        for name in names_in(&self.home)? {
            // After an interruption, an empty `snap` has taken the place of the one that has moved.
            if is_state(&name) && !to.join(&name).exists() {
                rename(&self.home.join(&name), &to.join(&name))?;
            }
        }
        sync_dir(to)?;
        create_dir(&self.snapshots())
    }

    /// Gives a directory without data to another member, or encrypts it. It is fenced afterwards.
    ///
    /// # Errors
    /// A file cannot be changed.
    pub fn reassign(
        &mut self,
        stamp: Stamp,
        master: Option<&MasterKeys>,
    ) -> Result<(), DataDirError> {
        self.plan_set_aside(Cause::Empty, Some(LogEnd::EMPTY), DirectoryId::MISSING)?;
        self.finish_set_aside()?;
        self.keys = create(&self.home, &stamp, master)?;
        self.stamp = stamp;
        Ok(())
    }

    /// Whether the log belongs in `--wal-dir`, and that has no segment. Its disk may not be mounted.
    pub fn lacks_log_disk(&self) -> bool {
        self.log.is_symlink() && !matches!(first_segment(&self.log), Ok(Some(_)))
    }

    /// Whether [`DataDir::finish_set_aside`] has work.
    pub fn is_setting_aside(&self) -> bool {
        self.home.join(SET_ASIDE).exists()
    }

    /// What the state could take on its volume if the member had no other files.
    pub fn room_without_files(&self) -> u64 {
        let log_bytes =
            if is_same_disk(&self.log, &self.home) { bytes_in(&self.log.join(".")) } else { 0 };
        Volume::of(&self.home).free_bytes.saturating_add(bytes_in(&self.home.join(".")) + log_bytes)
    }

    /// The files that were set aside with a known end.
    pub fn old_files(&self) -> Vec<OldFiles> {
        let found =
            Location::new(&self.path).folders_aside(PREFIX).into_iter().filter_map(|path| {
                let log = self.log.join(path.file_name()?);
                match records::read(&path.join(SET_ASIDE)) {
                    Ok(Record::Sound(Plan { end: Some(end), .. })) => {
                        Some(OldFiles { path, end, log })
                    }
                    _ => None,
                }
            });
        found.collect()
    }
}

impl Location<'_> {
    /// The data directories with the files that were set aside, whether or not their end is known.
    pub fn set_aside_directories(self) -> Vec<PathBuf> {
        let mut paths = self.folders_aside(PREFIX);
        paths.retain(|path| DataDir::is_home(&Location::new(path).database()));
        paths
    }
}

impl OldFiles {
    /// Whether their disks have room for the same amount again, and for `more_bytes`.
    pub fn leave_room(&self, more_bytes: u64) -> bool {
        [&self.log, &self.path]
            .iter()
            .all(|folder| Volume::of(folder).free_bytes >= bytes_in(folder) + more_bytes)
    }

    /// # Errors
    /// A file cannot be removed. The plan goes last, so that the next startup continues.
    pub fn remove(&self) -> Result<(), FileError> {
        let member = Location::new(&self.path).member();
        [&self.log, &member, &self.path].iter().try_for_each(|path| remove_durably(path))
    }
}

/// Whether this entry of the home is set aside with the log.
pub(super) fn is_state(name: &str) -> bool {
    [SNAP, LOG_COPY, LOG_CREATED, GIVEN_UP].contains(&name)
        || is_engine_folder(name)
        || name.starts_with(runs::PREFIX)
}

fn bytes_in(path: &Path) -> u64 {
    match path.symlink_metadata() {
        // It consists of links, or gives way on a full disk.
        _ if path.ends_with(LOG_COPY) => 0,
        Ok(found) if found.is_dir() => {
            names_in(path).iter().flatten().map(|name| bytes_in(&path.join(name))).sum()
        }
        found => found.map_or(0, |file| file.len()),
    }
}

/// Moves the segments, and frees the space of those that were never written.
pub(super) fn move_log(from: &Path, to: &Path) -> Result<(), FileError> {
    create_dir(to)?;
    for name in names_in(from)? {
        match FileName::parse(&name) {
            FileName::Segment(_) => rename(&from.join(&name), &to.join(&name))?,
            FileName::Spare(_) | FileName::Temporary => remove_durably(&from.join(&name))?,
            FileName::Foreign => {}
        }
    }
    sync_dir(to)?;
    sync_dir(from)
}

/// Creates the link from a home to its log, or replaces it.
pub(super) fn link_log(home: &Path, log: &Path) -> Result<(), FileError> {
    let log = log.canonicalize().map_err(FileError::new("find", log))?;
    let temporary = temporary_name(&home.join(LOG));
    // An interrupted attempt may have left it.
    remove_durably(&temporary)?;
    symlink(log, &temporary).map_err(FileError::new("link", &temporary))?;
    rename(&temporary, &home.join(LOG))?;
    sync_dir(home)
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(FileError::new("rename to", to))
}

#[test]
fn a_move_that_is_interrupted_after_any_step_is_finished_by_the_next_startup() {
    use crate::log_start::LogMarker as _;
    const SEGMENT: &str = "0000000000000001.wal";
    let stamp = Stamp::new("memory", state::ClusterId(1), state::MemberId(2));
    for steps in 0..3 {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, wal) = (folder.path().join("data"), folder.path().join("wal"));
        let location = Location { path: &path, log_folder: Some(&wal) };
        let open = || DataDir::open_at(location, &stamp, None).expect("open");
        let (old, place) = (open(), path.join("set-aside-log-damaged-1"));
        let files = |of: &DataDir| [of.log().join(SEGMENT), of.snapshots().join("state")];
        files(&old).iter().for_each(|file| fs::write(file, "data").expect("write"));
        old.mark_log_created().expect("mark");
        old.plan_set_aside(Cause::LogDamaged, None, DirectoryId(7)).expect("plan");
        if steps > 0 {
            old.move_state(&Location::new(&place).database()).expect("move");
        }
        if steps > 1 {
            move_log(&wal, &wal.join("set-aside-log-damaged-1")).expect("move");
        }
        drop(old);

        let new = open();
        assert_eq!(new.finish_set_aside().expect("finish"), Some(place.clone()));
        assert_eq!(
            new.directory(),
            Directory { id: DirectoryId(7), ..Directory::fenced(Cause::LogDamaged) }
        );
        assert!(!new.was_log_created().expect("read") && new.old_files().is_empty());
        assert_eq!(files(&new).map(|file| file.exists()), [false; 2]);
        let kept = DataDir::open(&place, &stamp).expect("a data directory");
        assert_eq!(files(&kept).map(|file| file.exists()), [true; 2]);
    }
}
