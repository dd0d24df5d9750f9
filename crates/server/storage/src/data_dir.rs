//! The data directory of a member: its layout, its manifest and its lock.
//!
//! ```text
//!   <data-dir>/member/snap/db/   the home, with mode 0700; `layout.rs` has the directories around it
//!     LOCK        locked by the running process; empty
//!     MANIFEST    which member the directory belongs to, and its encrypted data keys, as JSON
//!     log         a link to `--wal-dir`, if that was set
//!     log-copy/   the log once more, for those who copy only the home; see `log_copy.rs`
//!     LOG_OWNER   the data directory that the link was made for
//!     RUN-7       empty; each startup renames it
//!     snap/       see snapshots; used by the memory engine
//!     rocksdb/    see rocks; used by the RocksDB engine
//!     rocksdb-…/  takes its place after a snapshot of another member was installed
//!     BORN        exists once the log was created; lists the runs since, see `runs.rs`
//!     DIRECTORY   the random id of the directory, whether it may vote, its log and the end of that, and its marks; see `registration.rs`
//!     PEERS       the members, for a startup that has lost its state; see `peers.rs`
//!     SET_ASIDE   exists while damaged files are moved away; see `set_aside.rs`
//!     GIVING_UP, GIVEN_UP   the state makes room for a snapshot; see `no_room.rs`
//! ```
//!
//! ```no_run
//! use state::{ClusterId, MemberId};
//! use storage::data_dir::{DataDir, Stamp};
//!
//! let stamp = Stamp::new("memory", ClusterId(0xc1), MemberId(0xa1));
//! let data_dir = DataDir::open("default.metastore".as_ref(), &stamp)?;
//! println!("the log is in {}", data_dir.log().display());
//! # Ok::<(), storage::data_dir::DataDirError>(())
//! ```
//!
//! Opening a directory creates what is missing. The manifest is written last, and before that the
//! directory has no data, so a crash after any step leaves a directory that opens again. Files
//! of the user are left alone.
//!
//! A directory is encrypted if a key was given when it was created. This cannot be changed later: while
//! the files were rewritten, some would not be encrypted although the manifest says so. [`DataDir::rotate`] replaces the key.
//!
//! This module does not interpret the log, the snapshots or the files of an engine.

mod creation;
mod engine_folders;
mod fingerprint;
mod keys;
mod layout;
mod log_copy;
mod log_end;
mod log_folder;
mod manifest;
mod marks;
mod no_room;
mod objections;
mod outdated;
mod outvoted;
mod peers;
mod permissions;
mod read_back;
mod records;
mod registration;
mod relocation;
mod removed;
mod room;
mod runs;
mod salvage;
mod set_aside;
mod superseded;
mod working_copy;

use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use replication::messages::SegmentId;
use state::format_level::LevelTooHigh;
use state::{ClusterId, FormatLevel, MemberId};

use crate::encryption::{DataKeys, MasterKeys, NoRandomness};
use crate::files::{FileError, create_dir, sync_dir, write_atomically};
use crate::log_disk::LogChanges;
use crate::log_start::LogMarker;
use crate::pinned::PinnedDir;
use engine_folders::is_engine_folder;
use keys::DirectoryKeys;
use layout::Layout;
use manifest::{LEVEL_FORMAT, Manifest};

pub(crate) use creation::{Predecessor, reject_log};
pub use fingerprint::Fingerprint;
pub use layout::Location;
pub(crate) use layout::{log_file_of_etcd, names_if_any};
pub use log_copy::LogCopier;
pub use manifest::ManifestError;
pub use marks::Marks;
pub use set_aside::OldFiles;
pub use superseded::SetAsideError;
pub use working_copy::{CopyPurpose, WorkingCopy};

const LOCK: &str = "LOCK";
const LOG: &str = "log";
const SNAP: &str = "snap";
const ROCKSDB: &str = "rocksdb";
const LOG_CREATED: &str = "BORN";

/// The member that a directory belongs to, and its engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The name of the storage engine in the configuration.
    pub engine: String,
    pub cluster: ClusterId,
    pub member: MemberId,
}

