//! The state of a backup with what a new cluster changes in it.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use state::alarms;
use state::checkpoint::CheckpointHeader;
use state::engine::memory::MemoryEngine;
use state::engine::{ContentSize, Engine, EngineBatch, EngineError, EngineView, Write};
use state::lease::LeaseRow;
use state::members::{self, Member};
use state::mvcc::record::Record;
use state::outcome::{AlarmMember, AlarmType};
use state::schema::{Table, meta};
use state::state::read_format_level;
use state::{ClusterId, MemberId, Revision, Version};

use super::{FIRST_ENTRY, LayeredEngine, RevisionBump, conf_state};

/// Its history is that of the backup, and is not copied.
#[derive(Clone)]
pub struct RestoredState {
    history: Arc<dyn EngineView>,
    rows: Arc<dyn EngineView>,
    revision: Revision,
}

impl RestoredState {
    /// Prepares the state of a new cluster of these members.
    ///
    /// # Errors
    /// A row of the backup cannot be read, or it has a higher format level than this program reads.
    pub fn new(
        backup: Arc<dyn EngineView>,
        members: &[Member],
        bump: RevisionBump,
    ) -> Result<RestoredState, EngineError> {
        // The level is not copied: a new cluster chooses its own.
        read_format_level(&*backup)?;
        let mut writes = Vec::new();
        for table in Table::ALL {
            copy_rows(&*backup, table, &mut writes)?;
        }
        for member in members {
            let row = member.encode_to_vec().into();
            writes.push(Write::Put(Table::Member, members::row_key(member.member_id()), row));
        }
        let mut put = |name: &'static [u8], value: Bytes| {
            writes.push(Write::Put(Table::Meta, Bytes::from_static(name), value));
        };
        let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        put(meta::APPLIED, copy(&meta::encode_applied(FIRST_ENTRY.index, FIRST_ENTRY.term)));
        put(meta::CONF_STATE, conf_state(members));
        let mut revision = CheckpointHeader::of(&*backup, ClusterId::default())?.revision;
        if let Some(bumped) = bump.apply(revision) {
            revision = bumped;
            put(meta::COMPACTED, copy(&meta::encode_revision(bumped)));
            put(meta::BUMPED, copy(&meta::encode_revision(bumped)));
        }
        put(meta::REVISION, copy(&meta::encode_revision(revision)));
        let mut rows = MemoryEngine::new();
        rows.commit(EngineBatch { writes })?;
        Ok(RestoredState { history: backup, rows: rows.view(), revision })
    }

    /// The same for a cluster that follows the old one; see [`AlarmType::FOLLOWING`].
    ///
    /// # Errors
    /// As for [`RestoredState::new`].
    pub fn following(self) -> Result<RestoredState, EngineError> {
        let alarm = AlarmMember { member: MemberId(0), alarm: AlarmType::FOLLOWING };
        let mut rows = LayeredEngine::new(self.rows)?;
        let row = Bytes::from_static(alarms::FOLLOWING_ROW);
        let writes = vec![Write::Put(Table::Alarm, alarms::row_key(alarm), row)];
        rows.commit(EngineBatch { writes })?;
        Ok(RestoredState { rows: rows.view(), ..self })
    }

    /// The revision of the restored store.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    pub fn view(&self) -> Arc<dyn EngineView> {
        Arc::new(self.clone())
    }
}

/// Copies the rows that a new cluster keeps.
fn copy_rows(
    backup: &dyn EngineView,
    table: Table,
    writes: &mut Vec<Write>,
) -> Result<(), EngineError> {
    let time_ms = match backup.get(Table::Meta, meta::CLUSTER_TIME)? {
        Some(row) => row[..].try_into().map(u64::from_be_bytes),
        None => Ok(0),
    };
    let time_ms = time_ms.map_err(|_| EngineError::Row { table: Table::Meta })?;
    let mut is_sound = true;
    backup.scan(table, b"", &mut |key, value| {
        let value = match table {
            Table::Member | Table::Token => return ControlFlow::Break(()),
            Table::Meta => {
                let kept = [meta::AUTH, meta::BUMPED, meta::CLUSTER_TIME, meta::COMPACTED];
                kept.contains(&key).then(|| Bytes::copy_from_slice(value))
            }
            // The others are about the disk of a member that is gone, or say that the old cluster followed another one.
            Table::Alarm => {
                let alarm = alarms::from_row_key(key);
                let follows = alarm.is_some_and(|alarm| alarm.alarm == AlarmType::FOLLOWING);
                (value.is_empty() && !follows).then(Bytes::new)
            }
            Table::Lease => match LeaseRow::decode(value) {
                Ok(lease) => Some(renewed(lease, time_ms).encode_to_vec().into()),
                Err(_) => {
                    is_sound = false;
                    return ControlFlow::Break(());
                }
            },
            Table::User | Table::Role => Some(Bytes::copy_from_slice(value)),
        };
        writes.extend(value.map(|value| Write::Put(table, Bytes::copy_from_slice(key), value)));
        ControlFlow::Continue(())
    })?;
    if is_sound { Ok(()) } else { Err(EngineError::Row { table }) }
}

fn renewed(lease: LeaseRow, time_ms: u64) -> LeaseRow {
    let ttl_ms = u64::try_from(lease.ttl_s).unwrap_or(0).saturating_mul(1000);
    LeaseRow { deadline_ms: time_ms.saturating_add(ttl_ms), ..lease }
}

impl EngineView for RestoredState {
    fn record(&self, version: Version) -> Result<Option<Record>, EngineError> {
        self.history.record(version)
    }

    fn scan_history(
        &self,
        from: Version,
        until: Version,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.history.scan_history(from, until, visit)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        self.rows.scan(table, from, visit)
    }

    fn content_size(&self) -> ContentSize {
        let history = self.history.content_size().history;
        ContentSize { history, ..self.rows.content_size() }
    }

    fn newest(&self) -> Version {
        self.history.newest()
    }
}
