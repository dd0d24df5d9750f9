//! The key under which etcd stores a change. Hashes contain it, and RocksDB and the files for etcd are ordered by it.
//!
//! ```text
//! main (8)  '_'  sub (8)  and 't' for a deletion            numbers are big-endian
//! ```

use std::ops::Deref;

use crate::mvcc::record::Record;
use crate::types::{Revision, Version};

/// The 17 or 18 bytes of a key.
pub struct HistoryKey {
    bytes: [u8; 18],
    length: usize,
}

/// What a [`HistoryKey`] says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeId {
    pub version: Version,
    pub is_deletion: bool,
}

impl HistoryKey {
    pub fn new(version: Version, is_deletion: bool) -> HistoryKey {
        let mut bytes = [0; 18];
        bytes[..8].copy_from_slice(&version.main.0.to_be_bytes());
        bytes[8] = b'_';
        bytes[9..17].copy_from_slice(&u64::from(version.sub).to_be_bytes());
        bytes[17] = b't';
        HistoryKey { bytes, length: if is_deletion { 18 } else { 17 } }
    }

    pub fn of(record: &Record) -> HistoryKey {
        HistoryKey::new(record.version(), !record.is_put())
    }

    /// The lowest key of a revision.
    pub fn first_of(main: Revision) -> HistoryKey {
        HistoryKey::new(Version::first_of(main), false)
    }

    /// `None` if no change has such a key.
    pub fn parse(key: &[u8]) -> Option<ChangeId> {
        let (main, rest) = key.split_first_chunk::<8>()?;
        let (sub, mark) = rest.strip_prefix(b"_")?.split_first_chunk::<8>()?;
        let main = Revision(i64::try_from(u64::from_be_bytes(*main)).ok()?);
        let version = Version { main, sub: u32::try_from(u64::from_be_bytes(*sub)).ok()? };
        matches!(mark, b"" | b"t").then_some(ChangeId { version, is_deletion: mark == b"t" })
    }
}

impl Deref for HistoryKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_keys_parse_back_and_sort_like_versions() {
        let version = |main, sub| Version { main: Revision(main), sub };
        let mut keys = Vec::new();
        for (main, sub) in [(0, 0), (1, 0), (1, 1), (1, 256), (2, 0), (i64::MAX, u32::MAX)] {
            for is_deletion in [false, true] {
                let id = ChangeId { version: version(main, sub), is_deletion };
                let key = HistoryKey::new(id.version, is_deletion);
                assert_eq!(HistoryKey::parse(&key), Some(id));
                keys.push(key.to_vec());
            }
        }
        assert!(keys.is_sorted());
    }

    #[test]
    fn keys_that_no_change_has_are_rejected() {
        let key = HistoryKey::new(Version { main: Revision(7), sub: 3 }, true);
        for cut in 0..17 {
            assert_eq!(HistoryKey::parse(&key[..cut]), None, "cut at {cut}");
        }
        for (at, byte) in [(0, 0x80), (8, b'-'), (9, 1), (17, b'u')] {
            let mut bad = key.to_vec();
            bad[at] = byte;
            assert_eq!(HistoryKey::parse(&bad), None, "{byte} at {at}");
        }
    }
}
