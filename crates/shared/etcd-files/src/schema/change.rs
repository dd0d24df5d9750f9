//! An entry of the bucket `key`.
//!
//! ```text
//! key     revision (8)  '_'  position (8)  and 't' for a deletion       numbers are big-endian
//! value   the message mvccpb.KeyValue
//! ```

use crate::bbolt::Entry;

use super::{Error, KEY};

/// A put, a deletion or a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change<'a> {
    pub entry: Entry<'a>,
    pub revision: i64,
    /// The number of changes before it in its revision.
    pub position: u32,
    pub is_deletion: bool,
}

impl<'a> Change<'a> {
    pub fn parse(entry: Entry<'a>) -> Result<Change<'a>, Error> {
        let parse = || {
            let (revision, rest) = entry.key.split_first_chunk()?;
            let (position, mark) = rest.strip_prefix(b"_")?.split_first_chunk()?;
            let revision = u64::from_be_bytes(*revision).try_into().ok()?;
            let position = u64::from_be_bytes(*position).try_into().ok()?;
            let change = Change { entry, revision, position, is_deletion: mark == b"t" };
            matches!(mark, b"" | b"t").then_some(change)
        };
        parse().ok_or_else(|| Error::row(KEY, entry.key, entry.key))
    }

    /// `etcdutl snapshot restore --bump-revision` reserves the new revision with an entry without a value.
    pub fn is_marker(&self) -> bool {
        self.entry.value.is_empty()
    }
}

/// The lowest key of a revision.
pub fn first_key_of(revision: i64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat()
}

#[test]
fn only_a_whole_key_is_a_change() {
    let parse = |key: &[u8]| {
        let change = Change::parse(Entry { key, value: b"" }).ok()?;
        Some((change.revision, change.position, change.is_deletion))
    };
    let deletion = *b"\0\0\0\0\0\0\0\x07_\0\0\0\0\0\0\0\x03t";
    assert_eq!(parse(&deletion), Some((7, 3, true)));
    assert_eq!(parse(&first_key_of(7)), Some((7, 0, false)));
    assert_eq!(parse(&deletion[..16]), None);
    for (at, byte) in [(0, 0x80), (8, b'-'), (9, 1), (17, b'u')] {
        let mut damaged = deletion;
        damaged[at] = byte;
        assert_eq!(parse(&damaged), None, "{byte} at {at}");
    }
}
