//! The limits that several modules share, or that depend on each other.

/// A change counts once more for so many of its bytes, so that a count also bounds the memory.
const BYTES_PER_CHANGE: u64 = 128;

/// The sizes of the applier's buffers. Tests lower them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The applier publishes and frees memory after the entry that reaches so many changes.
    pub turn_changes: u64,
    /// An entry has events for so many deletions, and writes further ones to the engine in steps of
    /// this size.
    pub listed_deletions: u64,
    /// See [`KeyIndex::limit_ring`](key_index::index::KeyIndex::limit_ring).
    pub ring_bytes: u64,
}

impl Default for Bounds {
    fn default() -> Bounds {
        Bounds { turn_changes: 16_384, listed_deletions: 4096, ring_bytes: u64::MAX }
    }
}

/// How many changes a version or a row of this size counts as.
pub(crate) fn counted_changes(bytes: u64) -> u64 {
    1 + bytes / BYTES_PER_CHANGE
}

/// Superseded versions that one slice of sweeping drops: tens of microseconds between two applies.
pub const SWEEP_VERSIONS_PER_SLICE: usize = 128;

/// What a put counts against the quota besides its key and value, in bytes, as in etcd.
pub const PUT_OVERHEAD_BYTES: u64 = 256;

/// What a lease counts against the quota, in bytes, as in etcd.
pub const LEASE_OVERHEAD_BYTES: u64 = 64;

/// Leases in one expiry command.
pub const EXPIRIES_PER_COMMAND: usize = 500;

/// Longest lifetime of a lease in seconds, as in etcd.
pub const LEASE_TTL_MAX_S: i64 = 9_000_000_000;
