//! The interface to storage: ordered tables with one writer and cheap immutable views.
//!
//! The state machine stores all its bytes through it. An engine holds the *history*, one [`Record`] per change
//! ordered by [`Version`], and a few small *tables* of bytes ([`Table`]). Everything that one log entry
//! changed, its log index included, is in one [`EngineBatch`], or in [`steps`] before that. After a
//! crash an engine may be behind the log, but not ahead of it, and entries are whole.
//!
//! ```text
//!           commit(batch)                    view()
//!   State ───────────────▶ Engine ──────────────────────▶ Arc<dyn EngineView>
//!  (one writer)            memory | rocksdb               readers, snapshots, hashes
//! ```
//!
//! Each keyspace has its own history and tables. A write or a view is that of `default`, unless it names another one.
//!
//! An engine knows nothing about keys, leases or revisions except their order.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::mvcc::hash::change_crc;
pub use crate::mvcc::index::Forgotten;
use crate::mvcc::record::{BadRecord, Record, Summary};
use crate::schema::Table;
use crate::types::{KeyspaceId, LogIndex, Version};

pub mod by_keyspace;
pub mod cow_tree;
pub mod memory;
pub mod steps;

/// One change of an [`EngineBatch`].
#[derive(Clone, Debug)]
pub enum Write {
    /// Add a change to the history, with its value. Versions arrive in ascending order.
    Append(Record),
    /// Remove a change that nobody may read any more. Each change is removed at most once.
    Forget(Forgotten),
    Put(Table, Bytes, Bytes),
    /// Remove a row, if it exists.
    Delete(Table, Bytes),
    /// Writes to another keyspace than `default`. They are not nested.
    In(KeyspaceId, Vec<Write>),
}

/// A change as a state is loaded from it.
#[derive(Clone, Copy, Debug)]
pub struct StoredChange<'a> {
    /// The change; a put may come without its value.
    pub record: &'a Record,
    /// The [`change_crc`] of the change with its value.
    pub crc: u32,
}

impl StoredChange<'_> {
    /// Describes `record`, which holds its value.
    pub fn of(record: &Record) -> StoredChange<'_> {
        StoredChange { record, crc: change_crc(record) }
    }
}

/// Changes that become visible together.
#[derive(Clone, Debug, Default)]
pub struct EngineBatch {
    /// In the order in which they take effect.
    pub writes: Vec<Write>,
}

impl EngineBatch {
    /// The writes of one keyspace, which may be `default`.
    pub fn in_keyspace(id: KeyspaceId, writes: Vec<Write>) -> EngineBatch {
        EngineBatch { writes: if id.is_default() { writes } else { vec![Write::In(id, writes)] } }
    }
}

/// Stores the bytes of one state.
pub trait Engine: Send {
    /// Makes all of `batch` visible to later views.
    ///
    /// # Errors
    /// The storage failed: the member must stop, and it is unknown what of the batch is stored.
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError>;

    /// The same for a part of the history of an entry. A crash undoes all [`steps`] that no commit
    /// has followed.
    ///
    /// # Errors
    /// As for [`Engine::commit`].
    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError>;

    /// The present state, unchanged by later commits. Cheap.
    fn view(&self) -> Arc<dyn EngineView>;

    /// The highest log index whose effects survive a crash of process and machine without the log, which
    /// must be kept above it. 0 for an engine without a disk.
    fn durable_index(&self) -> LogIndex;

    /// Whether records have their values in memory, so that reading a value needs no look-up.
    fn keeps_values_resident(&self) -> bool;

    /// The size of the data of all keyspaces.
    fn size(&self) -> EngineSize;
}

/// Bytes as the operator sees them in `Status`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineSize {
    /// Bytes allocated for the data set.
    pub total_bytes: u64,
    /// Bytes of it that hold data; what the quota is compared with.
    pub in_use_bytes: u64,
}

/// An immutable state of an [`Engine`].
pub trait EngineView: Send + Sync {
    /// The change at `version` with its value, if it is in the history.
    ///
    /// # Errors
    /// The storage failed, or the stored bytes are not a record.
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError>;

    /// The same without reading from a disk; `None` also if that would be necessary.
    ///
    /// # Errors
    /// As for [`EngineView::record`].
    fn record_in_memory(&self, version: Version) -> Result<Option<Record>, EngineError> {
        self.record(version)
    }

    /// The same for many versions, which an engine with files may find faster together.
    ///
    /// # Errors
    /// As for [`EngineView::record`].
    fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError> {
        versions.iter().map(|version| self.record(*version)).collect()
    }

    /// Visits the history in ascending order from `from` to before `until`, until told to stop.
    ///
    /// # Errors
    /// As for [`EngineView::record`].
    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError>;

