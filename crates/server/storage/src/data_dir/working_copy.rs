//! Makes a data directory of the files of a stopped member, or of a copy of `member/snap/db`.
//!
//! ```text
//! manifest, marks and saved state ─────────────────────────┬─▶ a data directory
//! each segment from the log, or from log-copy/ if longer ──┘
//! ```
//!
//! Opening a directory and replaying its log change files, but the original must stay as it is, and
//! may be read-only. Files that nobody changes are linked.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use replication::messages::SegmentId;
use replication::wal::segment::HEADER_BYTES;
use replication::wal::{Segment, record};

use super::layout::{header_of, names_if_any, segments_in};
use super::log_copy::LOG_COPY;
use super::log_folder::{has_left_link, is_same_file, lock_linked, owner_of};
use super::manifest::MANIFEST;
use super::no_room::GIVEN_UP;
use super::peers::PEERS;
use super::records::{self, Record};
use super::registration::{Content, DIRECTORY};
use super::{
    DataDir, DataDirError, DirectoryLock, LOCK, LOG, LOG_CREATED, Location, SNAP, is_engine_folder,
    marks, runs,
};
use crate::files::{
    FileError, create_dir, create_truncated, is_unreadable, names_in, read_until_error,
};
use crate::log_disk::segment_path;
use crate::volume::STARTUP_SPACE;

/// RocksDB deletes a larger table by truncating it in steps, which would follow a link.
const LINKED_TABLE_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyPurpose {
    /// The copy has what a startup would find. Its engine must not be opened for writing.
    Check,
    /// The copy has all that is left of a stopped member.
    Salvage,
    /// The same for a home, whose member may run.
    Restore,
}

/// Where the files of a working copy come from. A stopped member cannot start while it exists.
#[derive(Debug)]
pub struct WorkingCopy {
    /// The files that are left out, because they cannot be read.
    pub unreadable: Vec<FileError>,
    /// Records were taken from `log-copy/`, which may lack the last ones.
    pub has_copied_log: bool,
    pub last_segment: Option<SegmentId>,
    pub(super) path: PathBuf,
    pub purpose: CopyPurpose,
    source: PathBuf,
    home: PathBuf,
    /// `None` for a home that was copied without its log.
    log: Option<PathBuf>,
    locks: Vec<DirectoryLock>,
}

impl WorkingCopy {
    /// Fills the empty directory `path`. For a restore `source` is a home, and otherwise a data
    /// directory.
    ///
    /// # Errors
    /// The source is in use or is a mixture of two, or the copy cannot be written.
    pub fn create(
        source: &Path,
        purpose: CopyPurpose,
        path: &Path,
    ) -> Result<WorkingCopy, DataDirError> {
        let mut copy = WorkingCopy {
            unreadable: Vec::new(),
            has_copied_log: false,
            last_segment: None,
            path: path.to_path_buf(),
            purpose,
            source: source.to_path_buf(),
            home: Location::new(source).found_home(),
            log: None,
            locks: Vec::new(),
        };
        if purpose == CopyPurpose::Restore {
            copy.find_backup()?;
        } else {
            copy.lock_member()?;
            copy.find_member_log()?;
        }

        let home = Location::new(path).database();
        let own = [MANIFEST, DIRECTORY, PEERS, LOG_CREATED, GIVEN_UP, SNAP];
        create_dir(&home)?;
        for (name, file) in copy.files_of_home()? {
            if own.iter().chain(&marks::ALL).any(|it| *it == name) || is_engine_folder(&name) {
                copy.add(&file, &home.join(&name))?;
            }
        }

        copy.add_log()?;
        Ok(copy)
    }

    /// Replaces the paths of the copy in a message by those of the original.
    pub fn name_original(&self, message: &str) -> String {
        let copy = Location::new(&self.path);
        let paths = [
            (copy.database(), &self.home),
            (copy.default_log(), self.log.as_ref().unwrap_or(&self.home)),
            (self.path.clone(), &self.source),
        ];
        paths.iter().fold(message.to_owned(), |message, (copy, original)| {
            message.replace(&*copy.to_string_lossy(), &original.to_string_lossy())
        })
    }

