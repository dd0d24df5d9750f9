//! A naive keyspace: a map of keys and a map of leases, without an index, history or cleverness.
//!
//! It applies the same committed commands as the members. What it says changed is what clients and watchers must have seen.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use state::alarms::cost;
use state::command::keyspace::{DeleteInSteps, RestorePart};
use state::command::{
    Compare, DeleteRange, LeaseExpire, LeaseGrant, LeaseRenew, Operation, Put, Range, Replay, Txn,
    TxnOperation,
};
use state::limits::LEASE_OVERHEAD_BYTES;
use state::recovery::Recovery;
use state::{ClusterTime, KeyRange, LeaseId, LogIndex, MemberId};

use super::history::Change;

/// The size of an empty tenant.
const EMPTY_BYTES: u64 = 4096;
/// What a change counts besides its `KeyValue`.
const HISTORY_KEY_BYTES: u64 = 17;

/// The state after all committed entries.
#[derive(Debug)]
pub struct Model {
    keys: BTreeMap<Bytes, KeyValue>,
    leases: BTreeMap<LeaseId, Lease>,
    revision: i64,
    /// Older revisions cannot be read; -1 before the first compaction.
    compacted: i64,
    /// All changes of keys, in order.
    changes: Vec<Change>,
    /// Leases that have expired since they were last asked for.
    expired: Vec<LeaseId>,
    /// The bytes of all changes that a compaction has not freed.
    history_bytes: u64,
    /// The bytes that a compaction frees if it reaches this revision.
    garbage: BTreeMap<i64, u64>,
    quota_bytes: Option<u64>,
    /// The member that the NOSPACE alarm names.
    alarm: Option<MemberId>,
    deletion: Option<Deletion>,
    /// The revisions to which recoveries have skipped.
    skips: Vec<i64>,
}

/// Where a command is in the log, and which member has received it.
#[derive(Clone, Copy, Debug)]
pub struct Context {
    pub index: LogIndex,
    pub term: u64,
    pub time: ClusterTime,
    /// 0 if it is no longer a member.
    pub sender: MemberId,
}

/// A deletion in steps. The keys change with its last step.
#[derive(Debug)]
struct Deletion {
    begun: LogIndex,
    keys: BTreeSet<Bytes>,
    keys_per_step: usize,
    done: usize,
}

/// etcd's `KeyValue`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

impl KeyValue {
    fn stored_bytes(&self) -> u64 {
        HISTORY_KEY_BYTES + self.encoded_len() as u64
    }
}

fn tombstone_bytes(key: &Bytes) -> u64 {
    KeyValue { key: key.clone(), ..KeyValue::default() }.stored_bytes()
}

#[derive(Clone, Debug)]
struct Lease {
    ttl_ms: u64,
    deadline: ClusterTime,
    runs_out: bool,
}

