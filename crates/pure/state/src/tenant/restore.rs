//! Fills a new tenant from a snapshot, through the log.
//!
//! ```text
//! BeginRestore ─▶ RestorePart 0: compaction, users, roles, leases ─▶ RestorePart 1, 2, …: changes ─▶ FinishRestore
//! ```
//!
//! Each part goes into the engine and the index at once, so the last step takes no time in proportion to the keys. A part is
//! checked as a whole before anything of it is applied.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::Tenant;
use crate::alarms;
use crate::command::keyspace::{FinishRestore, RestorePart, RestoredChange};
use crate::engine::{EngineError, EngineView, StoredChange};
use crate::keyspace::read_tables;
use crate::limits::LEASE_TTL_MAX_S;
use crate::mvcc::record::Record;
use crate::outcome::{AlarmMember, AlarmType, Refusal};
use crate::schema::{Table, meta};
use crate::types::{LeaseId, MemberId, Revision, Version};

/// The highest revision or version that a snapshot may contain: later changes must not overflow.
const NUMBER_MAX: i64 = 1 << 62;

/// The row [`meta::RESTORE`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct RestoreProgress {
    #[prost(uint64, tag = "1")]
    parts: u64,
    /// The version of the last change; 0 before the first.
    #[prost(int64, tag = "2")]
    main: i64,
    #[prost(uint32, tag = "3")]
    sub: u32,
    #[prost(bool, tag = "4")]
    is_bumped: bool,
}

enum Restored {
    Change(Record),
    Bump(Revision),
}

impl RestoreProgress {
    /// Checks that a change may come next, and counts it.
    fn follow(&mut self, change: &RestoredChange) -> Option<Restored> {
        let RestoredChange { main, sub, is_deletion, ref record } = *change;
        let is_in_order = (main, sub) > (self.main, self.sub) && (2..NUMBER_MAX).contains(&main);
        if record.is_empty() {
            let is_valid =
                is_in_order && main > self.main && sub == 0 && !is_deletion && !self.is_bumped;
            // No change has the same revision.
            *self = RestoreProgress { main, sub: u32::MAX, is_bumped: true, ..*self };
            return is_valid.then_some(Restored::Bump(Revision(main)));
        }
        (self.main, self.sub) = (main, sub);
        let record =
            Record::from_wire(Version { main: Revision(main), sub }, is_deletion, record).ok()?;
        (is_in_order && record.fields().version < NUMBER_MAX).then_some(Restored::Change(record))
    }
}

impl Tenant {
    pub(crate) fn restore_part(&mut self, part: &RestorePart) -> Result<(), Refusal> {
        if part.number < self.restore.parts {
            return Ok(());
        }
        let mut progress = RestoreProgress { parts: part.number.saturating_add(1), ..self.restore };
        let changes: Option<Vec<Restored>> =
            part.changes.iter().map(|change| progress.follow(change)).collect();
        let is_valid = part.number == self.restore.parts && self.accepts_rows(part);
        let changes = changes.filter(|_| is_valid).ok_or(Refusal::BadRestore)?;
        if !self.fits(part.encoded_len() as u64) {
            return Err(Refusal::NoSpace);
        }
        self.restore_rows(part);
        for change in changes {
            self.restore_change(change);
        }
        self.keyspace.free_compacted_usage();
        self.restore = progress;
        self.keyspace.set_row(Table::Meta, meta::RESTORE.into(), progress.encode_to_vec().into());
        Ok(())
    }

    /// Rows precede the changes: a key can only be attached to a lease that exists.
    fn accepts_rows(&self, part: &RestorePart) -> bool {
        let mut ids = BTreeSet::new();
        let are_leases_valid = part.leases.iter().all(|lease| {
            let is_new = ids.insert(lease.id) && !self.keyspace.leases.contains(LeaseId(lease.id));
            is_new && lease.id != 0 && lease.ttl_s.max(lease.ttl_min_s) <= LEASE_TTL_MAX_S
        });
        let is_late =
            self.restore.main != 0 && (part.compacted.is_some() || !part.leases.is_empty());
        are_leases_valid
            && !is_late
            && part.compacted.is_none_or(|revision| (0..NUMBER_MAX).contains(&revision))
            && part.auth_revision.is_none_or(|revision| revision < NUMBER_MAX.cast_unsigned())
    }

    fn restore_rows(&mut self, part: &RestorePart) {
        let keyspace = &mut self.keyspace;
        if let Some(compacted) =
            part.compacted.map(Revision).filter(|it| Some(*it) > keyspace.compacted)
        {
            keyspace.compacted = Some(compacted);
            keyspace.set_number(meta::COMPACTED, compacted.0.cast_unsigned());
        }
        if let Some(version) = &part.source_version {
            keyspace.set_row(Table::Meta, meta::SOURCE_VERSION.into(), version.clone().into());
        }
        if part.is_auth_enabled.is_some() || part.auth_revision.is_some() {
            let auth = keyspace.auth_mut();
            auth.is_enabled = part.is_auth_enabled.unwrap_or(auth.is_enabled);
            auth.revision = part.auth_revision.unwrap_or(auth.revision);
            keyspace.write_auth();
        }
        let users =
            part.users.iter().map(|user| (Table::User, &user.name, user.row.encode_to_vec()));
        let roles =
            part.roles.iter().map(|role| (Table::Role, &role.name, role.row.encode_to_vec()));
        for (table, name, row) in users.chain(roles) {
            keyspace.set_row(table, Bytes::from(name.clone()), row.into());
        }
        for lease in &part.leases {
            keyspace.apply_grant(lease).expect("the leases were checked");
        }
    }

    fn restore_change(&mut self, change: Restored) {
        let keyspace = &mut self.keyspace;
        match change {
            Restored::Bump(revision) => {
                keyspace.hashes.add_bump(revision);
                keyspace.set_number(meta::BUMPED, revision.0.cast_unsigned());
            }
            Restored::Change(record) => {
                let before = keyspace.index.newest(record.key());
                let lease_before = before.map_or(LeaseId::NONE, |before| before.fields().lease);
                keyspace.move_lease(record.key(), lease_before, record.fields().lease);
                keyspace.load_change(StoredChange::of(&record));
                keyspace.append(record);
            }
        }
    }

    /// Whether it has all parts, and earlier entries have committed them.
    pub(crate) fn can_finish_restore(&self, finish: &FinishRestore) -> bool {
        finish.parts == self.restore.parts && self.keyspace.writes.is_empty()
    }

    /// Each lease begins a whole lifetime.
    pub(crate) fn finish_restore(
        &mut self,
        view: &dyn EngineView,
        follows: bool,
    ) -> Result<(), EngineError> {
        let keyspace = &mut self.keyspace;
        let mut tables = read_tables(view)?;
        if follows {
            let alarm = AlarmMember { member: MemberId(0), alarm: AlarmType::FOLLOWING };
            tables.alarms.insert_row(alarm, alarms::FOLLOWING_ROW);
            keyspace.set_row(Table::Alarm, alarms::row_key(alarm), alarms::FOLLOWING_ROW.into());
        }
        keyspace.tables = Arc::new(tables);
        let newest = Revision(self.restore.main).max(Revision::FIRST);
        keyspace.revision = newest.max(keyspace.compacted.unwrap_or_default());
        keyspace.compact_at_publish = keyspace.compacted;
        keyspace.set_number(meta::REVISION, keyspace.revision.0.cast_unsigned());
        keyspace.delete_row(Table::Meta, meta::RESTORE.into());
        keyspace.renew_all_leases();
        self.skips_events = true;
        Ok(())
    }
}
