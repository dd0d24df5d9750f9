//! The data directory of an etcd that MetaStore takes over: its lock, its fence, and the exchange of its files for ours.
//!
//! ```text
//!   member/wal/ffff…-ffff….wal/      the *fence*: a directory that etcd takes for its last log file, and fails on
//!     README  CHOICE  ADOPTED
//!   member/snap/converted/           our data, complete: from here on the takeover only goes forward
//!   member/etcd-original/{snap,wal}  etcd's files afterwards
//! ```
//!
//! One `mkdir` creates the fence, so it needs nothing of the file system. It is removed when our home has taken the place of etcd's
//! database, which etcd cannot open either. [`takeover_plan`] decides the steps.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use state::MemberId;
use takeover_plan::Stage;

use super::wal::{FENCE, first_index};
use crate::data_dir::{self, DataDirError, Location};
use crate::files::{FileError, create_dir, sync_dir, write_atomically};
use crate::volume::Volume;

/// The directory for etcd's files.
const ORIGINAL: &str = "etcd-original";
/// The member that this one has voted for, in hexadecimal.
const CHOICE: &str = "CHOICE";
/// The data directory that `--adopt-etcd-data` has copied the data to.
const ADOPTED: &str = "ADOPTED";

const README: &str = "\
MetaStore takes over the data of this etcd member, or has copied it. This directory keeps etcd from starting with data that may be
outdated. Before you remove it, read \"Back to etcd\" in docs/migration.md of MetaStore.
";

/// Why the directory of an etcd cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum EtcdDirError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("etcd still runs with {}, or a member that takes it over: stop it first", path.display())]
    InUse { path: PathBuf },
    #[error("{} is damaged: it names no member", path.display())]
    Choice { path: PathBuf },
    #[error(
        "taking over etcd's data needs {} MB in {}, and {} MB are free: make room there. Nothing was changed",
        needed_bytes.div_ceil(1_000_000),
        path.display(),
        free_bytes / 1_000_000
    )]
    NoSpace { path: PathBuf, needed_bytes: u64, free_bytes: u64 },
}

/// The directories of an etcd member, which need not exist.
#[derive(Clone, Copy, Debug)]
pub struct EtcdDir<'a>(pub Location<'a>);