impl Stamp {
    pub fn new(engine: &str, cluster: ClusterId, member: MemberId) -> Stamp {
        Stamp { engine: engine.to_owned(), cluster, member }
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("data directory {} is in use by another process", path.display())]
    InUse { path: PathBuf },
    #[error(
        "data directory {} has the files of etcd: start a member with it, which takes them over, or use etcd's own tools",
        path.display()
    )]
    Etcd { path: PathBuf },
    #[error(
        "data directory {} has the data of an earlier release at its top, and other data in member/: to go on with the former, \
         move member/ away; for the latter, as after a restore, move MANIFEST, BORN, log, snap and rocksdb* away",
        path.display()
    )]
    TwoMembers { path: PathBuf },
    #[error(
        "{} is a file of etcd among the data of MetaStore: to restore, replace the whole directory member/ and empty --wal-dir; \
         otherwise, as in a mirror that began under etcd, move the file away, and all named *-*.wal",
        file.display()
    )]
    Mixed { file: PathBuf },
    #[error(
        "{} is a backup that was copied into the data of a member: move it away, and restore it with `metastore snapshot restore \
         --skip-hash-check`",
        copy.display()
    )]
    Nested { copy: PathBuf },
    #[error(
        "{} lacks the log with the newest data, because it is from an earlier release or a full disk: copy the member's .wal files \
         into a new directory `log` in it, or use another backup",
        home.display()
    )]
    CopyWithoutLog { home: PathBuf },
    #[error(
        "{} is a log of etcd, but its database {} is missing: put that back, or move the log away to start without its data",
        file.display(),
        database.display()
    )]
    EtcdLogAlone { file: PathBuf, database: PathBuf },
    #[error(
        "data directory {} contains a restore that was interrupted ({}): restore again, or remove the directory",
        path.display(),
        found.display()
    )]
    Unfinished { path: PathBuf, found: PathBuf },
    #[error(
        "the log of this member is in {0}, not in {1}: stop the member, move the files, remove {0}, and start again",
        found.display(),
        wanted.display()
    )]
    OtherLogFolder { found: PathBuf, wanted: PathBuf },
    #[error(
        "this member has two logs, and has last written to the first: {0} and {1}. Move the second away. To give up --wal-dir, then \
         move the .wal files of the first to {1}",
        linked.display(),
        default.display()
    )]
    TwoLogs { linked: PathBuf, default: PathBuf },
    #[error("data directory {} is not empty, it contains {entry:?}", path.display())]
    NotEmpty { path: PathBuf, entry: String },
    #[error(
        "{} is not empty, it contains the log of another or an earlier member ({segment}): name another --wal-dir, or remove its \
         .wal files if that member is gone",
        path.display()
    )]
    OtherLog { path: PathBuf, segment: String },
    #[error(
        "an older copy of this member was written over its newer files, or the files of two copies are mixed: remove member/ and \
         the log first, then copy again. To go on with the mixture, as for a mirror of an earlier release, remove {}/RUN-*",
        home.display()
    )]
    Overlaid { home: PathBuf },
    #[error(
        "this data directory is a copy of {}, and would write to its log in {}: copy the log too, and name that with --wal-dir",
        owner.display(),
        log.display()
    )]
    SharedLog { owner: PathBuf, log: PathBuf },
    /// There is a log or a snapshot, but nothing says to which member it belongs.
    #[error(
        "data directory {} contains data in {} but no MANIFEST: restore the MANIFEST or use an empty directory. If no \
         other member has the data, first save it with `metastore repair`",
        path.display(),
        found.display()
    )]
    ManifestLost { path: PathBuf, found: PathBuf },
    #[error("read the manifest of data directory {}", path.display())]
    ManifestDamaged { path: PathBuf, source: ManifestError },
    #[error(
        "data directory {} has format {found}, and this version reads formats up to {LEVEL_FORMAT}: \
         use the version that wrote it or a newer one",
        path.display()
    )]
    Newer { path: PathBuf, found: u32 },
    #[error("open data directory {}", path.display())]
    Level { path: PathBuf, source: LevelTooHigh },
    #[error(
        "data directory {} was created with engine {found:?}, not {wanted:?}: \
         start with engine {found:?} or use an empty directory",
        path.display()
    )]
    OtherEngine { path: PathBuf, found: String, wanted: String },
    #[error("data directory {} belongs to {found}, not to {wanted}", path.display())]
    OtherCluster { path: PathBuf, found: ClusterId, wanted: ClusterId },
    #[error("data directory {} belongs to {found}, not to {wanted}", path.display())]
    OtherMember { path: PathBuf, found: MemberId, wanted: MemberId },
    #[error(
        "data directory {} is encrypted: start with --encryption-key-file or --encryption-key-command",
        path.display()
    )]
    NoKey { path: PathBuf },
    #[error(
        "data directory {} is encrypted with another key: add that key as a further line, or delete the directory if its member was \
         removed",
        path.display()
    )]
    OtherKey { path: PathBuf },
    #[error(
        "data directory {} was created without encryption: \
         start without an encryption key, or replace the member",
        path.display()
    )]
    NotEncrypted { path: PathBuf },
    #[error(transparent)]
    Random(#[from] NoRandomness),
}

