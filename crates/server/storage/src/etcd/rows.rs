//! The rows of small tables, from etcd's messages and back.
//!
//! ```text
//! authpb.User { name, password, roles, options { no_password } }  ◀─▶  UserRow
//! authpb.Role { name, keyPermission }                             ◀─▶  RoleRow
//! leasepb.Lease { ID, TTL, RemainingTTL }                         ◀─▶  LeaseRow
//! etcdserverpb.AlarmMember { memberID, alarm }                    ◀─▶  a row key
//! ```

use bytes::Bytes;
use prost::Message;
use state::MemberId;
use state::alarms;
use state::auth::{RoleRow, UserRow};
use state::command::auth::Permission;
use state::lease::LeaseRow;
use state::outcome::{AlarmMember, AlarmType};

#[derive(Clone, PartialEq, Eq, Message)]
struct User {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(string, tag = "2")]
    password: String,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    options: Option<UserOptions>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct UserOptions {
    #[prost(bool, tag = "1")]
    no_password: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Role {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
    #[prost(int64, tag = "3")]
    remaining_ttl: i64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Alarm {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(int32, tag = "2")]
    alarm: i32,
}

/// The number of the kind of permission that allows both.
const READ_WRITE: i32 = 2;

/// A row of one side becomes one of the other; `None` if it cannot be read.
pub(super) type Convert = fn(&[u8], &[u8]) -> Option<Row>;

/// A key with its value.
pub(super) struct Row {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
}

impl Row {
    pub(super) fn new(key: &[u8], value: impl Into<Bytes>) -> Row {
        Row { key: Bytes::copy_from_slice(key), value: value.into() }
    }
}

pub(super) fn user_from_etcd(name: &[u8], user: &[u8]) -> Option<Row> {
    let User { password, mut roles, options, .. } = User::decode(user).ok()?;
    roles.sort_unstable();
    let row = UserRow {
        password_hash: password,
        has_no_password: options.unwrap_or_default().no_password,
        roles,
        password_revision: 0,
    };
    std::str::from_utf8(name).ok()?;
    Some(Row::new(name, row.encode_to_vec()))
}

pub(super) fn user_to_etcd(name: &[u8], row: &[u8]) -> Option<Row> {
    let row = UserRow::decode(row).ok()?;
    let user = User {
        name: Bytes::copy_from_slice(name),
        password: row.password_hash,
        roles: row.roles,
        options: Some(UserOptions { no_password: row.has_no_password }),
    };
    Some(Row::new(name, user.encode_to_vec()))
}

pub(super) fn role_from_etcd(name: &[u8], role: &[u8]) -> Option<Row> {
    let Role { mut permissions, .. } = Role::decode(role).ok()?;
    // Old releases store a permission with an empty key. It permits nothing there, but here it would begin before all keys.
    permissions.retain(|permission| !permission.key.is_empty());
    let range = |permission: &Permission| (permission.key.clone(), permission.range_end.clone());
    permissions.sort_by_key(range);
    // etcd may store a range twice, grants both, and revokes both at once.
    permissions.dedup_by(|next, kept| {
        let is_same = range(next) == range(kept);
        if is_same && next.kind != kept.kind {
            kept.kind = READ_WRITE;
        }
        is_same
    });
    std::str::from_utf8(name).ok()?;
    Some(Row::new(name, RoleRow { permissions }.encode_to_vec()))
}

pub(super) fn role_to_etcd(name: &[u8], row: &[u8]) -> Option<Row> {
    let RoleRow { permissions } = RoleRow::decode(row).ok()?;
    let role = Role { name: Bytes::copy_from_slice(name), permissions };
    Some(Row::new(name, role.encode_to_vec()))
}

/// The lease begins anew at cluster time 0.
pub(super) fn lease_from_etcd(id: &[u8], lease: &[u8]) -> Option<Row> {
    let Lease { id: own_id, ttl, .. } = Lease::decode(lease).ok()?;
    if own_id.to_be_bytes() != id {
        return None;
    }
    let deadline_ms = u64::try_from(ttl).ok()?.saturating_mul(1000);
    Some(Row::new(id, LeaseRow { ttl_s: ttl, deadline_ms, ..LeaseRow::default() }.encode_to_vec()))
}

pub(super) fn lease_to_etcd(id: &[u8], row: &[u8]) -> Option<Row> {
    let ttl = LeaseRow::decode(row).ok()?.ttl_s;
    let lease = Lease { id: i64::from_be_bytes(id.try_into().ok()?), ttl, remaining_ttl: 0 };
    Some(Row::new(id, lease.encode_to_vec()))
}

pub(super) fn alarm_from_etcd(alarm: &[u8], _: &[u8]) -> Option<Row> {
    let Alarm { member, alarm } = Alarm::decode(alarm).ok()?;
    let alarm = AlarmMember { member: MemberId(member), alarm: AlarmType::from_number(alarm)? };
    Some(Row { key: alarms::row_key(alarm), value: Bytes::new() })
}

/// Keeps the value, by which an alarm about a disk is known. etcd has none.
pub(super) fn alarm_to_etcd(key: &[u8], value: &[u8]) -> Option<Row> {
    let AlarmMember { member, alarm } = alarms::from_row_key(key)?;
    let alarm = Alarm { member: member.0, alarm: alarm.number() };
    Some(Row::new(&alarm.encode_to_vec(), Bytes::copy_from_slice(value)))
}

#[test]
fn a_permission_that_etcd_has_stored_twice_is_one_and_one_without_a_key_is_none() {
    let permission = |kind, key: &'static str, range_end: &'static str| Permission {
        kind,
        key: key.into(),
        range_end: range_end.into(),
    };
    let (read, write) = (0, 1);
    let permissions = vec![
        permission(write, "", "z"),
        permission(read, "a", ""),
        permission(read, "a", "b"),
        permission(write, "a", "b"),
        permission(write, "a", "b"),
        permission(write, "c", ""),
        permission(write, "c", ""),
    ];
    let role = Role { name: "r".into(), permissions }.encode_to_vec();
    let row = role_from_etcd(b"r", &role).expect("a role");
    let RoleRow { permissions } = RoleRow::decode(row.value).expect("a row");
    let expected =
        [permission(read, "a", ""), permission(READ_WRITE, "a", "b"), permission(write, "c", "")];
    assert_eq!(permissions, expected);
}
