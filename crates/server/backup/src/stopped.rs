//! Reads the files of a member that does not run, for the offline commands and for restores.
//!
//! They use the reader of the startup, on a [`WorkingCopy`]. So they find what a member would find,
//! and change nothing.

pub(crate) mod newest_state;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, anyhow};
use config::Config;
use conventions::progress::hidden;
use member::startup::encryption_key;
use replication::consensus;
use storage::data_dir::{CopyPurpose, DataDir, DataDirError, Stamp, WorkingCopy};
use storage::encryption::MasterKeys;

use crate::arguments::{Arguments, BadArguments, KEY_FLAGS};

/// A working copy of the files of a member.
pub(crate) struct StoppedMember {
    pub(crate) config: Config,
    pub(crate) data_dir: Arc<DataDir>,
    pub(crate) copy: WorkingCopy,
    pub(crate) folder: Copies,
}

impl StoppedMember {
    /// Locks the directory in the arguments, and puts the copy among the temporary files.
    pub(crate) fn open(arguments: &Arguments, purpose: CopyPurpose) -> Result<StoppedMember> {
        let path = data_dir_of(arguments)?;
        stamp_of(path)?;

        let copy_into = |parent: &Path| {
            let folder = Copies::create(parent).context("set TMPDIR to a writable directory")?;
            anyhow::Ok((WorkingCopy::create(path, purpose, &folder.0)?, folder))
        };

        // A container may have no temporary directory, and the volume may be full.
        let (copy, folder) = copy_into(&std::env::temp_dir()).or_else(|error| {
            let others = [Path::new("/dev/shm"), path];
            let is_of_disk = matches!(error.downcast_ref(), None | Some(DataDirError::File(_)));
            others.iter().filter(|_| is_of_disk).find_map(|it| copy_into(it).ok()).ok_or(error)
        })?;

        // The command that prints the keys may ask for a passphrase.
        let master = hidden(|| master_keys(arguments))?;
        StoppedMember::of(copy, folder, master.as_ref())
    }

    /// `folder` contains the `copy`.
    pub(crate) fn of(
        copy: WorkingCopy,
        folder: Copies,
        master: Option<&MasterKeys>,
    ) -> Result<StoppedMember> {
        let open = || {
            let stamp = stamp_of(&folder.0)?;
            let data_dir = match DataDir::open_with(&folder.0, &stamp, master) {
                // The key may be meant for a new member.
                Err(DataDirError::NotEncrypted { .. }) if copy.purpose == CopyPurpose::Restore => {
                    DataDir::open(&folder.0, &stamp)
                }
                opened => opened,
            }?;
            Ok((config_of(&data_dir)?, Arc::new(data_dir)))
        };

        let (config, data_dir) = open().map_err(|error| name_original(&copy, &error))?;
        Ok(StoppedMember { config, data_dir, copy, folder })
    }

    pub(crate) fn stamp(&self) -> &Stamp {
        self.data_dir.stamp()
    }
}

pub(crate) fn consensus_config(data_dir: &DataDir) -> consensus::Config {
    consensus::Config::new(data_dir.stamp().cluster, data_dir.stamp().member, 0)
}

/// The user knows only the paths of the original.
pub(crate) fn name_original(copy: &WorkingCopy, error: &anyhow::Error) -> anyhow::Error {
    // An error about a file that the copy lacks would hide its cause.
    let unreadable: String = copy.unreadable.iter().map(|it| config::chain(it) + "\n").collect();
    anyhow!("{unreadable}{}", copy.name_original(&format!("{error:#}")))
}

pub(crate) fn data_dir_of(arguments: &Arguments) -> Result<&Path, BadArguments> {
    let missing = || BadArguments("--data-dir is missing".to_owned());
    arguments.get("data-dir").map(Path::new).ok_or_else(missing)
}

pub(crate) fn stamp_of(path: &Path) -> Result<Stamp> {
    DataDir::stamp_of(path)?.with_context(|| format!("there is no member in {}", path.display()))
}

pub(crate) fn config_of(data_dir: &DataDir) -> Result<Config> {
    let path = format!("--data-dir={}", data_dir.path().display());
    let engine = format!("--engine={}", data_dir.stamp().engine);
    Ok(Config::from_flags(&[path.as_str(), engine.as_str()])?.config)
}

/// The keys for encrypted files, if there are any.
pub(crate) fn master_keys(arguments: &Arguments) -> Result<Option<MasterKeys>> {
    encryption_key::read(arguments.config(&KEY_FLAGS, &[])?.config.encryption_key.as_ref())
}

/// A folder with copies of files, which is deleted with this value.
pub(crate) struct Copies(pub(crate) PathBuf);

impl Copies {
    /// Creates the folder on the disk of `target`, which need not exist.
    pub(crate) fn near(target: &Path) -> Result<Copies> {
        Copies::create(target.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new(".")))
    }

    fn create(parent: &Path) -> Result<Copies> {
        let time = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let path = parent.join(format!("metastore-working-copy-{}-{time}", std::process::id()));
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.with_context(|| format!("create {}", path.display()))?;
        Ok(Copies(path))
    }
}

impl Drop for Copies {
    fn drop(&mut self) {
        // What remains is in the way of nothing, and has a name that says what it is.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
