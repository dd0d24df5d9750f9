//! The commands that grant, renew and end leases.

use prost::Message;

#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseGrant {
    /// Chosen by the client or by the member that took the request.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// As requested, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl_s: i64,
    /// The minimum, in seconds: part of the command so that members with different settings agree.
    #[prost(int64, tag = "3")]
    pub ttl_min_s: i64,
}

/// End a lease because a client asks for it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseRevoke {
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// End leases that have expired.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseExpire {
    /// The leases that have expired. A lease whose deadline is after the time of the batch is kept.
    #[prost(int64, repeated, tag = "1")]
    pub ids: Vec<i64>,
    /// The term of the leader that proposed it. In a later term, the command is refused.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// Record renewals, in bulk.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseRenew {
    #[prost(int64, repeated, tag = "1")]
    pub ids: Vec<i64>,
    /// The cluster time of each renewal, in the same order.
    #[prost(uint64, repeated, tag = "2")]
    pub at_ms: Vec<u64>,
    /// See [`Lease::has_window`](crate::lease::Lease::has_window). From [`FormatLevel::REPAIR`](crate::FormatLevel::REPAIR) on.
    #[prost(bool, tag = "3")]
    pub opens_windows: bool,
}
