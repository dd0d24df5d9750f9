//! A naive state machine: a map of keys and a map of leases, without an index, history or cleverness.
//!
//! It applies the same committed commands as the members. What it says changed is what clients and watchers must have seen.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use state::apply::Payload;
use state::command::{
    Compare, DeleteRange, LeaseExpire, LeaseRenew, Operation, Put, Range, Replay, Txn,
    TxnOperation, decode_batch,
};
use state::{ClusterTime, KeyRange, LeaseId};

use super::Violation;
use super::history::Change;

/// The state after all committed entries.
#[derive(Debug)]
pub struct Model {
    keys: BTreeMap<Bytes, Value>,
    leases: BTreeMap<LeaseId, Lease>,
    revision: i64,
    /// Older revisions cannot be read; -1 before the first compaction.
    compacted: i64,
    time: ClusterTime,
    /// All changes of keys, in order.
    changes: Vec<Change>,
    /// Leases that have expired since they were last asked for.
    expired: Vec<LeaseId>,
}

#[derive(Clone, Debug)]
struct Value {
    lease: LeaseId,
    mod_revision: i64,
}

#[derive(Clone, Debug)]
struct Lease {
    ttl_ms: u64,
    deadline: ClusterTime,
}

impl Default for Model {
    fn default() -> Model {
        Model {
            keys: BTreeMap::new(),
            leases: BTreeMap::new(),
            revision: 1,
            compacted: -1,
            time: ClusterTime(0),
            changes: Vec::new(),
            expired: Vec::new(),
        }
    }
}

impl Model {
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The lowest revision that can be read; -1 before the first compaction.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    pub fn has_lease(&self, lease: LeaseId) -> bool {
        self.leases.contains_key(&lease)
    }

    /// The leases that have expired since the last call.
    pub fn take_expired(&mut self) -> Vec<LeaseId> {
        std::mem::take(&mut self.expired)
    }

    /// Applies a committed entry of this term.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn apply(&mut self, term: u64, payload: &Payload) -> Result<(), Violation> {
        let Payload::Batch(batch) = payload else { return Ok(()) };
        let (time, commands) = decode_batch(batch.clone()).map_err(|error| error.to_string())?;
        if time < self.time {
            return Err(format!("{time} follows {}", self.time));
        }
        self.time = time;
        for command in commands {
            self.operation(term, &command.operation.expect("decoding has checked it"));
        }
        Ok(())
    }

    fn operation(&mut self, term: u64, operation: &Operation) {
        match operation {
            Operation::Put(put) => self.in_revision(|model, main| model.put(put, main)),
            Operation::DeleteRange(delete) => {
                self.in_revision(|model, main| model.delete(delete, main));
            }
            Operation::Txn(txn) => self.in_revision(|model, main| model.txn(txn, main)),
            Operation::Replay(Replay { revision, txn: Some(txn) })
                if *revision == self.revision + 1 =>
            {
                self.in_revision(|model, main| model.txn(txn, main));
            }
            Operation::LeaseGrant(grant) => {
                let ttl_ms = grant.ttl_s.max(grant.ttl_min_s).unsigned_abs() * 1000;
                let deadline = ClusterTime(self.time.0 + ttl_ms);
                self.leases.entry(LeaseId(grant.id)).or_insert(Lease { ttl_ms, deadline });
            }
            Operation::LeaseRevoke(revoke) => self.end_lease(LeaseId(revoke.id)),
            Operation::LeaseExpire(expire) => self.expire(term, expire),
            Operation::LeaseRenew(renew) => self.renew(renew),
            Operation::Compact(compact) => {
                if compact.revision > self.compacted && compact.revision <= self.revision {
                    self.compacted = compact.revision;
                }
            }
            Operation::Range(_)
            | Operation::Replay(_)
            | Operation::Alarm(_)
            | Operation::Publish(_)
            | Operation::MemberUpdate(_)
            | Operation::Downgrade(_)
            | Operation::RaiseLevel(_)
            | Operation::InKeyspace(_)
            | Operation::Keyspace(_)
            | Operation::DeleteInSteps(_)
            | Operation::DeleteStep(_)
            | Operation::Auth(_)
            | Operation::ClusterVersion(_) => {}
        }
    }

    /// Everything that `change` does has the next revision.
    fn in_revision(&mut self, change: impl FnOnce(&mut Model, i64)) {
        let (count, main) = (self.changes.len(), self.revision + 1);
        change(self, main);
        if self.changes.len() > count {
            self.revision = main;
        }
    }

    fn put(&mut self, put: &Put, main: i64) {
        let lease = put.lease_id();
        if lease != LeaseId::NONE && !self.leases.contains_key(&lease) {
            return;
        }
        let value = Value { lease, mod_revision: main };
        self.changes.push(Change::put(main, &put.key, &put.value));
        self.keys.insert(put.key.clone(), value);
    }

    fn delete(&mut self, delete: &DeleteRange, main: i64) {
        let range = KeyRange::from_request(delete.key.clone(), delete.range_end.clone());
        let keys = self.keys.keys().filter(|key| range.contains(key));
        self.delete_keys(keys.cloned().collect(), main);
    }

    fn delete_keys(&mut self, keys: BTreeSet<Bytes>, main: i64) {
        for key in keys {
            self.keys.remove(&key);
            self.changes.push(Change::delete(main, &key));
        }
    }

    fn txn(&mut self, txn: &Txn, main: i64) {
        let holds = txn.compare.iter().all(|compare| self.holds(compare));
        let steps = if holds { &txn.success } else { &txn.failure };
        let is_there = |range: &Range| {
            range.revision == 0 || (self.compacted..=self.revision).contains(&range.revision)
        };
        let can_read = |step: &TxnOperation| match step {
            TxnOperation::Range(range) => is_there(range),
            _ => true,
        };
        if !steps.iter().filter_map(|step| step.operation.as_ref()).all(can_read) {
            return;
        }
        for step in steps {
            match step.operation.as_ref().expect("decoding has checked it") {
                TxnOperation::Put(put) => self.put(put, main),
                TxnOperation::DeleteRange(delete) => self.delete(delete, main),
                TxnOperation::Range(_) => {}
                TxnOperation::Txn(txn) => self.txn(txn, main),
            }
        }
    }

    /// Clients of the simulator compare only the mod revision of single keys.
    fn holds(&self, compare: &Compare) -> bool {
        let found = self.keys.get(&compare.key).map_or(0, |value| value.mod_revision);
        found == compare.number
    }

    fn end_lease(&mut self, lease: LeaseId) {
        if self.leases.remove(&lease).is_none() {
            return;
        }
        let attached = self.keys.iter().filter(|(_, value)| value.lease == lease);
        let attached = attached.map(|(key, _)| key.clone()).collect();
        self.in_revision(|model, main| model.delete_keys(attached, main));
    }

    fn expire(&mut self, term: u64, expire: &LeaseExpire) {
        if expire.term != term {
            return;
        }
        for lease in expire.ids.iter().copied().map(LeaseId) {
            if self.leases.get(&lease).is_some_and(|found| found.deadline <= self.time) {
                self.end_lease(lease);
                self.expired.push(lease);
            }
        }
    }

    fn renew(&mut self, renew: &LeaseRenew) {
        for (lease, at_ms) in renew.ids.iter().zip(&renew.at_ms) {
            if let Some(lease) = self.leases.get_mut(&LeaseId(*lease)) {
                lease.deadline = lease.deadline.max(ClusterTime(at_ms + lease.ttl_ms));
            }
        }
    }
}
