//! A change without its value, borrowed from wherever it is stored. Unlike a [`Record`], it needs no allocation.

use super::{BadRecord, PutFields, Record, RecordKind, wire};
use crate::types::Version;

/// All that an index knows of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary<'a> {
    pub key: &'a [u8],
    pub version: Version,
    pub is_put: bool,
    /// See [`Record::wire_bytes`].
    pub wire_bytes: u64,
    pub(crate) fields: PutFields,
    pub(crate) value_bytes: u64,
}

impl<'a> Summary<'a> {
    pub fn of(record: &'a Record) -> Summary<'a> {
        Summary::new(record.version(), record.is_put(), &record.parsed(), record.bytes())
    }

    /// Decodes the bytes of a record that [`Record::without_value`] returned.
    ///
    /// # Errors
    /// As for [`Record::from_wire`].
    pub fn decode(version: Version, tombstone: bool, bytes: &'a [u8]) -> Result<Self, BadRecord> {
        let parsed = wire::parse(bytes).ok_or(BadRecord { version })?;
        let fields = parsed.fields;
        let is_consistent = match parsed.value {
            wire::Value::Bytes([_, ..]) => false,
            wire::Value::Bytes([]) if tombstone => fields == wire::ZERO,
            _ => !tombstone && fields.mod_revision == version.main && fields.version > 0,
        };
        if !is_consistent || parsed.key.is_empty() {
            return Err(BadRecord { version });
        }
        Ok(Summary::new(version, !tombstone, &parsed, bytes))
    }

    fn new(version: Version, is_put: bool, parsed: &wire::Parsed<'a>, bytes: &[u8]) -> Self {
        let stored_bytes = bytes.len() as u64;
        let (value_bytes, wire_bytes) = match parsed.value {
            wire::Value::Bytes(value) => (value.len() as u64, stored_bytes),
            wire::Value::Length(length) => (length, stored_bytes.saturating_add(length)),
        };
        Summary { key: parsed.key, version, is_put, wire_bytes, fields: parsed.fields, value_bytes }
    }
}

impl Record {
    /// A put of which only the engine has the value. Its key consists of these parts.
    pub(crate) fn stored(sub: u32, key: &[&[u8]], fields: PutFields, value_bytes: u64) -> Record {
        let bytes = wire::encode(key, fields, &wire::Value::Length(value_bytes));
        Record::from_parts(Version { main: fields.mod_revision, sub }, RecordKind::Stored, &bytes)
    }
}
