//! One keyspace: its keys with their history, its leases, users and alarms.
//!
//! It does not own the engine. It collects the writes of an entry, and [`State`](crate::State) commits those of all keyspaces in
//! one batch.

mod load;
mod operations;

use std::ops::ControlFlow;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;

use crate::auth::TokenDeadlines;
use crate::digest::{DigestInputs, LastChanges};
use crate::engine::{EngineError, Forgotten, StoredChange, Write};
use crate::footprint::Footprint;
use crate::gaps::Gaps;
use crate::lease::Leases;
use crate::limits::{SWEEP_VERSIONS_PER_SLICE, counted_changes};
use crate::mutants::{self, Mutant};
use crate::mvcc::hash::HashWriter;
use crate::mvcc::index::KeyIndex;
use crate::mvcc::keys::Keys;
use crate::mvcc::record::{Record, RecordKind};
use crate::outcome::{Event, UnlistedKeys};
use crate::schema::{Table, meta};
use crate::tenant::Usage;
use crate::types::{ClusterTime, EntryId, KeyRange, KeyspaceId, Revision, Version};
use crate::unread::UnreadRanges;
use crate::view::{Published, Reader, Tables};

pub use load::read_format_level;
pub(crate) use load::{Opening, read_tables};

/// Unpublished puts for which a keyspace keeps its memory. A restore may have needed far more.
const APPENDED_KEPT: usize = 1024;

pub struct Keyspace {
    pub(crate) id: KeyspaceId,
    pub(crate) index: KeyIndex,
    pub(crate) hashes: HashWriter,
    pub(crate) reader: Reader,
    pub(crate) published: Arc<ArcSwap<Published>>,
    /// See [`Engine::keeps_values_resident`](crate::engine::Engine::keeps_values_resident).
    pub(crate) is_resident: bool,
    /// The changes of the entry being applied, committed with its index.
    pub(crate) writes: Vec<Write>,
    /// The puts since the last publish, in the order of their versions, if the engine does not keep values in memory:
    /// the published view lacks them.
    appended: Vec<Record>,
    /// Those in the outcome of the command being applied. Empty between commands.
    pub(crate) gaps: Gaps,
    pub(crate) unread_ranges: Option<UnreadRanges>,
    /// Revision of the newest change, published or not.
    pub(crate) revision: Revision,
    pub(crate) compacted: Option<Revision>,
    /// The index is compacted after the publish, because this revision may be of the same turn.
    pub(crate) compact_at_publish: Option<Revision>,
    swept: bool,
    /// The last entry that was applied to it, or is being applied, and its time.
    pub(crate) entry: EntryId,
    pub(crate) time: ClusterTime,
    pub(crate) leases: Leases,
    pub(crate) token_deadlines: TokenDeadlines,
    pub(crate) tables: Arc<Tables>,
    /// `None` for `default`, whose quota is that of the member.
    pub(crate) usage: Option<Usage>,
    pub(crate) last_changes: LastChanges,
    /// The events of the turn that is not published yet.
    pub(crate) events: Vec<Event>,
    /// The deletions of that turn that have no event.
    pub(crate) unlisted: Option<UnlistedKeys>,
    /// Since the state has last taken them.
    pub(crate) totals: Totals,
}

/// The work of a state since it was opened, for the metrics. It is no part of the data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Of the keys and values of all puts.
    pub put_bytes: u64,
    /// Versions that sweeps have removed.
    pub removed_versions: u64,
    /// Written versions and rows. A large one counts as several.
    pub written_changes: u64,
    /// The removed versions and the data of deleted tenants, counted in the same way.
    pub removed_changes: u64,
    /// Their size.
    pub removed_bytes: u64,
}

impl Totals {
    /// Moves the numbers of `other` into these.
    pub(crate) fn take(&mut self, other: &mut Totals) {
        let other = std::mem::take(other);
        self.put_bytes += other.put_bytes;
        self.removed_versions += other.removed_versions;
        self.written_changes += other.written_changes;
        self.removed_changes += other.removed_changes;
        self.removed_bytes += other.removed_bytes;
    }

