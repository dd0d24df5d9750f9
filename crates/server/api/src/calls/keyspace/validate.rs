//! Requests: checked in etcd's order, then turned into commands.
//!
//! For example a put without a key is refused with `key is not provided` even if it also gives a
//! value that it wants ignored. What needs the state, such as whether a lease exists, is checked
//! when the command is applied and not here.

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;
use state::command::{self, TxnOperation};
use state::limits::PUT_OVERHEAD_BYTES;
use state::mvcc::range::{in_key_order, is_filtered};

use crate::error::{EtcdError, Result};

mod overlap;

/// Levels of transactions inside transactions. A log entry nests one message deeper than the
/// request, and both decoders stop at 100 messages, two per level: what is accepted here can be
/// read back from the log.
const TXN_DEPTH_MAX: usize = 40;
const _: () = assert!(2 * TXN_DEPTH_MAX + 4 < 100);

/// By default, the operations on all levels of a transaction may be this many times `--max-txn-ops`, which limits each list.
pub(crate) const TXN_OPS_FACTOR: usize = 8;
/// They may always be so many: programs nest transactions to write thousands of keys at once.
const TXN_TOTAL_OPS_MIN: usize = 10_000;

/// A read.
///
/// # Errors
/// Without a key, or with a sort order or target that does not exist.
pub fn range(request: pb::RangeRequest) -> Result<command::Range> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    let order = pb::range_request::SortOrder::try_from(request.sort_order);
    let target = pb::range_request::SortTarget::try_from(request.sort_target);
    if order.is_err() || target.is_err() {
        return Err(EtcdError::InvalidSortOption);
    }
    Ok(command::Range {
        key: request.key,
        range_end: request.range_end,
        limit: request.limit,
        revision: request.revision,
        sort_order: request.sort_order,
        sort_target: request.sort_target,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
        serializable: request.serializable,
    })
}

/// A read that is answered in chunks.
///
/// # Errors
/// As [`range`]; or it asks for an order other than that of the keys, or leaves out keys by their revisions.
pub fn range_stream(request: pb::RangeRequest) -> Result<command::Range> {
    let range = range(request)?;
    // A target without an order is accepted, as by etcd: the whole answer is sorted by it first.
    let by_order = range.sort_order != pb::range_request::SortOrder::None as i32;
    if by_order && !in_key_order(&range) {
        return Err(EtcdError::StreamSortOrder);
    }
    if is_filtered(&range) {
        return Err(EtcdError::StreamFilter);
    }
    Ok(range)
}

/// A put.
///
/// # Errors
/// Without a key, or with a value or lease although it wants to keep what is there.
pub fn put(request: pb::PutRequest) -> Result<command::Put> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(EtcdError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(EtcdError::LeaseProvided);
    }
    Ok(command::Put {
        key: request.key,
        value: request.value,
        lease: request.lease,
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    })
}

/// A range deletion.
///
/// # Errors
/// Without a key.
pub fn delete_range(request: pb::DeleteRangeRequest) -> Result<command::DeleteRange> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    Ok(command::DeleteRange {
        key: request.key,
        range_end: request.range_end,
        prev_kv: request.prev_kv,
    })
}

/// The most operations of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct TxnOpsMax {
    /// In each of its lists.
    pub list: usize,
    /// On all levels together.
    pub total: usize,
}

/// From the limit for each list.
impl From<usize> for TxnOpsMax {
    fn from(list: usize) -> TxnOpsMax {
        TxnOpsMax { list, total: TXN_OPS_FACTOR.saturating_mul(list).max(TXN_TOTAL_OPS_MIN) }
    }
}

/// A transaction of at most `ops_max` operations.
///
/// # Errors
/// The first thing wrong with it: size, compares, operations in order, and last whether a list
/// writes a key twice.
pub fn txn(request: pb::TxnRequest, ops_max: impl Into<TxnOpsMax>) -> Result<command::Txn> {
    let TxnOpsMax { list, total } = ops_max.into();
    let txn = nested_txn(request, list, TXN_DEPTH_MAX)?;
    if operations(&txn) > total {
        return Err(EtcdError::TooManyOps);
    }
    overlap::check(&txn.success)?;
    overlap::check(&txn.failure)?;
    Ok(txn)
}

/// The most operations that the transaction can execute, over all levels. Nesting would multiply what the limit for each
/// list allows, and all of them hold up the applier.
fn operations(txn: &command::Txn) -> usize {
    let list = |ops: &[command::TxnOp]| -> usize {
        let nested = |op: &command::TxnOp| match &op.operation {
            Some(TxnOperation::Txn(txn)) => operations(txn),
            Some(TxnOperation::Range(_) | TxnOperation::Put(_) | TxnOperation::DeleteRange(_))
            | None => 0,
        };
        ops.iter().map(|op| 1 + nested(op)).sum()
    };
    list(&txn.success).max(list(&txn.failure))
}

