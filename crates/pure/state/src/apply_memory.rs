//! Estimates the memory that a small command makes the applier take.
//!
//! A few bytes can delete a million keys, or copy many large values. The applier must not refuse
//! that, so the member that receives the request asks first. Nobody can refuse the end of a lease,
//! so the price of each leased key is set aside for as long as the key exists.

use std::ops::{Add, ControlFlow};

use crate::State;
use crate::apply::{CommittedEntry, Payload};
use crate::command::keyspace::DeleteInSteps;
use crate::command::{self, DeleteRange, Operation, Put, Range, Replay, Txn, TxnOp, TxnOperation};
use crate::engine::SectionSize;
use crate::limits::counted_changes;
use crate::mvcc::collector;
use crate::mvcc::keys::Keys as _;
use crate::mvcc::range::ReadError;
use crate::types::{KeyRange, KeyspaceId, LeaseId, Version};
use crate::view::{ReadView, Reader};

/// What the applier needs for a change at its peak, without its fixed buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prices {
    /// For a deleted key, without its length.
    deletion_bytes: u64,
    key_copies: u64,
    value_copies: u64,
}

impl Prices {
    /// A tombstone is a record with its key.
    pub const IN_MEMORY: Prices = Prices { deletion_bytes: 170, key_copies: 1, value_copies: 1 };
    /// A tombstone is a few bytes next to its key. A value is in a record, a batch, the copy for a
    /// retry and the write buffer.
    pub const WITH_FILES: Prices = Prices { deletion_bytes: 64, key_copies: 0, value_copies: 4 };

    pub fn of(is_resident: bool) -> Prices {
        if is_resident { Prices::IN_MEMORY } else { Prices::WITH_FILES }
    }

    /// The price of deleting these keys.
    pub fn of_deleting(self, keys: SectionSize) -> u64 {
        keys.entries * self.deletion_bytes + keys.bytes * self.key_copies
    }
}

/// What an operation makes the applier allocate besides its own bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ApplyCost {
    pub bytes: u64,
    /// The part of [`ApplyLimits::leased_bytes`](crate::memory_planner::ApplyLimits) for the
    /// deleted keys.
    pub leased_bytes: u64,
    pub deleted_keys: u64,
}

impl Add for ApplyCost {
    type Output = ApplyCost;

    fn add(self, other: ApplyCost) -> ApplyCost {
        ApplyCost {
            bytes: self.bytes + other.bytes,
            leased_bytes: self.leased_bytes + other.leased_bytes,
            deleted_keys: self.deleted_keys + other.deleted_keys,
        }
    }
}

/// Whether an operation can need much more than its own size.
pub fn may_be_large(operation: &Operation) -> bool {
    let count = |step: Step<'_>| match step {
        Step::Put(put) => u64::from(put.ignore_value),
        Step::Delete(delete) => u64::from(!delete.range_end.is_empty()),
    };
    sum(operation, &count, |count| *count) > 0
}

/// Whether an operation can delete a key.
pub fn may_delete(operation: &Operation) -> bool {
    sum(operation, &|step| u64::from(matches!(step, Step::Delete(_))), |count| *count) > 0
}

/// Visits the deleted keys in the index, and reads no value.
///
/// # Errors
/// The data is unloaded, or the budget of the reader is used up.
pub fn estimate(
    reader: &Reader,
    operation: &Operation,
    prices: Prices,
) -> Result<ApplyCost, ReadError> {
    let view = reader.latest_loaded()?;
    let count = |step: Step<'_>| match step {
        Step::Delete(delete) => view.count(&delete.keys()),
        Step::Put(_) => 0,
    };

    // Ranges may overlap, but no key is deleted twice.
    let overlaps = sum(operation, &count, |count| *count) > reader.key_count();
    let of_step = |step: Step<'_>| match step {
        Step::Put(put) if put.ignore_value => {
            let copied_bytes = view.get(&put.key).map_or(0, |it| it.wire_bytes());
            ApplyCost { bytes: copied_bytes * prices.value_copies, ..ApplyCost::default() }
        }
        Step::Delete(delete) if !overlaps => {
            of_deletion(&view, &delete.keys(), delete.prev_kv, prices)
        }
        Step::Put(_) | Step::Delete(_) => ApplyCost::default(),
    };

    let mut cost = sum(operation, &of_step, |cost| cost.bytes);
    if overlaps {
        cost = cost + of_deletion(&view, &KeyRange::all(), true, prices);
    }
    view.check_budget()?;
    Ok(cost)
}

