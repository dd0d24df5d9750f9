//! Counts the fields of a request before it is decoded.
//!
//! An empty operation of a transaction is two bytes of a message, and more than a hundred in memory. So the limit on the size of a
//! message does not limit the memory and the time to decode it.

use metastore_proto::calls::Method;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The fields of `TxnRequest` with operations, and the field of an operation that is a transaction.
const BRANCHES: [u32; 2] = [2, 3];
const NESTED_TXN: u32 = 4;

/// The fields of a part of a restore, whatever the limits on transactions are.
const RESTORE_FIELDS_MAX: usize = 4096;

/// Whether a message has more than `fields_max` fields, including those of nested transactions.
pub(super) fn exceeds(method: Method, message: &[u8], fields_max: usize) -> bool {
    let is_txn = method == Method::Txn;
    let is_restore = method == Method::KeyspaceRestorePart;
    let fields_max = if is_restore { RESTORE_FIELDS_MAX } else { fields_max };
    let (mut messages, mut count) = (vec![message], 0);
    while let Some(message) = messages.pop() {
        for field in fields(message) {
            count += 1;
            if is_txn && BRANCHES.contains(&field.number) {
                let nested = fields(field.content).filter(|field| field.number == NESTED_TXN);
                messages.extend(nested.map(|txn| txn.content).take(fields_max));
            }
            if count + messages.len() > fields_max {
                return true;
            }
        }
    }
    false
}

struct Field<'a> {
    number: u32,
    /// Empty unless the field has a length.
    content: &'a [u8],
}

/// The fields of a message up to its first error, which the decoder reports.
fn fields(mut message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        message.first()?;
        let (number, wire_type) = decode_key(&mut message).ok()?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
            return Some(Field { number, content: &[] });
        }
        let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
        Some(Field { number, content: message.split_off(..length)? })
    })
}

#[test]
fn operations_are_counted_on_all_levels_and_values_are_not() {
    let nested = [&b"\x12\x16\x22\x14"[..], &b"\x12\0".repeat(10)].concat();
    assert!(exceeds(Method::Txn, &nested, 10) && !exceeds(Method::Txn, &nested, 11));
    assert!(!exceeds(Method::Put, &nested, 1));
}
