//! Reads a database file of etcd 3.4 to 3.7 as a state.
//!
//! Opening reads the whole file once: every revision must be sound before anything is made of it, and a checkpoint needs to
//! know how much there is.

use bbolt::{Bucket, Database, ReadAt, ReadError};
use bytes::Bytes;
use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, EngineError, Write};
use state::mvcc::history_key::{ChangeId, HistoryKey};
use state::mvcc::record::{BadRecord, Record};
use state::schema::{Table, meta};
use state::{Revision, Version};

use super::rows::{Convert, Row, alarm_from_etcd, lease_from_etcd, role_from_etcd, user_from_etcd};
use super::{
    ALARM, AUTH, AUTH_ENABLED, AUTH_REVISION, BUCKETS, CONSISTENT_INDEX, FINISHED_COMPACTION, KEY,
    LEASE, META, ROLES, SCHEDULED_COMPACTION, STORAGE_VERSION, USERS, VERSION,
};
use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, put};
use crate::limits::BACKUP_READ_BYTES;

/// A file that is not a database of etcd that this release reads.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error("read the database")]
    Read(#[from] ReadError),
    /// Everything before is sound.
    #[error("the history can be read up to revision {readable}")]
    History { readable: i64, source: ReadError },
    #[error("it is a file of bbolt, but not of etcd: the bucket \"key\" is missing")]
    NotEtcd,
    /// Nothing is left out silently.
    #[error("it has the bucket {name:?}, which etcd {VERSION} does not have")]
    Bucket { name: String },
    #[error("etcd {found} has written it, and this release reads files up to {VERSION}")]
    Newer { found: String },
    #[error("bucket {bucket}: the entry {key:?} cannot be read")]
    Row { bucket: &'static str, key: Bytes },
    #[error("entry {index} of its log changes the members, and cannot be read")]
    Change { index: u64 },
    #[error("bucket key")]
    Record(#[from] BadRecord),
    #[error("keep its rows in memory")]
    Rows(#[from] EngineError),
}

pub type EtcdDatabase = JoinedView<EtcdFile>;

/// The history of an [`EtcdDatabase`].
pub struct EtcdFile {
    database: Database,
    history: Bucket,
    applied: u64,
    /// The revision of the newest marker. It supersedes the older ones.
    bumped: Option<Revision>,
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
        let database = Database::open(file)?;
        for name in database.bucket_names()? {
            if !BUCKETS.iter().any(|known| known.as_bytes() == name) {
                return Err(EtcdError::Bucket { name: String::from_utf8_lossy(&name).into() });
            }
        }
        let history = database.bucket(KEY.as_bytes())?.ok_or(EtcdError::NotEtcd)?;
        let found = get(&database, META, STORAGE_VERSION)?;
        let found = String::from_utf8_lossy(found.as_deref().unwrap_or_default()).into_owned();
        if minor(&found) > minor(VERSION) {
            return Err(EtcdError::Newer { found });
        }
        let applied = number(&database, META, CONSISTENT_INDEX)?.unwrap_or(0);
        let mut file = EtcdFile { database, history, applied, bumped: None };
        let mut totals = HistoryTotals::default();
        let revision = file.check_history(&mut totals, report)?;
        let rows = file.read_rows(revision)?.view();
        Ok(JoinedView::join(file, totals, rows))
    }

    pub(super) fn database(&self) -> &Database {
        &self.history.database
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
    Ok(number(&Database::open(file)?, META, CONSISTENT_INDEX)?.unwrap_or(0) == 0)
}

impl EtcdFile {
    /// Reads all revisions, and returns the newest one.
    fn check_history(
        &mut self,
        totals: &mut HistoryTotals,
        report: &mut dyn FnMut(u64),
    ) -> Result<Revision, EtcdError> {
        let mut last = Version::first_of(Revision::FIRST);
        let (mut read_bytes, mut reported_bytes) = (0, 0);
        // The revision of the last entry may have more of them on the damaged page.
        let damaged = |last: Version, source| {
            let readable = (last.main.0 - 1).max(Revision::FIRST.0);
            EtcdError::History { readable, source }
        };
        let mut cursor = self.history.first().map_err(|source| damaged(last, source))?;
        while let Some(entry) = cursor.next().map_err(|source| damaged(last, source))? {
            let ChangeId { version, is_deletion } = read_key(entry.key)?;
            // A put and a deletion have different keys, but never the same version.
            let is_first_of_revision = version.main > last.main && version.sub == 0;
            let is_bad_marker = is_marker(entry.value) && (is_deletion || !is_first_of_revision);
            if version <= last || is_bad_marker || self.bumped == Some(version.main) {
                let key = Bytes::copy_from_slice(entry.key);
                return Err(EtcdError::Row { bucket: KEY, key });
            }
            last = version;
            read_bytes += (entry.key.len() + entry.value.len()) as u64;
            if read_bytes - reported_bytes >= BACKUP_READ_BYTES as u64 {
                reported_bytes = read_bytes;
                report(read_bytes);
            }
            if is_marker(entry.value) {
                self.bumped = Some(version.main);
            } else {
                totals.add(&Record::from_wire(version, is_deletion, entry.value)?);
            }
        }
        Ok(last.main)
    }

    fn read_rows(&self, newest: Revision) -> Result<MemoryEngine, EtcdError> {
        let mut engine = MemoryEngine::new();
        let tables: [(&'static str, Table, Convert); 4] = [
            (ALARM, Table::Alarm, alarm_from_etcd),
            (ROLES, Table::Role, role_from_etcd),
            (USERS, Table::User, user_from_etcd),
            (LEASE, Table::Lease, lease_from_etcd),
        ];
        for (name, table, convert) in tables {
            let Some(bucket) = self.database.bucket(name.as_bytes())? else { continue };
            let mut cursor = bucket.first()?;
            while let Some(entry) = cursor.next()? {
                let key = || Bytes::copy_from_slice(entry.key);
                let row = convert(entry.key, entry.value);
                let Row { key, value } =
                    row.ok_or_else(|| EtcdError::Row { bucket: name, key: key() })?;
                engine.commit(EngineBatch { writes: vec![Write::Put(table, key, value)] })?;
            }
        }
        let mut writes = Vec::new();
        let is_enabled = get(&self.database, AUTH, AUTH_ENABLED)?.is_some_and(|row| row[..] == [1]);
        let revision = number(&self.database, AUTH, AUTH_REVISION)?;
        if is_enabled || revision.is_some() {
            writes.push(put(
                Table::Meta,
                meta::AUTH,
                &meta::encode_auth(is_enabled, revision.unwrap_or(1)),
            ));
        }
        // A compaction that was interrupted counts: etcd finishes it on its next start.
        let compacted =
            self.compaction(SCHEDULED_COMPACTION)?.max(self.compaction(FINISHED_COMPACTION)?);
        if let Some(compacted) = compacted {
            writes.push(put(Table::Meta, meta::COMPACTED, &meta::encode_revision(compacted)));
        }
        if let Some(bumped) = self.bumped {
            writes.push(put(Table::Meta, meta::BUMPED, &meta::encode_revision(bumped)));
        }
        let revision = newest.max(compacted.unwrap_or_default());
        writes.push(put(Table::Meta, meta::REVISION, &meta::encode_revision(revision)));
        engine.commit(EngineBatch { writes })?;
        Ok(engine)
    }

    fn compaction(&self, name: &'static [u8]) -> Result<Option<Revision>, EtcdError> {
        let Some(row) = get(&self.database, META, name)? else { return Ok(None) };
        let id = HistoryKey::parse(&row);
        let id = id.ok_or(EtcdError::Row { bucket: META, key: Bytes::from_static(name) })?;
        Ok(Some(id.version.main))
    }
}

impl History for EtcdFile {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        let mut cursor = self.history.seek(&HistoryKey::new(from, false)).map_err(failed)?;
        while let Some(entry) = cursor.next().map_err(failed)? {
            let ChangeId { version, is_deletion } = read_key(entry.key).map_err(failed)?;
            if version >= until {
                break;
            }
            if is_marker(entry.value) {
                continue;
            }
            if visit(&Record::from_wire(version, is_deletion, entry.value)?).is_break() {
                break;
            }
        }
        Ok(())
    }
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> EngineError {
    EngineError::Storage { operation: "read etcd's database", source: std::io::Error::other(error) }
}

/// `etcdutl snapshot restore --bump-revision` puts an entry without a key at the new revision, which reserves it. It becomes
/// the row [`meta::BUMPED`].
pub(super) fn is_marker(value: &[u8]) -> bool {
    value.is_empty()
}

pub(super) fn read_key(key: &[u8]) -> Result<ChangeId, EtcdError> {
    HistoryKey::parse(key)
        .ok_or_else(|| EtcdError::Row { bucket: KEY, key: Bytes::copy_from_slice(key) })
}

pub(super) fn get(
    database: &Database,
    bucket: &'static str,
    key: &[u8],
) -> Result<Option<Bytes>, EtcdError> {
    let Some(bucket) = database.bucket(bucket.as_bytes())? else { return Ok(None) };
    let mut cursor = bucket.seek(key)?;
    let entry = cursor.next()?.filter(|entry| entry.key == key);
    Ok(entry.map(|entry| Bytes::copy_from_slice(entry.value)))
}

fn number(
    database: &Database,
    bucket: &'static str,
    key: &'static [u8],
) -> Result<Option<u64>, EtcdError> {
    let Some(row) = get(database, bucket, key)? else { return Ok(None) };
    let number = row[..].try_into().map(u64::from_be_bytes);
    number.map(Some).map_err(|_| EtcdError::Row { bucket, key: Bytes::from_static(key) })
}

/// Major and minor version; `None` if there is none, as in files of etcd 3.5 and older.
pub(super) fn minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}
