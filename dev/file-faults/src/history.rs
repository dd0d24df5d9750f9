//! The writes of every run. Each creates one key and overwrites another, so a revision alone
//! determines all keys.

use std::collections::BTreeMap;

/// The revision of a store without writes.
pub(crate) const EMPTY_REVISION: i64 = 1;
/// No record of the log is as large without a write.
pub(crate) const VALUE_BYTES: usize = 1024;

/// All keys of a member or of a backup.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    pub(crate) revision: i64,
    pub(crate) values: BTreeMap<String, String>,
}

impl Keys {
    pub(crate) fn at(revision: i64) -> Keys {
        Keys { revision, values: (EMPTY_REVISION + 1..=revision).flat_map(puts).collect() }
    }
}

/// The keys and values of the write that creates this revision.
pub(crate) fn puts(revision: i64) -> [(String, String); 2] {
    // The value does not compress, so that most bytes of a saved state belong to values.
    let mut value = format!("{revision:08}");
    while value.len() < VALUE_BYTES {
        value += &format!("{:08x}", crc32c::crc32c(&value.as_bytes()[value.len() - 8..]));
    }

    [(format!("key-{revision}"), value), ("newest".to_owned(), revision.to_string())]
}
