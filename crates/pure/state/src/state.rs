//! The state of one member: everything is applied and read through it.
//!
//! ```text
//!  committed entry ─▶ apply ─▶ index, tables in memory ─┐      for `default`, and for each
//!                        └───▶ one engine batch ────────┤      tenant that the entry names
//!                                                       ▼
//!                                     publish: readers see the turn
//! ```
//!
//! Until [`State::publish`] readers see the turn before; answers and events are sent after it.
//!
//! A *tenant* is a [`Keyspace`] other than `default`. Methods that name no keyspace are about `default`.

use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;

use crate::alarms::Quota;
use crate::command::CommandError;
use crate::engine::{Engine, EngineBatch, EngineError};
use crate::keyspace::{Keyspace, Opening};
pub use crate::keyspace::{SweepProgress, Totals, read_format_level};
use crate::lease::Leases;
use crate::limits::Bounds;
use crate::mutants::{self, Mutant};
use crate::mvcc::index::UnusedTrees;
use crate::outcome::{Event, UnlistedKeys};
use crate::schema::{Table, meta};
use crate::tenant::{Tenant, TenantChanges};
use crate::tenants::Tenants;
use crate::types::{ClusterTime, EntryId, KeyspaceId, LogIndex, Revision, Term};
use crate::view::{Published, Reader, Tables};

pub struct State {
    pub(crate) engine: Box<dyn Engine>,
    /// Its last entry and time are those of the state.
    pub(crate) default: Keyspace,
    pub(crate) tenants: Tenants,
    pub(crate) quota: Quota,
    pub(crate) bounds: Bounds,
    /// The deletions of the entry being applied.
    pub(crate) entry_deletions: u64,
    totals: Totals,
}

/// What a turn has changed.
#[derive(Default)]
pub struct Changes {
    /// The events of `default`, in order.
    pub events: Vec<Event>,
    pub unlisted: Option<UnlistedKeys>,
    pub tenants: Vec<TenantChanges>,
    /// Deleted tenants. To drop one takes time in proportion to its keys.
    pub deleted: Vec<Tenant>,
}

/// The member must stop.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("use the storage engine")]
    Engine(#[from] EngineError),
    /// The log contains something that this program cannot read.
    #[error("decode {index}")]
    Batch { index: LogIndex, source: CommandError },
}

impl State {
    /// Loads the state from `engine`. If that keeps values in memory, its records become part of the new
    /// index: views of an older state on the same engine are invalid from now on.
    ///
    /// # Errors
    /// The engine failed or holds rows that are not what they should be.
    pub fn open(engine: Box<dyn Engine>, quota: Quota) -> Result<State, EngineError> {
        let view = engine.view();
        let published = Published { engine: Some(Arc::clone(&view)), ..Published::default() };
        // First, because a newer program may have written the other rows differently.
        read_format_level(&*view)?;
        let opening = Opening {
            entry: view.meta(meta::APPLIED, meta::decode_applied)?.unwrap_or_default(),
            time: ClusterTime(view.meta(meta::CLUSTER_TIME, meta::decode_number)?.unwrap_or(0)),
            is_resident: engine.keeps_values_resident(),
            cluster: Arc::new(ArcSwap::from_pointee(published)),
        };
        let mut default = Keyspace::open(KeyspaceId::DEFAULT, &*view, &opening)?;
        let newest = default.load_history(&*view, Revision(0)..Revision::MAX)?;
        default.revision = default.revision.max(newest);
        default.attach_keys();
        let tenants = Tenants::open(&*view, &default.tables.catalog, &opening)?;
        let mut state = State {
            engine,
            default,
            tenants,
            quota,
            bounds: Bounds::default(),
            entry_deletions: 0,
            totals: Totals::default(),
        };
        state.publish();
        Ok(state)
    }

    /// Compares the size of the data with another quota from now on.
    pub fn set_quota(&mut self, quota: Quota) {
        self.quota = quota;
    }

    pub fn bounds(&self) -> Bounds {
        self.bounds
    }

    pub fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    /// Sets [`Bounds::ring_bytes`].
    pub fn limit_rings(&mut self, bytes: u64) {
        self.bounds.ring_bytes = bytes;
    }

    /// Replaces everything by the state in `engine`. Readers see it with the next view that they open; open views stay as they
    /// are.
    ///
    /// # Errors
    /// As for [`State::open`]; nothing has changed then.
    ///
    /// # Panics
    /// Without [`State::unload`] before: both states would be in memory.
    pub fn replace(&mut self, engine: Box<dyn Engine>) -> Result<(), EngineError> {
        assert!(self.is_unloaded(), "the state at {} is still loaded", self.applied());
        let mut new = State::open(engine, self.quota)?;
        if mutants::is(Mutant::TablesNotReplaced) {
            new.default.tables = Arc::clone(&self.default.tables);
        }
        if mutants::is(Mutant::AppliedIndexNotReplaced) {
            new.default.entry.index = self.applied();
        }
        new.tenants.take_readers(std::mem::take(&mut self.tenants), &new.default);
        self.default.reader.follow(&new.default.reader);
        new.default.reader = self.default.reader.clone();
        *self = State { bounds: self.bounds, totals: self.totals, ..new };
        Ok(())
    }

    /// Continues with an engine that has opened the same files again, without rebuilding the index.
    ///
    /// # Panics
    /// The engine has another state, or either one keeps values in memory.
    pub fn reopen(&mut self, engine: Box<dyn Engine>) {
        assert_eq!(engine.durable_index(), self.applied(), "the engine has the same state");
        assert!(!engine.keeps_values_resident() && !self.engine.keeps_values_resident());

        self.engine = engine;
        self.publish();
    }

