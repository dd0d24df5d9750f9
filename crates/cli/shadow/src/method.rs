//! The calls whose answers are compared.
//!
//! The others describe the members themselves, such as `Status` and `MemberList`, or have random answers, such as `Authenticate`.

/// A method of etcd's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    RangeStream,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    /// A call about users or roles, with its path.
    Auth(&'static str),
}

const METHODS: [Method; 24] = [
    Method::Range,
    Method::RangeStream,
    Method::Put,
    Method::DeleteRange,
    Method::Txn,
    Method::Compact,
    Method::Watch,
    Method::LeaseGrant,
    Method::LeaseRevoke,
    Method::LeaseKeepAlive,
    Method::LeaseTimeToLive,
    Method::Auth("/etcdserverpb.Auth/UserAdd"),
    Method::Auth("/etcdserverpb.Auth/UserGet"),
    Method::Auth("/etcdserverpb.Auth/UserList"),
    Method::Auth("/etcdserverpb.Auth/UserDelete"),
    Method::Auth("/etcdserverpb.Auth/UserChangePassword"),
    Method::Auth("/etcdserverpb.Auth/UserGrantRole"),
    Method::Auth("/etcdserverpb.Auth/UserRevokeRole"),
    Method::Auth("/etcdserverpb.Auth/RoleAdd"),
    Method::Auth("/etcdserverpb.Auth/RoleGet"),
    Method::Auth("/etcdserverpb.Auth/RoleList"),
    Method::Auth("/etcdserverpb.Auth/RoleDelete"),
    Method::Auth("/etcdserverpb.Auth/RoleGrantPermission"),
    Method::Auth("/etcdserverpb.Auth/RoleRevokePermission"),
];

impl Method {
    pub(super) fn of(path: &[u8]) -> Option<Method> {
        METHODS.into_iter().find(|method| method.path().as_bytes() == path)
    }

    pub(super) fn path(self) -> &'static str {
        match self {
            Method::Range => "/etcdserverpb.KV/Range",
            Method::RangeStream => "/etcdserverpb.KV/RangeStream",
            Method::Put => "/etcdserverpb.KV/Put",
            Method::DeleteRange => "/etcdserverpb.KV/DeleteRange",
            Method::Txn => "/etcdserverpb.KV/Txn",
            Method::Compact => "/etcdserverpb.KV/Compact",
            Method::Watch => "/etcdserverpb.Watch/Watch",
            Method::LeaseGrant => "/etcdserverpb.Lease/LeaseGrant",
            Method::LeaseRevoke => "/etcdserverpb.Lease/LeaseRevoke",
            Method::LeaseKeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
            Method::LeaseTimeToLive => "/etcdserverpb.Lease/LeaseTimeToLive",
            Method::Auth(path) => path,
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.path().rsplit('/').next().unwrap_or_default()
    }

    /// Whether one call has many requests, and stays open.
    pub(super) fn is_stream(self) -> bool {
        matches!(self, Method::Watch | Method::LeaseKeepAlive)
    }
}
