//! Removes a deleted tenant from the engine, in steps between two turns: first its history, then its rows.
//!
//! Each member does that at its own speed. After a restart, it removes all keyspaces that the engine has and the catalog has not.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::engine::{EngineError, EngineView, Forgotten, StoredChange, Write};
use crate::keyspace::Totals;
use crate::limits::SWEEP_VERSIONS_PER_SLICE;
use crate::schema::Table;
use crate::types::{KeyspaceId, Version};

/// Bytes of records and rows after which a step ends. An engine with files reads the records without their values.
const STEP_BYTES_MAX: u64 = 256 << 10;

/// It remembers where to continue, because an engine may step over each removed entry.
pub(super) struct Removal {
    id: KeyspaceId,
    next_version: Version,
    /// In [`Table::ALL`].
    table: usize,
    next_key: Bytes,
}

impl Removal {
    pub(super) fn new(id: KeyspaceId) -> Removal {
        Removal { id, next_version: Version::default(), table: 0, next_key: Bytes::new() }
    }

    /// The write of the next step; `None` if nothing is left.
    pub(super) fn step(
        &mut self,
        engine: &dyn EngineView,
        totals: &mut Totals,
    ) -> Result<Option<Write>, EngineError> {
        let view = engine.keyspace(self.id);
        let (mut writes, mut bytes) = (Vec::new(), 0);
        let next = |count, bytes| match count < SWEEP_VERSIONS_PER_SLICE && bytes < STEP_BYTES_MAX {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        };
        view.scan_changes(
            self.next_version,
            Version::MAX,
            &mut |StoredChange { record, .. }| {
                writes.push(Write::Forget(Forgotten::of(record)));
                totals.count_removed(record.wire_bytes());
                (self.next_version, bytes) =
                    (record.version().next(), bytes + record.bytes().len() as u64);
                next(writes.len(), bytes)
            },
        )?;
        while let Some(&table) = Table::ALL.get(self.table).filter(|_| writes.is_empty()) {
            view.scan(table, &self.next_key.clone(), &mut |key, row| {
                (self.next_key, bytes) = (Bytes::copy_from_slice(key), bytes + row.len() as u64);
                writes.push(Write::Delete(table, self.next_key.clone()));
                totals.count_removed(row.len() as u64);
                next(writes.len(), bytes)
            })?;
            if writes.is_empty() {
                (self.table, self.next_key) = (self.table + 1, Bytes::new());
            }
        }
        Ok((!writes.is_empty()).then_some(Write::In(self.id, writes)))
    }
}