    /// Opens views; cheap to clone. It also leads to the readers of the tenants.
    pub fn reader(&self) -> &Reader {
        &self.default.reader
    }

    /// A keyspace that serves clients.
    pub fn keyspace(&self, id: KeyspaceId) -> Option<&Keyspace> {
        if id.is_default() { Some(&self.default) } else { self.tenant(id).map(Tenant::keyspace) }
    }

    /// A tenant that serves clients.
    pub fn tenant(&self, id: KeyspaceId) -> Option<&Tenant> {
        self.tenants.serving(id)
    }

    /// The last entry that has been applied.
    pub fn applied(&self) -> LogIndex {
        self.default.entry.index
    }

    /// The term of the last entry that has been applied.
    pub fn applied_term(&self) -> Term {
        self.default.entry.term
    }

    /// Cluster time of the last batch.
    pub fn time(&self) -> ClusterTime {
        self.default.time
    }

    /// Revision of the newest change, published or not.
    pub fn revision(&self) -> Revision {
        self.default.revision
    }

    pub fn leases(&self) -> &Leases {
        &self.default.leases
    }

    /// The number of leases in all keyspaces.
    pub fn lease_count(&self) -> usize {
        self.default.leases.len() + self.tenants.lease_count()
    }

    /// When the first lease or token of any keyspace ends, as far as the log says.
    pub fn first_deadline(&self) -> Option<ClusterTime> {
        let of_keyspace = |keyspace: &Keyspace| {
            let of_lease = keyspace.leases.by_deadline().next().map(|(deadline, _)| deadline);
            // An idle tenant keeps the tokens that have ended.
            of_lease.into_iter().chain(keyspace.token_deadlines.first_after(self.time())).min()
        };
        self.tenants.keyspaces().chain([&self.default]).filter_map(of_keyspace).min()
    }

    /// Members, alarms, users, keyspaces and cluster version.
    pub fn tables(&self) -> &Arc<Tables> {
        &self.default.tables
    }

    /// See [`Engine::durable_index`].
    pub fn durable_index(&self) -> LogIndex {
        self.engine.durable_index()
    }

    /// Ends a turn: readers see everything applied so far. Returns the changes of the turn for
    /// the watchers, which must not get a change before readers can see it.
    pub fn publish(&mut self) -> Changes {
        self.show();
        let (tenants, deleted) = self.tenants.take_changes();
        let events = std::mem::take(&mut self.default.events);
        Changes { events, unlisted: self.default.unlisted.take(), tenants, deleted }
    }

    /// Lets readers see everything applied so far.
    fn show(&mut self) {
        self.tenants.publish_tables(&self.default);
        let published = Published {
            engine: Some(self.engine.view()),
            size: self.engine.size(),
            has_garbage: self.has_garbage(),
            tenant_leases: self.tenants.lease_count(),
            ..self.default.to_publish()
        };
        self.default.published.store(Arc::new(published));
        self.default.forget_appended();
        self.default.index.limit_ring(self.bounds.ring_bytes);
        self.default.publish_index();
        self.tenants.publish_indexes(self.bounds.ring_bytes);
    }

    /// Removes a bounded number of versions that nobody can read any more, of `default` and of one tenant, and continues with
    /// the hashes of compactions and the removal of deleted tenants.
    ///
    /// # Errors
    /// The engine failed.
    pub fn sweep(&mut self) -> Result<SweepProgress, EngineError> {
        let (progress, mut writes) = self.default.sweep();
        self.totals.take(&mut self.default.totals);
        let of_tenants = self.tenants.sweep(&*self.engine, &mut writes, &mut self.totals)?;
        if !writes.is_empty() {
            self.engine.commit(EngineBatch { writes })?;
        }
        Ok(progress.max(of_tenants))
    }

    /// Takes what the indexes of all keyspaces have not freed yet, for a thread that may take long.
    pub fn take_unused_trees(&mut self) -> Vec<UnusedTrees> {
        let mut unused = self.tenants.take_unused_trees();
        unused.extend(self.default.index.take_unused_trees());
        unused
    }

    /// Of all keyspaces.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Whether the size of the engine has changed since the last publish: its files may shrink without a
    /// commit.
    pub fn is_resized(&self) -> bool {
        self.default.published.load().size != self.engine.size()
    }

    /// Whether [`State::sweep`] has nothing to do in any keyspace.
    pub fn is_swept(&self) -> bool {
        self.default.is_swept() && self.tenants.is_swept()
    }

    /// Whether the data may still shrink without a command.
    pub fn has_garbage(&self) -> bool {
        self.default.compacted.is_some() && !self.default.is_swept() || !self.tenants.is_swept()
    }

    /// Commits everything that the entry being applied has changed. Its index is in the same batch as the data, so
    /// that no entry is applied twice after a crash.
    pub(crate) fn commit_entry(&mut self) -> Result<(), EngineError> {
        self.entry_deletions = 0;
        let default = &mut self.default;
        self.totals.take(&mut default.totals);
        self.tenants.take_writes(&mut default.writes);
        if mutants::is(Mutant::AppliedIndexApart) {
            self.engine.commit(EngineBatch { writes: std::mem::take(&mut default.writes) })?;
        }
        let EntryId { index, term } = default.entry;
        let value = Bytes::copy_from_slice(&meta::encode_applied(index, term));
        default.set_row(Table::Meta, Bytes::from_static(meta::APPLIED), value);
        self.engine.commit(EngineBatch { writes: std::mem::take(&mut default.writes) })?;
        if self.tenants.committed(&*self.engine, &mut self.totals) {
            // Once its first step has changed the index, the revisions before it could not be published.
            self.show();
        }
        Ok(())
    }
}
