//! The values that a load writes, and their comparison with what the server returns.
//!
//! Each value is a slice of one random buffer, so it costs nothing to create or to remember.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io::Read as _;

use anyhow::{Result, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_proto::mvccpb::KeyValue;

/// The buffer is much larger than a value or a compressed block, so the data does not compress.
const BUFFER_BYTES: usize = 16 << 20;
/// The distance between consecutive values. It is a prime, so they repeat only after millions.
const STRIDE_BYTES: usize = 1_000_003;

/// Keys and their values.
pub(super) type Pairs = BTreeMap<Bytes, Bytes>;

pub(super) struct Dataset {
    buffer: Bytes,
    offset: Cell<usize>,
}

/// The server has returned something other than what was written.
#[derive(Debug)]
pub(super) struct WrongData(pub(super) String);

impl Dataset {
    pub(super) fn new() -> Result<Dataset> {
        let mut buffer = vec![0; BUFFER_BYTES];
        File::open("/dev/urandom")?.read_exact(&mut buffer)?;
        Ok(Dataset { buffer: buffer.into(), offset: Cell::new(0) })
    }

    /// New values for the first `count` keys of a prefix.
    pub(super) fn pairs(&self, prefix: &str, count: usize, value_bytes: usize) -> Pairs {
        (0..count).map(|index| (key(prefix, index), self.value(value_bytes))).collect()
    }

    pub(super) fn value(&self, value_bytes: usize) -> Bytes {
        let offset = (self.offset.get() + STRIDE_BYTES) % (BUFFER_BYTES - value_bytes);
        self.offset.set(offset);
        self.buffer.slice(offset..offset + value_bytes)
    }
}

pub(super) fn key(prefix: &str, index: usize) -> Bytes {
    format!("{prefix}{index:06}").into()
}

/// The keys of the loads have no character that sorts after `~`.
pub(super) fn prefix_range(prefix: &str) -> RangeRequest {
    let range_end = format!("{prefix}~").into();
    RangeRequest { key: prefix.to_owned().into(), range_end, ..Default::default() }
}

/// `found` must have each expected pair once, in any order, and nothing else.
pub(super) fn verify_pairs(found: &[KeyValue], expected: &Pairs) -> Result<()> {
    ensure!(
        found.len() == expected.len(),
        WrongData(format!("{} keys instead of {}", found.len(), expected.len()))
    );
    verify_subset(found, expected)
}

pub(super) fn verify_subset(found: &[KeyValue], expected: &Pairs) -> Result<()> {
    let mut seen = BTreeSet::new();
    for KeyValue { key, value, .. } in found {
        ensure!(expected.get(key) == Some(value), WrongData(format!("the value of {key:?}")));
        ensure!(seen.insert(key), WrongData(format!("{key:?} comes twice")));
    }
    Ok(())
}

impl fmt::Display for WrongData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wrong data: {}", self.0)
    }
}

impl std::error::Error for WrongData {}

#[test]
fn a_missing_repeated_or_changed_pair_is_found() {
    let expected = Pairs::from([("a".into(), "1".into()), ("b".into(), "2".into())]);
    let pair = |key: &'static str, value: &'static str| KeyValue {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    };
    let is_wrong = |found: &[KeyValue]| {
        verify_pairs(found, &expected).is_err_and(|error| error.is::<WrongData>())
    };

    assert!(!is_wrong(&[pair("b", "2"), pair("a", "1")]));
    assert!(is_wrong(&[pair("a", "1")]));
    assert!(is_wrong(&[pair("a", "1"), pair("a", "1")]));
    assert!(is_wrong(&[pair("a", "1"), pair("b", "1")]));
}
