//! Estimates the memory that a small command makes the applier take.
//!
//! A few bytes can delete a million keys, or copy many large values. The applier must not refuse
//! that, so the member that receives the request asks first.

use std::ops::ControlFlow;

use crate::command::{DeleteRange, Operation, Put, Txn, TxnOp, TxnOperation};
use crate::mvcc::collector::KV_BYTES;
use crate::mvcc::keys::Keys as _;
use crate::mvcc::range::ReadError;
use crate::types::KeyRange;
use crate::view::{ReadView, Reader};

/// What an engine needs for a change, by measurement.
struct Prices {
    /// A tombstone, its event and its entries in the index and the engine, without the key.
    tombstone_bytes: u64,
    key_copies: u64,
    value_copies: u64,
}

const IN_MEMORY: Prices = Prices { tombstone_bytes: 256, key_copies: 1, value_copies: 1 };
/// A change is in a batch, in the copy for a retry and in the write buffer, each with two rows.
const WITH_FILES: Prices = Prices { tombstone_bytes: 512, key_copies: 9, value_copies: 4 };

/// Whether an operation can need much more than its own size.
pub fn may_be_large(operation: &Operation) -> bool {
    let count = |step: Step<'_>| match step {
        Step::Put(put) => u64::from(put.ignore_value),
        Step::Delete(delete) => u64::from(!delete.range_end.is_empty()),
    };
    sum(operation, &count) > 0
}

/// Visits the deleted keys in the index, and reads no value.
///
/// # Errors
/// The data is unloaded, or the budget of the reader is used up.
pub fn estimate(reader: &Reader, operation: &Operation) -> Result<u64, ReadError> {
    let view = reader.latest_loaded()?;
    let prices = if view.keeps_values_resident() { IN_MEMORY } else { WITH_FILES };

    let copied_bytes = sum(operation, &|step| match step {
        Step::Put(put) if put.ignore_value => view.get(&put.key).map_or(0, |it| it.wire_bytes()),
        _ => 0,
    });
    let deleted_count = sum(operation, &|step| match step {
        Step::Delete(delete) => view.count(&delete.keys()),
        Step::Put(_) => 0,
    });

    // Ranges may overlap, but no key is deleted twice.
    let deletion_bytes = if deleted_count > reader.key_count() {
        of_deletion(&view, &KeyRange::all(), true, &prices)
    } else {
        sum(operation, &|step| match step {
            Step::Delete(delete) => of_deletion(&view, &delete.keys(), delete.prev_kv, &prices),
            Step::Put(_) => 0,
        })
    };

    view.check_budget()?;
    Ok(copied_bytes * prices.value_copies + deletion_bytes)
}

fn of_deletion(view: &ReadView, range: &KeyRange, prev_kv: bool, prices: &Prices) -> u64 {
    let fixed_bytes = prices.tombstone_bytes + u64::from(prev_kv) * KV_BYTES;

    let mut bytes = 0;
    view.scan(range, &mut |record| {
        bytes += fixed_bytes + prices.key_copies * record.key().len() as u64;
        ControlFlow::Continue(())
    });
    bytes
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Put(&'a Put),
    Delete(&'a DeleteRange),
}

/// Of the two lists of a transaction, the one with the larger sum counts.
fn sum(operation: &Operation, cost: &dyn Fn(Step<'_>) -> u64) -> u64 {
    match operation {
        Operation::Put(put) => cost(Step::Put(put)),
        Operation::DeleteRange(delete) => cost(Step::Delete(delete)),
        Operation::Txn(txn) => sum_of_txn(txn, cost),
        _ => 0,
    }
}

fn sum_of_txn(txn: &Txn, cost: &dyn Fn(Step<'_>) -> u64) -> u64 {
    let of_step = |step: &TxnOp| match &step.operation {
        Some(TxnOperation::Put(put)) => cost(Step::Put(put)),
        Some(TxnOperation::DeleteRange(delete)) => cost(Step::Delete(delete)),
        Some(TxnOperation::Txn(inner)) => sum_of_txn(inner, cost),
        Some(TxnOperation::Range(_)) | None => 0,
    };

    let of_list = |steps: &[TxnOp]| steps.iter().map(of_step).sum::<u64>();
    of_list(&txn.success).max(of_list(&txn.failure))
}
