//! The engine for data larger than memory: an implementation of [`Engine`] with RocksDB.
//!
//! ```text
//!               ┌ memtables ─┐ flush   ┌ files ┐
//!   commit ────▶│  history   │────────▶│       │   history   version → wire bytes of the change
//!   one batch   │  changes   │ all at  │       │   changes   version → CRC, the same without the value
//!               │  tables    │  once   │       │   tables    prefix, key → row
//!               └────────────┘         └───────┘   default   metadata: format, owner, counts
//! ```
//!
//! RocksDB's write-ahead log is off, because the raft log takes its place. The changes of a commit
//! are in memory until a flush writes them to files, for all column families atomically. So after a
//! crash the engine is behind the log, never ahead of it, and the member applies the log from the
//! entry after the row `applied`. Opening undoes the [steps](state::engine::steps) of that entry.
//! The log can be cut only after a flush; see [`Flusher`].
//!
//! ```
//! use state::engine::{EngineBatch, Engine, Write};
//! use state::schema::Table;
//! use storage::rocks::{Owner, RocksEngine, RocksOptions};
//!
//! let folder = tempfile::tempdir()?;
//! let owner = Owner { cluster: state::ClusterId(1), member: state::MemberId(2) };
//! let mut engine = RocksEngine::open(folder.path(), &RocksOptions::default(), owner)?;
//! let row = Write::Put(Table::User, "ada".into(), "…".into());
//! engine.commit(EngineBatch { writes: vec![row] })?;
//! engine.flusher().flush()?;
//! drop(engine);
//! let engine = RocksEngine::open(folder.path(), &RocksOptions::default(), owner)?;
//! assert!(engine.view().get(Table::User, b"ada")?.is_some());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! History is written in ascending order and never changes, so its files do not overlap, and
//! compaction moves them down the levels without rewriting them. Removing a version writes a single
//! deletion, which disappears together with its put in the next compaction.
//!
//! This module makes no backups: checkpoints are read from its views, as with every engine.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch, WriteOptions};
use state::engine::steps::StepMark;
use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView, Forgotten, Write};
use state::mvcc::history_key::HistoryKey;
use state::mvcc::record::{Record, RecordKind};
use state::schema::{Table, meta};
use state::{KeyspaceId, LogIndex};

mod activity;
mod block_cache;
mod cleaning;
mod compaction_damage;
mod contents;
mod damage;
mod deletion_rate;
mod flusher;
mod folder;
mod full_disk;
mod layout;
mod open;
mod options;
mod read_back;
mod rows;

/// Shortest time between two queries for the size of RocksDB's files. Each query takes RocksDB's
/// lock, and an operator who waits for free space does not notice this delay.
const ROCKS_SIZE_QUERY_MS: u64 = 100;
#[cfg(test)]
mod tests;
mod transfer;
mod values;
mod view;

pub use activity::RocksActivity;
pub use flusher::Flusher;
pub use open::{OpenError, Owner};
pub use options::{Compression, RocksOptions};
pub(crate) use transfer::claim;

use crate::encryption::DataKeys;
use crate::read_back::Damage;
use crate::volume::Reserve;
use block_cache::BlockCache;
use cleaning::Cleaning;
use compaction_damage::CompactionDamage;
use contents::{Content, Contents};
use damage::is_damage;
use folder::EngineFolder;
use layout::{CHANGES, COUNTS, FORMAT, HISTORY, STEPS, Scope, TABLES};
use open::RowSizes;
use rows::{Rows, TableRow};
use values::Values;
use view::RocksView;

pub struct RocksEngine {
    shared: Arc<Shared>,
    contents: Contents,
    /// The size of every row, so that `contents` stays correct without reading rows that are
    /// replaced.
    rows: RowSizes,
    /// Whether the stored format is that with keyspaces.
    has_keyspaces: bool,
    /// Empty unless an entry is incomplete.
    mark: StepMark,
    caches_writes: bool,
    options: WriteOptions,
    /// A view of the present state, created on demand.
    view: OnceLock<Arc<RocksView>>,
}

