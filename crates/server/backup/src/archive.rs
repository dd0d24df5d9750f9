//! Scheduled backups: writes full ones and the increments between them while the member serves clients.
//!
//! ```text
//! every --backup-interval             whole state ─▶ store ─▶ read it back and check it ─▶ delete what the policy allows
//! every --backup-increment-interval   changes since the last backup ─▶ store ─▶ check
//! ```
//!
//! The leader writes; with `--backup-writer=member` this member does. The names in the store say where the last one has
//! stopped, so a new leader or a restarted member continues there. [`storage::archive`] explains why that leaves no gap.
//!
//! A compaction must not remove changes that are in no backup yet. So each member holds them back (`history`), for a limited
//! time, and while it has space. If that was not enough, a new full backup begins a new history.
//!
//! What another member has written is read back before it is continued: it may be damaged, or belong to another history
//! of the cluster (`comparison`). Each history has a branch of its own (`branch`). A member that takes over reads all that a restore
//! would need, and writes a full backup if that fails (`chain`).
//!
//! Backups are encrypted if the data directory is, with the same keys of the operator. A new key makes a full backup due.
//!
//! Each keyspace has its own backups, in the directory of the cluster id that its clients see (`archivers`). The writer
//! knows how old they are (`age`).
//!
//! Everything runs on one thread. It has the normal priority, because compactions wait for it.

mod address;
mod age;
mod archivers;
mod branch;
mod chain;
mod comparison;
mod download;
mod fulls;
mod history;
mod http;
mod increments;
pub(crate) mod label;
mod listing;
mod permissions;
mod progress;
mod proxy;
mod retry;
pub mod store;
mod upload;
mod writer_metric;

/// How often the member checks whether a backup is due.
pub(crate) const BACKUP_POLL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use admission::holds::Owner;
use anyhow::{Context as _, Error, Result, anyhow};
use config::BackupSettings;
use member::handle::MemberHandle;
use state::catalog::DEFAULT_NAME;
use state::engine::EngineView;
use state::{ClusterId, LogIndex, Revision};
use storage::archive::{BackupName, Branch, Origin, without_tenants};
use storage::data_dir::DataDir;
use storage::encryption::MasterKeys;
use storage::etcd::with_cluster_version;
use storage::single_keyspace::single_keyspace;
use telemetry::supervised;
use thread_group::task;
use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::CancellationToken;

use age::BackupAge;
use archivers::Archivers;
use fulls::FullSchedule;
use history::UnsavedHistory;
use increments::{INCREMENT_BYTES_MAX, IncrementSchedule};
use label::KeyspaceLabel;
use store::{BackupFolder, BackupStore};
pub use writer_metric::report_misspelled_store;

/// Writes the backups of one keyspace.
struct Archiver {
    settings: BackupSettings,
    handle: MemberHandle,
    /// Has the keys of the operator, which may change at any time.
    data_dir: Arc<DataDir>,
    folder: BackupFolder,
    /// `None` for `default`.
    label: Option<KeyspaceLabel>,
    /// The branch that this member writes to; `None` until it has compared the branches with its data.
    branch: Cell<Option<Branch>>,
    branch_search: Mutex<()>,
    fulls: FullSchedule,
    increments: IncrementSchedule,
    /// All archivers share it.
    increment_memory: Rc<Semaphore>,
    age: BackupAge,
    history: RefCell<UnsavedHistory>,
    /// The last increment that was read back, and can be continued.
    checked: Cell<Option<BackupName>>,
    /// The last full backup of this member. It was read back, so that older ones can be deleted.
    written_full: Cell<Option<BackupName>>,
    /// Old backups that need another key or a newer release.
    unreadable: RefCell<BTreeSet<BackupName>>,
}

/// How far a keyspace is. Every command changes it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Position {
    revision: Revision,
    applied: LogIndex,
}

/// Checks `--backup-store` and the variables that it needs.
///
/// # Errors
/// No backup could ever be written with them.
pub fn check(settings: &BackupSettings) -> Result<()> {
    BackupStore::check(&settings.store, settings.timeouts).context("--backup-store")
}

