//! The changes of one operation, all at one revision.
//!
//! A [`Change`] collects the events of an operation. The revision of the store increases only if it has
//! any.

use bytes::Bytes;

use crate::command::{DeleteRange, Put};
use crate::engine::{EngineError, StoredChange};
use crate::keyspace::Keyspace;
use crate::mvcc::record::{PutFields, Record};
use crate::outcome::{DeleteOutcome, Event, PutOutcome};
use crate::types::{KeyRange, LeaseId, Revision, Version};

use std::ops::ControlFlow;

/// One operation that may change keys.
pub(crate) struct Change {
    /// The revision of its changes, if there are any.
    pub(crate) main: Revision,
    /// The changes that earlier steps of a [`Deletion`](crate::tenant::Deletion) have made at this revision.
    pub(crate) earlier: u32,
    /// The events in order. With the earlier changes, their count is the sub-revision of the next one.
    pub(crate) events: Vec<Event>,
}

impl Change {
    /// The revision in the header of a read in the middle of the operation.
    pub(crate) fn revision(&self) -> Revision {
        if self.events.is_empty() { Revision(self.main.0 - 1) } else { self.main }
    }

    fn next(&self) -> Version {
        let sub =
            u32::try_from(self.events.len()).ok().and_then(|count| count.checked_add(self.earlier));
        let sub = sub.expect("fewer than 2^32 changes at once");
        Version { main: self.main, sub }
    }
}

impl Keyspace {
    /// Sets a key. The caller has called [`Keyspace::check_put`].
    pub(crate) fn put(
        &mut self,
        change: &mut Change,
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
        self.add_version(change, record, before);
        Ok(PutOutcome { revision: version.main, prev_kv })
    }

    /// Deletes the keys of a range.
    pub(crate) fn delete_range(
        &mut self,
        change: &mut Change,
        delete: &DeleteRange,
    ) -> DeleteOutcome {
        let victims = self.live(&delete.keys());
        let mut prev_kvs = Vec::new();
        if delete.prev_kv {
            for victim in &victims {
                prev_kvs.push(self.response_kv(victim.clone()));
            }
        }
        let deleted = i64::try_from(victims.len()).expect("fewer than 2^63 keys");
        for victim in victims {
            self.delete(change, victim);
        }
        DeleteOutcome { revision: change.revision(), deleted, prev_kvs }
    }

    /// Deletes the keys of a removed lease, in key order.
    pub(crate) fn delete_keys(&mut self, change: &mut Change, keys: impl Iterator<Item = Bytes>) {
        for key in keys {
            if let Some(victim) = self.index.newest(&key) {
                self.delete(change, victim);
            }
        }
    }

    fn live(&self, range: &KeyRange) -> Vec<Record> {
        if let Some(key) = range.as_single() {
            return self.index.newest(key).into_iter().collect();
        }
        let mut records = Vec::new();
        self.index.scan_at(range, Revision::MAX, &mut |record| {
            records.push(record);
            ControlFlow::Continue(())
        });
        records
    }

    pub(crate) fn delete(&mut self, change: &mut Change, victim: Record) {
        let tombstone = Record::tombstone(change.next(), victim.key());
        self.move_lease(victim.key(), victim.fields().lease, LeaseId::NONE);
        self.add_version(change, tombstone, Some(victim));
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

    /// Adds the new version of a key to the index, the history, the hashes and the events.
    fn add_version(&mut self, change: &mut Change, record: Record, before: Option<Record>) {
        if let Some(usage) = &mut self.usage {
            usage.add(&record, before.as_ref());
        }
        let previous = match before {
            // Changed twice in one transaction: watchers get the version before the transaction.
            Some(before) if before.revision() == change.main => {
                self.index.get_at(record.key(), Revision(change.main.0 - 1))
            }
            before => before,
        };
        if record.is_put() {
            self.totals.put_bytes += (record.key().len() + record.value().len()) as u64;
        }
        let superseded = if record.is_put() && !self.is_resident {
            self.index.put(record.without_value())
        } else {
            self.index.add(&record)
        };
        self.hashes.add(StoredChange::of(&record), superseded);
        self.append(record.clone());
        change.events.push(Event { record, previous });
    }
}