/// A batch on its way to RocksDB.
struct Commit {
    writes: WriteBatch,
    applied: Option<LogIndex>,
    /// The puts, for the cache.
    cached: Vec<(KeyspaceId, Record)>,
}

/// What the engine shares with its views and its flusher.
struct Shared {
    /// Before `db`, so that it is dropped first. `None` for files that are only read.
    _compaction_damage: Option<CompactionDamage>,
    db: Arc<DB>,
    /// After `db`, because fields are dropped in order, and the files are removed after the database is closed.
    folder: EngineFolder,
    rows: Rows,
    values: Values,
    cache: Option<BlockCache>,
    /// What the caches are sized by.
    sizes: Mutex<RocksOptions>,
    write_buffer_bytes: u64,
    /// The first failed checksum.
    damage: Arc<OnceLock<Damage>>,
    /// See [`Flusher::outlast_full_disk`].
    reserve: OnceLock<Arc<Reserve>>,
    /// The log index of the last commit.
    applied: AtomicU64,
    /// The log index up to which the files are known to be complete.
    durable: AtomicU64,
    /// The size of the files at the last query.
    file_bytes: AtomicU64,
    /// The time of that query, in milliseconds since `opened`.
    file_bytes_queried_ms: AtomicU64,
    opened: Instant,
    /// Changes that were removed from the history since the engine was opened, and their bytes.
    forgotten: AtomicU64,
    forgotten_bytes: AtomicU64,
    /// The same numbers as of the last flush.
    forgotten_flushed: AtomicU64,
    forgotten_bytes_flushed: AtomicU64,
    cleaning: Mutex<Cleaning>,
}

impl RocksEngine {
    /// Opens the engine in `path`, or creates it.
    ///
    /// # Errors
    /// The files are damaged, belong to another program, another member or a newer version, or
    /// cannot be read or written.
    pub fn open(
        path: &Path,
        options: &RocksOptions,
        owner: Owner,
    ) -> Result<RocksEngine, OpenError> {
        RocksEngine::open_with(path, options, owner, None)
    }

    /// The same with encrypted rows, if there are keys: those with which the engine was created.
    ///
    /// # Errors
    /// As for [`RocksEngine::open`], or the rows are encrypted with other keys.
    pub fn open_with(
        path: &Path,
        options: &RocksOptions,
        owner: Owner,
        keys: Option<Arc<DataKeys>>,
    ) -> Result<RocksEngine, OpenError> {
        let rows = Rows::new(keys, options.compression);
        let opened = open::open(path, options, owner, &rows)?;
        transfer::remove_links(path)?;

        let mut engine = RocksEngine::new(opened, EngineFolder::writable(path), options, rows);
        engine.undo_steps().map_err(|source| OpenError::Row { path: path.into(), source })?;
        Ok(engine)
    }

    /// Opens the engine for reading only. Returns `None` if it has no data.
    ///
    /// Opening it for writing deletes the files that its manifest does not list, even if that is an
    /// older copy or was cut short.
    ///
    /// # Errors
    /// As for [`RocksEngine::open_with`].
    pub fn read(
        path: &Path,
        options: &RocksOptions,
        owner: Owner,
        keys: Option<Arc<DataKeys>>,
    ) -> Result<Option<RocksEngine>, OpenError> {
        let rows = Rows::new(keys, options.compression);
        let opened = open::read(path, options, owner, &rows)?.filter(|it| it.applied.0 > 0);
        Ok(opened.map(|mut opened| {
            opened.contents.rewind(&opened.mark);
            RocksEngine::new(opened, EngineFolder::read_only(path), options, rows)
        }))
    }

    fn undo_steps(&mut self) -> Result<(), EngineError> {
        let mark = self.mark.clone();
        if !mark.is_empty() {
            mark.undo(self)?;
            self.contents.rewind(&mark);
        }
        Ok(())
    }

    /// Reads every row, which checks every block that has one.
    ///
    /// # Errors
    /// A file is damaged or cannot be read.
    pub fn verify(&self) -> Result<(), EngineError> {
        read_back::scan(
            &self.shared.db,
            &mut Default::default(),
            &mut |_| ControlFlow::Continue(()),
        )
        .map_err(|error| engine_error("check the files", error))
    }

