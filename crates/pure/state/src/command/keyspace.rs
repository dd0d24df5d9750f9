//! The commands for keyspaces, from [format level](crate::format_level) 3 on.
//!
//! The keyspace is a wrapping operation and not a field of the command: a member that ignored the field would change `default`.

use bytes::Bytes;
use prost::Message;

use super::{LeaseGrant, Operation};
use crate::auth::{RoleRow, UserRow};
use crate::types::KeyRange;

#[derive(Clone, PartialEq, Message)]
pub struct InKeyspace {
    #[prost(uint32, tag = "1")]
    pub keyspace: u32,
    #[prost(
        oneof = "Operation",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32"
    )]
    pub operation: Option<Operation>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteInSteps {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Part of the command, so that members of different releases agree.
    #[prost(uint32, tag = "3")]
    pub keys_per_step: u32,
    /// Return the deleted values.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
}

impl DeleteInSteps {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyspaceChange {
    #[prost(oneof = "KeyspaceOperation", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub operation: Option<KeyspaceOperation>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum KeyspaceOperation {
    #[prost(message, tag = "1")]
    Create(Configure),
    #[prost(message, tag = "2")]
    Update(Configure),
    /// The keyspace of this name, and its unfinished restore.
    #[prost(string, tag = "3")]
    Delete(String),
    #[prost(message, tag = "4")]
    BeginRestore(BeginRestore),
    #[prost(message, tag = "5")]
    RestorePart(RestorePart),
    #[prost(message, tag = "6")]
    FinishRestore(FinishRestore),
    /// Deletes the unfinished restore of this name.
    #[prost(string, tag = "7")]
    CancelRestore(String),
}

impl From<KeyspaceOperation> for Operation {
    fn from(operation: KeyspaceOperation) -> Operation {
        Operation::Keyspace(Box::new(KeyspaceChange { operation: Some(operation) }))
    }
}

/// A name, and changes of the [`Settings`](crate::catalog::Settings). Absent ones stay as they are.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Configure {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, optional, tag = "2")]
    pub quota_bytes: Option<u64>,
    #[prost(uint32, optional, tag = "3")]
    pub port_offset: Option<u32>,
    #[prost(message, optional, tag = "4")]
    pub server_names: Option<Names>,
    #[prost(message, optional, tag = "5")]
    pub common_names: Option<Names>,
    #[prost(uint32, optional, tag = "6")]
    pub requests_per_second_max: Option<u32>,
    #[prost(uint64, optional, tag = "7")]
    pub watches_max: Option<u64>,
    #[prost(uint64, optional, tag = "8")]
    pub leases_max: Option<u64>,
    /// Needs format level 4.
    #[prost(uint64, optional, tag = "9")]
    pub connections_max: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Names {
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

/// Creates a keyspace that no client reaches before [`FinishRestore`]. It replaces an unfinished restore of the same name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BeginRestore {
    #[prost(message, required, tag = "1")]
    pub configure: Configure,
    /// A keyspace of this name may exist. The new one begins with its settings.
    #[prost(bool, tag = "2")]
    pub replaces: bool,
}

/// A part of the data of a restore. The changes of keys must follow everything else.
#[derive(Clone, PartialEq, Message)]
pub struct RestorePart {
    #[prost(uint32, tag = "1")]
    pub keyspace: u32,
    /// Counts the parts from 0. A part that was applied already has no effect.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    #[prost(int64, optional, tag = "3")]
    pub compacted: Option<i64>,
    #[prost(bool, optional, tag = "4")]
    pub is_auth_enabled: Option<bool>,
    #[prost(uint64, optional, tag = "5")]
    pub auth_revision: Option<u64>,
    #[prost(message, repeated, tag = "6")]
    pub users: Vec<RestoredUser>,
    #[prost(message, repeated, tag = "7")]
    pub roles: Vec<RestoredRole>,
    #[prost(message, repeated, tag = "8")]
    pub leases: Vec<LeaseGrant>,
    /// In ascending order of their versions.
    #[prost(message, repeated, tag = "9")]
    pub changes: Vec<RestoredChange>,
    /// The row [`SOURCE_VERSION`](crate::schema::meta::SOURCE_VERSION). Needs format level 4.
    #[prost(string, optional, tag = "10")]
    pub source_version: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoredUser {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub row: UserRow,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoredRole {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub row: RoleRow,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoredChange {
    #[prost(int64, tag = "1")]
    pub main: i64,
    #[prost(uint32, tag = "2")]
    pub sub: u32,
    #[prost(bool, tag = "3")]
    pub is_deletion: bool,
    /// The wire bytes of its record. Empty for a [bumped revision](crate::schema::meta::BUMPED), of which there may be one.
    #[prost(bytes = "bytes", tag = "4")]
    pub record: Bytes,
}

/// Lets clients reach a restored keyspace, and deletes the one of the same name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FinishRestore {
    #[prost(uint32, tag = "1")]
    pub keyspace: u32,
    /// How many parts it has.
    #[prost(uint64, tag = "2")]
    pub parts: u64,
    /// It takes only the changes of another store, see [`AlarmType::FOLLOWING`](crate::outcome::AlarmType::FOLLOWING).
    #[prost(bool, tag = "3")]
    pub follows: bool,
    /// It is rejected if the keyspace of the same name holds anything.
    #[prost(bool, tag = "4")]
    pub only_if_unused: bool,
}
