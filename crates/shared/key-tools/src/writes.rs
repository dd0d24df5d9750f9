//! Writes many keys in transactions, each key under its own condition.
//!
//! A transaction that is rejected as a whole is split in halves, until the keys that cause it are found. So a conflict does not stop
//! the other keys, and the limits of the server need not be known.
//!
//! A key that was changed to exactly the state of its write counts as written. So the same writes
//! succeed a second time, and change nothing.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;

use crate::backoff::admitted;
use crate::store::{Refusal, Store};

/// Writes of a transaction, and their bytes: both are below the limits of a server without flags.
pub const BATCH_WRITES_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Transactions that are in flight together share the syncs of the log.
const CONCURRENT_BATCHES_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub key: Bytes,
    pub guard: Guard,
    pub action: Action,
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard {
    None,
    /// The last change of the key; 0 if it must not exist.
    ModRevision(i64),
    NoLease,
    Exists,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Put { value: Bytes, lease: i64 },
    PutKeepingLease { value: Bytes },
    Delete,
}

/// Why a key was not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    Guard,
    LeaseEnded,
    TooLarge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    AsGiven,
    /// Faster. No key may occur twice.
    Any,
}

/// What has happened so far. After an error, the transactions that were in flight may have been written as well.
#[derive(Debug, Default)]
pub struct Outcome {
    pub written: usize,
    pub rejected: Vec<(Write, Rejection)>,
}

impl Outcome {
    /// Writes the keys, and tells `progress` how many more are done.
    pub async fn write<S: Store>(
        &mut self,
        store: &S,
        writes: &[Write],
        order: Order,
        progress: impl Fn(usize) + Send,
    ) -> Result<(), S::Error> {
        let concurrent = if order == Order::Any { CONCURRENT_BATCHES_MAX } else { 1 };
        let sends: Vec<_> = batches(writes).into_iter().map(|it| write_batch(store, it)).collect();
        let mut sends = stream::iter(sends).buffered(concurrent);
        while let Some((outcome, result)) = sends.next().await {
            progress(outcome.written + outcome.rejected.len());
            self.written += outcome.written;
            self.rejected.extend(outcome.rejected);
            result?;
        }
        Ok(())
    }
}

fn batches(writes: &[Write]) -> Vec<&[Write]> {
    let (mut batches, mut start) = (Vec::new(), 0);
    let (mut keys, mut bytes) = (BTreeSet::new(), 0);
    for (index, write) in writes.iter().enumerate() {
        let is_full = keys.len() == BATCH_WRITES_MAX || bytes + write.bytes() > BATCH_BYTES_MAX;
        // A transaction must not write a key twice.
        if index > start && (is_full || keys.contains(&write.key)) {
            batches.push(&writes[start..index]);
            (start, keys, bytes) = (index, BTreeSet::new(), 0);
        }
        keys.insert(&write.key);
        bytes += write.bytes();
    }
    batches.extend((start < writes.len()).then(|| &writes[start..]));
    batches
}

async fn write_batch<S: Store>(store: &S, batch: &[Write]) -> (Outcome, Result<(), S::Error>) {
    let (mut outcome, mut parts) = (Outcome::default(), vec![batch]);
    while let Some(part) = parts.pop() {
        let rejection = match write_together(store, part).await {
            Ok(true) => {
                outcome.written += part.len();
                continue;
            }
            Ok(false) => Rejection::Guard,
            Err(error) => match S::refusal(&error) {
                Some(Refusal::LeaseNotFound) => Rejection::LeaseEnded,
                Some(Refusal::TooLarge) => Rejection::TooLarge,
                // A smaller transaction would meet it too.
                _ => return (outcome, Err(error)),
            },
        };
        match part.split_at(part.len() / 2) {
            ([], [write]) => outcome.rejected.push((write.clone(), rejection)),
            (first, second) => parts.extend([second, first]),
        }
    }
    (outcome, Ok(()))
}

/// Returns whether all keys have the state of their writes afterwards.
async fn write_together<S: Store>(store: &S, writes: &[Write]) -> Result<bool, S::Error> {
    let send = async |compare, success| {
        let txn = pb::TxnRequest { compare, success, failure: Vec::new() };
        admitted::<S, _, _>(|| store.txn(txn.clone())).await
    };

    let guards = writes.iter().filter_map(Write::compare).collect();
    if send(guards, writes.iter().map(Write::operation).collect()).await? {
        return Ok(true);
    }

    // One transaction with both lists would have too many conditions.
    let states: Option<(Vec<_>, Vec<_>)> = writes.iter().map(Write::state).collect();
    let Some((values, leases)) = states else { return Ok(false) };

    Ok(send(values, Vec::new()).await? && send(leases, Vec::new()).await?)
}

impl Write {
    /// The conditions on the value and on the lease that hold after a write with the guard
    /// [`Guard::ModRevision`].
    fn state(&self) -> Option<(pb::Compare, pb::Compare)> {
        let equal = |target: CompareTarget, operand| pb::Compare {
            key: self.key.clone(),
            target: target.into(),
            result: CompareResult::Equal.into(),
            target_union: Some(operand),
            ..Default::default()
        };
        let has_lease = |lease| equal(CompareTarget::Lease, TargetUnion::Lease(lease));

        match (self.guard, &self.action) {
            (Guard::ModRevision(_), Action::Put { value, lease }) => Some((
                equal(CompareTarget::Value, TargetUnion::Value(value.clone())),
                has_lease(*lease),
            )),
            (Guard::ModRevision(_), Action::Delete) => {
                Some((equal(CompareTarget::Mod, TargetUnion::ModRevision(0)), has_lease(0)))
            }
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        let value = match &self.action {
            Action::Put { value, .. } | Action::PutKeepingLease { value } => value.len(),
            Action::Delete => 0,
        };
        // The comparison has the key as well.
        2 * self.key.len() + value
    }

    fn compare(&self) -> Option<pb::Compare> {
        let (target, result, operand) = match self.guard {
            Guard::None => return None,
            Guard::ModRevision(revision) => {
                (CompareTarget::Mod, CompareResult::Equal, TargetUnion::ModRevision(revision))
            }
            Guard::NoLease => (CompareTarget::Lease, CompareResult::Equal, TargetUnion::Lease(0)),
            Guard::Exists => {
                (CompareTarget::Version, CompareResult::Greater, TargetUnion::Version(0))
            }
        };
        Some(pb::Compare {
            key: self.key.clone(),
            target: target.into(),
            result: result.into(),
            target_union: Some(operand),
            ..Default::default()
        })
    }

    fn operation(&self) -> pb::RequestOp {
        let key = self.key.clone();
        let request = match self.action.clone() {
            Action::Put { value, lease } => {
                Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
            }
            Action::PutKeepingLease { value } => Request::RequestPut(pb::PutRequest {
                key,
                value,
                ignore_lease: true,
                ..Default::default()
            }),
            Action::Delete => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
            }
        };
        pb::RequestOp { request: Some(request) }
    }
}