    fn new(
        opened: open::Opened,
        folder: EngineFolder,
        options: &RocksOptions,
        rows: Rows,
    ) -> RocksEngine {
        let db = Arc::new(opened.db);
        let damage = opened.compaction_damage.as_ref().map(|it| it.attach(&db));

        let engine = RocksEngine {
            shared: Arc::new(Shared {
                _compaction_damage: opened.compaction_damage,
                db,
                folder,
                rows,
                values: Values::new(options.value_cache_bytes()),
                cache: opened.cache,
                sizes: Mutex::new(options.clone()),
                write_buffer_bytes: options.write_buffer_bytes,
                damage: damage.unwrap_or_default(),
                reserve: OnceLock::new(),
                applied: AtomicU64::new(opened.applied.0),
                durable: AtomicU64::new(opened.applied.0),
                file_bytes: AtomicU64::new(0),
                file_bytes_queried_ms: AtomicU64::new(0),
                opened: Instant::now(),
                forgotten: AtomicU64::new(0),
                forgotten_bytes: AtomicU64::new(0),
                forgotten_flushed: AtomicU64::new(0),
                forgotten_bytes_flushed: AtomicU64::new(0),
                cleaning: Mutex::default(),
            }),
            contents: opened.contents,
            rows: opened.rows,
            has_keyspaces: opened.has_keyspaces,
            mark: opened.mark,
            caches_writes: true,
            options: open::without_log(),
            view: OnceLock::new(),
        };
        engine.shared.query_file_bytes();
        engine.flusher().request_cleaning();
        engine
    }

    /// Stops caching what is committed: for an engine that is filled and closed before anybody reads it.
    pub fn without_cached_writes(self) -> RocksEngine {
        RocksEngine { caches_writes: false, ..self }
    }

    /// A handle that makes commits durable, for any thread.
    pub fn flusher(&self) -> Flusher {
        Flusher::new(Arc::clone(&self.shared))
    }

    /// `changes_mark` is whether the batch begins, widens or ends the mark.
    fn write_batch(&mut self, batch: EngineBatch, changes_mark: bool) -> Result<(), EngineError> {
        let writes = WriteBatch::with_capacity_bytes(batch_bytes(&batch.writes));
        let mut commit = Commit { writes, applied: None, cached: Vec::new() };
        let had_keyspaces = self.has_keyspaces;
        self.write(&mut commit, Scope::default(), batch.writes)?;

        let Commit { mut writes, applied, cached } = commit;
        if changes_mark || had_keyspaces != self.has_keyspaces {
            self.write_format(&mut writes);
        }
        full_disk::write(&self.shared, writes, &self.options)?;

        self.view = OnceLock::new();
        if let Some(applied) = applied {
            self.shared.applied.store(applied.0, Ordering::Release);
        }
        for (keyspace, record) in cached {
            self.shared.values.insert(keyspace, record);
        }
        Ok(())
    }

    /// Adds the writes of one keyspace to a commit.
    fn write(
        &mut self,
        commit: &mut Commit,
        scope: Scope,
        writes: Vec<Write>,
    ) -> Result<(), EngineError> {
        let mut content = self.contents.get(scope.0);
        let history = content.size.history;
        for write in writes {
            match write {
                Write::Append(record) => {
                    self.append(&mut commit.writes, scope, &mut content, &record);
                    if self.caches_writes && record.is_put() {
                        commit.cached.push((scope.0, record));
                    }
                }
                Write::Forget(forgotten) => {
                    self.forget(&mut commit.writes, scope, &mut content, forgotten);
                    // `cached` is empty in practice: a sweep commits nothing but removals.
                    commit.cached.retain(|(id, record)| {
                        (*id, record.version()) != (scope.0, forgotten.version)
                    });
                }
                Write::Put(table, key, value) => {
                    if table == Table::Meta && key == meta::APPLIED && scope.0.is_default() {
                        let row = meta::decode_applied(&value);
                        commit.applied = Some(row.ok_or(EngineError::Row { table })?.index);
                    } else if table == Table::Keyspace {
                        self.has_keyspaces = true;
                    }
                    let row = TableRow { key: key[..].into(), value: value[..].into() };
                    self.put(&mut commit.writes, scope, &mut content, table, &row);
                }
                Write::Delete(table, key) => {
                    self.delete(&mut commit.writes, scope, &mut content, table, &key)
                }
                Write::In(id, writes) => {
                    self.has_keyspaces = true;
                    self.write(commit, Scope(id), writes)?;
                }
            }
        }
        // In the same batch as the changes that it counts, so that both survive a crash or neither.
        match content.size.history {
            counts if counts == history => {}
            counts if counts.entries == 0 => commit.writes.delete(scope.key(COUNTS)),
            counts => commit.writes.put(scope.key(COUNTS), layout::encode_counts(&counts)),
        }
        self.contents.set(scope.0, content);
        Ok(())
    }