/// An open data directory. It is locked until this value is dropped.
#[derive(Debug)]
pub struct DataDir {
    /// As the operator has named it.
    path: PinnedDir,
    home: PinnedDir,
    log: PinnedDir,
    stamp: Stamp,
    /// The file `DIRECTORY`, as it was read or written last.
    own: Mutex<registration::OwnRecord>,
    /// The segments before this one are damaged, and the saved state has their entries.
    log_floor: SegmentId,
    /// `None` if the directory is not encrypted.
    keys: Option<DirectoryKeys>,
    /// Held while the manifest is read and written again.
    manifest_change: Mutex<()>,
    log_changes: Arc<LogChanges>,
    _lock: DirectoryLock,
    _log_lock: Option<DirectoryLock>,
    _cleaner_locks: Vec<DirectoryLock>,
}

#[derive(Debug)]
pub(crate) struct DirectoryLock(File);

impl Drop for DirectoryLock {
    /// Closing the file is not enough: a child process that is starting has a copy of it for a moment.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

impl DataDir {
    /// Opens the directory, or creates it. The stamp must be the one in its manifest.
    ///
    /// # Errors
    /// The directory is in use, is encrypted, or belongs to etcd, a newer version or another member.
    /// It is not changed then.
    pub fn open(path: &Path, stamp: &Stamp) -> Result<DataDir, DataDirError> {
        DataDir::open_with(path, stamp, None)
    }

    /// The same with the keys of the operator, if there are any.
    ///
    /// # Errors
    /// As for [`DataDir::open`], or the keys are not those of the directory.
    pub fn open_with(
        path: &Path,
        stamp: &Stamp,
        master: Option<&MasterKeys>,
    ) -> Result<DataDir, DataDirError> {
        DataDir::open_at(Location::new(path), stamp, master)
    }

    /// The same with `--wal-dir`.
    ///
    /// # Errors
    /// As for [`DataDir::open_with`], or the log is in another directory.
    pub fn open_at(
        location: Location<'_>,
        stamp: &Stamp,
        master: Option<&MasterKeys>,
    ) -> Result<DataDir, DataDirError> {
        let found = location.find()?;
        let home = location.home(found.unwrap_or(Layout::Member));
        create_dir(&home)?;
        let lock = lock(location, &home)?;
        // Another process may have changed it before it was locked.
        if location.find()? != found {
            return Err(DataDirError::InUse { path: location.path.to_path_buf() });
        }
        permissions::warn_if_others_can_read(location.path);
        DataDir::open_home(location, home, lock, stamp, master)
    }