    /// Counts a version or a row of this size.
    pub(crate) fn count_removed(&mut self, bytes: u64) {
        self.removed_changes += counted_changes(bytes);
        self.removed_bytes += bytes;
    }
}

/// How far sweeping has come. The order is that of urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SweepProgress {
    /// There is nothing left to remove.
    Done,
    /// A view that somebody holds keeps the rest.
    Blocked,
    /// Some has been removed; there is more.
    More,
}

impl Keyspace {
    /// Opens views; cheap to clone.
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Revision of the newest change, published or not.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The lowest revision that may be read; `None` before the first compaction.
    pub fn compacted(&self) -> Option<Revision> {
        self.compacted
    }

    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    pub fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }

    /// Whether everything superseded up to the compacted revision has been removed.
    pub fn is_swept(&self) -> bool {
        self.swept && self.compact_at_publish.is_none() && self.hashes.is_done()
    }

    /// See [`KeyIndex::keep_from`].
    pub fn keep_from(&self, revision: Option<Revision>) {
        self.index.keep_from(revision);
    }

    /// What readers get, except the index, and except what only the caller knows.
    pub(crate) fn to_publish(&self) -> Published {
        let (compacted, last_changes) = (self.compacted, self.last_changes);
        Published {
            engine: None,
            applied: self.entry.index,
            term: self.entry.term,
            time: self.time,
            size: Default::default(),
            leases: self.leases.len(),
            tenant_leases: 0,
            footprint: Footprint::of(self),
            tables: Arc::clone(&self.tables),
            definition: None,
            is_deleting: false,
            is_deleted: false,
            is_replaced: false,
            has_garbage: false,
            unloaded_keys: None,
            hashes: self.hashes.view(self.revision, compacted),
            digests: DigestInputs { compacted, leases: self.leases.digest(), last_changes },
        }
    }

    /// Lets readers see the newest revision. They load the index first and the engine's view after it, so that view must have been
    /// published before.
    pub(crate) fn publish_index(&mut self) {
        if self.events.is_empty() || !mutants::is(Mutant::PublishedLate) {
            self.index.publish(self.revision);
        }
        if let Some(revision) = self.compact_at_publish.take() {
            self.index.compact(revision);
            self.swept = false;
        }
    }

    /// The published view of the engine has all changes now.
    pub(crate) fn forget_appended(&mut self) {
        self.appended.clear();
        self.appended.shrink_to(APPENDED_KEPT);
    }

    /// Drops a bounded number of versions that nobody can read any more, and continues with the hashes of compactions. Returns
    /// the writes that remove the versions from the engine.
    pub(crate) fn sweep(&mut self) -> (SweepProgress, Vec<Write>) {
        self.hashes.step();
        let is_hashed = self.hashes.is_done();
        if self.swept {
            return (if is_hashed { SweepProgress::Done } else { SweepProgress::More }, Vec::new());
        }

        // A hash takes memory while it runs, and frees more at its end. The engine needs that for
        // the removals, so those of each compaction wait for its hash.
        let sweep = self.index.sweep_up_to(self.hashes.hashed_to(), SWEEP_VERSIONS_PER_SLICE);
        let progress = match (sweep.done, sweep.blocked && sweep.dropped.is_empty()) {
            _ if !is_hashed => SweepProgress::More,
            (true, _) => SweepProgress::Done,
            (false, true) => SweepProgress::Blocked,
            (false, false) => SweepProgress::More,
        };
        self.totals.removed_versions += sweep.dropped.len() as u64;
        sweep.dropped.iter().for_each(|it| self.totals.count_removed(it.wire_bytes));
        self.swept = sweep.done;
        (progress, sweep.dropped.into_iter().map(Write::Forget).collect())
    }

    /// Returns the same version with its value, even if it is not published yet.
    pub(crate) fn resolve(&self, record: Record) -> Result<Record, EngineError> {
        let record = self.resolve_unpublished(record);
        if record.kind() != RecordKind::Stored {
            return Ok(record);
        }
        let version = record.version();
        self.reader.engine_view().record(version)?.ok_or(EngineError::Missing { version })
    }

    /// The next `KeyValue` of the response, or a [gap](crate::gaps) if only the engine has its value.
    pub(crate) fn response_kv(&mut self, record: Record) -> Bytes {
        let record = self.resolve_unpublished(record);
        self.gaps.kv_or_gap(record)
    }

    /// Adds the value to a version that the published view lacks.
    fn resolve_unpublished(&self, record: Record) -> Record {
        match self.appended.binary_search_by_key(&record.version(), Record::version) {
            Ok(at) => self.appended[at].clone(),
            Err(_) => record,
        }
    }

    /// Adds a change to the index, the hashes and the usage.
    pub(crate) fn index_change(&mut self, change: StoredChange<'_>) {
        let superseded = self.index.add(change.record);
        self.hashes.add(change, superseded.map(|put| put.version));
        if let Some(usage) = &mut self.usage {
            usage.add(Forgotten::of(change.record), superseded);
        }
    }

    /// Adds a change to the history.
    pub(crate) fn append(&mut self, record: Record) {
        self.totals.written_changes += counted_changes(record.wire_bytes());
        if record.is_put() && !self.is_resident {
            self.appended.push(record.clone());
        }
        self.writes.push(Write::Append(record));
    }

    pub(crate) fn writer_keys(&self, last: Version) -> WriterKeys<'_> {
        WriterKeys { keyspace: self, last }
    }

    pub(crate) fn set_row(&mut self, table: Table, key: Bytes, value: Bytes) {
        self.last_changes.note_row(table, &key, self.entry.index);
        if table != Table::Meta {
            self.totals.written_changes += counted_changes(value.len() as u64);
        }
        self.writes.push(Write::Put(table, key, value));
    }

    pub(crate) fn delete_row(&mut self, table: Table, key: Bytes) {
        self.last_changes.note_row(table, &key, self.entry.index);
        self.writes.push(Write::Delete(table, key));
    }

    pub(crate) fn set_number(&mut self, key: &'static [u8], value: u64) {
        let value = Bytes::copy_from_slice(&value.to_be_bytes());
        self.set_row(Table::Meta, Bytes::from_static(key), value);
    }

    /// Makes revisions below `revision` unreadable. The caller has checked it.
    pub(crate) fn compact(&mut self, revision: Revision) {
        self.hashes.compact(revision, self.compacted);
        self.compacted = Some(revision);
        if let Some(usage) = &mut self.usage {
            usage.compact(revision);
        }
        self.compact_at_publish = Some(revision);
        self.set_number(meta::COMPACTED, revision.0.cast_unsigned());
        self.set_number(meta::REVISION, self.revision.0.cast_unsigned());
    }
}

/// The keys as a read in the middle of a transaction sees them.
pub(crate) struct WriterKeys<'a> {
    keyspace: &'a Keyspace,
    /// The last change that it sees; [`Version::MAX`] for everything written so far.
    last: Version,
}

impl Keys for WriterKeys<'_> {
    fn store_revision(&self) -> Revision {
        self.keyspace.revision
    }

    fn get(&self, key: &[u8]) -> Option<Record> {
        if self.last == Version::MAX {
            return self.keyspace.index.newest(key);
        }
        self.keyspace.index.get_at(key, self.last)
    }

    fn count(&self, range: &KeyRange) -> u64 {
        if self.last == Version::MAX {
            return self.keyspace.index.count(range);
        }
        let mut count = 0;
        self.scan(range, &mut |_| {
            count += 1;
            ControlFlow::Continue(())
        });
        count
    }

    fn scan(&self, range: &KeyRange, visit: &mut dyn FnMut(Record) -> ControlFlow<()>) {
        self.keyspace.index.scan_at(range, self.last, visit);
    }

    fn resolve(&self, record: Record) -> Result<Record, EngineError> {
        self.keyspace.resolve(record)
    }
}
