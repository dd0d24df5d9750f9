//! Revisions, ids of leases and ranges of keys.

use std::fmt;

use bytes::Bytes;

/// The main revision of the store: 1 when fresh, plus one for each operation that changed a key.
///
/// Signed because that is its wire type; a valid revision is never negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub i64);

impl Revision {
    /// The revision of a store that has never been written.
    pub const FIRST: Revision = Revision(1);
    /// Higher than every revision.
    pub const MAX: Revision = Revision(i64::MAX);

    /// The revision after this one.
    ///
    /// # Panics
    /// After 2^63 changes, which cannot happen.
    pub fn next(self) -> Revision {
        Revision(self.0.checked_add(1).expect("fewer than 2^63 revisions"))
    }

    /// The revision that is `count` higher.
    pub fn skipping(self, count: i64) -> Revision {
        Revision(self.0.saturating_add(count))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}", self.0)
    }
}

/// Identifies one change: the main revision of its transaction, and its index in that.
///
/// This is the key of the history table. Changes are ordered by `(main, sub)`, which is also the
/// order of watch events and of hashing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The revision that the whole transaction shares.
    pub main: Revision,
    /// Counts the changes of one transaction from 0, in execution order, without gaps.
    pub sub: u32,
}

impl Version {
    /// Higher than every version.
    pub const MAX: Version = Version { main: Revision::MAX, sub: u32::MAX };

    /// The first change of `main`.
    pub fn first_of(main: Revision) -> Version {
        Version { main, sub: 0 }
    }

    /// The highest version that `main` can have.
    pub fn last_of(main: Revision) -> Version {
        Version { main, sub: u32::MAX }
    }

    /// The lowest version above this one.
    pub fn next(self) -> Version {
        match self.sub.checked_add(1) {
            Some(sub) => Version { sub, ..self },
            None => Version::first_of(self.main.next()),
        }
    }
}

/// A lease. 0 is "no lease"; negative ones are legal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

impl LeaseId {
    /// "This key is not attached to a lease."
    pub const NONE: LeaseId = LeaseId(0);
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lease {:016x}", self.0)
    }
}

/// The keys of an etcd request: one key, an interval, or all keys from one on.
///
/// ```
/// use key_index::KeyRange;
/// let all = KeyRange::from_request(&b"\0"[..], &b"\0"[..]);
/// assert!(all.contains(b"any key"));
/// let one = KeyRange::from_request(&b"a"[..], &b""[..]);
/// assert!(one.contains(b"a") && !one.contains(b"ab"));
/// let backwards = KeyRange::from_request(&b"b"[..], &b"a"[..]);
/// assert!(backwards.is_empty());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyRange {
    /// The lowest key that may be in the range.
    pub start: Bytes,
    pub end: RangeEnd,
}

/// The upper bound of a [`KeyRange`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RangeEnd {
    /// Only the start key itself.
    Single,
    /// Every key below this one.
    Before(Bytes),
    /// No upper bound.
    Unbounded,
}

impl KeyRange {
    /// Interprets `key` and `range_end` as etcd does: an empty end means the single key, one zero byte
    /// means no end, anything else is an exclusive bound.
    pub fn from_request(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> KeyRange {
        let (start, end) = (key.into(), range_end.into());
        let end = match &end[..] {
            [] => RangeEnd::Single,
            [0] => RangeEnd::Unbounded,
            _ => RangeEnd::Before(end),
        };
        KeyRange { start, end }
    }

    pub fn single(key: impl Into<Bytes>) -> KeyRange {
        KeyRange { start: key.into(), end: RangeEnd::Single }
    }

    /// All keys.
    pub fn all() -> KeyRange {
        KeyRange { start: Bytes::new(), end: RangeEnd::Unbounded }
    }

    /// The key, if the range is a single key.
    pub fn as_single(&self) -> Option<&Bytes> {
        matches!(self.end, RangeEnd::Single).then_some(&self.start)
    }

    /// Whether `key` belongs to the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Single => key == self.start,
            RangeEnd::Before(end) => key >= &self.start[..] && key < &end[..],
            RangeEnd::Unbounded => key >= &self.start[..],
        }
    }

    /// Whether no key can belong to the range.
    pub fn is_empty(&self) -> bool {
        matches!(&self.end, RangeEnd::Before(end) if end <= &self.start)
    }
}
