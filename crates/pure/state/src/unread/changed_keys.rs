//! The keys in the middle of a transaction: those before it, with some of its changes.

use std::ops::ControlFlow;

use crate::engine::EngineError;
use crate::mvcc::keys::Keys;
use crate::mvcc::record::Record;
use crate::types::{KeyRange, Revision};

pub(super) struct ChangedKeys<'a> {
    before: &'a dyn Keys,
    /// The last change of each key, in key order.
    changes: Vec<&'a Record>,
}

impl<'a> ChangedKeys<'a> {
    /// The result may be asked only for exactly this `range`.
    pub(super) fn new(before: &'a dyn Keys, changes: &'a [Record], range: &KeyRange) -> Self {
        let newest_first = changes.iter().rev();
        let mut changes: Vec<&Record> =
            newest_first.filter(|it| range.contains(it.key())).collect();
        changes.sort_by(|a, b| a.key().cmp(b.key()));
        changes.dedup_by(|a, b| a.key() == b.key());

        ChangedKeys { before, changes }
    }
}

impl Keys for ChangedKeys<'_> {
    fn store_revision(&self) -> Revision {
        self.before.store_revision()
    }

    fn get(&self, key: &[u8]) -> Option<Record> {
        match self.changes.first() {
            Some(&change) => change.is_put().then(|| change.clone()),
            None => self.before.get(key),
        }
    }

    fn count(&self, range: &KeyRange) -> u64 {
        let added = self.changes.iter().filter(|it| it.is_put()).count();
        let replaced = self.changes.iter().filter(|it| self.before.get(it.key()).is_some()).count();

        // An interrupted count is 0.
        (self.before.count(range) + added as u64).saturating_sub(replaced as u64)
    }

    fn scan(&self, range: &KeyRange, visit: &mut dyn FnMut(Record) -> ControlFlow<()>) {
        let mut visit =
            |it: Record| if it.is_put() { visit(it) } else { ControlFlow::Continue(()) };
        let mut changes = self.changes.iter().copied().peekable();

        let mut merge = |record: Record| {
            while let Some(change) = changes.next_if(|change| change.key() < record.key()) {
                visit(change.clone())?;
            }
            let change = changes.next_if(|change| change.key() == record.key());
            visit(change.cloned().unwrap_or(record))
        };
        let mut flow = ControlFlow::Continue(());
        self.before.scan(range, &mut |record| {
            flow = merge(record);
            flow
        });

        if flow.is_continue() {
            let _: ControlFlow<()> = changes.cloned().try_for_each(visit);
        }
    }

    fn resolve(&self, record: Record) -> Result<Record, EngineError> {
        self.before.resolve(record)
    }

    fn resolve_all(&self, records: Vec<Record>) -> Result<Vec<Record>, EngineError> {
        self.before.resolve_all(records)
    }
}
