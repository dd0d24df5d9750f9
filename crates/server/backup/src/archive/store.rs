//! Where backups are stored: a directory, or a bucket of an S3-compatible store.
//!
//! ```text
//! /backups            <directory>/<cluster>/00000000000000000540-….full
//! s3://bucket/path    <path>/<cluster>/00000000000000000540-….full
//! ```
//!
//! Endpoint, region and keys of S3 come from the variables of AWS (`AWS_ENDPOINT`, `AWS_REGION`, `AWS_ACCESS_KEY_ID` …), or
//! from the machine. A backup appears under its name when it is whole.

mod id;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use config::StoreTimeouts;
use conventions::progress::hidden;
use object_store::aws::{AmazonS3ConfigKey as Key, Checksum};
use object_store::client::HttpConnector as _;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt as _, PutPayload, RetryConfig};
use state::checkpoint::{CheckpointError, CheckpointWriter};
use state::mvcc::record::Record;
use state::{ClusterId, Revision};
use storage::archive::{BackupCheck, BackupContent, BackupName, BadBackup, Branch, Checked};
use storage::encryption::MasterKeys;

use super::address::{self, Address, Bucket};
use super::download::{Download, Received};
use super::http::{Connector, read_bundle};
use super::label::{KeyspaceLabel, LABEL_PREFIX};
use super::listing::{BucketLister, Lister, Listing};
use super::permissions;
use super::proxy::Proxies;
use super::retry::RetryConnector;
use super::upload::Uploader;

/// The beginning of a backup that shows which key and which release it needs.
const BACKUP_HEADING_BYTES: u64 = 256 << 10;

/// Downloads of a backup that seems damaged. Perhaps only its way from the store was.
const DOWNLOADS_MAX: usize = 2;

/// An incomplete backup in a directory is deleted if nobody has written to it for this time.
pub(crate) const BACKUP_ABANDONED: Duration = Duration::from_secs(3600);

/// The error of S3 for an object that a lifecycle rule has moved to an archive such as Glacier.
const ARCHIVED_CODE: &str = "InvalidObjectState";

/// A place for the backups of any number of clusters.
#[derive(Clone, Debug)]
pub struct BackupStore {
    /// The error says what is wrong with the settings. Every request fails with it.
    access: Result<Arc<Access>, Arc<str>>,
    prefix: ObjectPath,
    /// Files can be opened there.
    directory: Option<PathBuf>,
}

#[derive(Debug)]
struct Access {
    objects: Arc<dyn ObjectStore>,
    lister: Lister,
    uploader: Uploader,
    /// For how long a download resumes. A file is read only once.
    retry_max: Duration,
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
    /// It needs another key or a newer release, or the store has archived it, or keeps it although
    /// it is damaged.
    Unreadable,
}

/// What the bytes of a backup show that were read.
#[derive(Debug)]
pub(super) enum Condition {
    Sound(Checked),
    /// It needs another key or a newer release, or the store has archived it.
    Unreadable,
    Damaged,
    Missing,
}

/// A complete download that is not a whole backup.
struct Damaged {
    reason: BadBackup,
    received: Received,
}

fn is_unreadable(bad: &BadBackup) -> bool {
    matches!(bad, BadBackup::Key(_) | BadBackup::Content(CheckpointError::Newer { .. }))
}

fn is_archived(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.to_string().contains(ARCHIVED_CODE))
}

/// Whether this is the address of a store, and not a file.
pub fn is_store(address: &str) -> bool {
    address::is_url(address) && !Path::new(address).exists() || Path::new(address).is_dir()
}

impl Access {
    fn of_bucket(bucket: &Bucket, timeouts: StoreTimeouts, warn: fn(&str)) -> Result<Access> {
        let connector = Connector::new(timeouts.answer, Proxies::from_env());
        let connector = RetryConnector { connector, time_max: timeouts.retry, warn };
        let client = connector.connect(&ClientOptions::default())?;

        let builder = bucket
            .builder
            .clone()
            .with_http_connector(connector)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            // Not every store can delete several objects with one request.
            .with_disable_bulk_delete(true);
        let with_checksums = builder.clone().with_checksum_algorithm(Checksum::SHA256);
        let objects = Arc::new(builder.build().context("the variables of AWS")?);

        let is_signed = !bucket.is_on(Key::SkipSignature);
        let lister = match bucket.is_on(Key::S3Express) {
            true => Lister::Library(Arc::clone(&objects) as _),
            false => Lister::Bucket(BucketLister {
                client,
                url: bucket.url(),
                region: bucket.region(),
                credentials: is_signed.then(|| Arc::clone(objects.credentials())),
                is_paid_by_requester: bucket.is_on(Key::RequestPayer),
            }),
        };

        let uploader = Uploader::new(Arc::clone(&objects) as _, Arc::new(with_checksums.build()?));
        Ok(Access { objects, lister, uploader, retry_max: timeouts.retry })
    }

