//! The part of a state that an increment contains.

use std::ops::ControlFlow;
use std::sync::Arc;

use prost::Message as _;
use state::checkpoint::CheckpointHeader;
use state::engine::{EngineError, EngineView, SectionSize};
use state::lease::LeaseRow;
use state::schema::{Table, meta};
use state::{ClusterId, Revision, Version};

use super::name::{BackupKind, BackupName, Branch};
use crate::joined_view::{History, HistoryTotals, JoinedView, Visit};

/// A state without the changes up to a revision. Its rows are all there.
pub type Increment = JoinedView<LaterChanges>;

/// The history of an [`Increment`].
pub struct LaterChanges {
    view: Arc<dyn EngineView>,
    after: Revision,
    revision: Revision,
}

impl Increment {
    /// Prepares the changes after `after`. Those of the newest revision are always included, so that the increment shows which
    /// one it is.
    ///
    /// # Errors
    /// The history cannot be read.
    pub fn new(view: Arc<dyn EngineView>, after: Revision) -> Result<Increment, EngineError> {
        let revision = CheckpointHeader::of(&*view, ClusterId::default())?.revision;
        let after = after.min(Revision(revision.0 - 1));
        let mut size = SectionSize::default();
        view.scan_changes(Version::first_of(after.next()), Version::MAX, &mut |change| {
            size.add(change.record.wire_bytes());
            ControlFlow::Continue(())
        })?;
        let (totals, rows) = (HistoryTotals { size, newest: view.newest() }, Arc::clone(&view));
        Ok(JoinedView::join(LaterChanges { view, after, revision }, totals, rows))
    }

    pub fn name(&self, branch: Branch, time_ms: u64) -> BackupName {
        let LaterChanges { after, revision, .. } = self.history;
        BackupName { revision, after, time_ms, kind: BackupKind::Increment, branch }
    }
}

impl History for LaterChanges {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        self.view.scan_history(from.max(Version::first_of(self.after.next())), until, visit)
    }
}

/// A checksum of the rows that a restored cluster keeps. Renewals of leases do not change it.
///
/// # Errors
/// The tables cannot be read.
pub fn tables_digest(view: &dyn EngineView) -> Result<u32, EngineError> {
    let mut crc = 0;
    for table in [Table::Lease, Table::Role, Table::User] {
        crc = crc32c::crc32c_append(crc, &[table.prefix()]);
        view.scan(table, b"", &mut |key, value| {
            crc = crc32c::crc32c_append(crc, key);
            crc = match LeaseRow::decode(value) {
                Ok(lease) if table == Table::Lease => {
                    crc32c::crc32c_append(crc, &lease.ttl_s.to_be_bytes())
                }
                _ => crc32c::crc32c_append(crc, value),
            };
            ControlFlow::Continue(())
        })?;
    }
    view.scan(Table::Keyspace, b"", &mut |key, value| {
        crc = [&[Table::Keyspace.prefix()][..], key, value]
            .into_iter()
            .fold(crc, crc32c::crc32c_append);
        ControlFlow::Continue(())
    })?;
    let auth = view.get(Table::Meta, meta::AUTH)?.unwrap_or_default();
    Ok(crc32c::crc32c_append(crc, &auth))
}
