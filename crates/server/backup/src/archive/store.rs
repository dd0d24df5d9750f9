//! Where backups are stored: a directory, or a bucket of an S3-compatible store.
//!
//! ```text
//! /backups            <directory>/<cluster>/00000000000000000540-….full
//! s3://bucket/path    <path>/<cluster>/00000000000000000540-….full
//! ```
//!
//! Endpoint, region and keys of S3 come from the variables of AWS (`AWS_ENDPOINT`, `AWS_REGION`, `AWS_ACCESS_KEY_ID` …), or
//! from the machine. A backup appears under its name when it is whole.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use config::StoreTimeouts;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use object_store::{
    GetResult, GetResultPayload, ObjectStore, ObjectStoreExt as _, PutPayload, RetryConfig,
    WriteMultipart,
};
use state::checkpoint::{CheckpointError, CheckpointWriter};
use state::mvcc::record::Record;
use state::{ClusterId, Revision};
use storage::archive::{BackupCheck, BackupContent, BackupName, BadBackup, Branch, Checked};
use storage::encryption::MasterKeys;

use super::http::Connector;
use super::label::{KeyspaceLabel, LABEL_PREFIX};
use super::permissions;
use super::proxy::Proxies;

/// The beginning of a backup that shows which key and which release it needs.
const BACKUP_HEADING_BYTES: usize = 256 << 10;

/// Bytes that are read from a file at a time. Each read changes threads, which is slow on a busy
/// machine.
const BACKUP_BLOCK_BYTES: usize = 1 << 20;

/// Bytes that are sent to S3 together: the least that it accepts. A smaller backup is one request.
const BACKUP_PART_BYTES: u64 = 5 << 20;

/// Parts of a backup in S3, which accepts 10,000. A larger backup has larger parts.
const BACKUP_PARTS_MAX: u64 = 9000;

/// Parts that are sent at the same time. Each is in memory.
const BACKUP_PARTS_IN_FLIGHT: usize = 2;

/// An incomplete backup in a directory is deleted if nobody has written to it for this time.
pub(crate) const BACKUP_ABANDONED: Duration = Duration::from_secs(3600);

/// The prefix of addresses in S3.
const S3: &str = "s3://";

/// A place for the backups of any number of clusters.
#[derive(Clone, Debug)]
pub struct BackupStore {
    store: Arc<dyn ObjectStore>,
    prefix: ObjectPath,
    /// Files can be opened there.
    directory: Option<PathBuf>,
}

/// The backups of one keyspace of a cluster.
#[derive(Debug)]
pub struct BackupFolder {
    store: BackupStore,
    cluster: ClusterId,
}

/// What a backup in the store contains.
#[derive(Debug)]
pub(super) enum Stored {
    Whole(Checked),
    /// It needs another key, or a newer release.
    Unreadable(BadBackup),
}

fn is_unreadable(bad: &BadBackup) -> bool {
    matches!(bad, BadBackup::Key(_) | BadBackup::Content(CheckpointError::Newer { .. }))
}

/// Whether this is the address of a store, and not a file.
pub fn is_store(address: &str) -> bool {
    address.starts_with(S3) || Path::new(address).is_dir()
}

impl BackupStore {
    /// Opens a store for writing. A directory is created if it does not exist.
    ///
    /// # Errors
    /// It is not an address, or the directory cannot be created.
    pub fn create(address: &str, timeouts: StoreTimeouts) -> Result<BackupStore> {
        if !address.starts_with(S3) {
            let created = permissions::create_directory(Path::new(address));
            created.with_context(|| format!("create {address}"))?;
        }
        BackupStore::open(address, timeouts)
    }

    /// Opens a store that exists.
    ///
    /// # Errors
    /// It is not an address, or the directory does not exist.
    pub fn open(address: &str, timeouts: StoreTimeouts) -> Result<BackupStore> {
        let Some(place) = address.strip_prefix(S3) else {
            ensure!(Path::new(address).is_dir(), "there is no folder {address}");
            let files = LocalFileSystem::new_with_prefix(address)?.with_fsync(true);
            let (store, directory) = (Arc::new(files), Some(address.into()));
            return Ok(BackupStore { store, prefix: ObjectPath::default(), directory });
        };
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        if bucket.is_empty() {
            bail!("{address} has no bucket");
        }
        let store = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_http_connector(Connector::new(timeouts.answer, Proxies::from_env()))
            .with_retry(RetryConfig { retry_timeout: timeouts.retry, ..RetryConfig::default() })
            // Not every store can delete several objects with one request.
            .with_disable_bulk_delete(true)
            .build()?;
        let prefix = ObjectPath::parse(prefix.trim_end_matches('/'))?;
        Ok(BackupStore { store: Arc::new(store), prefix, directory: None })
    }