    fn of_directory(directory: &Path) -> Result<Access> {
        ensure!(directory.is_dir(), "there is no folder {}", directory.display());
        let files = LocalFileSystem::new_with_prefix(directory)?.with_fsync(true);
        let objects: Arc<dyn ObjectStore> = Arc::new(files);

        Ok(Access {
            lister: Lister::Library(Arc::clone(&objects)),
            uploader: Uploader::new(Arc::clone(&objects), Arc::clone(&objects)),
            objects,
            retry_max: Duration::ZERO,
        })
    }
}

impl BackupStore {
    /// Checks the settings of a store. It creates nothing, and sends no request.
    ///
    /// # Errors
    /// It is not an address, or a variable is invalid.
    pub fn check(address: &str, timeouts: StoreTimeouts) -> Result<()> {
        match Address::parse(address)? {
            Address::Directory(_) => Ok(()),
            Address::Bucket(bucket) => {
                if bucket.url().to_ascii_lowercase().starts_with("https:") {
                    read_bundle().map_err(anyhow::Error::msg)?;
                }
                Access::of_bucket(&bucket, timeouts, |_| {}).map(drop)
            }
        }
    }

    /// Opens a store for writing. A directory is created if it does not exist. With invalid
    /// settings the backups fail, and the member still serves its data.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn create(address: &str, timeouts: StoreTimeouts) -> Result<BackupStore> {
        if let Err(error) = BackupStore::check(address, timeouts) {
            let access = Err(format!("--backup-store: {error:#}").into());
            return Ok(BackupStore { access, prefix: ObjectPath::default(), directory: None });
        }

