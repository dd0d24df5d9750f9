//! The bytes of a record: just enough of protobuf's wire format for `mvccpb.KeyValue`, whose schema is
//! frozen.
//!
//! ```text
//! 0a 01 'k'   10 02        18 03        20 01     2a 01 'v'   30 07
//! key "k"     created 2    modified 3   version 1 value "v"   lease 7
//! ```
//!
//! A record has one canonical form: encoding what `parse` returns gives the same bytes.
//!
//! Source: <https://protobuf.dev/programming-guides/encoding/>.

use super::PutFields;
use crate::types::{LeaseId, Revision};

pub(crate) const ZERO: PutFields = PutFields {
    create_revision: Revision(0),
    mod_revision: Revision(0),
    version: 0,
    lease: LeaseId(0),
};

pub(super) struct Parsed<'a> {
    pub(super) key: &'a [u8],
    pub(super) fields: PutFields,
    pub(super) value: Value<'a>,
}

/// Field 5: the value, or its length as a number. The second form is only stored, never sent.
pub(super) enum Value<'a> {
    Bytes(&'a [u8]),
    Length(u64),
}

/// The wire type of integers.
pub const VARINT: u8 = 0;
/// The wire type of bytes and messages.
pub const LENGTH_DELIMITED: u8 = 2;

/// A put in canonical form. Its key consists of these parts.
pub(super) fn encode(key: &[&[u8]], fields: PutFields, value: &Value<'_>) -> Vec<u8> {
    let key_bytes: usize = key.iter().map(|part| part.len()).sum();
    let value_bytes = if let Value::Bytes(value) = value { value.len() } else { 0 };
    let mut bytes = Vec::with_capacity(key_bytes + value_bytes + 48);
    if key_bytes > 0 {
        bytes.push(1 << 3 | LENGTH_DELIMITED);
        write_varint(key_bytes as u64, |byte| bytes.push(byte));
        key.iter().for_each(|part| bytes.extend_from_slice(part));
    }
    int_field(&mut bytes, 2, fields.create_revision.0);
    int_field(&mut bytes, 3, fields.mod_revision.0);
    int_field(&mut bytes, 4, fields.version);
    match value {
        Value::Bytes(value) => bytes_field(&mut bytes, 5, value),
        Value::Length(length) => int_field(&mut bytes, 5, length.cast_signed()),
    }
    int_field(&mut bytes, 6, fields.lease.0);
    bytes
}

/// The size of a record with its value.
pub(crate) fn encoded_bytes(key_bytes: u64, fields: PutFields, value_bytes: u64) -> u64 {
    let numbers = [fields.create_revision.0, fields.mod_revision.0, fields.version, fields.lease.0];
    let numbers = numbers.map(i64::cast_unsigned).into_iter().chain([key_bytes, value_bytes]);
    let field_bytes = |number: u64| number.checked_ilog2().map_or(0, |bit| 2 + bit / 7);

    u64::from(numbers.map(field_bytes).sum::<u32>()) + key_bytes + value_bytes
}

/// `None` unless `bytes` is in canonical form: known fields only, ascending, each at most once,
/// defaults omitted, numbers in their shortest form.
pub(super) fn parse(mut bytes: &[u8]) -> Option<Parsed<'_>> {
    let mut parsed = Parsed { key: b"", fields: ZERO, value: Value::Bytes(b"") };
    let mut last = 0;
    while let Some((&tag, rest)) = bytes.split_first() {
        bytes = rest;
        let (number, wire_type) = (tag >> 3, tag & 7);
        if number <= last {
            return None;
        }
        last = number;
        match (number, wire_type) {
            (1, LENGTH_DELIMITED) => parsed.key = read_bytes(&mut bytes)?,
            (5, LENGTH_DELIMITED) => parsed.value = Value::Bytes(read_bytes(&mut bytes)?),
            (2..=6, VARINT) => {
                let value = read_varint(&mut bytes)?.cast_signed();
                if value == 0 {
                    return None;
                }
                match number {
                    2 => parsed.fields.create_revision = Revision(value),
                    3 => parsed.fields.mod_revision = Revision(value),
                    4 => parsed.fields.version = value,
                    5 => parsed.value = Value::Length(value.cast_unsigned()),
                    _ => parsed.fields.lease = LeaseId(value),
                }
            }
            _ => return None,
        }
    }
    Some(parsed)
}

/// The key of a canonical record: always the first field.
pub(super) fn key(mut bytes: &[u8]) -> &[u8] {
    match bytes.split_first() {
        Some((&tag, rest)) if tag == 1 << 3 | LENGTH_DELIMITED => {
            bytes = rest;
            read_bytes(&mut bytes).expect("a record is canonical by construction")
        }
        _ => b"",
    }
}

pub(super) fn bytes_field(out: &mut Vec<u8>, number: u8, value: &[u8]) {
    if !value.is_empty() {
        out.push(number << 3 | LENGTH_DELIMITED);
        write_varint(value.len() as u64, |byte| out.push(byte));
        out.extend_from_slice(value);
    }
}

/// Appends an integer field, unless it has the default value.
pub fn int_field(out: &mut Vec<u8>, number: u8, value: i64) {
    if value != 0 {
        out.push(number << 3 | VARINT);
        write_varint(value.cast_unsigned(), |byte| out.push(byte));
    }
}

fn read_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(read_varint(bytes)?).ok().filter(|&len| len > 0)?;
    let (field, rest) = bytes.split_at_checked(len)?;
    *bytes = rest;
    Some(field)
}

/// Emits seven bits at a time, the lowest first.
#[inline]
pub fn write_varint(mut value: u64, mut emit: impl FnMut(u8)) {
    while value >= 0x80 {
        emit(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    emit(value.to_le_bytes()[0]);
}

/// Takes a number in its shortest form from the front of `bytes`.
#[inline(always)]
pub fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0u64;
    for i in 0..10 {
        let byte = *bytes.get(i)?;
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            *bytes = &bytes[i + 1..];
            // Canonical: no idle last byte, nothing beyond 64 bits.
            let is_shortest = i == 0 || (byte != 0 && (i < 9 || byte == 1));
            return is_shortest.then_some(value);
        }
    }
    None
}