/// Each level may be as wide as its parent has left space for, and inherits the rest.
fn nested_txn(request: pb::TxnRequest, ops_max: usize, depth_max: usize) -> Result<command::Txn> {
    let width = request.compare.len().max(request.success.len()).max(request.failure.len());
    let Some(ops_left) = ops_max.checked_sub(width) else { return Err(EtcdError::TooManyOps) };
    let Some(depth_left) = depth_max.checked_sub(1) else { return Err(EtcdError::TooManyOps) };
    let compare = request.compare.into_iter().map(compare).collect::<Result<_, _>>()?;
    let ops = |ops: Vec<pb::RequestOp>| -> Result<Vec<command::TxnOp>> {
        ops.into_iter().map(|op| txn_op(op, ops_left, depth_left)).collect()
    };
    Ok(command::Txn { compare, success: ops(request.success)?, failure: ops(request.failure)? })
}

fn txn_op(op: pb::RequestOp, ops_max: usize, depth_max: usize) -> Result<command::TxnOp> {
    let operation = match op.request {
        Some(Request::RequestRange(request)) => TxnOperation::Range(range(request)?),
        Some(Request::RequestPut(request)) => TxnOperation::Put(put(request)?),
        Some(Request::RequestDeleteRange(request)) => {
            TxnOperation::DeleteRange(delete_range(request)?)
        }
        Some(Request::RequestTxn(request)) => {
            TxnOperation::Txn(nested_txn(request, ops_max, depth_max)?)
        }
        // etcd's error for an operation without content.
        None => return Err(EtcdError::KeyNotFound),
    };
    Ok(command::TxnOp { operation: Some(operation) })
}

/// Keeps of the operands the one that belongs to the target; a wrong one counts as zero.
fn compare(compare: pb::Compare) -> Result<command::Compare> {
    if compare.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    let target = CompareTarget::try_from(compare.target).ok();
    let (number, value) = match (target, compare.target_union) {
        (Some(CompareTarget::Version), Some(TargetUnion::Version(number)))
        | (Some(CompareTarget::Create), Some(TargetUnion::CreateRevision(number)))
        | (Some(CompareTarget::Mod), Some(TargetUnion::ModRevision(number)))
        | (Some(CompareTarget::Lease), Some(TargetUnion::Lease(number))) => {
            (number, Default::default())
        }
        (Some(CompareTarget::Value), Some(TargetUnion::Value(value))) => (0, value),
        _ => Default::default(),
    };
    Ok(command::Compare {
        key: compare.key,
        range_end: compare.range_end,
        result: compare.result,
        target: compare.target,
        number,
        value,
    })
}

/// Bytes for which a put needs space in the quota.
pub fn put_cost(request: &pb::PutRequest) -> u64 {
    PUT_OVERHEAD_BYTES + request.key.len() as u64 + request.value.len() as u64
}

/// Bytes for which a transaction needs space: those of its larger list.
pub fn txn_cost(request: &pb::TxnRequest) -> u64 {
    let sum = |ops: &[pb::RequestOp]| -> u64 {
        ops.iter()
            .map(|op| match &op.request {
                Some(Request::RequestPut(put)) => put_cost(put),
                Some(Request::RequestTxn(txn)) => txn_cost(txn),
                Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => 0,
            })
            .sum()
    };
    sum(&request.success).max(sum(&request.failure))
}

/// The memory of a decoded transaction without its keys and values. It can be dozens of times the encoded size.
pub(crate) fn txn_memory_bytes(request: &pb::TxnRequest) -> usize {
    let ops = request.success.iter().chain(&request.failure).map(|op| match &op.request {
        Some(Request::RequestTxn(txn)) => size_of_val(op) + txn_memory_bytes(txn),
        Some(
            Request::RequestRange(_) | Request::RequestPut(_) | Request::RequestDeleteRange(_),
        )
        | None => size_of_val(op),
    });
    size_of_val(&request.compare[..]) + ops.sum::<usize>()
}

/// How a transaction gets its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnKind {
    /// Through the log.
    Writes,
    /// From the newest state.
    Reads,
    /// From whatever state this member has.
    ReadsStale,
}

/// Classifies a transaction by the operations in both lists. One inside another counts as writing, and one without
/// operations may be stale, both as in etcd.
pub fn txn_kind(txn: &command::Txn) -> TxnKind {
    let mut stale = true;
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.operation {
            Some(TxnOperation::Range(range)) => stale &= range.serializable,
            Some(TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_))
            | None => return TxnKind::Writes,
        }
    }
    if stale { TxnKind::ReadsStale } else { TxnKind::Reads }
}

#[cfg(test)]
mod tests;
