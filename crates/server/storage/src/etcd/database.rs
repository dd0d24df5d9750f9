//! Reads a database file of etcd 3.4 to 3.7 as a state.
//!
//! Opening reads the whole file once: every revision must be sound before anything is made of it, and a checkpoint needs to
//! know how much there is.

use etcd_files::bbolt::ReadAt;
use etcd_files::schema::{ALARM, Change, Database, Error, KEY, LEASE, ROLES, Revisions, USERS};
use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, EngineError, Write};
use state::etcd_replay::EtcdVersion;
use state::mvcc::history_key::HistoryKey;
use state::mvcc::record::{BadRecord, Record};
use state::schema::{Table, meta};
use state::{Revision, Version};

use super::rows::{Convert, Row, alarm_from_etcd, lease_from_etcd, role_from_etcd, user_from_etcd};
use super::version;
use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, put};
use crate::limits::BACKUP_READ_BYTES;

/// A file that is not a database of etcd that this release reads.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error(transparent)]
    Schema(#[from] Error),
    #[error("entry {index} of its log changes the members, and cannot be read")]
    Change { index: u64 },
    #[error("read the history again")]
    History(#[source] EngineError),
    #[error("bucket key")]
    Record(#[from] BadRecord),
    #[error("keep its rows in memory")]
    Rows(#[from] EngineError),
}

pub type EtcdDatabase = JoinedView<EtcdFile>;

/// The history of an [`EtcdDatabase`].
pub struct EtcdFile {
    database: Database,
    applied: u64,
    key_bytes: u64,
}

impl EtcdDatabase {
    /// Opens and checks a database.
    ///
    /// # Errors
    /// It is damaged, or this release does not understand everything in it.
    pub fn open(file: impl ReadAt + 'static) -> Result<EtcdDatabase, EtcdError> {
        EtcdDatabase::open_with(file, &mut |_| {})
    }

    /// The same, and reports now and then how many bytes of the history have been read.
    pub(crate) fn open_with(
        file: impl ReadAt + 'static,
        report: &mut dyn FnMut(u64),
    ) -> Result<EtcdDatabase, EtcdError> {
        let database = Database::open(file).map_err(Error::Read)?;
        database.check_is_known()?;
        database.check_has_history()?;
        let applied = database.applied_index()?;
        let mut totals = HistoryTotals::default();
        let (revisions, key_bytes) = check_history(&database, &mut totals, report)?;
        let rows = read_rows(&database, revisions)?.view();
        Ok(JoinedView::join(EtcdFile { database, applied, key_bytes }, totals, rows))
    }

    pub(super) fn database(&self) -> &Database {
        &self.history.database
    }

    /// See [`Database::owner`].
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn owner(&self) -> Result<Option<state::ClusterId>, EtcdError> {
        Ok(self.database().owner()?.map(state::ClusterId))
    }

    /// At least the size of all different keys.
    pub fn key_bytes(&self) -> u64 {
        self.history.key_bytes
    }

    /// The last entry of etcd's log that the database contains.
    pub fn applied_index(&self) -> u64 {
        self.history.applied
    }
}

/// Whether etcd has never applied an entry to this database.
///
/// # Errors
/// It cannot be read.
pub fn is_unused(file: impl ReadAt + 'static) -> Result<bool, EtcdError> {
    Ok(Database::open(file).map_err(Error::Read)?.applied_index()? == 0)
}

/// Also returns [`EtcdDatabase::key_bytes`].
fn check_history(
    database: &Database,
    totals: &mut HistoryTotals,
    report: &mut dyn FnMut(u64),
) -> Result<(Revisions, u64), EtcdError> {
    let (mut last, mut was_marker) = (Version::first_of(Revision::FIRST), false);
    let (mut read_bytes, mut reported_bytes, mut key_bytes) = (0, 0, 0);
    let compacted = database.compacted()?.unwrap_or(0);
    let revisions: Result<Revisions, EtcdError> = database.scan(|change| {
        let (version, entry) = (version_of(change), change.entry);
        // A put and a deletion have different keys, but never the same version. A marker is alone in its revision.
        let is_first_of_revision = version.main > last.main && version.sub == 0;
        let is_bad_marker = change.is_marker() && (change.is_deletion || !is_first_of_revision);
        if version <= last || is_bad_marker || (was_marker && version.main == last.main) {
            return Err(Error::row(KEY, entry.key, entry.key).into());
        }
        (last, was_marker) = (version, change.is_marker());
        read_bytes += (entry.key.len() + entry.value.len()) as u64;
        if read_bytes - reported_bytes >= BACKUP_READ_BYTES as u64 {
            reported_bytes = read_bytes;
            report(read_bytes);
        }
        if !change.is_marker() {
            let record = record_of(change)?;
            // A later put follows another version of its key.
            if record.fields().version == 1 || version.main.0 <= compacted {
                key_bytes += record.key().len() as u64;
            }
            totals.add(&record);
        }
        Ok(())
    });
    Ok((revisions?, key_bytes))
}

fn read_rows(database: &Database, revisions: Revisions) -> Result<MemoryEngine, EtcdError> {
    let mut engine = MemoryEngine::new();
    let tables: [(&'static str, Table, Convert); 4] = [
        (ALARM, Table::Alarm, alarm_from_etcd),
        (ROLES, Table::Role, role_from_etcd),
        (USERS, Table::User, user_from_etcd),
        (LEASE, Table::Lease, lease_from_etcd),
    ];
    for (bucket, table, convert) in tables {
        let mut rows = database.rows(bucket)?;
        while let Some(entry) = rows.next()? {
            let Row { key, value } = convert(entry.key, entry.value)
                .ok_or_else(|| Error::row(bucket, entry.key, entry.value))?;
            engine.commit(EngineBatch { writes: vec![Write::Put(table, key, value)] })?;
        }
    }
    let mut writes = Vec::new();
    writes.extend(EtcdVersion::parse(&database.cluster_version()?).map(version::row));
    let (is_enabled, revision) = (database.is_auth_enabled()?, database.auth_revision()?);
    if is_enabled || revision.is_some() {
        let auth = meta::encode_auth(is_enabled, revision.unwrap_or(1));
        writes.push(put(Table::Meta, meta::AUTH, &auth));
    }
    let Revisions { newest, compacted, bumped } = revisions;
    for (key, revision) in
        [(meta::COMPACTED, compacted), (meta::BUMPED, bumped), (meta::REVISION, Some(newest))]
    {
        let value = revision.map(|revision| meta::encode_revision(Revision(revision)));
        writes.extend(value.map(|value| put(Table::Meta, key, &value)));
    }
    engine.commit(EngineBatch { writes })?;
    Ok(engine)
}

impl History for EtcdFile {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        let rows = self.database.rows_from(KEY, &HistoryKey::new(from, false));
        let mut rows = rows.map_err(failed)?;
        while let Some(entry) = rows.next().map_err(failed)? {
            let change = Change::parse(entry).map_err(failed)?;
            if version_of(change) >= until
                || (!change.is_marker() && visit(&record_of(change)?).is_break())
            {
                break;
            }
        }
        Ok(())
    }
}

fn failed(error: Error) -> EngineError {
    let source = match error {
        Error::Read(error) => std::io::Error::other(error),
        error => std::io::Error::other(error),
    };
    EngineError::Storage { operation: "read etcd's database", source }
}

fn version_of(change: Change<'_>) -> Version {
    Version { main: Revision(change.revision), sub: change.position }
}

pub(super) fn record_of(change: Change<'_>) -> Result<Record, BadRecord> {
    Record::from_wire(version_of(change), change.is_deletion, change.entry.value)
}