    /// Includes those that an interrupted move from the flat layout has taken into `member/`.
    fn files_of_home(&self) -> Result<BTreeMap<String, PathBuf>, FileError> {
        let new_home = Location::new(&self.home).database();
        let moved = names_if_any(&new_home)?.into_iter().map(|name| (name, &new_home));
        let in_place = names_in(&self.home)?.into_iter().map(|name| (name, &self.home));

        Ok(moved.chain(in_place).map(|(name, home)| (name.clone(), home.join(name))).collect())
    }

    fn lock_member(&mut self) -> Result<(), DataDirError> {
        let path = self.home.join(LOCK);
        let lock = self.note_error(File::open(&path).map_err(FileError::new("read", &path)));
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            return Err(DataDirError::InUse { path: self.source.clone() });
        }

        self.locks.extend(lock.map(DirectoryLock));
        Ok(())
    }

    fn find_member_log(&mut self) -> Result<(), DataDirError> {
        let location = Location::new(&self.source);
        if let Err(error) = DataDir::reject_shared_log(location) {
            // A salvage has `log-copy/` instead.
            return if self.purpose == CopyPurpose::Check { Err(error) } else { Ok(()) };
        }

        if self.purpose == CopyPurpose::Check {
            // A startup would reject two logs.
            has_left_link(location, &self.home)?;
        }

        let log = self.files_of_home()?.remove(LOG).unwrap_or_else(|| location.log_of(&self.home));
        let log_lock = match lock_linked(&log) {
            Err(error @ DataDirError::InUse { .. }) => return Err(error),
            // Its disk may be lost.
            locked => locked.unwrap_or_default(),
        };
        self.locks.extend(log_lock);

        // A startup drops the link if the operator has moved the log to its default place.
        let default = location.default_log();
        let has_moved = segments_in(&log)?.is_empty() && !segments_in(&default)?.is_empty();
        self.log = Some(if has_moved { default } else { log });
        Ok(())
    }

    fn find_backup(&mut self) -> Result<(), DataDirError> {
        // From its second run on, `cp -a member/snap/db backup.db` writes to `backup.db/db`.
        let nested = self.source.join("db");
        let home = if DataDir::is_home(&nested) { &nested } else { &self.source };
        self.home = home.canonicalize().map_err(FileError::new("find", home))?;
        runs::reject_overlay(&self.home)?;

        let own = self.home.join(LOG);
        let is_in_member = self.home.ends_with("snap/db");
        let lacks_copy = self.copied_segments()?.is_empty();
        // The link of a copy leads to the log of the original, which has gone on since. Only the
        // flat layout has no owner.
        let owns_link = owner_of(&self.home).is_none_or(|owner| {
            let original = Location::new(&owner).database();
            is_same_file(&original, &self.home) || is_in_member && lacks_copy && !original.exists()
        });
        self.log = match own.symlink_metadata() {
            Ok(found) if found.is_dir() || owns_link => Some(own),
            Err(_) if is_in_member => Some(self.home.join("../../wal")),
            _ => None,
        };
        Ok(())
    }

    fn copied_segments(&self) -> Result<BTreeMap<SegmentId, PathBuf>, FileError> {
        // An earlier release does not refresh the copy. Only a salvage accepts old data.
        if self.purpose == CopyPurpose::Restore && !runs::is_last_listed(&self.home)? {
            return Ok(BTreeMap::new());
        }

        let folder = self.home.join(LOG_COPY);
        let parse = |name: &String| Some((SegmentId(name.parse().ok()?), folder.join(name)));
        Ok(names_if_any(&folder)?.iter().filter_map(parse).collect())
    }

    fn add_log(&mut self) -> Result<(), DataDirError> {
        self.note_error(self.log.as_deref().map(names_in).transpose());
        let mut segments = self.log.as_deref().map(segments_in).transpose()?.unwrap_or_default();
        if self.purpose != CopyPurpose::Check {
            self.add_from_log_copy(&mut segments)?;
        }
        if self.purpose == CopyPurpose::Restore && segments.is_empty() {
            return Err(DataDirError::CopyWithoutLog { home: self.home.clone() });
        }

        let folder = Location::new(&self.path).default_log();
        create_dir(&folder)?;
        for (id, file) in segments {
            self.add(&file, &segment_path(&folder, id))?;
            self.last_segment = Some(id);
        }
        Ok(())
    }

    /// Takes each segment from `log-copy/` of which that has more records than the log.
    fn add_from_log_copy(
        &mut self,
        segments: &mut BTreeMap<SegmentId, PathBuf>,
    ) -> Result<(), FileError> {
        let salt = match records::read(&self.home.join(DIRECTORY)) {
            Ok(Record::Sound(Content { log: Some(salt), .. })) => Some(salt),
            _ => segments.values().find_map(|file| Some(header_of(file)?.salt)),
        };
        // A file may be of another log, not written yet, or recycled already.
        let is_own = |id: SegmentId, file: &Path| {
            header_of(file).is_none_or(|it| it.id == id && salt.is_none_or(|salt| salt == it.salt))
        };
        segments.retain(|id, file| is_own(*id, file));

        for (id, copy) in self.copied_segments()? {
            let is_longer = match segments.get(&id) {
                Some(file) => !is_same_file(file, &copy) && sound_bytes(&copy) > sound_bytes(file),
                None => true,
            };
            if is_longer && is_own(id, &copy) {
                // An earlier segment is complete if the replay finds no gap after it.
                self.has_copied_log |= segments.keys().all(|other| *other <= id);
                segments.insert(id, copy);
            }
        }
        Ok(())
    }

    fn add(&mut self, from: &Path, to: &Path) -> Result<(), FileError> {
        let name = to.file_name().and_then(|it| it.to_str()).unwrap_or_default();
        let is_text_log = name.starts_with("LOG");
        if is_text_log || name == STARTUP_SPACE || name.ends_with(".tmp") {
            return Ok(());
        }

        let opened = File::open(from).and_then(|file| Ok((file.metadata()?, file)));
        let (found, mut file) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                self.unreadable.push(FileError::new("read", from)(error));
                return Ok(());
            }
        };
        if found.is_dir() {
            create_dir(to)?;
            return names_in(from)?
                .iter()
                .try_for_each(|it| self.add(&from.join(it), &to.join(it)));
        }

        let link = || symlink(from.canonicalize()?, to);
        if self.may_link(name, found.len()) && link().is_ok() {
            return Ok(());
        }
        // Unlike `fs::copy`, this makes a writable file of a read-only one.
        match io::copy(&mut file, &mut create_truncated(to)?) {
            // The copy ends early, so it is damaged like the original.
            Err(error) if is_unreadable(&error) => {
                self.unreadable.push(FileError::new("copy", from)(error));
                Ok(())
            }
            copied => copied.map(drop).map_err(FileError::new("copy to", to)),
        }
    }

    /// The reader finds out by itself whether it needs a file that does not exist.
    fn note_error<T>(&mut self, result: Result<T, FileError>) -> Option<T> {
        let exists = |error: &FileError| error.source.kind() != io::ErrorKind::NotFound;
        result.map_err(|error| self.unreadable.extend(Some(error).filter(exists))).ok()
    }

    /// Whether neither the original nor the copy will change the file.
    fn may_link(&self, name: &str, bytes: u64) -> bool {
        match name.rsplit('.').next() {
            _ if self.purpose == CopyPurpose::Check => true,
            Some("snap" | "damaged" | "received" | "part") => true,
            Some("sst" | "blob") => bytes <= LINKED_TABLE_BYTES_MAX,
            Some("wal") => self.purpose == CopyPurpose::Salvage,
            _ => false,
        }
    }
}

/// The size of the header and the whole records that follow it.
fn sound_bytes(segment: &Path) -> usize {
    let bytes = read_until_error(segment);
    let Ok(header) = Segment::decode(&bytes) else { return 0 };

    let mut end = HEADER_BYTES;
    while let Some(frame) = record::decode(&bytes[end..], header.seed()) {
        end += frame.bytes;
    }
    end
}
