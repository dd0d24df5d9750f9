//! The commands that change what a cluster knows about itself: alarms, members' addresses and versions.

use prost::Message;

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Alarm {
    /// 0 list, 1 raise, 2 clear.
    #[prost(int32, tag = "1")]
    pub action: i32,
    #[prost(uint64, tag = "2")]
    pub member: u64,
    /// 0 any, 1 NOSPACE, 2 CORRUPT.
    #[prost(int32, tag = "3")]
    pub alarm: i32,
    /// NOSPACE because the disk or the memory of the member is full, and not because of the quota.
    /// From format level 4 on, a command that clears such an alarm leaves that of the quota.
    #[prost(bool, tag = "4")]
    pub is_member_full: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Publish {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Where clients reach it.
    #[prost(string, repeated, tag = "3")]
    pub client_urls: Vec<String>,
    /// See [`Member::applied`](crate::members::Member::applied).
    #[prost(uint64, tag = "4")]
    pub applied: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct MemberUpdate {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// Sorted.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClusterVersion {
    /// `major.minor.patch`.
    #[prost(string, tag = "1")]
    pub version: String,
}

/// Make a [format level](crate::format_level) the active one, unless a higher one is. All members must read it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RaiseLevel {
    #[prost(uint64, tag = "1")]
    pub level: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Downgrade {
    /// `major.minor.patch`; empty to cancel it.
    #[prost(string, tag = "1")]
    pub target_version: String,
}