    fn open_home(
        location: Location<'_>,
        mut home: PathBuf,
        mut lock: DirectoryLock,
        stamp: &Stamp,
        master: Option<&MasterKeys>,
    ) -> Result<DataDir, DataDirError> {
        let manifest = manifest::read(&home)?;
        let mut keys = None;
        if let Some(manifest) = &manifest {
            refuse_other(location.path, &manifest.stamp, stamp)?;
            // A kill may have left a change of the engine in the page cache, and the files of the former one are removed next.
            sync_dir(&home)?;
            keys = open_keys(location.path, &home, manifest, master)?;
            if home == location.path && manifest.level > FormatLevel::FIRST {
                lock = relocation::move_into_member(location)?;
                home = location.database();
            }
        }
        log_folder::place_log(location, &home, manifest.is_none())?;
        let log = location.log_of(&home);
        // Also for an existing member: a power cut during its creation may have kept the manifest and lost these.
        create_dir(&log)?;
        let log_lock = log_folder::lock_linked(&log)?;
        create_dir(&home.join(SNAP))?;
        if manifest.is_none() {
            keys = create(&home, stamp, master)?;
        }
        let level = manifest.map_or(FormatLevel::FIRST, |manifest| manifest.level);
        Ok(DataDir {
            own: Mutex::new(registration::OwnRecord::read(&home, stamp.member, level)?),
            path: PinnedDir::new(location.path),
            home: PinnedDir::new(&home),
            log: PinnedDir::new(&log),
            log_floor: SegmentId::default(),
            stamp: stamp.clone(),
            keys,
            manifest_change: Mutex::default(),
            log_changes: Arc::default(),
            _lock: lock,
            _log_lock: log_lock,
            // After the lock of the log, which may be on one of these directories.
            _cleaner_locks: lock_against_cleaners(location),
        })
    }

    /// Replaces the key of the operator while the directory is in use. What is written from now on has a new data key.
    /// Returns `false` if the manifest was already written with the first of the keys.
    ///
    /// # Errors
    /// The manifest cannot be written. Then the keys that were valid before are still needed.
    pub fn rotate(&self, master: &MasterKeys) -> Result<bool, DataDirError> {
        let path = self.path().to_owned();
        let keys = self.keys.as_ref().ok_or(DataDirError::NotEncrypted { path })?;
        let _change = self.manifest_change.lock();
        keys.rotate(&self.home, &self.stamp, master)
    }

    /// Records the active format level in the manifest, unless that has a higher one.
    ///
    /// # Errors
    /// The manifest cannot be read or written.
    pub fn raise_level(&self, level: FormatLevel) -> Result<(), DataDirError> {
        let _change = self.manifest_change.lock();
        match manifest::read(&self.home)? {
            Some(manifest) if manifest.level < level => {
                manifest::write(&self.home, &Manifest { level, ..manifest })?;
                self.own.lock().level = level;
                Ok(self.marks().gather()?)
            }
            _ => Ok(()),
        }
    }

    /// Records another engine, durably. Its files must have a state that the log continues.
    ///
    /// # Errors
    /// The manifest cannot be read or written. It may name either engine then.
    pub fn set_engine(&mut self, engine: &str) -> Result<(), DataDirError> {
        let lost =
            || DataDirError::ManifestLost { path: self.path().to_owned(), found: self.log() };
        let manifest = manifest::read(&self.home)?.ok_or_else(lost)?;
        engine.clone_into(&mut self.stamp.engine);
        Ok(manifest::write(&self.home, &Manifest { stamp: self.stamp.clone(), ..manifest })?)
    }

    /// Reads the stamp of a directory without locking or changing it. Returns `None` if the
    /// directory does not exist or its creation was interrupted.
    ///
    /// # Errors
    /// The directory belongs to etcd or a newer version, or its manifest is damaged.
    pub fn stamp_of(path: &Path) -> Result<Option<Stamp>, DataDirError> {
        let location = Location::new(path);
        let Some(layout) = location.find()? else { return Ok(None) };
        Ok(manifest::read(&location.home(layout))?.map(|manifest| manifest.stamp))
    }

    /// Whether this is our `member/snap/db`, or a copy of it, which scripts take for etcd's file.
    pub fn is_home(path: &Path) -> bool {
        manifest::is_ours(path)
    }

    /// As the operator has named it.
    pub fn path(&self) -> &Path {
        self.path.named()
    }

    fn is_flat(&self) -> bool {
        self.home.named() == self.path.named()
    }

    /// The level in the manifest.
    pub fn level(&self) -> FormatLevel {
        self.own.lock().level
    }

    /// See [`CheckedLog::open_from`](replication::wal::CheckedLog::open_from).
    pub fn log_floor(&self) -> SegmentId {
        self.log_floor
    }

    pub fn set_log_floor(&mut self, floor: SegmentId) {
        self.log_floor = floor;
    }

    pub fn stamp(&self) -> &Stamp {
        &self.stamp
    }

    /// What the files are encrypted with; `None` if they are not.
    pub fn keys(&self) -> Option<Arc<DataKeys>> {
        self.keys.as_ref().map(|keys| Arc::clone(&keys.data_keys))
    }

