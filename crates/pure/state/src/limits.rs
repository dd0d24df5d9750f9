//! The limits that several modules share, or that depend on each other.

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