    /// The format is the oldest one that describes the files, so that older releases can read them.
    fn write_format(&self, batch: &mut WriteBatch) {
        let format = if self.has_keyspaces { open::KEYSPACES_FORMAT } else { open::FORMAT_VERSION };
        if self.mark.is_empty() {
            batch.put(FORMAT, format.to_be_bytes());
            batch.delete(STEPS);
        } else {
            batch.put(FORMAT, open::STEPS_FORMAT.to_be_bytes());
            batch.put(STEPS, [&format.to_be_bytes(), &self.mark.encode()[..]].concat());
        }
    }

    fn append(&self, batch: &mut WriteBatch, scope: Scope, content: &mut Content, record: &Record) {
        let version = record.version();
        assert!(record.kind() != RecordKind::Stored, "the record of {version:?} has no value");
        assert!(version > content.newest, "{version:?} follows {:?}", content.newest);
        content.newest = version;
        let key = HistoryKey::of(record);
        let key = scope.key(&key);
        let Shared { rows, .. } = &*self.shared;
        let history = rows.seal(HISTORY, &key, record.bytes());
        batch.put_cf(self.shared.family(HISTORY), &*key, history);
        let change = layout::change_row(record);
        let change = rows.seal(CHANGES, &key, &change);
        batch.put_cf(self.shared.family(CHANGES), &*key, change);
        content.size.history.add(record.wire_bytes());
    }

    fn forget(
        &self,
        batch: &mut WriteBatch,
        scope: Scope,
        content: &mut Content,
        forgotten: Forgotten,
    ) {
        let key = HistoryKey::new(forgotten.version, !forgotten.is_put);
        let key = scope.key(&key);
        // A single deletion requires that each key is put once and deleted once, which is true for
        // versions. It disappears together with its put. A normal deletion would stay until it
        // reaches the last level.
        batch.single_delete_cf(self.shared.family(HISTORY), &*key);
        batch.single_delete_cf(self.shared.family(CHANGES), &*key);
        content.size.history.take(forgotten.wire_bytes);
        self.shared.forgotten.fetch_add(1, Ordering::Release);
        self.shared.forgotten_bytes.fetch_add(forgotten.wire_bytes, Ordering::Release);
        self.shared.values.remove(scope.0, forgotten.version);
    }

    fn put(
        &mut self,
        batch: &mut WriteBatch,
        scope: Scope,
        content: &mut Content,
        table: Table,
        row: &TableRow<'_>,
    ) {
        let bytes = (row.key.len() + row.value.len()) as u64;
        let key = self.shared.rows.table_key(scope, table, &row.key);
        let stored = self.shared.rows.seal_table(table, &key, row);
        batch.put_cf(self.shared.family(TABLES), &key, stored);
        let size = &mut content.size.tables[table.position()];
        size.add(bytes);
        if let Some(old) = self.rows.insert(key, bytes) {
            size.take(old);
        }
    }

    fn delete(
        &mut self,
        batch: &mut WriteBatch,
        scope: Scope,
        content: &mut Content,
        table: Table,
        key: &[u8],
    ) {
        let row = self.shared.rows.table_key(scope, table, key);
        if let Some(old) = self.rows.remove(&row) {
            batch.delete_cf(self.shared.family(TABLES), &row);
            content.size.tables[table.position()].take(old);
        }
    }
}

