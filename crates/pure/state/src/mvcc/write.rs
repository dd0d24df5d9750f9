//! The changes of one operation, all at one revision.
//!
//! The revision of the store increases only if the operation changes a key.
//!
//! A command of a few bytes can delete a million keys, so no list may grow with them. Above
//! [`Bounds::listed_deletions`], the deletions of an entry have no events, and go to the engine in
//! [steps](crate::engine::steps).

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::{DeleteRange, Put};
use crate::engine::{Engine, EngineBatch, EngineError, StoredChange, Write};
use crate::keyspace::Keyspace;
use crate::limits::{Bounds, counted_changes};
use crate::mvcc::record::{PutFields, Record};
use crate::outcome::{DeleteOutcome, Event, PutOutcome, UnlistedKeys};
use crate::types::{KeyRange, LeaseId, Revision, Version};
use crate::unread::Reads;

/// The keys that a deletion finds in the index at a time.
const VICTIMS_PER_SCAN: u32 = 256;

/// Where the entry being applied writes its steps.
pub(crate) struct Steps<'a> {
    pub(crate) engine: &'a mut dyn Engine,
    pub(crate) bounds: Bounds,
    /// The deletions of the entry so far, in all keyspaces.
    pub(crate) deletions: &'a mut u64,
}

impl Steps<'_> {
    fn is_large(&self) -> bool {
        *self.deletions > self.bounds.listed_deletions
    }
}

/// One operation that may change keys.
pub(crate) struct Change<'a, 'b> {
    /// The revision of its changes, if there are any.
    pub(crate) main: Revision,
    /// The changes at that revision so far, which is the sub-revision of the next one.
    pub(crate) count: u32,
    /// Whether its deletions may have events.
    pub(crate) is_listed: bool,
    pub(crate) reads: Reads,
    steps: &'a mut Steps<'b>,
    /// Its deletions since the last step.
    unwritten: u64,
}

impl<'a, 'b> Change<'a, 'b> {
    pub(crate) fn new(main: Revision, steps: &'a mut Steps<'b>) -> Change<'a, 'b> {
        Change { main, count: 0, is_listed: true, reads: Reads::default(), steps, unwritten: 0 }
    }

    /// The revision in the header of a read in the middle of the operation.
    pub(crate) fn revision(&self) -> Revision {
        self.last().main
    }

    /// The last change that such a read sees.
    pub(crate) fn last(&self) -> Version {
        match self.count.checked_sub(1) {
            Some(sub) => Version { main: self.main, sub },
            None => Version::last_of(self.main.skipping(-1)),
        }
    }

    fn next(&mut self) -> Version {
        let sub = self.count;
        self.count = sub.checked_add(1).expect("fewer than 2^32 changes at once");
        Version { main: self.main, sub }
    }
}

impl Keyspace {
    /// Sets a key. The caller has called [`Keyspace::check_put`].
    pub(crate) fn put(
        &mut self,
        change: &mut Change<'_, '_>,
        put: &Put,
    ) -> Result<PutOutcome, EngineError> {
        let before = self.index.newest(&put.key);
        let fields_before = before.as_ref().map(Record::fields);
        let lease = match fields_before {
            Some(fields) if put.ignore_lease => fields.lease,
            _ => put.lease_id(),
        };
        let version = change.next();
        let fields = PutFields {
            create_revision: fields_before.map_or(version.main, |fields| fields.create_revision),
            mod_revision: version.main,
            version: fields_before.map_or(1, |fields| fields.version + 1),
            lease,
        };
        let record = match &before {
            Some(kept) if put.ignore_value => {
                Record::put(version.sub, &put.key, fields, self.resolve(kept.clone())?.value())
            }
            _ => Record::put(version.sub, &put.key, fields, &put.value),
        };
        self.move_lease(&put.key, fields_before.map_or(LeaseId::NONE, |f| f.lease), lease);
        let prev_kv =
            before.as_ref().filter(|_| put.prev_kv).map(|it| self.response_kv(it.clone()));
        self.totals.put_bytes += (put.key.len() + record.value().len()) as u64;
        self.list(record.clone(), before);
        self.add_version(record);
        Ok(PutOutcome { revision: version.main, prev_kv })
    }

