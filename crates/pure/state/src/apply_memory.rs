//! Estimates the memory that a small command makes the applier take.
//!
//! A few bytes can delete a million keys, or copy many large values. The applier must not refuse
//! that, so the member that receives the request asks first.

use std::ops::ControlFlow;

use crate::command::{DeleteRange, Operation, Put, Txn, TxnOp, TxnOperation};
use crate::mvcc::collector::KV_BYTES;
use crate::types::KeyRange;
use crate::view::Reader;

/// A tombstone, its event and its entries in the index and the engine, without the key.
const TOMBSTONE_BYTES: u64 = 256;

/// An engine with files has each change as a record, in a batch, and in its write buffer.
const COPIES_WITH_FILES: u64 = 3;

/// The size of the keys of a range is taken from the first among so many, existing or not.
const SAMPLE_SLOTS: usize = 64;

#[derive(Clone, Copy, Default)]
struct Cost {
    deleted_keys: u64,
    bytes_per_key: u64,
    copied_bytes: u64,
}

/// Uses only the index. Of the two lists of a transaction, the more expensive one counts.
pub fn estimate(reader: &Reader, operation: &Operation) -> u64 {
    let mut cost = match operation {
        Operation::DeleteRange(delete) => of_deletion(reader, delete),
        Operation::Put(put) => of_put(reader, put),
        Operation::Txn(txn) => of_txn(reader, txn),
        _ => return 0,
    };

    if cost.deleted_keys > 0 {
        // Ranges may overlap.
        cost.deleted_keys = cost.deleted_keys.min(reader.key_count());
    }
    cost.bytes()
}

fn of_txn(reader: &Reader, txn: &Txn) -> Cost {
    let of_step = |step: &TxnOp| match &step.operation {
        Some(TxnOperation::DeleteRange(delete)) => of_deletion(reader, delete),
        Some(TxnOperation::Put(put)) => of_put(reader, put),
        Some(TxnOperation::Txn(inner)) => of_txn(reader, inner),
        Some(TxnOperation::Range(_)) | None => Cost::default(),
    };
    let of_list = |steps: &[TxnOp]| steps.iter().map(of_step).fold(Cost::default(), Cost::plus);

    std::cmp::max_by_key(of_list(&txn.success), of_list(&txn.failure), |cost| cost.bytes())
}

fn of_put(reader: &Reader, put: &Put) -> Cost {
    let kept = put.ignore_value.then(|| reader.index().get_latest(&put.key).1).flatten();
    Cost { copied_bytes: kept.map_or(0, |it| it.wire_bytes() * copies(reader)), ..Cost::default() }
}

fn of_deletion(reader: &Reader, delete: &DeleteRange) -> Cost {
    if delete.range_end.is_empty() {
        return Cost::default();
    }
    let range: KeyRange = delete.keys();
    let index = reader.index().latest();

    let mut key_bytes = delete.key.len();
    index.scan(&range, &mut { SAMPLE_SLOTS }, &mut |record| {
        key_bytes = record.key().len();
        ControlFlow::Break(())
    });

    // Each key is in the history and in the index.
    let copied_bytes = (2 * copies(reader) - 1) * (key_bytes as u64 + KV_BYTES / 2);
    let bytes_per_key = TOMBSTONE_BYTES + copied_bytes + u64::from(delete.prev_kv) * KV_BYTES;
    Cost { deleted_keys: index.count(&range), bytes_per_key, copied_bytes: 0 }
}

fn copies(reader: &Reader) -> u64 {
    if reader.keeps_values_resident() { 1 } else { COPIES_WITH_FILES }
}

impl Cost {
    fn plus(self, other: Cost) -> Cost {
        Cost {
            deleted_keys: self.deleted_keys + other.deleted_keys,
            bytes_per_key: self.bytes_per_key.max(other.bytes_per_key),
            copied_bytes: self.copied_bytes + other.copied_bytes,
        }
    }

    fn bytes(self) -> u64 {
        self.deleted_keys.saturating_mul(self.bytes_per_key).saturating_add(self.copied_bytes)
    }
}