impl Default for Model {
    fn default() -> Model {
        Model {
            keys: BTreeMap::new(),
            leases: BTreeMap::new(),
            revision: 1,
            compacted: -1,
            changes: Vec::new(),
            expired: Vec::new(),
            history_bytes: 0,
            garbage: BTreeMap::new(),
            quota_bytes: None,
            alarm: None,
            deletion: None,
            skips: Vec::new(),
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

    /// Whether no key existed at this revision.
    pub fn is_empty_at(&self, revision: i64) -> bool {
        let changes = self.changes.iter().take_while(|change| change.revision <= revision);
        let newest: BTreeMap<_, _> = changes.map(|change| (&change.key, &change.value)).collect();
        newest.values().all(|value| value.is_none())
    }

    /// The revisions to which recoveries have skipped.
    pub fn skips(&self) -> &[i64] {
        &self.skips
    }

    /// The leases, each with its lifetime in milliseconds.
    pub fn lifetimes(&self) -> impl Iterator<Item = (LeaseId, u64)> {
        self.leases.iter().map(|(id, lease)| (*id, lease.ttl_ms))
    }

    /// Whether a recovery forbids to renew it.
    pub fn runs_out(&self, lease: LeaseId) -> bool {
        self.leases.get(&lease).is_some_and(|it| it.runs_out)
    }

    pub fn has_lease(&self, lease: LeaseId) -> bool {
        self.leases.contains_key(&lease)
    }

    /// The leases that have expired since the last call.
    pub fn take_expired(&mut self) -> Vec<LeaseId> {
        std::mem::take(&mut self.expired)
    }

    /// The member that the NOSPACE alarm names, if it is active.
    pub fn alarm(&self) -> Option<MemberId> {
        self.alarm
    }

    pub fn is_deleting(&self) -> bool {
        self.deletion.is_some()
    }

    /// What the quota of a tenant is compared with.
    pub fn size_bytes(&self) -> u64 {
        let deleted = self.deletion.iter().flat_map(|it| it.keys.iter().take(it.done));
        let lease_bytes = self.leases.len() as u64 * LEASE_OVERHEAD_BYTES;
        EMPTY_BYTES + self.history_bytes + lease_bytes + deleted.map(tombstone_bytes).sum::<u64>()
    }

    pub(super) fn set_quota(&mut self, quota_bytes: Option<u64>) {
        self.quota_bytes = quota_bytes;
    }

    /// A higher quota that has space ends the alarm.
    pub(super) fn clear_alarm_for(&mut self, quota_bytes: Option<u64>) {
        if quota_bytes > self.quota_bytes && quota_bytes > Some(self.size_bytes() + 1) {
            self.alarm = None;
        }
    }

    /// The operator of the simulator restores only puts, and each key once.
    pub(super) fn restore(&mut self, context: Context, part: &RestorePart) {
        self.compacted = part.compacted.unwrap_or(self.compacted);
        part.leases.iter().for_each(|grant| self.grant(grant, context.time));
        for change in &part.changes {
            let row = KeyValue::decode(change.record.clone()).expect("the operator has encoded it");
            let put = Put { key: row.key, value: row.value, lease: row.lease, ..Put::default() };
            self.put(&put, change.main);
            self.revision = change.main;
        }
    }

    pub(super) fn renew_all(&mut self, time: ClusterTime) {
        self.leases.values_mut().for_each(|it| it.deadline = ClusterTime(time.0 + it.ttl_ms));
    }

    pub(super) fn recover(&mut self, recovery: &Recovery, time: ClusterTime) {
        while let Some(deletion) = &self.deletion {
            self.continue_deletion(deletion.begun);
        }
        self.revision += recovery.bump;
        self.leases.values_mut().for_each(|it| it.runs_out |= recovery.ends_leases);
        self.skips.push(self.revision);
        self.compact(self.revision);
        self.renew_all(time);
    }

    fn compact(&mut self, revision: i64) {
        if revision > self.compacted && revision <= self.revision {
            self.compacted = revision;
            let freed = self.garbage.extract_if(..=revision, |_, _| true);
            self.history_bytes -= freed.map(|(_, bytes)| bytes).sum::<u64>();
        }
    }

    pub(super) fn apply(&mut self, context: Context, operation: &Operation) {
        if !self.admit(context, operation) {
            return;
        }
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
            Operation::LeaseGrant(grant) => self.grant(grant, context.time),
            Operation::LeaseRevoke(revoke) => self.end_lease(LeaseId(revoke.id)),
            Operation::LeaseExpire(expire) => self.expire(context, expire),
            Operation::LeaseRenew(renew) => self.renew(renew),
            Operation::Compact(compact) => self.compact(compact.revision),
            // The operator of the simulator only clears alarms.
            Operation::Alarm(clear) => self.alarm = self.alarm.filter(|it| it.0 != clear.member),
            Operation::DeleteInSteps(delete) => self.begin_deletion(context.index, delete),
            Operation::DeleteStep(begun) => self.continue_deletion(LogIndex(*begun)),
            Operation::Range(_)
            | Operation::Replay(_)
            | Operation::Publish(_)
            | Operation::MemberUpdate(_)
            | Operation::Downgrade(_)
            | Operation::Placement(_)
            | Operation::AllowRepair(_)
            | Operation::RaiseLevel(_)
            | Operation::InKeyspace(_)
            | Operation::Keyspace(_)
            | Operation::Auth(_)
            | Operation::ClusterVersion(_) => {}
        }
    }

    /// Whether a deletion and the quota allow the operation. One that exceeds the quota raises the alarm.
    fn admit(&mut self, context: Context, operation: &Operation) -> bool {
        use Operation::{Alarm, DeleteStep, LeaseRenew};
        if self.is_deleting() {
            return matches!(operation, DeleteStep(_) | LeaseRenew(_) | Alarm(_));
        }
        let cost_bytes = cost(operation);
        if cost_bytes > 0 && self.quota_bytes.is_some_and(|it| self.size_bytes() + cost_bytes >= it)
        {
            self.alarm.get_or_insert(context.sender);
        }
        cost_bytes == 0 || self.alarm.is_none()
    }

    fn begin_deletion(&mut self, begun: LogIndex, delete: &DeleteInSteps) {
        let (keys, keys_per_step) = (self.keys_in(&delete.keys()), delete.keys_per_step as usize);
        self.deletion =
            (!keys.is_empty()).then_some(Deletion { begun, keys, keys_per_step, done: 0 });
    }

    fn continue_deletion(&mut self, begun: LogIndex) {
        let Some(mut deletion) = self.deletion.take_if(|it| it.begun == begun) else { return };
        deletion.done += deletion.keys_per_step;
        if deletion.done < deletion.keys.len() {
            self.deletion = Some(deletion);
        } else {
            self.in_revision(|model, main| model.delete_keys(deletion.keys, main));
        }
    }

    fn grant(&mut self, grant: &LeaseGrant, time: ClusterTime) {
        let ttl_ms = grant.ttl_s.max(grant.ttl_min_s).unsigned_abs() * 1000;
        let deadline = ClusterTime(time.0 + ttl_ms);
        self.leases.entry(LeaseId(grant.id)).or_insert(Lease { ttl_ms, deadline, runs_out: false });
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
        let before = self.keys.remove(&put.key);
        let row = KeyValue {
            key: put.key.clone(),
            create_revision: before.as_ref().map_or(main, |before| before.create_revision),
            mod_revision: main,
            version: before.as_ref().map_or(0, |before| before.version) + 1,
            value: put.value.clone(),
            lease: put.lease,
        };
        self.history_bytes += row.stored_bytes();
        *self.garbage.entry(main).or_default() += before.map_or(0, |before| before.stored_bytes());
        self.changes.push(Change::put(main, &put.key, &put.value));
        self.keys.insert(put.key.clone(), row);
    }

    fn delete(&mut self, delete: &DeleteRange, main: i64) {
        self.delete_keys(self.keys_in(&delete.keys()), main);
    }

    fn keys_in(&self, range: &KeyRange) -> BTreeSet<Bytes> {
        self.keys.keys().filter(|key| range.contains(key)).cloned().collect()
    }

    fn delete_keys(&mut self, keys: BTreeSet<Bytes>, main: i64) {
        for key in keys {
            let before = self.keys.remove(&key).expect("the caller has found it");
            self.history_bytes += tombstone_bytes(&key);
            *self.garbage.entry(main).or_default() += before.stored_bytes() + tombstone_bytes(&key);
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
        let attached = self.keys.iter().filter(|(_, value)| value.lease == lease.0);
        let attached = attached.map(|(key, _)| key.clone()).collect();
        self.in_revision(|model, main| model.delete_keys(attached, main));
    }

    fn expire(&mut self, context: Context, expire: &LeaseExpire) {
        if expire.term != context.term {
            return;
        }
        for lease in expire.ids.iter().copied().map(LeaseId) {
            if self.leases.get(&lease).is_some_and(|found| found.deadline <= context.time) {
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
