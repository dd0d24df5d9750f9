//! An immutable view of the engine: a snapshot of RocksDB that exists as long as a reader uses it.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rocksdb::{DB, ErrorKind, ReadOptions, ReadTier, Snapshot};
use state::engine::{ContentSize, EngineError, EngineView, StoredChange};
use state::mvcc::history_key::{ChangeId, HistoryKey};
use state::mvcc::record::{Record, Summary};
use state::schema::Table;
use state::{KeyspaceId, Version};

use self::lists::Missing;
use super::Shared;
use super::contents::{Content, Contents};
use super::layout::{HISTORY, Scope, TABLES, row_key};
use super::rows::TableRow;

mod changes;
mod lists;

/// A read of more records is a list, which must not evict what gets need.
const CACHED_RECORDS_MAX: usize = 15;
/// The same for the bytes of several records.
const CACHED_BYTES_MAX: usize = 64 << 10;

type VisitEntry<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, EngineError> + 'a;
type VisitChange<'a> = dyn FnMut(ChangeId, &[u8]) -> Result<ControlFlow<()>, EngineError> + 'a;

pub(super) struct RocksView {
    /// Shared by the views of all keyspaces.
    snapshot: Arc<OwnedSnapshot>,
    scope: Scope,
    newest: Version,
    content: ContentSize,
    /// Empty unless this is the view of `default`.
    contents: Contents,
    /// `Shared::forgotten` when the view was taken.
    forgotten: u64,
}

/// A snapshot that keeps its database open.
struct OwnedSnapshot {
    /// Before `shared`, because fields are dropped in order, and the snapshot must be dropped
    /// before the database.
    snapshot: Snapshot<'static>,
    shared: Arc<Shared>,
}

impl OwnedSnapshot {
    #[expect(
        unsafe_code,
        reason = "a snapshot of the crate borrows the database, and a view outlives every borrow"
    )]
    fn new(shared: Arc<Shared>) -> OwnedSnapshot {
        let db: *const DB = Arc::as_ptr(&shared.db);
        // SAFETY: the database lives at least as long as `shared`. This struct owns `shared`,
        // drops it after the snapshot and never replaces it. Nobody can move the database out of
        // `Shared`, because there is no `&mut` to a value in an `Arc`. The reference of lifetime
        // `'static` leaves this struct only as a borrow of `&self`.
        let db: &'static DB = unsafe { &*db };
        OwnedSnapshot { snapshot: db.snapshot(), shared }
    }
}

impl RocksView {
    pub(super) fn new(shared: Arc<Shared>, contents: Contents) -> RocksView {
        let forgotten = shared.forgotten.load(Ordering::Acquire);
        let (snapshot, scope) = (Arc::new(OwnedSnapshot::new(shared)), Scope::default());
        let Content { size: content, newest } = contents.get(scope.0);
        RocksView { snapshot, scope, newest, content, contents, forgotten }
    }

    fn shared(&self) -> &Shared {
        &self.snapshot.shared
    }

    fn read_options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.snapshot.snapshot);
        options
    }

    /// Visits the entries of `family` from `from` up to `until`, which is excluded. The bounds are without the scope, the visited keys with it.
    fn scan_family(
        &self,
        family: &'static str,
        from: &[u8],
        until: &[u8],
        visit: &mut VisitEntry<'_>,
    ) -> Result<(), EngineError> {
        let mut options = self.read_options();
        options.set_iterate_upper_bound(self.scope.key(until));
        // A long scan must not evict the blocks that point reads need.
        options.fill_cache(false);
        // Files that only this scan still needed are removed by a thread of RocksDB, not by the
        // reader.
        options.set_background_purge_on_iterator_cleanup(true);
        let shared = self.shared();
        let mut iterator = shared.db.raw_iterator_cf_opt(shared.family(family), options);
        iterator.seek(self.scope.key(from));
        while let Some((key, value)) = iterator.item() {
            if visit(key, value)?.is_break() {
                return Ok(());
            }
            iterator.next();
        }
        // An iterator that is no longer valid has reached the end, or has failed.
        iterator.status().map_err(|error| shared.read_error("scan", error))
    }

    fn scan_versions(
        &self,
        family: &'static str,
        versions: Range<Version>,
        visit: &mut VisitChange<'_>,
    ) -> Result<(), EngineError> {
        // Files that are only read may have the steps of an incomplete entry.
        let versions = versions.start..versions.end.min(self.newest.next());
        if versions.is_empty() {
            return Ok(());
        }
        let from = HistoryKey::new(versions.start, false);
        let until = HistoryKey::new(versions.end, false);
        let rows = &self.shared().rows;
        self.scan_family(family, &from, &until, &mut |key, stored| {
            let id = HistoryKey::parse(Scope::split(key).1).ok_or_else(|| invalid_key(key))?;
            visit(id, &rows.open(family, key, stored)?)
        })
    }
}

impl EngineView for RocksView {
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError> {
        if version > self.newest {
            return Ok(None);
        }
        let shared = self.shared();
        if let Some(record) = shared.values.get(self.scope.0, version) {
            return Ok(Some(record));
        }
        let found = self.look_up(version, &self.read_options())?;
        self.cache(found.iter());
        Ok(found)
    }

    fn record_in_memory(&self, version: Version) -> Result<Option<Record>, EngineError> {
        if version > self.newest {
            return Ok(None);
        }
        if let Some(record) = self.shared().values.get(self.scope.0, version) {
            return Ok(Some(record));
        }
        let mut options = self.read_options();
        options.set_read_tier(ReadTier::BlockCache);
        self.look_up(version, &options).or_else(|error| match error {
            EngineError::Interrupted => Ok(None),
            error => Err(error),
        })
    }

    fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError> {
        if let [version] = versions {
            return Ok(vec![self.record(*version)?]);
        }
        let values = &self.shared().values;
        let cached = |version: &Version| {
            if *version <= self.newest { values.get(self.scope.0, *version) } else { None }
        };
        let mut found: Vec<_> = versions.iter().map(cached).collect();
        let mut missing: Vec<Missing> = (0..found.len())
            .filter(|&position| found[position].is_none() && versions[position] <= self.newest)
            .map(|position| Missing { version: versions[position], position })
            .collect();
        if !missing.is_empty() {
            missing.sort_unstable_by_key(|missing| missing.version);
            self.read_in_order(&missing, &mut found)?;
        }
        let read = || missing.iter().filter_map(|it| found[it.position].as_ref());
        if versions.len() <= CACHED_RECORDS_MAX
            && read().map(|it| it.bytes().len()).sum::<usize>() <= CACHED_BYTES_MAX
        {
            self.cache(read());
        }
        Ok(found)
    }

    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.scan_versions(HISTORY, from..until, &mut |id, bytes| {
            Ok(visit(&Record::from_wire(id.version, id.is_deletion, bytes)?))
        })
    }

    fn scan_changes(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(StoredChange<'_>) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.scan_change_rows(from..until, |id, crc, bytes| {
            let record = Record::from_wire_without_value(id.version, id.is_deletion, bytes)?;
            Ok(visit(StoredChange { record: &record, crc }))
        })
    }

    fn scan_summaries(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Summary<'_>, u32),
    ) -> Result<(), EngineError> {
        self.read_changes_ahead(from..until, |id, crc, bytes| {
            visit(&Summary::decode(id.version, id.is_deletion, bytes)?, crc);
            Ok(())
        })
    }

    fn unfilled_cache_bytes(&self) -> u64 {
        self.shared().unfilled_cache_bytes()
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let shared = self.shared();
        let key = shared.rows.table_key(self.scope, table, key);
        let row = shared.db.get_pinned_cf_opt(shared.family(TABLES), &key, &self.read_options());
        let row = row.map_err(|error| shared.read_error("read a row", error))?;
        let Some(row) = row else { return Ok(None) };
        Ok(Some(Bytes::copy_from_slice(&shared.rows.open_table(&key, &row)?.value)))
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let rows = &self.shared().rows;
        let until = [table.prefix() + 1];
        if rows.hides_keys(table) {
            return self.scan_hidden_keys(table, from, visit);
        }
        self.scan_family(
            TABLES,
            &row_key(Scope::default(), table, from),
            &until,
            &mut |key, stored| {
                let TableRow { key, value } = rows.open_table(key, stored)?;
                Ok(visit(&key, &value))
            },
        )
    }

    fn content_size(&self) -> ContentSize {
        self.content
    }

    fn newest(&self) -> Version {
        self.newest
    }

    fn keyspaces(&self) -> Vec<KeyspaceId> {
        self.contents.tenants()
    }

    fn keyspace(&self, id: KeyspaceId) -> Arc<dyn EngineView> {
        assert!(self.scope.0.is_default() && !id.is_default(), "{id} in {}", self.scope.0);
        let Content { size: content, newest } = self.contents.get(id);
        let (snapshot, contents) = (Arc::clone(&self.snapshot), Contents::default());
        Arc::new(RocksView {
            snapshot,
            scope: Scope(id),
            newest,
            content,
            contents,
            forgotten: self.forgotten,
        })
    }
}

impl RocksView {
    /// Scans a table whose rows RocksDB has in another order. All of them are in memory meanwhile: such tables are small.
    fn scan_hidden_keys(
        &self,
        table: Table,
        from: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let rows = &self.shared().rows;
        let mut found = BTreeMap::new();
        let prefixes = [table.prefix(), table.prefix() + 1];
        self.scan_family(TABLES, &prefixes[..1], &prefixes[1..], &mut |key, stored| {
            let TableRow { key, value } = rows.open_table(key, stored)?;
            if *key >= *from {
                found.insert(key.into_owned(), value.into_owned());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        // The result says only whether the caller has seen enough.
        let _ = found.iter().try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }

    fn cache<'a>(&self, records: impl Iterator<Item = &'a Record>) {
        let shared = self.shared();
        // If history was removed since the view was taken, a record may be among it. Then the cache would keep it, because its
        // removal has already happened.
        if shared.forgotten.load(Ordering::Acquire) == self.forgotten {
            records
                .filter(|it| it.is_put())
                .for_each(|it| shared.values.insert(self.scope.0, it.clone()));
        }
    }

    /// Fails with [`EngineError::Interrupted`] if the options forbid reading from the disk and the
    /// record is not in memory.
    fn look_up(
        &self,
        version: Version,
        options: &ReadOptions,
    ) -> Result<Option<Record>, EngineError> {
        let shared = self.shared();
        // Puts first: readers almost never ask for a deletion.
        for is_deletion in [false, true] {
            let key = HistoryKey::new(version, is_deletion);
            let key = self.scope.key(&key);
            let found = shared.db.get_pinned_cf_opt(shared.family(HISTORY), &*key, options);
            let found = found.map_err(|error| match error.kind() {
                ErrorKind::Incomplete => EngineError::Interrupted,
                _ => shared.read_error("read a record", error),
            })?;
            if let Some(stored) = found {
                let bytes = shared.rows.open(HISTORY, &key, &stored)?;
                return Ok(Some(Record::from_wire(version, is_deletion, &bytes)?));
            }
        }
        Ok(None)
    }
}

fn invalid_key(key: &[u8]) -> EngineError {
    let text = format!("invalid key {} in the history", key.escape_ascii());
    let source = std::io::Error::new(std::io::ErrorKind::InvalidData, text);
    EngineError::Storage { operation: "scan", source }
}