impl Engine for RocksEngine {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        let ends_steps = !std::mem::take(&mut self.mark).is_empty();
        self.write_batch(batch, ends_steps)
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        let is_wider = self.mark.add(&batch, |id| self.contents.get(id).history());
        self.write_batch(batch, is_wider)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        let view = self.view.get_or_init(|| {
            Arc::new(RocksView::new(Arc::clone(&self.shared), self.contents.clone()))
        });
        Arc::clone(view) as Arc<dyn EngineView>
    }

    fn durable_index(&self) -> LogIndex {
        LogIndex(self.shared.durable.load(Ordering::Acquire))
    }

    fn keeps_values_resident(&self) -> bool {
        false
    }

    /// `total_bytes` is the size of the data or of the files, whichever is larger. The files also
    /// contain garbage that RocksDB has not compacted yet.
    fn size(&self) -> EngineSize {
        self.shared.query_file_bytes_if_due();
        let in_use_bytes = self.contents.data_bytes();
        let file_bytes = self.shared.file_bytes.load(Ordering::Relaxed);
        EngineSize { total_bytes: in_use_bytes.max(file_bytes), in_use_bytes }
    }
}

impl Shared {
    fn family(&self, name: &str) -> &rocksdb::ColumnFamily {
        self.db.cf_handle(name).expect("every family is opened with the engine")
    }

    fn unfilled_cache_bytes(&self) -> u64 {
        let block_bytes = self.cache.as_ref().map_or(0, |it| it.cache.get_usage() as u64);
        self.sizes.lock().cache_bytes.saturating_sub(block_bytes + self.values.bytes())
    }

    /// Converts the error of a read, and remembers damage: the reader only passes it on to its client.
    fn read_error(&self, operation: &'static str, error: rocksdb::Error) -> EngineError {
        if is_damage(error.as_ref()) {
            self.damage.get_or_init(|| Damage {
                path: self.folder.path().into(),
                finding: error.to_string(),
            });
        }
        engine_error(operation, error)
    }

    /// Compactions change the size of the files without a commit, so it must be queried. Each query
    /// takes a lock of RocksDB.
    fn query_file_bytes_if_due(&self) {
        let now_ms = u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        let queried_ms = self.file_bytes_queried_ms.load(Ordering::Relaxed);
        if now_ms.saturating_sub(queried_ms) >= ROCKS_SIZE_QUERY_MS {
            self.file_bytes_queried_ms.store(now_ms, Ordering::Relaxed);
            self.query_file_bytes();
        }
    }

    fn query_file_bytes(&self) {
        let file_bytes = |name| {
            let size = self
                .db
                .property_int_value_cf(self.family(name), rocksdb::properties::LIVE_SST_FILES_SIZE);
            // Without an answer, `Engine::size` still counts the data.
            size.ok().flatten().unwrap_or(0)
        };
        let sum = layout::FAMILIES.into_iter().map(file_bytes).sum();
        self.file_bytes.store(sum, Ordering::Relaxed);
    }
}

/// About the size of these writes in a batch. One that grows would copy its values again.
fn batch_bytes(writes: &[Write]) -> usize {
    const OVERHEAD_BYTES: usize = 256;
    let bytes = |write: &Write| match write {
        Write::Append(record) => record.bytes().len() + OVERHEAD_BYTES,
        Write::In(_, writes) => batch_bytes(writes),
        _ => OVERHEAD_BYTES / 4,
    };
    writes.iter().map(bytes).sum()
}

/// Converts an error of RocksDB, whose message names the file.
fn engine_error(operation: &'static str, error: rocksdb::Error) -> EngineError {
    let kind = if is_damage(error.as_ref()) {
        std::io::ErrorKind::InvalidData
    } else if full_disk::is_full(&error) || full_disk::is_over_quota(&error) {
        std::io::ErrorKind::StorageFull
    } else {
        std::io::ErrorKind::Other
    };
    EngineError::Storage { operation, source: std::io::Error::new(kind, error) }
}
