//! The state at one revision, for readers. A view holds no lock and blocks nobody.
//!
//! Views are opened through a [`Reader`], of which every thread can have a clone. [`Reader::latest`]
//! combines the view of the index with a view of the engine that is at least as new, so that the history
//! contains every version in the index.
//!
//! Each keyspace has its own reader, and all use the engine's view that `default` has published last. If an idle tenant had a
//! view of its own, it would keep everything that the others have removed since.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
pub use budget::ReadBudget;

use crate::alarms::Alarms;
use crate::auth::Auth;
use crate::catalog::{Catalog, Definition};
use crate::digest::DigestInputs;
use crate::engine::{EngineError, EngineSize, EngineView};
use crate::footprint::Footprint;
use crate::format_level::FormatLevel;
use crate::members::Members;
use crate::mvcc::hash::HashView;
use crate::mvcc::index::{HistoryHold, IndexReader, IndexView, KeyIndex, ViewError};
use crate::mvcc::pages::PageCounts;
use crate::mvcc::record::Record;
use crate::recovery::Recoveries;
use crate::repair::Repairs;
use crate::terms::TermHistory;
use crate::types::{ClusterTime, KeyRange, KeyspaceId, LogIndex, Revision, Term};

mod budget;

/// Opens views. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    /// Replaced when the member gets its state from another one.
    source: Arc<ArcSwap<Source>>,
    budget: Option<Arc<ReadBudget>>,
}

/// Reaches a [`Reader`] and its clones without keeping their data.
pub struct WeakReader(Weak<ArcSwap<Source>>);

/// One keyspace, as readers see it.
struct Source {
    id: KeyspaceId,
    index: IndexReader,
    pages: Arc<PageCounts>,
    published: Arc<ArcSwap<Published>>,
    /// What `default` has published.
    cluster: Arc<ArcSwap<Published>>,
    /// Empty unless this is `default`.
    tenants: ArcSwap<BTreeMap<KeyspaceId, Reader>>,
    keeps_values_resident: bool,
}

/// The published state of a keyspace, except the index.
#[derive(Clone, Default)]
pub struct Published {
    /// `None` for a tenant, until it is deleted.
    pub(crate) engine: Option<Arc<dyn EngineView>>,
    /// The last entry applied. A tenant has that of its last command.
    pub applied: LogIndex,
    /// Its term.
    pub term: Term,
    /// Its cluster time.
    pub time: ClusterTime,
    /// What the quota is compared with: for `default` the data of all keyspaces.
    pub size: EngineSize,
    /// The number of leases.
    pub leases: usize,
    /// The number of leases of all tenants; 0 for a tenant.
    pub tenant_leases: usize,
    /// Without other keyspaces.
    pub footprint: Footprint,
    /// Members, alarms, users and cluster version.
    pub tables: Arc<Tables>,
    /// `None` for `default`.
    pub definition: Option<Arc<Definition>>,
    /// A [`Deletion`](crate::tenant::Deletion) is under way.
    pub is_deleting: bool,
    /// The keyspace no longer exists. Readers see its last state, until [`WeakReader::release`].
    pub is_deleted: bool,
    /// It is deleted, and another keyspace has its name.
    pub is_replaced: bool,
    /// The sweep has work left in some keyspace; `false` for a tenant.
    pub has_garbage: bool,
    /// `Some` while the data is [unloaded](crate::State::unload): the number of keys before that.
    pub(crate) unloaded_keys: Option<u64>,
    pub(crate) hashes: HashView,
    pub(crate) digests: DigestInputs,
}

impl Source {
    fn is_unloaded(&self) -> bool {
        self.published.load().unloaded_keys.is_some()
    }

    fn loaded_index(&self) -> Result<&IndexReader, ViewError> {
        if self.is_unloaded() { Err(ViewError::Unloaded) } else { Ok(&self.index) }
    }

    fn engine_view(&self) -> Arc<dyn EngineView> {
        let cluster = self.cluster.load();
        let engine = cluster.engine.as_ref().expect("`default` publishes a view");
        if self.id.is_default() {
            return Arc::clone(engine);
        }
        // In this order: a deleted keyspace gets a view of its own before its data is removed.
        self.published.load().engine.clone().unwrap_or_else(|| engine.keyspace(self.id))
    }
}

/// The small tables. Replaced as a whole when one changes, which is rare. A tenant has only alarms and users.
#[derive(Clone, Debug, Default)]
pub struct Tables {
    /// The active alarms.
    pub alarms: Alarms,
    /// The members as applied.
    pub members: Members,
    /// `major.minor.patch`, once decided.
    pub cluster_version: Option<String>,
    /// The version to which the cluster is downgraded, if it is.
    pub downgrade_target: Option<String>,
    /// The active format level.
    pub format_level: FormatLevel,
    /// Users, roles and tokens.
    pub auth: Auth,
    pub catalog: Arc<Catalog>,
    /// The region in which the leader should be; empty if there is none.
    pub preferred_region: String,
    pub recoveries: Arc<Recoveries>,
    pub terms: Arc<TermHistory>,
    pub repairs: Arc<Repairs>,
}