/// Starts the backups. They end with `stop`.
///
/// # Errors
/// The directory cannot be created, or the thread cannot be started.
pub fn start(
    settings: &BackupSettings,
    handle: MemberHandle,
    data_dir: Arc<DataDir>,
    stop: CancellationToken,
) -> Result<()> {
    let store =
        BackupStore::create(&settings.store, settings.timeouts).context("--backup-store")?;
    let runtime = thread_group::runtime().enable_all().build()?;
    let settings = settings.clone();
    thread_group::spawn("backup", move || {
        let archivers = Archivers::new(Archiver::new(settings, handle, data_dir, &store), store);
        task::block_on(&runtime, async {
            tokio::select! {
                () = stop.cancelled() => {}
                () = supervised::run("backup", || archivers.run()) => {}
            }
        });
    })?;
    Ok(())
}

impl Archiver {
    fn new(
        settings: BackupSettings,
        handle: MemberHandle,
        data_dir: Arc<DataDir>,
        store: &BackupStore,
    ) -> Archiver {
        Archiver {
            folder: store.folder(ClusterId(handle.header().cluster_id)),
            label: KeyspaceLabel::of(&handle),
            settings,
            handle,
            data_dir,
            branch: Cell::default(),
            branch_search: Mutex::default(),
            fulls: FullSchedule::default(),
            increments: IncrementSchedule::default(),
            increment_memory: Semaphore::new(INCREMENT_BYTES_MAX as usize).into(),
            age: BackupAge::default(),
            history: RefCell::default(),
            checked: Cell::default(),
            written_full: Cell::default(),
            unreadable: RefCell::default(),
        }
    }

    /// `None` if backups are not encrypted.
    fn master_keys(&self) -> Option<MasterKeys> {
        self.data_dir.master_keys()
    }

    /// The key that new backups are encrypted with.
    fn newest_key(&self) -> Option<MasterKeys> {
        self.master_keys().as_ref().map(MasterKeys::newest)
    }

    /// For the log; `None` for `default`.
    fn tenant_name(&self) -> Option<&str> {
        self.label.as_ref().map(|label| label.name.as_str())
    }

    fn keyspace_name(&self) -> &str {
        self.tenant_name().unwrap_or(DEFAULT_NAME)
    }

    fn is_deleted(&self) -> bool {
        self.handle.inspect(|published| published.is_deleted)
    }

    /// Every view that is taken afterwards contains this position.
    fn position(&self) -> Position {
        // A tenant publishes its entry before `default` publishes the view that has it.
        let in_view = self.handle.inspect_cluster(|cluster| cluster.applied);
        let applied = self.handle.inspect(|published| published.applied).min(in_view);
        Position { revision: self.handle.reader().revision(), applied }
    }

    /// The part of a view that belongs in the backups of this keyspace, as a hold.
    fn own_part(&self, view: Arc<dyn EngineView>) -> Result<Arc<dyn EngineView>> {
        let view = self.handle.keep_view(Owner::Backup, view);
        if self.label.is_none() {
            return Ok(without_tenants(view)?);
        }
        let version = self.handle.status().cluster_version;
        let view =
            with_cluster_version(single_keyspace(view)?, version.as_deref().map(str::as_bytes))?;
        Ok(match self.origin() {
            Some(origin) => origin.add_to(view)?,
            None => view,
        })
    }

    /// `None` below the format level that gives terms their ids.
    fn origin(&self) -> Option<Origin> {
        self.handle.inspect_cluster(Origin::of)
    }

    /// Whether a backup is from before the last recovery. It may have writes that are lost, so nothing continues it.
    fn is_of_earlier_epoch(&self, backup: &BackupName) -> bool {
        let keyspace = self.handle.keyspace();
        backup.revision
            < self
                .handle
                .inspect_cluster(|cluster| cluster.tables.recoveries.first_revision(keyspace))
    }

    /// Whether this member writes the backups.
    fn is_writer(&self) -> bool {
        let is_chosen = self.settings.writes_always || self.handle.leads();
        is_chosen && self.handle.has_sound_data()
    }

    fn other_history(&self) -> Error {
        anyhow!(
            "the backups of cluster {:016x} in {} are not those of this data: move them away, or use another --backup-store",
            self.folder.cluster().0,
            self.settings.store
        )
    }
}

/// The time of the system, in milliseconds since 1970.
fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
