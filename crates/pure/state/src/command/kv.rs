//! The commands for keys: reads, writes, transactions and compactions.

use bytes::Bytes;
use prost::Message;

use crate::types::{KeyRange, LeaseId};

/// A read of keys, with the semantics of etcd's `RangeRequest`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Range {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The most keys to return; 0 and below: no limit.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read at; 0 and below: the newest.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// 0 none, 1 ascending, 2 descending.
    #[prost(int32, tag = "5")]
    pub sort_order: i32,
    /// 0 key, 1 version, 2 create revision, 3 mod revision, 4 value.
    #[prost(int32, tag = "6")]
    pub sort_target: i32,
    #[prost(bool, tag = "7")]
    pub keys_only: bool,
    #[prost(bool, tag = "8")]
    pub count_only: bool,
    /// Bounds on the revisions of the keys, inclusive; 0: no bound.
    #[prost(int64, tag = "9")]
    pub min_mod_revision: i64,
    /// See `min_mod_revision`.
    #[prost(int64, tag = "10")]
    pub max_mod_revision: i64,
    /// See `min_mod_revision`.
    #[prost(int64, tag = "11")]
    pub min_create_revision: i64,
    /// See `min_mod_revision`.
    #[prost(int64, tag = "12")]
    pub max_create_revision: i64,
    /// The client accepts a stale answer. Only decides whether the read waits for the leader.
    #[prost(bool, tag = "13")]
    pub serializable: bool,
}

impl Range {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach it to; see [`Put::lease_id`].
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Return the previous value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keep the present value.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keep the present lease.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

impl Put {
    /// The lease to attach the key to.
    pub fn lease_id(&self) -> LeaseId {
        LeaseId(self.lease)
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteRange {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Return the previous values.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

impl DeleteRange {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

/// Evaluates conditions, then executes one of two lists.
#[derive(Clone, PartialEq, Message)]
pub struct Txn {
    /// `success` is executed if all of these hold.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// Executed in order if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<TxnOp>,
    /// Executed in order otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<TxnOp>,
}

/// One step of a transaction.
#[derive(Clone, PartialEq, Message)]
pub struct TxnOp {
    /// What to do; a server never logs an empty one.
    #[prost(oneof = "TxnOperation", tags = "1, 2, 3, 4")]
    pub operation: Option<TxnOperation>,
}

/// What a step of a transaction does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum TxnOperation {
    #[prost(message, tag = "1")]
    Range(Range),
    #[prost(message, tag = "2")]
    Put(Put),
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRange),
    #[prost(message, tag = "4")]
    Txn(Txn),
}

/// A condition on one key or on all keys of a range.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Compare {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// 0 equal, 1 greater, 2 less, 3 not equal; others hold always, as in etcd.
    #[prost(int32, tag = "3")]
    pub result: i32,
    /// 0 version, 1 create revision, 2 mod revision, 3 value, 4 lease; others count as equal.
    #[prost(int32, tag = "4")]
    pub target: i32,
    /// What a number is compared with: the operand that belongs to `target`, or 0.
    #[prost(int64, tag = "5")]
    pub number: i64,
    /// What a value is compared with: the operand that belongs to `target`, or empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub value: Bytes,
}

impl Compare {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

/// Repeat a change of another store at its own revision.
#[derive(Clone, PartialEq, Message)]
pub struct Replay {
    /// The revision that the change had there. If it would get another one here, it is refused.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The change; always present.
    #[prost(message, optional, tag = "2")]
    pub txn: Option<Txn>,
}

/// Make revisions below one unreadable.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Compact {
    /// The lowest revision that stays readable.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}