    /// The clusters that have backups, and the ids of tenants that look like clusters.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn clusters(&self) -> Result<Vec<ClusterId>> {
        let content = self.store.list_with_delimiter(Some(&self.prefix)).await?;
        let ids = content.common_prefixes.iter().filter_map(|prefix| {
            let name = prefix.filename().filter(|name| name.len() == 16)?;
            u64::from_str_radix(name, 16).ok().map(ClusterId)
        });
        Ok(ids.collect())
    }

    pub fn folder(&self, cluster: ClusterId) -> BackupFolder {
        BackupFolder { store: self.clone(), cluster }
    }
}

impl BackupFolder {
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn path(&self) -> ObjectPath {
        self.store.prefix.clone().join(format!("{:016x}", self.cluster.0))
    }

    fn path_of(&self, name: &BackupName) -> ObjectPath {
        self.path().join(name.to_string())
    }

    /// All backups of the cluster.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn list(&self) -> Result<Vec<BackupName>> {
        self.list_after(Revision(0)).await
    }

    /// The backups of a branch from this revision on. If there are none, somebody may have deleted them: then all others.
    pub(super) async fn list_since(
        &self,
        branch: Branch,
        least: Revision,
    ) -> Result<Vec<BackupName>> {
        let names = branch.select(&self.list_after(least).await?);
        Ok(if names.is_empty() { branch.select(&self.list().await?) } else { names })
    }

    async fn list_after(&self, least: Revision) -> Result<Vec<BackupName>> {
        let (folder, offset) = (self.path(), self.path().join(BackupName::before(least)));
        let files = self.store.store.list_with_offset(Some(&folder), &offset);
        let names = files
            .try_filter_map(async |file| Ok(file.location.filename().and_then(BackupName::parse)));
        names.try_collect().await.with_context(|| format!("list the backups in {folder}"))
    }

    /// `None` unless these are the backups of a tenant.
    pub(crate) async fn label(&self) -> Result<Option<KeyspaceLabel>> {
        Ok(self.labels().await?.into_iter().next())
    }

    /// Whether these are the backups of a tenant with another name. A tenant without a random id may get the directory of a lost one.
    pub(crate) async fn is_of_other_tenant(&self, name: &str) -> Result<bool> {
        let labels = self.labels().await?;
        Ok(!labels.is_empty() && labels.iter().all(|label| label.name != name))
    }

    async fn labels(&self) -> Result<Vec<KeyspaceLabel>> {
        let (folder, offset) = (self.path(), self.path().join(LABEL_PREFIX));
        let files = self.store.store.list_with_offset(Some(&folder), &offset);
        let files: Vec<_> = files.try_collect().await.with_context(|| format!("list {folder}"))?;
        let labels =
            files.iter().filter_map(|file| KeyspaceLabel::parse(file.location.filename()?));
        Ok(labels.filter(|label| label.directory() == self.cluster).collect())
    }

    pub(super) async fn write_label(&self, label: &KeyspaceLabel) -> Result<()> {
        let put = async |path: &ObjectPath| {
            self.store.store.put(path, PutPayload::new()).await?;
            Ok(())
        };
        self.write_private(&label.to_string(), put).await
    }

    /// Lets `write` create a file, which only this user can read if the store is a directory.
    async fn write_private(
        &self,
        name: &str,
        write: impl AsyncFnOnce(&ObjectPath) -> Result<()>,
    ) -> Result<()> {
        let (path, directory) = (self.path().join(name), self.directory());
        if let Some(directory) = &directory {
            permissions::create_directory(directory).with_context(|| format!("write {path}"))?;
            permissions::restrict(directory);
        }
        write(&path).await.with_context(|| format!("write {path}"))?;
        if let Some(directory) = &directory {
            permissions::restrict(&directory.join(name));
        }
        Ok(())
    }

    /// Writes a backup, and reads it back. It is encrypted if there are keys.
    pub(super) async fn write(
        &self,
        name: &BackupName,
        checkpoint: CheckpointWriter,
        master: Option<&MasterKeys>,
    ) -> Result<()> {
        let path = self.path_of(name);
        let content = BackupContent::new(name, checkpoint, master)?;
        self.write_private(&name.to_string(), async |path| self.upload(path, content).await)
            .await?;
        let checked = match self.check(name, master).await {
            Ok(Stored::Whole(_)) => return Ok(()),
            // The key is the one that it was written with.
            Ok(Stored::Unreadable(error)) => Err(error).with_context(|| format!("check {path}")),
            // Another writer may have read it meanwhile, and continue it. Who continues an increment checks it before.
            Err(error) if !name.is_full() => return Err(error),
            Err(error) => Err(error),
        };
        if let Err(error) = self.delete(name).await {
            tracing::warn!("a backup that was not checked remains in the store: {error:#}");
        }
        checked
    }

    async fn upload(&self, path: &ObjectPath, mut content: BackupContent) -> Result<()> {
        let total_bytes = content.total_bytes();
        let part_bytes = (total_bytes / BACKUP_PARTS_MAX).max(BACKUP_PART_BYTES);
        if total_bytes < part_bytes {
            let mut chunks = Vec::new();
            while let Some(chunk) = content.next_chunk()? {
                chunks.push(chunk);
            }
            self.store.store.put(path, PutPayload::from_iter(chunks)).await?;
            return Ok(());
        }
        let upload = self.store.store.put_multipart(path).await?;
        let part_bytes = usize::try_from(part_bytes).unwrap_or(usize::MAX);
        let mut upload = WriteMultipart::new_with_chunk_size(upload, part_bytes);
        let mut send = async || -> Result<()> {
            while let Some(chunk) = content.next_chunk()? {
                upload.wait_for_capacity(BACKUP_PARTS_IN_FLIGHT).await?;
                upload.put(chunk);
            }
            Ok(())
        };
        let sent = send().await;
        if let Err(error) = sent {
            // The first error says more than one about the parts that remain.
            drop(upload.abort().await);
            return Err(error);
        }
        upload.finish().await?;
        Ok(())
    }

    /// Reads a backup. If it is damaged, it is deleted, so that none continues it. One of a newer release is not damaged.
    pub(super) async fn check(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Stored> {
        let path = self.path_of(name);
        let read = async || {
            self.read(&path, master, None, usize::MAX)
                .await
                .with_context(|| format!("check {path}"))
        };
        let mut backup = read().await?;
        if backup.is_err() {
            // Perhaps only the answer of the store was damaged.
            backup = read().await?;
        }
        match backup {
            Ok(checked) => Ok(Stored::Whole(checked)),
            Err(bad) if is_unreadable(&bad) => Ok(Stored::Unreadable(bad)),
            Err(bad) => {
                self.delete(name).await?;
                Err(bad).with_context(|| format!("{path} was damaged, and is deleted"))
            }
        }
    }

    /// Reads a backup, and never deletes it. `None` if it is damaged, or needs another key or a newer release.
    pub(crate) async fn inspect(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Option<Checked>> {
        let path = self.path_of(name);
        let read = self.read(&path, master, None, usize::MAX).await;
        Ok(read.with_context(|| format!("read {path}"))?.ok())
    }

    /// Reads a backup for the newest change of one key.
    pub(super) async fn newest_change_of(
        &self,
        key: &[u8],
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Result<Option<Record>, BadBackup>> {
        let path = self.path_of(name);
        let read = self.read(&path, master, Some(key), usize::MAX).await;
        Ok(read.with_context(|| format!("read {path}"))?.map(|checked| checked.newest))
    }

    /// Whether the beginning of a backup shows that it needs another key, or a newer release.
    pub(super) async fn is_unreadable(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<bool> {
        let path = self.path_of(name);
        let read = self.read(&path, master, None, BACKUP_HEADING_BYTES).await;
        Ok(read.with_context(|| format!("read {path}"))?.is_err_and(|bad| is_unreadable(&bad)))
    }

    /// Checks a backup. If it has more than `bytes_max`, the check ends early, and finds no newest change.
    async fn read(
        &self,
        path: &ObjectPath,
        master: Option<&MasterKeys>,
        key: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<Result<Checked, BadBackup>> {
        let stored = self.store.store.get(path).await?;
        let mut check = BackupCheck::new(stored.meta.size, master);
        if let Some(key) = key {
            check.look_for(key);
        }
        let mut content = blocks(stored);
        let mut read_bytes = 0;
        while let Some(bytes) = content.try_next().await? {
            if read_bytes > bytes_max {
                return Ok(Ok(Checked::default()));
            }
            read_bytes += bytes.len();
            if let Err(bad) = check.push(&bytes) {
                return Ok(Err(bad));
            }
        }
        Ok(check.finish())
    }

    pub(super) async fn delete(&self, name: &BackupName) -> Result<()> {
        let path = self.path_of(name);
        match self.store.store.delete(&path).await {
            // Another member was faster.
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("delete {path}")),
        }
    }

    /// Deletes the incomplete files of members that were killed while they wrote to the directory. S3 has rules for that.
    pub(super) fn delete_abandoned(&self) -> Result<()> {
        let Some(folder) = self.directory() else { return Ok(()) };
        for file in std::fs::read_dir(folder)? {
            let file = file?;
            let name = file.file_name();
            let (name, _) =
                name.to_str().and_then(|name| name.rsplit_once('#')).unwrap_or_default();
            if BackupName::parse(name).is_none() {
                continue;
            }
            // The file may be complete by now, and have its own name.
            let Ok(written) = file.metadata().and_then(|metadata| metadata.modified()) else {
                continue;
            };
            if written.elapsed().is_ok_and(|elapsed| elapsed >= BACKUP_ABANDONED) {
                std::fs::remove_file(file.path())?;
            }
        }
        Ok(())
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.store.directory.as_ref()?.join(format!("{:016x}", self.cluster.0)))
    }

    /// The file of a backup in a directory. `None` in S3: see [`BackupFolder::download`].
    pub fn file(&self, name: &BackupName) -> Option<PathBuf> {
        Some(self.directory()?.join(name.to_string()))
    }

    /// The size of a backup.
    ///
    /// # Errors
    /// It cannot be found.
    pub async fn size_bytes(&self, name: &BackupName) -> Result<u64> {
        let path = self.path_of(name);
        let found = self.store.store.head(&path).await;
        Ok(found.with_context(|| format!("look for {path}"))?.size)
    }

    /// The sizes of all backups.
    pub(crate) async fn sizes_bytes(&self) -> Result<BTreeMap<BackupName, u64>> {
        let folder = self.path();
        let files = self.store.store.list(Some(&folder));
        let files: Vec<_> = files.try_collect().await.with_context(|| format!("list {folder}"))?;
        let sizes = files
            .iter()
            .filter_map(|file| Some((BackupName::parse(file.location.filename()?)?, file.size)));
        Ok(sizes.collect())
    }

    /// Copies a backup to a file. `report` gets the number of bytes in each step.
    ///
    /// # Errors
    /// It cannot be read or written.
    pub async fn download(
        &self,
        name: &BackupName,
        file: &Path,
        report: &mut dyn FnMut(u64),
    ) -> Result<()> {
        let path = self.path_of(name);
        let mut copy = async || -> Result<()> {
            let mut content = blocks(self.store.store.get(&path).await?);
            // Nobody else needs this thread.
            let mut file = std::fs::File::create(file)?;
            while let Some(bytes) = content.next().await {
                let bytes = bytes?;
                file.write_all(&bytes)?;
                report(bytes.len() as u64);
            }
            Ok(())
        };
        copy().await.with_context(|| format!("copy {path} to {}", file.display()))
    }
}

/// The content of a whole object. The stream of the library reads a file in blocks of only 8 KiB.
fn blocks(stored: GetResult) -> BoxStream<'static, Result<Bytes>> {
    let GetResultPayload::File(file, _) = stored.payload else {
        return stored.into_stream().err_into().boxed();
    };
    let read = |file: std::fs::File| {
        let mut block = Vec::with_capacity(BACKUP_BLOCK_BYTES);
        (&file).take(BACKUP_BLOCK_BYTES as u64).read_to_end(&mut block)?;
        anyhow::Ok((!block.is_empty()).then(|| (Bytes::from(block), file)))
    };
    let next = move |file| async move { tokio::task::spawn_blocking(move || read(file)).await? };
    stream::try_unfold(file, next).boxed()
}

#[tokio::test]
async fn a_file_is_read_in_large_blocks() {
    let folder = tempfile::tempdir().expect("make a directory");
    let content = b"12345".repeat(BACKUP_BLOCK_BYTES / 2);
    std::fs::write(folder.path().join("backup"), &content).expect("write a file");
    let store = LocalFileSystem::new_with_prefix(folder.path()).expect("it exists");

    let stored = store.get(&"backup".into()).await.expect("it exists");
    let read: Vec<Bytes> = blocks(stored).try_collect().await.expect("it is readable");
    assert_eq!(read.len(), 3);
    assert!(read.concat() == content);
}