    /// The same without reading values, for opening a state: an engine that does not keep values in
    /// memory shows puts without theirs ([`RecordKind::Stored`](crate::mvcc::record::RecordKind)), as new records that the
    /// caller may link into its index.
    ///
    /// # Errors
    /// As for [`EngineView::record`].
    fn scan_changes(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(StoredChange<'_>) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.scan_history(from, until, &mut |record| visit(StoredChange::of(record)))
    }

    /// The same without building records, and to the end. Each change comes with its [`change_crc`].
    ///
    /// # Errors
    /// As for [`EngineView::record`].
    fn scan_summaries(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Summary<'_>, u32),
    ) -> Result<(), EngineError> {
        self.scan_changes(from, until, &mut |change| {
            visit(&Summary::of(change.record), change.crc);
            ControlFlow::Continue(())
        })
    }

    /// The memory that the caches and write buffers of the engine may still take.
    fn unfilled_cache_bytes(&self) -> u64 {
        0
    }

    /// The row at `key`.
    ///
    /// # Errors
    /// The storage failed.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Visits the rows of `table` in ascending order of their keys from `from` on, until told to
    /// stop.
    ///
    /// # Errors
    /// The storage failed.
    #[expect(clippy::type_complexity, reason = "spelled out it is plainer than a name for it")]
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError>;

    /// The exact size of the contents, without reading them, and without other keyspaces.
    fn content_size(&self) -> ContentSize;

    /// The newest change in the history; an engine may also name one that it has forgotten since.
    fn newest(&self) -> Version;

    /// The other keyspaces that have any contents, in ascending order.
    fn keyspaces(&self) -> Vec<KeyspaceId>;

    /// The view of another keyspace alone. It is empty if that has no contents.
    fn keyspace(&self, id: KeyspaceId) -> Arc<dyn EngineView>;
}

impl dyn EngineView + '_ {
    /// Decodes a row of [`Table::Meta`], if it exists.
    ///
    /// # Errors
    /// The storage failed, or `decode` returns `None`.
    pub fn meta<T>(
        &self,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, EngineError> {
        let row = self.get(Table::Meta, key)?;
        row.map(|row| decode(&row).ok_or(EngineError::Row { table: Table::Meta })).transpose()
    }

    /// Decodes all rows of a table.
    ///
    /// # Errors
    /// The storage failed, or `decode` returns `None` for a row.
    pub fn rows<T>(
        &self,
        table: Table,
        decode: impl Fn(&[u8], &[u8]) -> Option<T>,
    ) -> Result<Vec<T>, EngineError> {
        let mut rows = Vec::new();
        self.scan(table, b"", &mut |key, value| {
            rows.push(decode(key, value));
            ControlFlow::Continue(())
        })?;
        rows.into_iter().collect::<Option<_>>().ok_or(EngineError::Row { table })
    }
}

/// The size of the contents of an [`EngineView`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContentSize {
    /// Records of the history; their bytes are the wire bytes.
    pub history: SectionSize,
    /// Rows, by position in [`Table::ALL`]; their bytes are those of key and value.
    pub tables: [SectionSize; Table::ALL.len()],
}

impl ContentSize {
    /// The bytes of all records and rows with their keys, plus a base of five pages: the same in every
    /// engine and on every member.
    pub fn data_bytes(&self) -> u64 {
        BASE_BYTES + self.entry_bytes()
    }

    /// The same without the base, which an engine counts once for all keyspaces.
    pub fn entry_bytes(&self) -> u64 {
        let rows: u64 =
            self.tables.iter().map(|table| table.bytes + table.entries * PREFIX_BYTES).sum();
        rows + self.history.bytes + self.history.entries * HISTORY_KEY_BYTES
    }
}

/// The size of an empty store: five pages of 4 KiB, about the size of etcd's empty database, so that
/// quotas for etcd have the same effect.
const BASE_BYTES: u64 = 5 * 4096;

/// Bytes of a history key; see `docs/design/storage.md`.
pub(crate) const HISTORY_KEY_BYTES: u64 = 17;

/// Bytes of the table's prefix in front of a row's key.
const PREFIX_BYTES: u64 = 1;

/// Entries of one kind and their bytes, keys of the history and lengths not included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SectionSize {
    pub entries: u64,
    pub bytes: u64,
}

impl SectionSize {
    /// Counts an added entry.
    pub fn add(&mut self, bytes: u64) {
        self.entries += 1;
        self.bytes += bytes;
    }

    /// Counts a removed entry.
    ///
    /// # Panics
    /// If no such entry was counted.
    pub fn take(&mut self, bytes: u64) {
        let SectionSize { entries, bytes: total } = *self;
        assert!(
            entries > 0 && total >= bytes,
            "removed {bytes} of {total} bytes in {entries} entries"
        );
        self.entries -= 1;
        self.bytes -= bytes;
    }
}

/// The storage failed, or its contents are invalid.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// A read or write of the engine's files failed.
    #[error("{operation} in the storage engine")]
    Storage {
        /// What the engine was doing.
        operation: &'static str,
        source: std::io::Error,
    },
    /// The read used up its [`ReadBudget`](crate::view::ReadBudget), or was cancelled.
    #[error("the read was interrupted")]
    Interrupted,
    /// A [`Collector`](crate::mvcc::collector::Collector) may not take more memory.
    #[error("there is not enough memory for the read")]
    NoMemory,
    /// The member has taken the view from its reader.
    #[error("the read was ended to free the old data that it kept")]
    HoldEnded,
    /// The history contains bytes that are not a record.
    #[error("read the history")]
    Record(#[from] BadRecord),
    /// The history does not contain a version of the index.
    #[error("look up {} sub {} in the history", version.main, version.sub)]
    Missing { version: Version },
    /// A row does not have the form its table prescribes.
    #[error("decode a row of table {table:?}")]
    Row { table: Table },
    /// See [`State::unload`](crate::State::unload). Nothing is wrong with the storage.
    #[error("this member is installing a snapshot")]
    Unloaded,
    /// A newer program has written the data.
    #[error(transparent)]
    Level(#[from] crate::format_level::LevelTooHigh),
}

impl EngineError {
    /// Whether a write has failed because the disk is full.
    pub fn is_lack_of_room(&self) -> bool {
        matches!(self, EngineError::Storage { source, .. } if source.kind() == std::io::ErrorKind::StorageFull)
    }
}