fn of_deletion(view: &ReadView, range: &KeyRange, prev_kv: bool, prices: Prices) -> ApplyCost {
    let mut all = SectionSize::default();
    let mut leased = SectionSize::default();
    let mut response_bytes = 0;

    view.scan(range, &mut |record| {
        all.add(record.key().len() as u64);
        if record.fields().lease != LeaseId::NONE {
            leased.add(record.key().len() as u64);
        }
        if prev_kv {
            response_bytes += collector::memory_bytes(&record, &Range::default());
        }
        ControlFlow::Continue(())
    });

    ApplyCost {
        bytes: prices.of_deleting(all) + response_bytes,
        leased_bytes: Prices::of(view.keeps_values_resident()).of_deleting(leased),
        deleted_keys: all.entries,
    }
}

/// The most [changes](crate::Totals) that an entry makes by deleting keys or copying values that
/// `state` has.
pub fn indirect_changes(state: &State, entry: &CommittedEntry) -> u64 {
    let Payload::Batch(bytes) = &entry.payload else { return 0 };
    // Applying it reports the error.
    let Ok((_, commands)) = command::decode_batch(bytes.clone()) else { return 0 };

    let operations = commands.iter().filter_map(|command| command.operation.as_ref());
    operations.map(|operation| changed_by(state, KeyspaceId::DEFAULT, operation)).sum()
}

fn changed_by(state: &State, id: KeyspaceId, operation: &Operation) -> u64 {
    let Some(keyspace) = state.keyspace(id) else { return 0 };
    let of_key = |key: &[u8]| counted_changes(key.len() as u64);
    let of_copy = |key: &[u8]| {
        keyspace.index.get_at(key, Version::MAX).map_or(0, |it| counted_changes(it.wire_bytes()))
    };
    let of_lease = |id| {
        let keys = keyspace.leases.get(LeaseId(id)).into_iter().flat_map(|it| &it.keys);
        keys.map(|key| of_key(key)).sum()
    };
    let of_range = |range: &KeyRange| {
        let mut count = 0;
        keyspace.index.scan_at(range, Version::MAX, &mut |record| {
            count += of_key(record.key());
            ControlFlow::Continue(())
        });
        count
    };

    match operation {
        Operation::InKeyspace(it) if id.is_default() => it
            .operation
            .as_ref()
            .map_or(0, |inner| changed_by(state, KeyspaceId(it.keyspace), inner)),
        Operation::LeaseRevoke(revoke) => of_lease(revoke.id),
        Operation::LeaseExpire(expire) => expire.ids.iter().copied().map(of_lease).sum(),
        _ => {
            let count = |step: Step<'_>| match step {
                Step::Delete(delete) if delete.range_end.is_empty() => of_key(&delete.key),
                Step::Delete(delete) => of_range(&delete.keys()),
                Step::Put(put) if put.ignore_value => of_copy(&put.key),
                Step::Put(_) => 0,
            };
            sum(operation, &count, |count| *count)
        }
    }
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Put(&'a Put),
    Delete(&'a DeleteRange),
}

/// Of the two lists of a transaction, the one with the larger `size` counts.
fn sum<T: Add<Output = T> + Default>(
    operation: &Operation,
    cost: &dyn Fn(Step<'_>) -> T,
    size: fn(&T) -> u64,
) -> T {
    match operation {
        Operation::Put(put) => cost(Step::Put(put)),
        Operation::DeleteRange(delete) => cost(Step::Delete(delete)),
        Operation::DeleteInSteps(DeleteInSteps { key, range_end, prev_kv, .. }) => {
            let range_end = range_end.clone();
            cost(Step::Delete(&DeleteRange { key: key.clone(), range_end, prev_kv: *prev_kv }))
        }
        Operation::Txn(txn) | Operation::Replay(Replay { txn: Some(txn), .. }) => {
            sum_of_txn(txn, cost, size)
        }
        _ => T::default(),
    }
}

fn sum_of_txn<T: Add<Output = T> + Default>(
    txn: &Txn,
    cost: &dyn Fn(Step<'_>) -> T,
    size: fn(&T) -> u64,
) -> T {
    let of_step = |step: &TxnOp| match &step.operation {
        Some(TxnOperation::Put(put)) => cost(Step::Put(put)),
        Some(TxnOperation::DeleteRange(delete)) => cost(Step::Delete(delete)),
        Some(TxnOperation::Txn(inner)) => sum_of_txn(inner, cost, size),
        Some(TxnOperation::Range(_)) | None => T::default(),
    };

    let of_list = |steps: &[TxnOp]| steps.iter().map(of_step).fold(T::default(), Add::add);
    std::cmp::max_by_key(of_list(&txn.success), of_list(&txn.failure), size)
}
