//! Opens a backup of either format and checks it.
//!
//! ```text
//! heading ─▶ decrypt ─▶ METACKPT …   checkpoint of MetaStore  ─┐
//!                    anything else   database of etcd         ─┴─▶ SHA-256 at the end? ─▶ Backup
//! ```

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcd_files::digest::{Digest, Mismatch, bytes_before_digest, find_mismatch};
use state::ClusterId;
use state::engine::EngineView;

use super::Progress;
use super::backup_file::BackupFile;
use super::checkpoint::{CheckpointFile, CheckpointFileError};
use crate::archive::{BackupName, KeyError};
use crate::encryption::MasterKeys;
use crate::etcd::{EtcdDatabase, EtcdError};

/// The first bytes of a checkpoint.
const CHECKPOINT_MAGIC: &[u8] = b"METACKPT";

/// Who has written a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupFormat {
    Etcd,
    MetaStore,
}

/// The file is not a sound backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("read {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "{} does not end with a SHA-256 of its content: it was copied from a data directory, or is cut off; \
         --skip-hash-check restores it nevertheless",
        path.display()
    )]
    NoDigest { path: PathBuf },
    /// The text begins as that of etcdutl.
    #[error("expected sha256 {expected}, got {found}: {} is damaged", path.display())]
    Digest {
        path: PathBuf,
        expected: String,
        found: String,
        /// The first damaged page of a database of etcd, unless only keys or values are damaged.
        source: Option<Box<EtcdError>>,
    },
    #[error("{} {reason}", path.display())]
    Key { path: PathBuf, reason: KeyError },
    #[error("read {}", path.display())]
    Etcd { path: PathBuf, source: EtcdError },
    #[error("read {}", path.display())]
    Checkpoint { path: PathBuf, source: CheckpointFileError },
}

/// An open backup.
pub struct Backup {
    pub format: BackupFormat,
    pub view: Arc<dyn EngineView>,
    /// The database, if etcd has written it.
    pub etcd: Option<Arc<EtcdDatabase>>,
    /// Without the digest.
    pub size_bytes: u64,
    /// The name under which it was stored, if it is encrypted: nobody without the key can give it another one.
    pub stored_as: Option<BackupName>,
    /// The cluster id that its clients have seen. A database of etcd does not contain it.
    pub cluster: Option<ClusterId>,
}

impl Backup {
    /// Opens a backup that is not encrypted.
    ///
    /// # Errors
    /// The file cannot be read, is damaged, or contains what this release does not understand.
    pub fn open(path: &Path, digest: Digest) -> Result<Backup, BackupError> {
        Backup::open_with(path, digest, None, &mut |_| {})
    }

    /// The same with the keys of the operator, if there are any. It tells how far it is: the whole file is read once, and
    /// before that for the digest.
    ///
    /// # Errors
    /// As for [`Backup::open`], or the backup is encrypted with a key that is not among them.
    pub fn open_with(
        path: &Path,
        digest: Digest,
        master: Option<&MasterKeys>,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Backup, BackupError> {
        let io = |source| BackupError::Io { path: path.to_path_buf(), source };
        let file = BackupFile::open(path, master)?;
        let before_digest = bytes_before_digest(file.content_bytes);
        let size_bytes = before_digest.unwrap_or(file.content_bytes);
        match digest {
            Digest::Required if before_digest.is_none() => {
                return Err(BackupError::NoDigest { path: path.to_path_buf() });
            }
            Digest::Required => {
                if let Err(mut error) = check_digest(path, &file, size_bytes, report) {
                    if let BackupError::Digest { source, .. } = &mut error {
                        let damage = EtcdDatabase::open_with(file.file, &mut |_| {}).err();
                        *source = damage
                            .filter(|damage| {
                                matches!(
                                    damage,
                                    EtcdError::Schema(etcd_files::schema::Error::History { .. })
                                )
                            })
                            .map(Box::new);
                    }
                    return Err(error);
                }
            }
            Digest::Ignored => {}
        }
        let mut report_read =
            |done_bytes| report(Progress { step: "read", done_bytes, total_bytes: size_bytes });
        let mut magic = Vec::new();
        let begin = file.read().map_err(io)?;
        begin.take(CHECKPOINT_MAGIC.len() as u64).read_to_end(&mut magic).map_err(io)?;
        let stored_as = file.encryption.as_ref().map(|encryption| encryption.stored_as);
        // Only checkpoints are encrypted.
        if stored_as.is_some() || magic == CHECKPOINT_MAGIC {
            let opened = CheckpointFile::open(file, size_bytes, &mut report_read);
            let (view, header) = opened
                .map_err(|source| BackupError::Checkpoint { path: path.to_path_buf(), source })?;
            let (format, view) = (BackupFormat::MetaStore, Arc::new(view));
            let cluster = Some(header.cluster);
            return Ok(Backup { format, view, etcd: None, size_bytes, stored_as, cluster });
        }
        let database = EtcdDatabase::open_with(file.file, &mut report_read);
        let database =
            database.map_err(|source| BackupError::Etcd { path: path.to_path_buf(), source })?;
        let database = Arc::new(database);
        let view = Arc::clone(&database) as Arc<dyn EngineView>;
        let (format, etcd) = (BackupFormat::Etcd, Some(database));
        Ok(Backup { format, view, etcd, size_bytes, stored_as, cluster: None })
    }

    /// Opens the database of an etcd that runs. It is not [the state of one moment](etcd_files::bbolt::Live), so nothing may be made of it.
    ///
    /// # Errors
    /// As for [`Backup::open`].
    pub fn open_live(path: &Path) -> Result<Backup, BackupError> {
        let io = |source| BackupError::Io { path: path.to_path_buf(), source };
        let file = File::open(path).map_err(io)?;
        let size_bytes = file.metadata().map_err(io)?.len();
        let database = EtcdDatabase::open(etcd_files::bbolt::Live(file));
        let database = Arc::new(
            database.map_err(|source| BackupError::Etcd { path: path.to_path_buf(), source })?,
        );
        let view = Arc::clone(&database) as Arc<dyn EngineView>;
        Ok(Backup {
            format: BackupFormat::Etcd,
            view,
            etcd: Some(database),
            size_bytes,
            stored_as: None,
            cluster: None,
        })
    }
}

fn check_digest(
    path: &Path,
    file: &BackupFile,
    size_bytes: u64,
    report: &mut dyn FnMut(Progress),
) -> Result<(), BackupError> {
    let io = |source| BackupError::Io { path: path.to_path_buf(), source };
    let report_checked =
        |done_bytes| report(Progress { step: "check", done_bytes, total_bytes: size_bytes });
    let mismatch = find_mismatch(file.read().map_err(io)?, size_bytes, report_checked);
    let Some(Mismatch { expected, found }) = mismatch.map_err(io)? else { return Ok(()) };
    let (expected, found) = (hex::encode(expected), hex::encode(found));
    Err(BackupError::Digest { path: path.to_path_buf(), expected, found, source: None })
}
