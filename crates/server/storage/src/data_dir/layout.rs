//! Where the files of a member are, and what a data directory contains.
//!
//! ```text
//!   <data-dir>/           the user's
//!     member/             ours, with etcd's names: scripts remove, move and copy it
//!       snap/db/          the *home*: manifest, lock, snapshots, engine, a copy of the log
//!       wal/              the log, unless the home has a link `log`
//!       flight/
//! ```
//!
//! etcd has a file at `member/snap/db`, so it cannot start here, and whoever removes or replaces its database does the same to ours.
//! At format level 1 the layout is *flat*: the data directory itself is the home, and has `log/` and `flight/`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use replication::messages::SegmentId;
use replication::wal::Segment;
use replication::wal::segment::HEADER_BYTES;

use super::manifest::{self, MANIFEST};
use super::{DataDirError, LOCK, LOG, LOG_CREATED, ROCKSDB, SNAP, runs};
use crate::etcd;
use crate::files::{FileError, names_in};
use crate::log_disk::segment_files::FileName;

pub(super) const FLIGHT: &str = "flight";
/// A home that is being filled.
const UNFINISHED: &str = "restoring";
/// A complete home that waits for etcd's database to be moved out of its place.
const CONVERTED: &str = "converted";

/// The directories that the operator has named.
#[derive(Clone, Copy, Debug)]
pub struct Location<'a> {
    /// `--data-dir`.
    pub path: &'a Path,
    /// `--wal-dir`.
    pub log_folder: Option<&'a Path>,
}

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Member,
    Flat,
}