        let parsed = Address::parse(address)?;
        if let Address::Directory(directory) = &parsed {
            let created = permissions::create_directory(directory);
            created.with_context(|| format!("create {address}"))?;
        }
        BackupStore::connect(parsed, timeouts, |text| tracing::warn!("{text}"))
    }

    /// Opens a store that exists, for a command.
    ///
    /// # Errors
    /// It is not an address, or the directory does not exist.
    pub fn open(address: &str, timeouts: StoreTimeouts) -> Result<BackupStore> {
        // An old store may be a directory whose name is no valid address.
        let parsed = match Address::parse(address) {
            Err(_) if Path::new(address).is_dir() => Address::Directory(address.into()),
            parsed => parsed?,
        };

        let warn = |text: &str| drop(hidden(|| writeln!(std::io::stderr(), "warning: {text}")));
        BackupStore::connect(parsed, timeouts, warn)
    }

    fn connect(address: Address, timeouts: StoreTimeouts, warn: fn(&str)) -> Result<BackupStore> {
        Ok(match address {
            Address::Directory(directory) => BackupStore {
                access: Ok(Access::of_directory(&directory)?.into()),
                prefix: ObjectPath::default(),
                directory: Some(directory),
            },
            Address::Bucket(bucket) => BackupStore {
                access: Ok(Access::of_bucket(&bucket, timeouts, warn)?.into()),
                prefix: bucket.prefix,
                directory: None,
            },
        })
    }

    fn access(&self) -> Result<&Access> {
        self.access.as_deref().map_err(|reason| anyhow!("{reason}"))
    }

    async fn list(&self, folder: &ObjectPath, after: &str) -> Result<Listing> {
        let listing = self.access()?.lister.list(folder, after).await;
        listing.with_context(|| format!("list the backups in {folder}"))
    }

    /// The clusters that have backups, and the ids of tenants that look like clusters.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn clusters(&self) -> Result<Vec<ClusterId>> {
        let folders = self.list(&self.prefix, "").await?.folders;
        let names = folders.iter().filter(|name| name.len() == 16);
        let ids = names.filter_map(|name| u64::from_str_radix(name, 16).ok().map(ClusterId));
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

    pub(crate) async fn list_after(&self, least: Revision) -> Result<Vec<BackupName>> {
        let files = self.store.list(&self.path(), &BackupName::before(least)).await?.files;
        Ok(files.keys().filter_map(|name| BackupName::parse(name)).collect())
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
        let files = self.store.list(&self.path(), LABEL_PREFIX).await?.files;
        let labels = files.keys().filter_map(|name| KeyspaceLabel::parse(name));
        Ok(labels.filter(|label| label.directory() == self.cluster).collect())
    }

    /// Leaves an existing label as it is, because a locked bucket lets nobody replace an object.
    pub(super) async fn write_label(&self, label: &KeyspaceLabel) -> Result<()> {
        if self.labels().await?.contains(label) {
            return Ok(());
        }

        let uploader = &self.store.access()?.uploader;
        let put = async |path: &ObjectPath| uploader.put(path, PutPayload::new()).await;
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
        let content = BackupContent::new(name, checkpoint, master)?;
        let uploader = &self.store.access()?.uploader;
        let upload = async |path: &ObjectPath| uploader.upload(path, content).await;
        self.write_private(&name.to_string(), upload).await?;

        // It was written by this release and with this key, so every complaint means damage.
        let stored = self.check_for(|_| true, name, master).await?;
        ensure!(matches!(stored, Stored::Whole(_)), "{} was damaged", self.path_of(name));
        Ok(())
    }

    /// Reads a backup. If it is damaged, it is deleted, so that none continues it. One of a newer release is not damaged.
    pub(super) async fn check(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Stored> {
        match self.check_for(|bad| !is_unreadable(bad), name, master).await {
            Err(error) if is_archived(&error) => Ok(Stored::Unreadable),
            checked => checked,
        }
    }

    /// Damage is proved by two downloads with the same bytes, as many as the store lists. Anything
    /// less may be a fault of the network or of a proxy.
    async fn check_for(
        &self,
        is_damage: fn(&BadBackup) -> bool,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Stored> {
        let path = self.path_of(name);
        let attempt = async || -> Result<Result<Stored, Damaged>> {
            let mut download = self.begin_download(&path).await?;
            let reason = match read(&mut download, master, None, u64::MAX).await? {
                Ok(checked) => return Ok(Ok(Stored::Whole(checked))),
                Err(bad) if !is_damage(&bad) => return Ok(Ok(Stored::Unreadable)),
                Err(bad) => bad,
            };

            while download.next().await?.is_some() {}
            Ok(Err(Damaged { reason, received: download.received }))
        };
        let attempt = async || attempt().await.with_context(|| format!("check {path}"));

        let first = match attempt().await? {
            Ok(whole @ Stored::Whole(_)) => return Ok(whole),
            other => other.err().map(|damaged| damaged.received),
        };
        let Damaged { reason, received } = match attempt().await? {
            Ok(stored) => return Ok(stored),
            Err(damaged) => damaged,
        };

        if first != Some(received) || self.sizes_bytes().await?.get(name) != Some(&received.bytes) {
            return Err(reason)
                .with_context(|| format!("{path} was damaged on its way from the store"));
        }
        if let Err(error) = self.delete(name).await {
            tracing::warn!("{path} is damaged ({reason}), and stays in the store: {error:#}");
            return Ok(Stored::Unreadable);
        }
        Err(reason).with_context(|| format!("{path} was damaged, and is deleted"))
    }

    /// Reads a backup, and never deletes it. `None` if it is damaged, or needs another key or a newer release.
    pub(crate) async fn inspect(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Option<Checked>> {
        let path = self.path_of(name);
        for _ in 0..DOWNLOADS_MAX {
            let read = self.read(&path, master, None, u64::MAX).await;
            if let Ok(checked) = read.with_context(|| format!("read {path}"))? {
                return Ok(Some(checked));
            }
        }
        Ok(None)
    }

    /// Reads a backup for the newest change of one key.
    pub(super) async fn newest_change_of(
        &self,
        key: &[u8],
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Result<Option<Record>, BadBackup>> {
        let path = self.path_of(name);
        let read = self.read(&path, master, Some(key), u64::MAX).await;
        Ok(read.with_context(|| format!("read {path}"))?.map(|checked| checked.newest))
    }

    /// # Errors
    /// The store has failed, which says nothing about the backup.
    pub(super) async fn read_beginning(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Condition> {
        self.examine(name, master, BACKUP_HEADING_BYTES).await
    }

    /// The same for all of a backup.
    pub(super) async fn read_whole(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
    ) -> Result<Condition> {
        match self.examine(name, master, u64::MAX).await? {
            // Perhaps only its way from the store was.
            Condition::Damaged => self.examine(name, master, u64::MAX).await,
            condition => Ok(condition),
        }
    }

    async fn examine(
        &self,
        name: &BackupName,
        master: Option<&MasterKeys>,
        bytes_max: u64,
    ) -> Result<Condition> {
        let path = self.path_of(name);
        let is_missing = |error: &anyhow::Error| {
            matches!(error.downcast_ref(), Some(object_store::Error::NotFound { .. }))
        };

        match self.read(&path, master, None, bytes_max).await {
            Ok(Ok(checked)) => Ok(Condition::Sound(checked)),
            Ok(Err(bad)) if is_unreadable(&bad) => Ok(Condition::Unreadable),
            Ok(Err(_)) => Ok(Condition::Damaged),
            Err(error) if is_archived(&error) => Ok(Condition::Unreadable),
            Err(error) if is_missing(&error) => Ok(Condition::Missing),
            Err(error) => Err(error).with_context(|| format!("read {path}")),
        }
    }

    async fn read(
        &self,
        path: &ObjectPath,
        master: Option<&MasterKeys>,
        key: Option<&[u8]>,
        bytes_max: u64,
    ) -> Result<Result<Checked, BadBackup>> {
        read(&mut self.begin_download(path).await?, master, key, bytes_max).await
    }

    async fn begin_download(&self, path: &ObjectPath) -> Result<Download<'_>> {
        let Access { objects, retry_max, .. } = self.store.access()?;
        Download::begin(&**objects, path, *retry_max).await
    }

    pub(super) async fn delete(&self, name: &BackupName) -> Result<()> {
        let path = self.path_of(name);
        match self.store.access()?.objects.delete(&path).await {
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

    /// The sizes of all backups.
    pub(crate) async fn sizes_bytes(&self) -> Result<BTreeMap<BackupName, u64>> {
        let files = self.store.list(&self.path(), "").await?.files;
        let sizes = files.iter().filter_map(|(name, size)| Some((BackupName::parse(name)?, *size)));
        Ok(sizes.collect())
    }

    /// Copies a backup to a file. `report` gets the number of bytes in each step. Whoever opens the
    /// file reports damage that all downloads have had.
    ///
    /// # Errors
    /// It cannot be read or written.
    pub async fn download(
        &self,
        name: &BackupName,
        file: &Path,
        master: Option<&MasterKeys>,
        report: &dyn Fn(u64),
    ) -> Result<()> {
        let path = self.path_of(name);
        let copy = async |is_first: bool| -> Result<Result<Checked, BadBackup>> {
            let mut content = self.begin_download(&path).await?;
            let mut check = Ok(BackupCheck::new(content.size_bytes(), master));

            // Only other downloads need this thread.
            let mut file = std::fs::File::create(file)?;
            while let Some(bytes) = content.next().await? {
                file.write_all(&bytes)?;
                check = check.and_then(|mut check| check.push(&bytes).map(|()| check));
                report(if is_first { bytes.len() as u64 } else { 0 });
            }
            Ok(check.and_then(BackupCheck::finish))
        };

        for attempt in 0..DOWNLOADS_MAX {
            let checked = copy(attempt == 0).await;
            let checked = checked.with_context(|| format!("copy {path} to {}", file.display()))?;
            if checked.err().is_none_or(|bad| is_unreadable(&bad)) {
                break;
            }
        }
        Ok(())
    }
}

/// Checks a backup. If it has more than `bytes_max`, the check ends early, and finds no newest change.
async fn read(
    download: &mut Download<'_>,
    master: Option<&MasterKeys>,
    key: Option<&[u8]>,
    bytes_max: u64,
) -> Result<Result<Checked, BadBackup>> {
    let mut check = BackupCheck::new(download.size_bytes(), master);
    if let Some(key) = key {
        check.look_for(key);
    }

    while download.received.bytes <= bytes_max {
        let Some(bytes) = download.next().await? else { return Ok(check.finish()) };
        if let Err(bad) = check.push(&bytes) {
            return Ok(Err(bad));
        }
    }
    Ok(Ok(Checked::default()))
}