impl EtcdDir<'_> {
    pub fn database(self) -> PathBuf {
        self.0.database()
    }

    /// The database that the leader has sent at this entry. etcd renames it after it has logged it.
    pub fn received_database(self, index: u64) -> PathBuf {
        self.0.snap().join(format!("{index:016x}.snap.db"))
    }

    pub fn log(self) -> PathBuf {
        self.0.named_log()
    }

    /// Whether etcd's database is here, and no data of MetaStore.
    pub fn has_database(self) -> bool {
        self.database().is_file() && !self.0.is_flat()
    }

    /// # Errors
    /// The directory of the log cannot be listed.
    pub fn has_log(self) -> Result<bool, FileError> {
        Ok(data_dir::log_file_of_etcd(&self.log())?.is_some())
    }

    /// Takes the lock that etcd holds while it runs.
    ///
    /// # Errors
    /// Somebody else has it, or there is no database.
    pub fn lock(self) -> Result<File, EtcdDirError> {
        self.lock_as(false)
    }

    /// The same for a reader, which shares it with others.
    ///
    /// # Errors
    /// As for [`EtcdDir::lock`].
    pub fn lock_shared(self) -> Result<File, EtcdDirError> {
        self.lock_as(true)
    }

    fn lock_as(self, is_shared: bool) -> Result<File, EtcdDirError> {
        let database = self.database();
        // NFS gives an exclusive lock only to a writer.
        let file = OpenOptions::new().read(true).write(!is_shared).open(&database);
        let file = file.map_err(FileError::new("open etcd's database", &database))?;
        match if is_shared { file.try_lock_shared() } else { file.try_lock() } {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(EtcdDirError::InUse { path: self.0.path.into() }),
            Err(TryLockError::Error(error)) => Err(FileError::new("lock", &database)(error).into()),
        }
    }

    /// Checks that our files can be created alongside etcd's.
    ///
    /// # Errors
    /// A disk is too small, or there is a log of MetaStore already.
    pub fn check_room(self, data_bytes: u64, log_bytes: u64) -> Result<(), EtcdDirError> {
        data_dir::reject_log(self.0)?;
        let (snap, log) = (self.0.snap(), self.log());
        let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
        let shared_bytes = if device(&snap) == device(&log) { log_bytes } else { 0 };
        for (path, needed_bytes) in [(snap, data_bytes + shared_bytes), (log, log_bytes)] {
            let Volume { free_bytes, .. } = Volume::measure(&path)
                .map_err(FileError::new("measure the free space of", &path))?;
            if free_bytes < needed_bytes {
                return Err(EtcdDirError::NoSpace { path, needed_bytes, free_bytes });
            }
        }
        Ok(())
    }

    pub fn fence(self) -> PathBuf {
        self.log().join(FENCE)
    }

    /// How far this member is. The result is durable: the process that wrote it may have been killed before its sync.
    ///
    /// # Errors
    /// The fence cannot be read.
    pub fn stage(self) -> Result<Stage, EtcdDirError> {
        let fence = self.fence();
        if !fence.exists() {
            return Ok(Stage::Waiting);
        }
        sync_dir(&self.log())?;
        sync_dir(&fence)?;
        let Some(text) = self.read_note(CHOICE)? else { return Ok(Stage::Fenced) };
        let choice = u64::from_str_radix(&text, 16).map(|id| Stage::Chose(MemberId(id)));
        choice.map_err(|_| EtcdDirError::Choice { path: fence.join(CHOICE) })
    }

    /// Makes a stage durable.
    ///
    /// # Errors
    /// The fence cannot be written.
    pub fn record(self, stage: Stage) -> Result<(), FileError> {
        match stage {
            Stage::Waiting => Ok(()),
            Stage::Fenced => self.write_note("README", README),
            Stage::Chose(member) => self.write_note(CHOICE, &format!("{:x}\n", member.0)),
        }
    }

    /// # Errors
    /// There is no fence, or it cannot be removed.
    pub fn remove_fence(self) -> Result<(), FileError> {
        let fence = self.fence();
        fs::remove_dir_all(&fence).map_err(FileError::new("remove", &fence))?;
        sync_dir(&self.log())
    }

    /// Fences a directory whose data was copied to another one.
    ///
    /// # Errors
    /// The fence cannot be written.
    pub fn mark_adopted(self, by: &Path) -> Result<(), FileError> {
        let by = by.canonicalize().map_err(FileError::new("find", by))?;
        self.write_note(ADOPTED, &format!("{}\n", by.display()))?;
        self.record(Stage::Fenced)
    }

    /// The directory of [`EtcdDir::mark_adopted`].
    ///
    /// # Errors
    /// The fence cannot be read.
    pub fn adopted_by(self) -> Result<Option<PathBuf>, FileError> {
        Ok(self.read_note(ADOPTED)?.map(PathBuf::from))
    }

    fn write_note(self, name: &str, text: &str) -> Result<(), FileError> {
        create_dir(&self.fence())?;
        write_atomically(&self.fence().join(name), text.as_bytes())
    }

    fn read_note(self, name: &str) -> Result<Option<String>, FileError> {
        let path = self.fence().join(name);
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Some(text.trim().to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(FileError::new("read", &path)(error)),
        }
    }

    /// Where etcd's files are kept.
    pub fn original(self) -> PathBuf {
        self.0.member().join(ORIGINAL)
    }

    /// Gives the files of an earlier takeover another name. A restore may have replaced only `snap/` and `wal/`.
    ///
    /// # Errors
    /// They cannot be renamed.
    pub fn rename_earlier_original(self) -> Result<(), FileError> {
        for folder in [self.0.member(), self.0.snap(), self.log()] {
            let earlier = folder.join(ORIGINAL);
            if earlier.exists() {
                let names = (1..u32::MAX).map(|number| folder.join(format!("{ORIGINAL}.{number}")));
                let free = names.into_iter().find(|name| !name.exists()).expect("a free name");
                fs::rename(&earlier, &free).map_err(FileError::new("rename to", &free))?;
                sync_dir(&folder)?;
            }
        }
        Ok(())
    }

    /// Whether our data is complete.
    pub fn is_converted(self) -> bool {
        self.0.converted().exists()
    }

    /// Puts converted data, if there is any, in the place of etcd's. It can be interrupted and repeated.
    ///
    /// # Errors
    /// Another process does the same, or a file cannot be moved.
    pub fn finish(self) -> Result<(), EtcdDirError> {
        let (converted, home) = (self.0.converted(), self.database());
        if converted.exists() {
            let _lock = data_dir::lock(self.0, &converted)?;
            self.set_aside()?;
            fs::rename(&converted, &home).map_err(FileError::new("rename to", &home))?;
        }
        if home.is_dir() && self.fence().exists() {
            sync_dir(&self.0.snap())?;
            self.remove_fence()?;
        }
        Ok(())
    }

    /// Moves etcd's files to [`EtcdDir::original`].
    ///
    /// # Errors
    /// A file cannot be moved.
    pub fn set_aside(self) -> Result<(), FileError> {
        // etcd preallocates the first two, and keeps a log file that it has repaired under its name with a suffix.
        let is_of_log = |name: &str| {
            ["0.tmp", "1.tmp"].contains(&name)
                || first_index(name.strip_suffix(".broken").unwrap_or(name)).is_some()
        };
        keep(&self.log(), is_of_log, &self.original().join("wal"))?;
        let snap = self.0.snap();
        keep(&snap, |name| snap.join(name).is_file(), &self.original().join("snap"))
    }
}

/// Moves files to `target`. If that is on another disk, they go to a subdirectory instead.
fn keep(folder: &Path, is_kept: impl Fn(&str) -> bool, target: &Path) -> Result<(), FileError> {
    let nearby = folder.join(ORIGINAL);
    for name in data_dir::names_if_any(folder)?.into_iter().filter(|name| is_kept(name)) {
        let file = folder.join(&name);
        let move_to = |target: &Path| {
            create_dir(target)?;
            fs::rename(&file, target.join(&name)).map_err(FileError::new("move", &file))?;
            sync_dir(target)
        };
        if target.join(&name).exists() || nearby.join(&name).exists() {
            // An etcd that was started after an interruption has created an empty database, before it failed at the fence.
            fs::remove_file(&file).map_err(FileError::new("remove", &file))?;
        } else {
            move_to(target).or_else(|error| match error.source.kind() {
                ErrorKind::CrossesDevices => move_to(&nearby),
                _ => Err(error),
            })?;
        }
        sync_dir(folder)?;
    }
    Ok(())
}
