//! The state of a backup with what a new cluster changes in it.

use std::sync::Arc;

use prost::Message;
use state::alarms;
use state::catalog::{self, Catalog};
use state::checkpoint::CheckpointHeader;
use state::engine::{Engine, EngineError, EngineView, Write};
use state::lease::{self, LeaseRow};
use state::members::{self, Member};
use state::outcome::{AlarmMember, AlarmType};
use state::schema::{Table, meta};
use state::state::read_format_level;
use state::{ClusterId, ClusterTime, EntryId, FormatLevel, MemberId, Revision};

use super::{FIRST_ENTRY, RevisionBump};
use crate::joined_view::{HistoryTotals, JoinedView, Tenants, copy_rows, in_memory, put};
use crate::single_keyspace::single_keyspace;

/// Its history is that of the backup, and is not copied.
pub struct RestoredState {
    history: Arc<dyn EngineView>,
    rows: Arc<dyn EngineView>,
    tenants: Tenants,
    revision: Revision,
    entry: EntryId,
    level_min: FormatLevel,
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
        let level_min = level_min(&*backup)?;
        let now = ClusterTime(backup.meta(meta::CLUSTER_TIME, meta::decode_number)?.unwrap_or(0));
        let mut writes = kept_rows(&*backup, now)?;
        let revision = set_revision(&*backup, bump, &mut writes)?;
        let mut tenants = Tenants::new();
        for definition in Catalog::read(&*backup)?.tenants() {
            let id = definition.keyspace_id();
            if definition.is_restoring {
                // Another row has the highest id, so this one is not used again.
                writes.push(Write::Delete(Table::Keyspace, catalog::row_key(id)));
            } else {
                tenants.insert(id, restored_tenant(backup.keyspace(id), now, bump)?);
            }
        }
        for member in members {
            let row = member.encode_to_vec().into();
            writes.push(Write::Put(Table::Member, members::row_key(member.member_id()), row));
        }
        let mut set = |name, value: &[u8]| writes.push(put(Table::Meta, name, value));
        set(meta::APPLIED, &meta::encode_applied(FIRST_ENTRY.index, FIRST_ENTRY.term));
        set(meta::CONF_STATE, &replication::consensus::encode_members(members));
        if level_min > FormatLevel::FIRST {
            set(meta::FORMAT_LEVEL, &level_min.0.to_be_bytes());
        }
        let rows = in_memory(writes)?.view();
        Ok(RestoredState {
            history: backup,
            rows,
            tenants,
            revision,
            entry: FIRST_ENTRY,
            level_min,
        })
    }

    /// The same for a cluster that continues that of etcd at this entry. All releases that can be among its members read
    /// format level 4, and all of them must begin with the same state.
    ///
    /// # Errors
    /// As for [`RestoredState::new`].
    pub fn continuing(self, entry: EntryId) -> Result<RestoredState, EngineError> {
        let mut writes = copy_rows(&*self.rows)?;
        let level = FormatLevel::REPAIR.0.to_be_bytes();
        writes.push(put(
            Table::Meta,
            meta::APPLIED,
            &meta::encode_applied(entry.index, entry.term),
        ));
        writes.push(put(Table::Meta, meta::FORMAT_LEVEL, &level));
        Ok(RestoredState { rows: in_memory(writes)?.view(), entry, ..self })
    }

    /// The entry of the log that the state counts as.
    pub fn entry(&self) -> EntryId {
        self.entry
    }

    /// The same for a cluster that follows the old one; see [`AlarmType::FOLLOWING`].
    ///
    /// # Errors
    /// As for [`RestoredState::new`].
    pub fn following(self) -> Result<RestoredState, EngineError> {
        let alarm = AlarmMember { member: MemberId(0), alarm: AlarmType::FOLLOWING };
        let mut writes = copy_rows(&*self.rows)?;
        writes.push(put(Table::Alarm, &alarms::row_key(alarm), alarms::FOLLOWING_ROW));
        Ok(RestoredState { rows: in_memory(writes)?.view(), ..self })
    }

    /// The revision of `default`.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    pub fn view(&self) -> Arc<dyn EngineView> {
        let (history, rows) = (Arc::clone(&self.history), Arc::clone(&self.rows));
        let (totals, tenants) = (HistoryTotals::of(&*history), self.tenants.clone());
        Arc::new(JoinedView { history, totals, rows, tenants })
    }

    /// The lowest format level that can read the data.
    pub(super) fn level_min(&self) -> FormatLevel {
        self.level_min
    }
}

