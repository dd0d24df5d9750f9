//! Where the data of a new cluster comes from.
//!
//! ```text
//! snapshot file                   ─▶ its SHA-256 must be right
//! our member/snap/db              ─▶ see `home`
//! data directory of an old etcd   ─▶ see `etcd_member`
//! store of scheduled backups      ─▶ those with the wanted revision or time: see `archived`
//! ```
//!
//! The flags for the key of the new data directory also give that of encrypted backups.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use config::StoreTimeouts;
use state::catalog::DEFAULT_NAME;
use storage::archive::BackupName;
use storage::data_dir::{DataDir, Location};
use storage::encryption::MasterKeys;
use storage::etcd::EtcdDir;
use storage::restore::{Backup, BackupError, Digest, Progress};

use super::archived::Archive;
use super::etcd_member::{self, EtcdSettings};
use super::opened::Opened;
use super::{home, keyspaces};
use crate::archive::store;
use crate::arguments::{Arguments, BadArguments, STORE_FLAGS};

#[derive(Debug)]
pub(crate) enum Source {
    Snapshot(PathBuf),
    EtcdDataDir {
        data_dir: PathBuf,
        /// etcd's `--wal-dir`.
        wal_dir: Option<PathBuf>,
    },
    Archive(Archive),
}

impl Source {
    /// The file or store that a word of the command line names.
    pub(crate) fn at(address: &str, arguments: &Arguments) -> Result<Source, BadArguments> {
        let source = Source::with_history(address, arguments)?;
        match source {
            Source::Snapshot(_) if arguments.get("revision").is_some() => {
                Err(needs_store("revision"))
            }
            _ => Ok(source),
        }
    }

    /// The same for a command that finds `--revision` in the history of a file.
    pub(crate) fn with_history(
        address: &str,
        arguments: &Arguments,
    ) -> Result<Source, BadArguments> {
        if store::is_store(address) && !DataDir::is_home(Path::new(address)) {
            return Ok(Source::Archive(Archive::new(address, arguments)?));
        }
        let mut of_stores = STORE_FLAGS.into_iter().chain(StoreTimeouts::FLAGS);
        match of_stores.find(|name| *name != "revision" && arguments.get(name).is_some()) {
            Some(name) => Err(needs_store(name)),
            None => Ok(Source::Snapshot(address.into())),
        }
    }

    /// The source that the flags of `import` name.
    pub(crate) fn named(arguments: &Arguments) -> Result<Source, BadArguments> {
        arguments.refuse_files()?;
        match (arguments.get("from-snapshot"), arguments.get("from-data-dir")) {
            (Some(file), None) => Source::at(file, arguments),
            (None, Some(data_dir)) => {
                let wal_dir = arguments.get("from-wal-dir").map(PathBuf::from);
                Ok(Source::EtcdDataDir { data_dir: data_dir.into(), wal_dir })
            }
            _ => Err(BadArguments(
                "import requires either --from-snapshot or --from-data-dir".to_owned(),
            )),
        }
    }

    /// Opens the backup, which reads all of it, with a key if it is encrypted. Copies that are necessary are put beside
    /// `new_data_dir`. The `skipped` tenants are left out.
    pub(crate) fn open(
        &self,
        skipped: &BTreeSet<&str>,
        digest: Digest,
        master: Option<&MasterKeys>,
        new_data_dir: &Path,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Opened> {
        let mut opened = match self {
            Source::Snapshot(file) => {
                let opened = open_path(file, digest, master, new_data_dir, report)?;
                refuse_increment(file, opened.backup.stored_as)?;
                opened
            }
            Source::Archive(archive) => return archive.open(skipped, master, new_data_dir, report),
            Source::EtcdDataDir { data_dir, wal_dir } => {
                let etcd = EtcdDir(Location { path: data_dir, log_folder: wal_dir.as_deref() });
                let lock = etcd.lock_shared()?;
                let (opened, _) = etcd_member::open(etcd, EtcdSettings::UNKNOWN, report)
                    .map_err(etcd_member::with_advice)?;
                Opened { _lock: Some(lock), ..opened }
            }
        };
        keyspaces::skip(&mut opened, skipped)?;
        Ok(opened)
    }

    /// Opens what the keyspace of `--keyspace` needs. Also returns the name that it has there.
    pub(crate) fn open_for_keyspace<'a>(
        &self,
        arguments: &'a Arguments,
        master: Option<&MasterKeys>,
        target: &Path,
        report: &mut dyn FnMut(Progress),
    ) -> Result<(Opened, &'a str)> {
        let name = arguments.get("keyspace").unwrap_or(DEFAULT_NAME);
        Ok(match self {
            // The scheduled backups of a tenant look like those of a cluster of its own.
            Source::Archive(archive) => {
                (archive.open_keyspace(name, master, target, report)?, DEFAULT_NAME)
            }
            file => {
                (file.open(&BTreeSet::new(), arguments.digest(), master, target, report)?, name)
            }
        })
    }
}

fn needs_store(flag: &str) -> BadArguments {
    BadArguments(format!("--{flag} needs a store of scheduled backups, not a file"))
}

/// Opens a backup for a command that only describes it.
pub(super) fn inspect(path: &Path, master: Option<&MasterKeys>) -> Result<Opened> {
    open_path(path, Digest::Ignored, master, &std::env::temp_dir(), &mut |_| {})
}

fn open_path(
    path: &Path,
    digest: Digest,
    master: Option<&MasterKeys>,
    target: &Path,
    report: &mut dyn FnMut(Progress),
) -> Result<Opened> {
    if !DataDir::is_home(path) {
        return Ok(Opened::new(Backup::open_with(path, digest, master, report)?));
    }
    ensure!(digest == Digest::Ignored, BackupError::NoDigest { path: path.to_path_buf() });
    home::open(path, master, target).with_context(|| format!("read {}", path.display()))
}

/// An increment looks like a whole state, but has only the keys that were changed last.
fn refuse_increment(file: &Path, stored_as: Option<BackupName>) -> Result<()> {
    let named = file.file_name().and_then(|name| BackupName::parse(name.to_str()?));
    match stored_as.or(named) {
        Some(name) if !name.is_full() => bail!(
            "{} has only the changes after revision {}: restore from the store that it belongs to, with --revision {}",
            file.display(),
            name.after.0,
            name.revision.0
        ),
        _ => Ok(()),
    }
}

#[test]
fn an_increment_is_not_restored_alone() {
    let name =
        |kind: &str| format!("00000000000000000540-00000000000000000500-1766379906123.{kind}");
    let is_refused = |file: &str, stored_as| refuse_increment(file.as_ref(), stored_as).is_err();
    assert!(is_refused(&name("increment"), None));
    assert!(is_refused("renamed", BackupName::parse(&name("increment"))));
    assert!(!is_refused(&name("full"), None));
    assert!(!is_refused("snapshot.db", None));
}
