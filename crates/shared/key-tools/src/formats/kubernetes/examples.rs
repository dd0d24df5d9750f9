//! Encodes objects, for the tests of the crates that show them.

use prost::encoding::{WireType, encode_key, encode_varint};

use super::MAGIC;

/// A field with these parts.
pub fn field(number: u32, parts: &[&[u8]]) -> Vec<u8> {
    let (mut field, content) = (Vec::new(), parts.concat());
    encode_key(number, WireType::LengthDelimited, &mut field);
    encode_varint(content.len() as u64, &mut field);
    [field, content].concat()
}

pub fn pair(first: &[u8], second: &[u8]) -> Vec<u8> {
    [field(1, &[first]), field(2, &[second])].concat()
}

pub fn object(version: &str, kind: &str, fields: &[&[u8]]) -> Vec<u8> {
    [MAGIC, &pair(&pair(version.as_bytes(), kind.as_bytes()), &fields.concat())].concat()
}