/// A new cluster chooses its own level, unless it has a catalog. That may have random ids, and a keyspace that is created before all
/// members have started must get one too. The version of an older etcd needs its level as well.
fn level_min(backup: &dyn EngineView) -> Result<FormatLevel, EngineError> {
    let level = read_format_level(backup)?.clamp(FormatLevel::KEYSPACES, FormatLevel::REPAIR);
    if backup.get(Table::Meta, meta::SOURCE_VERSION)?.is_some() {
        return Ok(FormatLevel::REPAIR);
    }
    let has_catalog = backup.content_size().tables[Table::Keyspace.position()].entries > 0;
    Ok(if has_catalog { level } else { FormatLevel::FIRST })
}

/// `now` is the time of the cluster: a tenant has none of its own.
fn restored_tenant(
    backup: Arc<dyn EngineView>,
    now: ClusterTime,
    bump: RevisionBump,
) -> Result<Arc<dyn EngineView>, EngineError> {
    let history = single_keyspace(backup)?;
    let mut writes = kept_rows(&*history, now)?;
    set_revision(&*history, bump, &mut writes)?;
    let totals = HistoryTotals::of(&*history);
    Ok(Arc::new(JoinedView::join(history, totals, in_memory(writes)?.view())))
}

/// Returns the revision that a keyspace begins with, and appends its rows to `writes`.
fn set_revision(
    backup: &dyn EngineView,
    bump: RevisionBump,
    writes: &mut Vec<Write>,
) -> Result<Revision, EngineError> {
    let mut set = |name, value| writes.push(put(Table::Meta, name, &meta::encode_revision(value)));
    let mut revision = CheckpointHeader::of(backup, ClusterId::default())?.revision;
    if let Some(bumped) = bump.apply(revision) {
        revision = bumped;
        set(meta::COMPACTED, bumped);
        set(meta::BUMPED, bumped);
    }
    set(meta::REVISION, revision);
    Ok(revision)
}

/// Copies the rows that a new cluster keeps.
fn kept_rows(backup: &dyn EngineView, now: ClusterTime) -> Result<Vec<Write>, EngineError> {
    let mut writes = backup.rows(Table::Lease, |key, row| {
        let LeaseRow { ttl_s, .. } = LeaseRow::decode(row).ok()?;
        let renewed =
            LeaseRow { ttl_s, deadline_ms: lease::deadline(now, ttl_s).0, ..LeaseRow::default() };
        Some(put(Table::Lease, key, &renewed.encode_to_vec()))
    })?;
    let is_kept =
        |write: &Write| matches!(write, Write::Put(table, key, row) if stays(*table, key, row));
    writes.extend(copy_rows(backup)?.into_iter().filter(is_kept));
    Ok(writes)
}

/// Whether a new cluster keeps a row as it is.
fn stays(table: Table, key: &[u8], row: &[u8]) -> bool {
    match table {
        Table::User | Table::Role | Table::Keyspace => true,
        Table::Lease | Table::Member | Table::Token => false,
        Table::Meta => {
            [meta::AUTH, meta::BUMPED, meta::CLUSTER_TIME, meta::COMPACTED, meta::SOURCE_VERSION]
                .contains(&key)
        }
        // The others are about the disk of a member that is gone, or say that the old cluster followed another one.
        Table::Alarm => {
            let alarm = alarms::from_row_key(key);
            row.is_empty() && alarm.is_none_or(|alarm| alarm.alarm != AlarmType::FOLLOWING)
        }
    }
}
