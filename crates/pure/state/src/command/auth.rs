//! Commands that change who may do what.

use bytes::Bytes;
use prost::Message;

/// Change users, roles, permissions or tokens.
#[derive(Clone, PartialEq, Message)]
pub struct Auth {
    /// What to change; a server never logs an empty one.
    #[prost(oneof = "AuthOperation", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13")]
    pub operation: Option<AuthOperation>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum AuthOperation {
    /// Turn authentication on or off.
    #[prost(bool, tag = "1")]
    Enable(bool),
    #[prost(message, tag = "2")]
    AddUser(AddUser),
    /// Delete the user of this name.
    #[prost(string, tag = "3")]
    DeleteUser(String),
    #[prost(message, tag = "4")]
    ChangePassword(ChangePassword),
    #[prost(message, tag = "5")]
    GrantRole(UserRole),
    #[prost(message, tag = "6")]
    RevokeRole(UserRole),
    /// Add a role of this name.
    #[prost(string, tag = "7")]
    AddRole(String),
    /// Delete the role of this name, and take it from all users.
    #[prost(string, tag = "8")]
    DeleteRole(String),
    #[prost(message, tag = "9")]
    GrantPermission(GrantPermission),
    #[prost(message, tag = "10")]
    RevokePermission(RevokePermission),
    #[prost(message, tag = "11")]
    IssueToken(IssueToken),
    #[prost(message, tag = "12")]
    RenewTokens(RenewTokens),
    /// End the token with this SHA-256.
    #[prost(bytes = "bytes", tag = "13")]
    RevokeToken(Bytes),
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct AddUser {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The bcrypt hash; empty if no password fits. The log never contains a password.
    #[prost(string, tag = "2")]
    pub password_hash: String,
    /// The user is known by its certificate only, and never gets a password.
    #[prost(bool, tag = "3")]
    pub has_no_password: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangePassword {
    #[prost(string, tag = "1")]
    pub user: String,
    /// See [`AddUser::password_hash`].
    #[prost(string, tag = "2")]
    pub password_hash: String,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct UserRole {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(string, tag = "2")]
    pub role: String,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct GrantPermission {
    #[prost(string, tag = "1")]
    pub role: String,
    #[prost(message, optional, tag = "2")]
    pub permission: Option<Permission>,
}

/// A permission of a role. Also a part of the role's row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Permission {
    /// etcd's number: 0 read, 1 write, 2 both.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    /// First key.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`](crate::KeyRange::from_request).
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct RevokePermission {
    #[prost(string, tag = "1")]
    pub role: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

/// Accept a token from now on. A member proposes it after it has checked the password.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IssueToken {
    /// The SHA-256 of the token, which only the client knows.
    #[prost(bytes = "bytes", tag = "1")]
    pub digest: Bytes,
    #[prost(string, tag = "2")]
    pub user: String,
    /// How long the token is valid after its last use.
    #[prost(uint64, tag = "3")]
    pub ttl_ms: u64,
    /// Revision of the auth store when the password was checked; refused at a later one.
    #[prost(uint64, tag = "4")]
    pub auth_revision: u64,
}

/// Clients have used these tokens: they are valid for their whole lifetime again.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RenewTokens {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub digests: Vec<Bytes>,
}
