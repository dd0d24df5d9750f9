//! Opens the backups of a plan. Those in S3 are copied to the disk first.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use state::{ClusterId, Revision};
use storage::archive::{ArchivedState, BackupName, Checked, Plan};
use storage::encryption::MasterKeys;
use storage::restore::{Backup, BackupFormat, Progress};
use thread_group::task;
use tokio::runtime::Runtime;

use super::contents::Contents;
use super::time;
use crate::archive::store::BackupStore;
use crate::snapshot::opened::Opened;
use crate::stopped::Copies;

/// Downloads at the same time. The 8,640 increments of a day then take 270 round trips.
const DOWNLOADS_MAX: usize = 32;

pub(super) struct Reading<'a> {
    runtime: Runtime,
    store: BackupStore,
    master: Option<&'a MasterKeys>,
    /// What the command creates. The copies are put beside it.
    target: &'a Path,
    copies: Option<Copies>,
    /// The results of [`Reading::inspect`], which may read a full backup.
    inspected: RefCell<BTreeMap<(ClusterId, BackupName), Option<Checked>>>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        runtime: Runtime,
        store: BackupStore,
        master: Option<&'a MasterKeys>,
        target: &'a Path,
    ) -> Reading<'a> {
        Reading { runtime, store, master, target, copies: None, inspected: RefCell::default() }
    }

    pub(super) fn contents(&self) -> Result<Contents> {
        task::block_on(&self.runtime, Contents::read(&self.store))
    }

    pub(super) fn readable_contents(&self) -> Contents {
        task::block_on(&self.runtime, Contents::read_readable(&self.store))
    }

    pub(super) fn list(&self, directory: ClusterId) -> Result<Vec<BackupName>> {
        task::block_on(&self.runtime, self.store.folder(directory).list())
    }

    /// The backups from this revision on.
    pub(super) fn list_after(
        &self,
        directory: ClusterId,
        least: Revision,
    ) -> Result<Vec<BackupName>> {
        task::block_on(&self.runtime, self.store.folder(directory).list_after(least))
    }

    pub(super) fn sizes_bytes(&self, directory: ClusterId) -> Result<BTreeMap<BackupName, u64>> {
        task::block_on(&self.runtime, self.store.folder(directory).sizes_bytes())
    }

    pub(super) fn inspect(
        &self,
        directory: ClusterId,
        name: &BackupName,
    ) -> Result<Option<Checked>> {
        if let Some(checked) = self.inspected.borrow().get(&(directory, *name)) {
            return Ok(checked.clone());
        }

        let folder = self.store.folder(directory);
        let checked = task::block_on(&self.runtime, folder.inspect(name, self.master))?;
        self.inspected.borrow_mut().insert((directory, *name), checked.clone());
        Ok(checked)
    }

    /// The backups of a tenant, unless those in its directory are of another one.
    pub(super) fn list_tenant(&self, directory: ClusterId, name: &str) -> Result<Vec<BackupName>> {
        let is_of_other =
            task::block_on(&self.runtime, self.store.folder(directory).is_of_other_tenant(name))?;
        if is_of_other { Ok(Vec::new()) } else { self.list(directory) }
    }

    /// Reads and checks the backups of one keyspace.
    pub(super) fn open(
        &mut self,
        directory: ClusterId,
        plan: &Plan,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Opened> {
        let folder = self.store.folder(directory);
        let mut names = plan.history.clone();
        names.push(plan.tables);
        names.sort();
        names.dedup();
        let sizes = self.sizes_bytes(directory)?;
        let size_bytes = names.iter().filter_map(|name| sizes.get(name)).sum();
        let is_remote = folder.file(&plan.tables).is_none();
        let copies = if is_remote { self.directory_of_copies()? } else { PathBuf::new() };
        // Backups of two keyspaces may have the same name.
        let copy = |name: &BackupName| copies.join(format!("{:016x}-{name}", directory.0));
        if is_remote {
            let report = RefCell::new(counter("copy", size_bytes, report));
            let report = |bytes| report.borrow_mut()(bytes);
            let download =
                async |name| folder.download(name, &copy(name), self.master, &report).await;
            let downloads = stream::iter(&names).map(Ok);
            task::block_on(
                &self.runtime,
                downloads.try_for_each_concurrent(DOWNLOADS_MAX, download),
            )?;
        }
        let path = |name: &BackupName| folder.file(name).unwrap_or_else(|| copy(name));
        let mut report = counter("check", size_bytes, report);
        let view = Arc::new(ArchivedState::open(plan, &path, self.master, &mut report)?);
        let (format, cluster) = (BackupFormat::MetaStore, Some(directory));
        let backup = Backup { format, view, etcd: None, size_bytes, stored_as: None, cluster };
        let as_of = (plan.revision == plan.tables.revision).then(|| time(plan.tables.time_ms));
        Ok(Opened { as_of, ..Opened::new(backup) })
    }

    /// The views that were opened need these files.
    pub(super) fn into_copies(self) -> Option<Copies> {
        self.copies
    }

    fn directory_of_copies(&mut self) -> Result<PathBuf> {
        let mut path = self.target.as_os_str().to_owned();
        path.push(".copied-backups");
        let path = PathBuf::from(path);
        if self.copies.is_none() {
            // A command that was killed leaves it.
            if path.exists() {
                let removed = std::fs::remove_dir_all(&path);
                removed.with_context(|| format!("remove {}", path.display()))?;
            }
            let created = DirBuilder::new().mode(0o700).create(&path);
            created.with_context(|| format!("create {}", path.display()))?;
            self.copies = Some(Copies(path.clone()));
        }
        Ok(path)
    }
}

/// Takes the bytes of each part, and reports their sum.
fn counter(
    step: &'static str,
    total_bytes: u64,
    report: &mut dyn FnMut(Progress),
) -> impl FnMut(u64) {
    let mut done_bytes = 0;
    move |bytes| {
        done_bytes += bytes;
        report(Progress { step, done_bytes, total_bytes });
    }
}