/// The state at one revision.
#[derive(Clone)]
pub struct ReadView {
    index: IndexView,
    pages: Arc<PageCounts>,
    engine: Arc<dyn EngineView>,
    store_revision: Revision,
    keeps_values_resident: bool,
    budget: Option<Arc<ReadBudget>>,
    /// The keys of the only range that this view is asked for, if the applier has counted them.
    pub(crate) known_count: Option<u64>,
}

impl Reader {
    pub(crate) fn new(
        id: KeyspaceId,
        index: IndexReader,
        published: Arc<ArcSwap<Published>>,
        cluster: Arc<ArcSwap<Published>>,
        keeps_values_resident: bool,
    ) -> Reader {
        let (pages, tenants) = Default::default();
        let source =
            Source { id, index, pages, published, cluster, tenants, keeps_values_resident };
        Reader { source: Arc::new(ArcSwap::from_pointee(source)), budget: None }
    }

    /// The reader of a keyspace, if this one reads `default` or that keyspace. Keyspaces that are being restored have one, too.
    pub fn keyspace(&self, id: KeyspaceId) -> Option<Reader> {
        let source = self.source.load();
        if id == source.id { Some(self.clone()) } else { source.tenants.load().get(&id).cloned() }
    }

    /// The readers of all other keyspaces, if this one reads `default`.
    pub fn tenants(&self) -> Arc<BTreeMap<KeyspaceId, Reader>> {
        self.source.load().tenants.load_full()
    }

    pub(crate) fn set_tenants(&self, tenants: BTreeMap<KeyspaceId, Reader>) {
        self.source.load().tenants.store(Arc::new(tenants));
    }

    /// Lets this reader and all its clones read what `other` reads. Open views stay as they are.
    pub(crate) fn follow(&self, other: &Reader) {
        self.source.store(other.source.load_full());
    }

    /// The same, with views that stop when `budget` is used up.
    pub fn within(&self, budget: Arc<ReadBudget>) -> Reader {
        Reader { budget: Some(budget), ..self.clone() }
    }

    pub fn downgrade(&self) -> WeakReader {
        WeakReader(Arc::downgrade(&self.source))
    }

    /// Whether every present value is in memory.
    pub fn keeps_values_resident(&self) -> bool {
        self.source.load().keeps_values_resident
    }

    /// Whether reads fail because the data is [unloaded](crate::State::unload). That stays so if the snapshot lacks the keyspace.
    pub fn is_unloaded(&self) -> bool {
        self.source.load().is_unloaded()
    }

    /// The number of keys, as last published.
    pub fn key_count(&self) -> u64 {
        let source = self.source.load();
        let unloaded_keys = source.published.load().unloaded_keys;
        unloaded_keys.unwrap_or_else(|| source.index.latest().count(&KeyRange::all()))
    }

    /// The newest state.
    ///
    /// # Errors
    /// The data is unloaded.
    pub fn latest_loaded(&self) -> Result<ReadView, ViewError> {
        let source = self.source.load();
        let index = source.loaded_index()?.latest();
        let store_revision = index.revision();
        Ok(self.view(&source, index, store_revision))
    }

    /// [`IndexReader::get_latest`], if the index is loaded and has the values.
    pub(crate) fn get_resident(&self, key: &[u8]) -> Option<(Revision, Option<Record>)> {
        let source = self.source.load();
        let is_whole = source.keeps_values_resident && !source.is_unloaded();
        is_whole.then(|| source.index.get_latest(key))
    }

    /// The newest state, for the owner of the state, who knows that it is loaded. Others use [`Reader::view_for`].
    pub fn latest(&self) -> ReadView {
        let source = self.source.load();
        // The index first: the engine's view is published before the index, hence never older.
        let index = source.index.latest();
        let store_revision = index.revision();
        self.view(&source, index, store_revision)
    }

    /// The state at `revision`.
    ///
    /// # Errors
    /// The revision is compacted or not there yet.
    pub fn at(&self, revision: Revision) -> Result<ReadView, ViewError> {
        let source = self.source.load();
        let index = source.loaded_index()?.at(revision)?;
        Ok(self.view(&source, index, source.index.revision()))
    }

    /// See [`IndexReader::kept_at`].
    ///
    /// # Errors
    /// The revision may be swept, or is not there yet.
    pub fn kept_at(&self, revision: Revision) -> Result<ReadView, ViewError> {
        let source = self.source.load();
        let index = source.loaded_index()?.kept_at(revision)?;
        Ok(self.view(&source, index, source.index.revision()))
    }