    /// Deletes the keys of a range. Their previous values stay [unread](crate::unread).
    pub(crate) fn delete_range(
        &mut self,
        change: &mut Change<'_, '_>,
        delete: &DeleteRange,
    ) -> Result<DeleteOutcome, EngineError> {
        let index = change.reads.next_index();
        let last_before = change.last();
        let count_before = change.count;

        let mut prev_kvs = Vec::new();
        if !delete.range_end.is_empty() {
            self.delete_live(change, delete.keys(), u32::MAX)?;
        } else if let Some(victim) = self.index.newest(&delete.key) {
            prev_kvs.extend(delete.prev_kv.then(|| self.response_kv(victim.clone())));
            self.delete(change, victim)?;
        }

        let deleted = change.count - count_before;
        if delete.prev_kv && deleted > 0 && prev_kvs.is_empty() {
            change.reads.defer_deleted(index, &delete.key, &delete.range_end, last_before);
        }
        Ok(DeleteOutcome { revision: change.revision(), deleted: deleted.into(), prev_kvs })
    }

    /// Deletes at most `keys_max` keys of `range`, and returns the first one that is left.
    pub(crate) fn delete_live(
        &mut self,
        change: &mut Change<'_, '_>,
        mut range: KeyRange,
        mut keys_max: u32,
    ) -> Result<Option<Bytes>, EngineError> {
        let mut victims = Vec::new();
        while keys_max > 0 {
            let wanted = keys_max.min(VICTIMS_PER_SCAN);
            keys_max -= wanted;

            let mut next = None;
            self.index.scan_at(&range, Version::MAX, &mut |record| {
                if victims.len() == wanted as usize {
                    next = Some(Bytes::copy_from_slice(record.key()));
                    return ControlFlow::Break(());
                }
                victims.push(record);
                ControlFlow::Continue(())
            });

            victims.drain(..).try_for_each(|victim| self.delete(change, victim))?;
            let Some(next) = next else { return Ok(None) };
            range.start = next;
        }
        Ok(Some(range.start))
    }

    /// Deletes the keys of a removed lease, in key order.
    pub(crate) fn delete_keys(
        &mut self,
        change: &mut Change<'_, '_>,
        keys: impl Iterator<Item = Bytes>,
    ) -> Result<(), EngineError> {
        for key in keys {
            if let Some(victim) = self.index.newest(&key) {
                self.delete(change, victim)?;
            }
        }
        Ok(())
    }

    fn delete(&mut self, change: &mut Change<'_, '_>, victim: Record) -> Result<(), EngineError> {
        let tombstone = Record::tombstone(change.next(), victim.key());
        self.move_lease(victim.key(), victim.fields().lease, LeaseId::NONE);

        let count = counted_changes(tombstone.wire_bytes());
        *change.steps.deletions += count;
        change.unwritten += count;

        if change.is_listed && !change.steps.is_large() {
            self.list(tombstone.clone(), Some(victim));
        } else {
            UnlistedKeys::add(&mut self.unlisted, victim.key());
        }
        self.add_version(tombstone);

        if change.unwritten > change.steps.bounds.listed_deletions {
            self.write_step(change)?;
        }
        Ok(())
    }

    /// Gives the history so far to the engine, if the entry is large. It ends each operation,
    /// because the next one may be that of another keyspace.
    pub(crate) fn write_step(&mut self, change: &mut Change<'_, '_>) -> Result<(), EngineError> {
        if !change.steps.is_large() || std::mem::take(&mut change.unwritten) == 0 {
            return Ok(());
        }

        let is_history = |write: &mut Write| matches!(write, Write::Append(_));
        let writes = self.writes.extract_if(.., is_history).collect();
        change.steps.engine.commit_step(EngineBatch::in_keyspace(self.id, writes))
    }

    pub(crate) fn move_lease(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        if from != to {
            if from != LeaseId::NONE {
                self.leases.detach(from, key);
            }
            if to != LeaseId::NONE {
                self.leases.attach(to, key);
            }
        }
    }

    /// Adds the event of a change that supersedes `before`.
    fn list(&mut self, record: Record, before: Option<Record>) {
        let main = record.revision();
        let previous = match before {
            // Changed twice in one transaction: watchers get the version before the transaction.
            Some(before) if before.revision() == main => {
                self.index.get_at(record.key(), Version::last_of(main.skipping(-1)))
            }
            before => before,
        };
        self.events.push(Event { record, previous });
    }

    fn add_version(&mut self, record: Record) {
        self.index_change(StoredChange::of(&record));
        self.append(record);
    }
}
