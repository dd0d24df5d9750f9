//! How rows are stored in RocksDB: as they are, or encrypted.
//!
//! ```text
//!   encrypted   key          as without encryption, or the prefix of the table and a digest of the name
//!               row          encrypted: the name if the key is a digest, the row itself, whether they are compressed
//! ```
//!
//! RocksDB compresses blocks of rows, but encrypted rows do not get smaller. So large rows are compressed one by one, before
//! they are encrypted.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use state::engine::EngineError;
use state::schema::Table;

use super::layout::{Scope, TABLES, parse_row_key, row_key};
use super::options::Compression;
use crate::encryption::{DataKeys, NotAuthentic, SEAL_BYTES};

/// Encrypted rows with more bytes are compressed. Smaller ones save little, and each costs the applier as much time.
const ROW_COMPRESSED_BYTES_MIN: usize = 512;

/// The last byte of an encrypted row.
const PLAIN: u8 = 0;
const LZ4: u8 = 1;

/// Encrypts and decrypts rows, or does nothing.
pub(super) struct Rows {
    encryption: Option<RowEncryption>,
}

struct RowEncryption {
    keys: Arc<DataKeys>,
    is_compressing: bool,
}

/// A row of a table.
pub(super) struct TableRow<'a> {
    pub(super) key: Cow<'a, [u8]>,
    pub(super) value: Cow<'a, [u8]>,
}

impl Rows {
    pub(super) fn new(keys: Option<Arc<DataKeys>>, compression: Compression) -> Rows {
        let is_compressing = compression != Compression::None;
        Rows { encryption: keys.map(|keys| RowEncryption { keys, is_compressing }) }
    }

    /// The stored form of a row of the history or of the changes. `key` is its key in RocksDB.
    pub(super) fn seal<'a>(&self, family: &str, key: &[u8], row: &'a [u8]) -> Cow<'a, [u8]> {
        match &self.encryption {
            Some(encryption) => encryption.seal(family, key, &[], row).into(),
            None => row.into(),
        }
    }

    /// # Errors
    /// This member has not written the row here.
    pub(super) fn open<'a>(
        &self,
        family: &str,
        key: &[u8],
        stored: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, EngineError> {
        match &self.encryption {
            Some(encryption) => Ok(encryption.open(family, key, stored)?.into()),
            None => Ok(stored.into()),
        }
    }

    /// The key in RocksDB of a row of a table.
    pub(super) fn table_key(&self, scope: Scope, table: Table, key: &[u8]) -> Vec<u8> {
        match &self.encryption {
            Some(encryption) if has_names(table) => {
                row_key(scope, table, &encryption.keys.digest(table.prefix(), key))
            }
            _ => row_key(scope, table, key),
        }
    }

    /// The stored form of a row of a table. `stored_key` is its [`Rows::table_key`].
    pub(super) fn seal_table<'a>(
        &self,
        table: Table,
        stored_key: &[u8],
        row: &TableRow<'a>,
    ) -> Cow<'a, [u8]> {
        match &self.encryption {
            Some(encryption) if has_names(table) => {
                let size = u32::try_from(row.key.len()).expect("a name is shorter than 4 GiB");
                let name = [&size.to_le_bytes(), &*row.key].concat();
                encryption.seal(TABLES, stored_key, &name, &row.value).into()
            }
            Some(encryption) => encryption.seal(TABLES, stored_key, &[], &row.value).into(),
            None => row.value.clone(),
        }
    }

    /// # Errors
    /// This member has not written the row here.
    pub(super) fn open_table<'a>(
        &self,
        stored_key: &'a [u8],
        stored: &'a [u8],
    ) -> Result<TableRow<'a>, EngineError> {
        let (table, key) = parse_row_key(stored_key).ok_or_else(not_authentic)?;
        let value = self.open(TABLES, stored_key, stored)?;
        if !self.hides_keys(table) {
            return Ok(TableRow { key: key.into(), value });
        }
        let (size, rest) = value.split_first_chunk::<4>().ok_or_else(not_authentic)?;
        let size = usize::try_from(u32::from_le_bytes(*size)).map_err(|_| not_authentic())?;
        let (name, value) = rest.split_at_checked(size).ok_or_else(not_authentic)?;
        Ok(TableRow { key: name.to_vec().into(), value: value.to_vec().into() })
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.encryption.is_some()
    }

    /// Whether the rows of a table are in another order than their keys.
    pub(super) fn hides_keys(&self, table: Table) -> bool {
        self.encryption.is_some() && has_names(table)
    }
}

impl RowEncryption {
    /// Encrypts `name` and `row` together.
    fn seal(&self, family: &str, key: &[u8], name: &[u8], row: &[u8]) -> Vec<u8> {
        let mut unit = Vec::with_capacity(1 + name.len() + row.len() + SEAL_BYTES);
        unit.extend_from_slice(name);
        unit.extend_from_slice(row);
        let mut form = PLAIN;
        if self.is_compressing && unit.len() > ROW_COMPRESSED_BYTES_MIN {
            let compressed = lz4_flex::block::compress_prepend_size(&unit);
            if compressed.len() < unit.len() {
                unit.clear();
                unit.extend_from_slice(&compressed);
                form = LZ4;
            }
        }
        unit.push(form);
        unit.resize(unit.len() + SEAL_BYTES, 0);
        self.keys.seal(&context(family, key), &mut unit);
        unit
    }

    fn open(&self, family: &str, key: &[u8], stored: &[u8]) -> Result<Vec<u8>, EngineError> {
        let mut unit = stored.to_vec();
        let text = self.keys.open(&context(family, key), &mut unit);
        let len = text.map_err(|_| not_authentic())?.len();
        unit.truncate(len);
        match unit.pop() {
            Some(PLAIN) => Ok(unit),
            Some(LZ4) => lz4_flex::block::decompress_size_prepended(&unit)
                .map_err(|error| unreadable(io::Error::new(io::ErrorKind::InvalidData, error))),
            _ => Err(not_authentic()),
        }
    }
}

/// Whether clients choose the keys of a table, so that they are as secret as its rows.
fn has_names(table: Table) -> bool {
    match table {
        Table::User | Table::Role | Table::Keyspace => true,
        Table::Meta | Table::Lease | Table::Member | Table::Alarm | Table::Token => false,
    }
}

/// The place that a row is bound to.
fn context(family: &str, key: &[u8]) -> Vec<u8> {
    [family.as_bytes(), key].concat()
}

fn not_authentic() -> EngineError {
    unreadable(NotAuthentic.into())
}

fn unreadable(source: io::Error) -> EngineError {
    EngineError::Storage { operation: "decrypt a row", source }
}
