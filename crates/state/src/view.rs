//! The state at one revision, for readers. Reading takes no lock and blocks nobody.
//!
//! Views are opened through a [`Reader`], of which every thread can have a clone. [`Reader::latest`]
//! combines the view of the index with a view of the engine that is at least as new, so that the history
//! contains every version in the index.

use std::sync::Arc;

use arc_swap::ArcSwap;
pub use budget::ReadBudget;

use crate::alarms::Alarms;
use crate::auth::Auth;
use crate::digest::DigestInputs;
use crate::engine::{EngineError, EngineSize, EngineView};
use crate::format_level::FormatLevel;
use crate::members::Members;
use crate::mvcc::hash::HashView;
use crate::mvcc::index::{HistoryHold, IndexReader, IndexView, ViewError};
use crate::mvcc::pages::PageCounts;
use crate::types::{ClusterTime, LogIndex, Revision, Term};

mod budget;

/// Opens views. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    /// Replaced when the member gets its state from another one.
    source: Arc<ArcSwap<Source>>,
    budget: Option<Arc<ReadBudget>>,
}

/// One state machine, as readers see it.
struct Source {
    index: IndexReader,
    pages: Arc<PageCounts>,
    published: Arc<ArcSwap<Published>>,
    keeps_values_resident: bool,
}

/// The published state, except the index.
pub struct Published {
    engine: Arc<dyn EngineView>,
    /// The last entry applied.
    pub applied: LogIndex,
    /// Its term, for response headers.
    pub term: Term,
    /// Its cluster time.
    pub time: ClusterTime,
    /// The size of the data.
    pub size: EngineSize,
    /// The number of leases.
    pub leases: usize,
    /// Members, alarms, users and cluster version.
    pub tables: Arc<Tables>,
    pub(crate) hashes: HashView,
    pub(crate) digests: DigestInputs,
}

impl Published {
    pub(crate) fn new(engine: Arc<dyn EngineView>, tables: Arc<Tables>) -> Published {
        Published {
            engine,
            applied: LogIndex::default(),
            term: Term::default(),
            time: ClusterTime::default(),
            size: EngineSize::default(),
            leases: 0,
            tables,
            hashes: HashView::default(),
            digests: DigestInputs::default(),
        }
    }
}

/// The small tables. Replaced as a whole when one changes, which is rare.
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
}

impl Reader {
    pub(crate) fn new(
        index: IndexReader,
        published: Arc<ArcSwap<Published>>,
        keeps_values_resident: bool,
    ) -> Reader {
        let source = Source { index, pages: Arc::default(), published, keeps_values_resident };
        Reader { source: Arc::new(ArcSwap::from_pointee(source)), budget: None }
    }

    /// Lets this reader and all its clones read what `other` reads. Open views stay as they are.
    pub(crate) fn follow(&self, other: &Reader) {
        self.source.store(other.source.load_full());
    }

    /// The same, with views that stop when `budget` is used up.
    pub fn within(&self, budget: Arc<ReadBudget>) -> Reader {
        Reader { budget: Some(budget), ..self.clone() }
    }

    /// Whether every present value is in memory.
    pub fn keeps_values_resident(&self) -> bool {
        self.source.load().keeps_values_resident
    }

    /// The newest state.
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
        let index = source.index.at(revision)?;
        Ok(self.view(&source, index, source.index.revision()))
    }

    fn view(&self, source: &Source, index: IndexView, store_revision: Revision) -> ReadView {
        ReadView {
            index,
            pages: Arc::clone(&source.pages),
            engine: Arc::clone(&source.published.load().engine),
            store_revision,
            keeps_values_resident: source.keeps_values_resident,
            budget: self.budget.clone(),
        }
    }

    /// The history and tables as of the last publish.
    pub fn engine_view(&self) -> Arc<dyn EngineView> {
        Arc::clone(&self.source.load().published.load().engine)
    }

    /// See [`IndexReader::hold_after`].
    pub fn hold_after(&self, revision: Revision) -> Option<HistoryHold> {
        self.source.load().index.hold_after(revision)
    }

    /// The history and tables as of the last publish, with every change that `hold` keeps. `None` if the member has got
    /// its state from another one since.
    pub fn held_view(&self, hold: &HistoryHold) -> Option<Arc<dyn EngineView>> {
        let source = self.source.load();
        source.index.owns(hold).then(|| Arc::clone(&source.published.load().engine))
    }

    /// The published state, except the keys.
    pub fn published(&self) -> Arc<Published> {
        self.source.load().published.load_full()
    }

    /// Looks at the published state without counting a reference, which all threads would change.
    pub fn inspect<T>(&self, look: impl FnOnce(&Published) -> T) -> T {
        look(&self.source.load().published.load())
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
}

impl ReadView {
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