impl<'a> Location<'a> {
    /// A data directory without `--wal-dir`.
    pub fn new(path: &'a Path) -> Location<'a> {
        Location { path, log_folder: None }
    }

    pub(crate) fn member(self) -> PathBuf {
        self.path.join("member")
    }

    pub(crate) fn snap(self) -> PathBuf {
        self.member().join(SNAP)
    }

    /// etcd's database, or our home.
    pub(crate) fn database(self) -> PathBuf {
        self.snap().join("db")
    }

    pub(crate) fn default_log(self) -> PathBuf {
        self.member().join("wal")
    }

    /// The directory of the log according to the flags.
    pub(crate) fn named_log(self) -> PathBuf {
        self.log_folder.map_or_else(|| self.default_log(), Path::to_path_buf)
    }

    pub(super) fn unfinished(self) -> PathBuf {
        self.snap().join(UNFINISHED)
    }

    pub(crate) fn converted(self) -> PathBuf {
        self.snap().join(CONVERTED)
    }

    pub(super) fn home(self, layout: Layout) -> PathBuf {
        match layout {
            Layout::Member => self.database(),
            Layout::Flat => self.path.to_path_buf(),
        }
    }

    /// The home of the member that is here, or of a new one. Nothing is checked.
    pub(super) fn found_home(self) -> PathBuf {
        self.home(if self.is_flat() { Layout::Flat } else { Layout::Member })
    }

    /// The directory of the log that belongs to this home.
    pub(super) fn log_of(self, home: &Path) -> PathBuf {
        let own = home.join(LOG);
        if home == self.path || own.symlink_metadata().is_ok() { own } else { self.default_log() }
    }

    /// Whether a member has the flat layout here. A file of the user may be called `MANIFEST` too.
    pub(crate) fn is_flat(self) -> bool {
        self.path.join(MANIFEST).exists()
            && (self.path.join(LOG_CREATED).exists() || manifest::is_ours(self.path))
    }

    /// The layout of the member that is here; `None` if a new one may be created.
    ///
    /// # Errors
    /// There is data that a new member would hide, or data of two members.
    pub(super) fn find(self) -> Result<Option<Layout>, DataDirError> {
        let path = || self.path.to_path_buf();
        let has_etcd = self.database().is_file() || self.converted().exists();
        let has_member = self.database().join(MANIFEST).exists();
        if self.is_flat() {
            return match has_etcd || has_member {
                true => Err(DataDirError::TwoMembers { path: path() }),
                false => Ok(Some(Layout::Flat)),
            };
        }
        if has_etcd {
            return Err(DataDirError::Etcd { path: path() });
        }
        if has_member {
            self.reject_other_databases()?;
            runs::reject_overlay(&self.database())?;
            return Ok(Some(Layout::Member));
        }
        self.reject_unreadable()?;
        self.reject_remains()?;
        Ok(None)
    }

    /// A manifest that this process cannot reach may exist, for example after a restore as root. The member is then not new, and
    /// has not lost its data.
    fn reject_unreadable(self) -> Result<(), FileError> {
        use std::io::ErrorKind::{NotADirectory, NotFound};
        match self.database().join(MANIFEST).metadata() {
            Err(error) if !matches!(error.kind(), NotFound | NotADirectory) => {
                Err(FileError::new("read the data directory", self.path)(error))
            }
            _ => Ok(()),
        }
    }

    /// A script that copies a restored database to `member/snap/db` puts it into our home, and believes that it has restored.
    fn reject_other_databases(self) -> Result<(), DataDirError> {
        let home = self.database();
        let entries: Vec<PathBuf> = names_in(&home)?.iter().map(|name| home.join(name)).collect();
        if let Some(copy) = entries.iter().find(|at| !at.is_symlink() && manifest::is_ours(at)) {
            return Err(DataDirError::Nested { copy: copy.clone() });
        }
        let is_database = |file: &PathBuf| {
            file.is_file()
                && File::open(file)
                    .is_ok_and(|file| etcd_files::bbolt::Database::open(file).is_ok())
        };
        let database = entries.into_iter().find(is_database);
        match database.or(log_file_of_etcd(&self.log_of(&home))?) {
            Some(file) => Err(DataDirError::Mixed { file }),
            None => Ok(()),
        }
    }

    /// Rejects what is left of a member without a manifest.
    fn reject_remains(self) -> Result<(), DataDirError> {
        let flat_restore = self.path.join(LOCK).exists().then(|| self.path.join(UNFINISHED));
        if let Some(found) =
            flat_restore.into_iter().chain([self.unfinished()]).find(|at| at.exists())
        {
            return Err(DataDirError::Unfinished { path: self.path.to_path_buf(), found });
        }
        if let Some(file) = log_file_of_etcd(&self.named_log())? {
            return Err(DataDirError::EtcdLogAlone { file, database: self.database() });
        }
        let lost = |found| Err(DataDirError::ManifestLost { path: self.path.to_path_buf(), found });
        for log in [self.path.join(LOG), self.default_log()] {
            if first_segment(&log)?.is_some() {
                return lost(log);
            }
        }
        let home = self.database();
        for folder in [home.join(SNAP), home.join(ROCKSDB)] {
            if !names_if_any(&folder)?.is_empty() {
                return lost(folder);
            }
        }
        match [self.path, &home]
            .map(|home| home.join(LOG_CREATED))
            .into_iter()
            .find(|at| at.exists())
        {
            Some(mark) => lost(mark),
            None => Ok(()),
        }
    }
}

/// A segment of our log in this directory, which need not exist.
pub(crate) fn first_segment(folder: &Path) -> Result<Option<String>, FileError> {
    let is_segment = |name: &String| matches!(FileName::parse(name), FileName::Segment(_));
    Ok(names_if_any(folder)?.into_iter().find(is_segment))
}

/// The files of all segments in this directory, which need not exist.
pub(super) fn segments_in(folder: &Path) -> Result<BTreeMap<SegmentId, PathBuf>, FileError> {
    let segment = |name: String| match FileName::parse(&name) {
        FileName::Segment(id) => Some((id, folder.join(name))),
        _ => None,
    };
    Ok(names_if_any(folder)?.into_iter().filter_map(segment).collect())
}

/// `None` if it is damaged or cannot be read.
pub(super) fn header_of(segment: &Path) -> Option<Segment> {
    let mut header = [0; HEADER_BYTES];
    File::open(segment).ok()?.read_exact(&mut header).ok()?;
    Segment::decode(&header).ok()
}

pub(crate) fn log_file_of_etcd(folder: &Path) -> Result<Option<PathBuf>, FileError> {
    let found = names_if_any(folder)?.into_iter().find(|name| etcd::first_index(name).is_some());
    Ok(found.map(|name| folder.join(name)))
}

/// No names if there is no such directory, or one of the user that this process may not read.
pub(crate) fn names_if_any(folder: &Path) -> Result<Vec<String>, FileError> {
    use std::io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    match names_in(folder) {
        Err(error)
            if matches!(error.source.kind(), NotFound | NotADirectory | PermissionDenied) =>
        {
            Ok(Vec::new())
        }
        names => names,
    }
}