    fn view(&self, source: &Source, index: IndexView, store_revision: Revision) -> ReadView {
        ReadView {
            index,
            pages: Arc::clone(&source.pages),
            engine: source.engine_view(),
            store_revision,
            keeps_values_resident: source.keeps_values_resident,
            budget: self.budget.clone(),
            known_count: None,
        }
    }

    /// The history and tables as of the last publish.
    pub fn engine_view(&self) -> Arc<dyn EngineView> {
        self.source.load().engine_view()
    }

    /// See [`IndexReader::hold_after`].
    pub fn hold_after(&self, revision: Revision) -> Option<HistoryHold> {
        self.source.load().index.hold_after(revision)
    }

    /// The history and tables as of the last publish, with every change that `hold` keeps. `None` if the member has got
    /// its state from another one since.
    pub fn held_view(&self, hold: &HistoryHold) -> Option<Arc<dyn EngineView>> {
        let source = self.source.load();
        source.index.owns(hold).then(|| source.engine_view())
    }

    /// See [`IndexReader::held_at`].
    pub(crate) fn held_at(&self, hold: &HistoryHold, revision: Revision) -> Option<ReadView> {
        let source = self.source.load();
        let index = source.loaded_index().ok()?.held_at(hold, revision)?;
        Some(self.view(&source, index, revision))
    }

    /// The published state, except the keys.
    pub fn published(&self) -> Arc<Published> {
        self.source.load().published.load_full()
    }

    /// Looks at the published state without counting a reference, which all threads would change.
    pub fn inspect<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        look(&self.source.load().published.load())
    }

    /// The same for what `default` has published, which includes the tables of the cluster.
    pub fn inspect_cluster<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        look(&self.source.load().cluster.load())
    }

    /// The index alone.
    pub fn index(&self) -> IndexReader {
        self.source.load().index.clone()
    }

    /// The newest revision that readers may see.
    pub fn revision(&self) -> Revision {
        self.source.load().index.revision()
    }

    /// The lowest revision that may be read; `None` before the first compaction.
    pub fn compacted(&self) -> Option<Revision> {
        self.source.load().index.compacted()
    }

    /// See [`IndexReader::oldest_kept`].
    pub fn oldest_kept(&self) -> Option<Revision> {
        self.source.load().index.oldest_kept()
    }

    /// See [`IndexReader::kept_from`].
    pub fn kept_from(&self) -> Option<Revision> {
        self.source.load().index.kept_from()
    }
}

impl WeakReader {
    pub fn is_used(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Takes the last state of a deleted tenant from its readers. They get no keys and `engine` instead.
    pub fn release(&self, engine: Arc<dyn EngineView>) {
        let Some(source) = self.0.upgrade() else { return };
        let (old, engine) = (source.load_full(), Some(engine));
        let [published, cluster] = [&old.published, &old.cluster].map(|last| {
            let (last, engine) = (Published::clone(&last.load()), engine.clone());
            Arc::new(ArcSwap::from_pointee(Published {
                engine,
                hashes: HashView::default(),
                ..last
            }))
        });
        let index = KeyIndex::small(old.index.revision(), old.index.compacted()).reader();
        let empty = Reader::new(old.id, index, published, cluster, old.keeps_values_resident);
        source.store(empty.source.load_full());
    }
}

impl ReadView {
    /// See [`IndexView::through`].
    pub(crate) fn through(self, sub: u32, known_count: Option<u64>) -> ReadView {
        ReadView { index: self.index.through(sub), known_count, ..self }
    }

    /// The revision of the view.
    pub fn revision(&self) -> Revision {
        self.index.revision()
    }

    /// The revision of the store when the view was opened, for response headers.
    pub fn store_revision(&self) -> Revision {
        self.store_revision
    }

    /// Keys at this revision.
    pub fn index(&self) -> &IndexView {
        &self.index
    }

    pub(crate) fn pages(&self) -> &PageCounts {
        &self.pages
    }

    pub(crate) fn budget(&self) -> Option<&ReadBudget> {
        self.budget.as_deref()
    }

    /// Fails if the budget was used up: what was read from this view is not whole.
    pub(crate) fn check_budget(&self) -> Result<(), EngineError> {
        self.budget().map_or(Ok(()), ReadBudget::check)
    }

    /// Whether every record of the index has its value in memory.
    pub(crate) fn keeps_values_resident(&self) -> bool {
        self.keeps_values_resident
    }

    /// The history, at least up to this revision.
    pub fn engine(&self) -> &Arc<dyn EngineView> {
        &self.engine
    }
}
