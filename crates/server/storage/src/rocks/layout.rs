//! The column families and their keys; see `docs/design/storage.md`.
//!
//! | column family | key | value |
//! |---|---|---|
//! | `history` | main, 8 bytes · `_` · sub, 8 bytes, and `t` at the end of a deletion | `mvccpb.KeyValue` |
//! | `changes` | the same | `=`, CRC of the change, the same with the length of the value instead of the value |
//! | `tables` | the table's prefix · key of the row | the row |
//! | `default` | a name | format, owner, counts, steps |
//!
//! The keys of another keyspace than `default` begin with a [`Scope`], and so follow all those of `default`.
//!
//! `state` defines what a record and a row contain.

use std::borrow::Cow;

use state::KeyspaceId;
use state::engine::SectionSize;
use state::mvcc::hash::change_crc;
use state::mvcc::record::Record;
use state::schema::Table;

/// Every change with its value.
pub(super) const HISTORY: &str = "history";
/// Every change without its value: what opening reads.
pub(super) const CHANGES: &str = "changes";
/// All other tables; each has a prefix.
pub(super) const TABLES: &str = "tables";
/// Metadata of the engine. Every RocksDB database has a family of this name.
pub(super) const METADATA: &str = rocksdb::DEFAULT_COLUMN_FAMILY_NAME;

pub(super) const FAMILIES: [&str; 4] = [METADATA, HISTORY, CHANGES, TABLES];

/// The version of this layout; 4 bytes.
pub(super) const FORMAT: &[u8] = b"format";
/// Cluster and member; 16 bytes.
pub(super) const OWNER: &[u8] = b"owner";
/// The number of changes in the history, and their bytes; 16 bytes. Each keyspace that has changes has one.
pub(super) const COUNTS: &[u8] = b"counts";
/// While an entry is incomplete: the format before it, 4 bytes, and the
/// [mark](state::engine::steps::StepMark::encode).
pub(super) const STEPS: &[u8] = b"steps";

/// The first byte of a row of [`CHANGES`]. Rows of format 1 have no CRC and begin with the tag of the
/// record's key, which is another byte.
const WITH_CRC: u8 = b'=';

/// The first byte of a [`Scope`]. No revision, table or name of metadata begins with it.
pub(super) const SCOPED: u8 = 0xff;

/// What precedes the keys of a keyspace: nothing for `default`, and otherwise [`SCOPED`] and its id in 4 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Scope(pub(super) KeyspaceId);

impl Scope {
    pub(super) fn key(self, key: &[u8]) -> Cow<'_, [u8]> {
        match self.0.is_default() {
            true => key.into(),
            false => [&[SCOPED][..], &self.0.0.to_be_bytes(), key].concat().into(),
        }
    }

    /// The scope of a key in RocksDB, and the rest of it.
    pub(super) fn split(key: &[u8]) -> (Scope, &[u8]) {
        match key.split_first_chunk::<5>() {
            Some((&[SCOPED, a, b, c, d], rest)) => {
                (Scope(KeyspaceId(u32::from_be_bytes([a, b, c, d]))), rest)
            }
            _ => (Scope::default(), key),
        }
    }
}

/// The contents of a row of [`CHANGES`].
pub(super) struct ChangeRow<'a> {
    /// The [`change_crc`] of the record with its value; `None` in rows of format 1.
    pub(super) crc: Option<u32>,
    /// The record without its value.
    pub(super) bytes: &'a [u8],
}

/// The row of [`CHANGES`] for a record with its value.
pub(super) fn change_row(record: &Record) -> Vec<u8> {
    let without_value = record.without_value();
    let mut row = Vec::with_capacity(5 + without_value.bytes().len());
    row.push(WITH_CRC);
    row.extend_from_slice(&change_crc(record).to_be_bytes());
    row.extend_from_slice(without_value.bytes());
    row
}

pub(super) fn parse_change_row(row: &[u8]) -> ChangeRow<'_> {
    match row.split_first_chunk::<5>() {
        Some(([WITH_CRC, crc @ ..], bytes)) => {
            ChangeRow { crc: Some(u32::from_be_bytes(*crc)), bytes }
        }
        _ => ChangeRow { crc: None, bytes: row },
    }
}

pub(super) fn row_key(scope: Scope, table: Table, key: &[u8]) -> Vec<u8> {
    [&scope.key(&[table.prefix()]), key].concat()
}

/// The table and the key within it. Returns `None` if the engine does not write such a key.
pub(super) fn parse_row_key(row: &[u8]) -> Option<(Table, &[u8])> {
    let (&prefix, key) = Scope::split(row).1.split_first()?;
    Some((Table::from_prefix(prefix)?, key))
}

/// The value of [`COUNTS`].
pub(super) fn encode_counts(history: &SectionSize) -> [u8; 16] {
    (u128::from(history.entries) << 64 | u128::from(history.bytes)).to_be_bytes()
}

/// Returns `None` if the value does not have 16 bytes.
pub(super) fn decode_counts(row: &[u8]) -> Option<SectionSize> {
    let (entries, bytes) = row.split_first_chunk::<8>()?;
    let bytes = u64::from_be_bytes(bytes.try_into().ok()?);
    Some(SectionSize { entries: u64::from_be_bytes(*entries), bytes })
}

#[test]
fn keys_that_the_engine_does_not_write_are_refused() {
    assert_eq!(parse_row_key(b""), None);
    assert_eq!(parse_row_key(b"kx"), None, "a prefix that no table uses");
}
