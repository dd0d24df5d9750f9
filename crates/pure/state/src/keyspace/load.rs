//! Loads a keyspace from the engine: first the tables, then the history, then the keys of the leases.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use prost::Message;

use super::{Keyspace, Totals};
use crate::alarms;
use crate::auth::{Auth, RoleRow, Token, UserRow};
use crate::catalog::Catalog;
use crate::digest::LastChanges;
use crate::engine::{EngineError, EngineView, Forgotten, StoredChange};
use crate::format_level::FormatLevel;
use crate::gaps::Gaps;
use crate::lease::{LeaseRow, Leases};
use crate::members::Member;
use crate::mutants::{self, Mutant};
use crate::mvcc::hash::HashWriter;
use crate::mvcc::index::{IndexLoader, KeyIndex};
use crate::mvcc::record::Summary;
use crate::recovery::Recoveries;
use crate::repair::Repairs;
use crate::schema::{Table, meta};
use crate::tenant::Usage;
use crate::terms::TermHistory;
use crate::types::{ClusterTime, EntryId, KeyspaceId, LeaseId, Revision, Version};
use crate::view::{Published, Reader, Tables};

/// What all keyspaces of a state begin with.
pub(crate) struct Opening {
    pub(crate) entry: EntryId,
    pub(crate) time: ClusterTime,
    pub(crate) is_resident: bool,
    /// Where `default` publishes.
    pub(crate) cluster: Arc<ArcSwap<Published>>,
}

impl Keyspace {
    /// Reads the tables. The caller continues with [`Keyspace::load_history`] and [`Keyspace::attach_keys`].
    pub(crate) fn open(
        id: KeyspaceId,
        view: &dyn EngineView,
        opening: &Opening,
    ) -> Result<Keyspace, EngineError> {
        let Opening { entry, time, is_resident, ref cluster } = *opening;
        let tables = Arc::new(read_tables(view)?);
        let compacted = view.meta(meta::COMPACTED, meta::decode_revision)?;
        // The newest change may be a tombstone that a compaction has removed.
        let revision = view.meta(meta::REVISION, meta::decode_revision)?.max(compacted);
        let (index, published) = match id.is_default() {
            true => (KeyIndex::new(Revision::FIRST, compacted), Arc::clone(cluster)),
            false => (KeyIndex::small(Revision::FIRST, compacted), Arc::default()),
        };
        let cluster = Arc::clone(cluster);
        Ok(Keyspace {
            id,
            reader: Reader::new(id, index.reader(), Arc::clone(&published), cluster, is_resident),
            index,
            hashes: HashWriter::default(),
            published,
            is_resident,
            writes: Vec::new(),
            appended: Vec::new(),
            gaps: Gaps::default(),
            unread_ranges: None,
            revision: revision.unwrap_or_default().max(Revision::FIRST),
            compacted,
            compact_at_publish: None,
            swept: false,
            entry,
            time,
            leases: read_leases(view)?,
            token_deadlines: tables.auth.tokens.deadlines(),
            tables,
            usage: (!id.is_default()).then(Usage::default),
            last_changes: LastChanges::all_at(entry.index),
            events: Vec::new(),
            unlisted: None,
            totals: Totals::default(),
        })
    }

    /// Adds the changes of these revisions, and returns the newest revision among them.
    pub(crate) fn load_history(
        &mut self,
        view: &dyn EngineView,
        revisions: Range<Revision>,
    ) -> Result<Revision, EngineError> {
        let mut newest = Revision::FIRST;
        let bumped = view.meta(meta::BUMPED, meta::decode_revision)?;
        let mut bumped = bumped.filter(|bumped| revisions.contains(bumped));
        let (from, until) = (Version::first_of(revisions.start), Version::first_of(revisions.end));
        let mut reach = |hashes: &mut HashWriter, revision: Revision, is_put: bool| {
            if let Some(bumped) = bumped.take_if(|bumped| *bumped < revision) {
                hashes.add_bump(bumped);
            }
            if is_put || !mutants::is(Mutant::RevisionInferred) {
                newest = revision;
            }
        };
        if !self.is_resident && self.index.is_new() {
            let mut loader = Some(IndexLoader::new(view.content_size().history.entries));
            view.scan_summaries(from, until, &mut |change, crc| {
                reach(&mut self.hashes, change.version.main, change.is_put);
                self.load_summary(change, crc, &mut loader);
            })?;
            loader.into_iter().for_each(|loader| self.load_packed(loader));
        } else {
            view.scan_changes(from, until, &mut |change| {
                reach(&mut self.hashes, change.record.revision(), change.record.is_put());
                self.load_change(change);
                ControlFlow::Continue(())
            })?;
        }
        if let Some(bumped) = bumped {
            self.hashes.add_bump(bumped);
        }
        self.free_compacted_usage();
        Ok(newest)
    }