    /// The keys of the operator, as they were read last; `None` if the directory is not encrypted.
    pub fn master_keys(&self) -> Option<MasterKeys> {
        self.keys.as_ref().map(DirectoryKeys::master)
    }

    pub fn log(&self) -> PathBuf {
        self.log.to_path_buf()
    }

    /// Where the log disk must report its changes, for the [`LogCopier`].
    pub fn log_changes(&self) -> Arc<LogChanges> {
        Arc::clone(&self.log_changes)
    }

    /// The directory for flight records, which the server creates.
    pub fn flight(&self) -> PathBuf {
        match self.is_flat() {
            true => self.path.join(layout::FLIGHT),
            false if self.is_in_place() => Location::new(&self.path).member().join(layout::FLIGHT),
            false => self.home.join("../..").join(layout::FLIGHT),
        }
    }

    pub fn snapshots(&self) -> PathBuf {
        self.home.join(SNAP)
    }
}

impl LogMarker for DataDir {
    fn was_log_created(&self) -> Result<bool, FileError> {
        let path = self.home.join(LOG_CREATED);
        path.try_exists().map_err(FileError::new("look for", &path))
    }

    fn mark_log_created(&self) -> Result<(), FileError> {
        if self.was_log_created()? {
            return Ok(());
        }
        write_atomically(&self.home.join(LOG_CREATED), b"")
    }
}

pub(crate) fn lock(location: Location<'_>, home: &Path) -> Result<DirectoryLock, DataDirError> {
    let name = home.join(LOCK);
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&name)
        .map_err(FileError::new("create", &name))?;
    match file.try_lock() {
        Ok(()) => Ok(DirectoryLock(file)),
        Err(TryLockError::WouldBlock) => Err(DataDirError::InUse { path: location.path.into() }),
        Err(TryLockError::Error(error)) => Err(FileError::new("lock", &name)(error).into()),
    }
}

/// `systemd-tmpfiles` deletes old files below `/tmp` and `/var/tmp`, except in locked directories.
/// It ignores the lock of a directory that its rule names, so `member/` has one too.
fn lock_against_cleaners(location: Location<'_>) -> Vec<DirectoryLock> {
    // A failure means that somebody else has the lock, or that the file system has no such locks.
    let lock = |path: &Path| File::open(path).ok().filter(|it| it.try_lock_shared().is_ok());

    [location.path, &location.member()].into_iter().filter_map(lock).map(DirectoryLock).collect()
}

fn create(
    path: &Path,
    stamp: &Stamp,
    master: Option<&MasterKeys>,
) -> Result<Option<DirectoryKeys>, DataDirError> {
    if let Some(master) = master {
        return Ok(Some(DirectoryKeys::create(path, stamp, master)?));
    }
    manifest::write_keys(path, stamp, Vec::new())?;
    Ok(None)
}

fn open_keys(
    path: &Path,
    home: &Path,
    manifest: &Manifest,
    master: Option<&MasterKeys>,
) -> Result<Option<DirectoryKeys>, DataDirError> {
    match (manifest.wrapped_keys.is_empty(), master) {
        (true, None) => Ok(None),
        (true, Some(_)) => Err(DataDirError::NotEncrypted { path: path.to_path_buf() }),
        (false, None) => Err(DataDirError::NoKey { path: path.to_path_buf() }),
        (false, Some(master)) => Ok(Some(DirectoryKeys::open(home, manifest, master)?)),
    }
}

fn refuse_other(path: &Path, found: &Stamp, wanted: &Stamp) -> Result<(), DataDirError> {
    let path = path.to_path_buf();
    if found.cluster != wanted.cluster {
        let (found, wanted) = (found.cluster, wanted.cluster);
        return Err(DataDirError::OtherCluster { path, found, wanted });
    }
    if found.member != wanted.member {
        let (found, wanted) = (found.member, wanted.member);
        return Err(DataDirError::OtherMember { path, found, wanted });
    }
    if found.engine != wanted.engine {
        let (found, wanted) = (found.engine.clone(), wanted.engine.clone());
        return Err(DataDirError::OtherEngine { path, found, wanted });
    }
    Ok(())
}