    /// Adds a change to the loader, and after that is full to the index.
    fn load_summary(&mut self, change: &Summary<'_>, crc: u32, loader: &mut Option<IndexLoader>) {
        if let Some(full) = loader.take_if(|loader| loader.is_full()) {
            self.load_packed(full);
        }

        self.hashes.add_summary(change, crc);
        if let Some(usage) = &mut self.usage {
            usage.add_change(change.wire_bytes);
        }

        match loader {
            Some(loader) => loader.add(change),
            None => {
                let superseded = self.index.load_change(change);
                note_garbage(&mut self.hashes, &mut self.usage, change.into(), superseded);
            }
        }
    }

    /// Builds the index. Only that shows which change has superseded which.
    fn load_packed(&mut self, loader: IndexLoader) {
        self.index.load_packed(loader, &mut |change, superseded| {
            note_garbage(&mut self.hashes, &mut self.usage, change, superseded);
        });
    }

    /// Adds a stored change to the index, the hashes and the usage.
    pub(crate) fn load_change(&mut self, change: StoredChange<'_>) {
        match change.record.is_put() {
            true => self.index_change(change),
            // A copy: a record belongs to one index, and an older state on the same engine may
            // still have this one.
            false => {
                self.index_change(StoredChange { record: &change.record.without_value(), ..change })
            }
        }
    }

    /// Loaded changes may be compacted, and not swept yet.
    pub(crate) fn free_compacted_usage(&mut self) {
        if let (Some(usage), Some(compacted)) = (&mut self.usage, self.compacted)
            && !mutants::is(Mutant::QuotaCountsGarbage)
        {
            usage.compact(compacted);
        }
    }

    /// Attachments are not stored: the newest version of a key contains its lease.
    pub(crate) fn attach_keys(&mut self) {
        if self.leases.is_empty() {
            return;
        }
        self.index.scan_leased(&mut |lease, key| self.leases.attach(lease, key));
    }
}

fn note_garbage(
    hashes: &mut HashWriter,
    usage: &mut Option<Usage>,
    change: Forgotten,
    superseded: Option<Forgotten>,
) {
    if let Some(put) = superseded {
        hashes.supersede(put.version, change.version);
    }
    if let Some(usage) = usage {
        usage.add_garbage(change, superseded);
    }
}

pub(crate) fn read_tables(view: &dyn EngineView) -> Result<Tables, EngineError> {
    // First, because a newer program may have written the other rows differently.
    let mut tables = Tables { format_level: read_format_level(view)?, ..Tables::default() };
    for member in view.rows(Table::Member, |_, value| Member::decode(value).ok())? {
        tables.members.insert(member);
    }
    let read =
        |key: &[u8], row: &[u8]| Some((alarms::from_row_key(key)?, Bytes::copy_from_slice(row)));
    for (alarm, row) in view.rows(Table::Alarm, read)? {
        tables.alarms.insert_row(alarm, &row);
    }
    tables.cluster_version = view.meta(meta::CLUSTER_VERSION, text)?;
    tables.downgrade_target = view.meta(meta::DOWNGRADE_TARGET, text)?;
    tables.auth = read_auth(view)?;
    tables.catalog = Arc::new(Catalog::read(view)?);
    tables.preferred_region = view.meta(meta::PREFERRED_REGION, text)?.unwrap_or_default();
    tables.recoveries = Arc::new(Recoveries::read(view)?);
    tables.terms = Arc::new(TermHistory::read(view)?);
    tables.repairs = Arc::new(Repairs::read(view)?);
    Ok(tables)
}

/// The active format level of a state.
///
/// # Errors
/// The engine failed, or this program cannot read that level.
pub fn read_format_level(view: &dyn EngineView) -> Result<FormatLevel, EngineError> {
    let level =
        view.meta(meta::FORMAT_LEVEL, meta::decode_number)?.map_or(FormatLevel::FIRST, FormatLevel);
    Ok(level.readable_by(FormatLevel::HIGHEST)?)
}

fn read_auth(view: &dyn EngineView) -> Result<Auth, EngineError> {
    let users = view.rows(Table::User, |key, row| text(key).zip(UserRow::decode(row).ok()))?;
    let roles = view.rows(Table::Role, |key, row| text(key).zip(RoleRow::decode(row).ok()))?;
    let tokens = view.rows(Table::Token, |key, row| {
        Some((Bytes::copy_from_slice(key), Token::decode(row).ok()?))
    })?;
    let mut auth = Auth::from_rows(users, roles, tokens);
    if let Some(switch) = view.meta(meta::AUTH, meta::decode_auth)? {
        (auth.is_enabled, auth.revision) = switch;
    }
    Ok(auth)
}

fn text(bytes: &[u8]) -> Option<String> {
    String::from_utf8(bytes.to_vec()).ok()
}

fn read_leases(view: &dyn EngineView) -> Result<Leases, EngineError> {
    let mut leases = Leases::default();
    let rows = view.rows(Table::Lease, |key, value| {
        Some((i64::from_be_bytes(key.try_into().ok()?), LeaseRow::decode(value).ok()?))
    })?;
    for (id, row) in rows {
        leases.insert(LeaseId(id), row.ttl_s, ClusterTime(row.deadline_ms));
        if row.runs_out {
            leases.let_run_out(LeaseId(id));
        }
        if row.has_window {
            leases.open_window(LeaseId(id));
        }
    }
    Ok(leases)
}
