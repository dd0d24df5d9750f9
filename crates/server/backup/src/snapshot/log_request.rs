//! The requests in etcd's log, as operations.
//!
//! ```text
//! InternalRaftRequest { header { username, auth_revision }, put { … } }  ─▶  EtcdRequest { user, Operation::Put }
//! ```
//!
//! The members of etcd also tell each other about themselves through the log, and log reads and logins. These change no
//! data. A field that is not known here may: it is an error.

use anyhow::{Context as _, Result, anyhow, bail};
use api::EtcdError;
use api::calls::keyspace::validate;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use state::command::auth::{
    AddUser, Auth, AuthOperation, ChangePassword, GrantPermission, Permission, RevokePermission,
    UserRole,
};
use state::command::{Alarm, Compact, LeaseGrant, LeaseRevoke, Operation, User};
use state::etcd_replay::{EtcdRequest, EtcdVersion};
use state::{EntryId, LogIndex, Term};
use storage::etcd::LogEntry;

/// The logarithm of the rounds of bcrypt in an etcd with default settings.
const ETCD_BCRYPT_COST: u32 = 10;

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
    #[prost(
        oneof = "Change",
        tags = "4, 5, 6, 7, 8, 9, 10, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    change: Option<Change>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "2")]
    username: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Change {
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compact(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(pb::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(pb::AlarmRequest),
    #[prost(message, tag = "1000")]
    AuthEnable(pb::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    AuthDisable(pb::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    UserAdd(pb::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(pb::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    UserChangePassword(pb::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(pb::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(pb::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    RoleAdd(pb::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(pb::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest),
}

/// Sets the version of the cluster, since 3.6.
#[derive(Clone, PartialEq, Message)]
struct VersionRequest {
    #[prost(message, optional, tag = "1300")]
    set: Option<VersionSet>,
}

#[derive(Clone, PartialEq, Message)]
struct VersionSet {
    #[prost(bytes = "bytes", tag = "1")]
    version: Bytes,
}

/// A request to the store of etcd 2, in which older versions keep the version of the cluster.
#[derive(Clone, PartialEq, Message)]
struct OldRequest {
    #[prost(bytes = "bytes", tag = "3")]
    path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    value: Bytes,
}

/// The fields of [`Request`].
const CHANGES: &[u32] =
    &[4, 5, 6, 7, 8, 9, 10, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204];

/// The fields that change no data: id and header, the old store of etcd 2, reads, remaining lifetimes of leases, logins,
/// and what the members tell each other about themselves.
const HARMLESS: &[u32] =
    &[1, 2, 3, 11, 100, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302, 9900];

/// The methods of requests to that store, which the versions up to 3.5 also log in a form of their own.
const OLD_METHODS: &[&[u8]] = &[b"PUT", b"POST", b"GET", b"QGET", b"DELETE", b"SYNC"];

/// The version that an entry gives the cluster, if it does.
pub(crate) fn cluster_version(entry: &LogEntry) -> Option<EtcdVersion> {
    if let Some(set) = VersionRequest::decode(entry.request.clone()).ok()?.set {
        return EtcdVersion::parse(&set.version);
    }
    let old = OldRequest::decode(entry.request.clone()).ok()?;
    EtcdVersion::parse(&old.value).filter(|_| old.path == "/0/version")
}

/// The request in an entry; `None` if it changes no data.
///
/// # Errors
/// The request is damaged, or this release does not know it.
pub(crate) fn read(
    entry: &LogEntry,
    version: EtcdVersion,
    lease_ttl_min_s: i64,
) -> Result<Option<EtcdRequest>> {
    let request = &entry.request;
    if !changes_data(request)? {
        return Ok(None);
    }
    let Request { header, change } = Request::decode(request.clone())?;
    let Some(change) = change else { return Ok(None) };
    let user = header.filter(|header| !header.username.is_empty());
    let user =
        user.map(|Header { username, auth_revision }| User { name: username, auth_revision });
    let entry = EntryId { index: LogIndex(entry.index), term: Term(entry.term) };
    Ok(Some(EtcdRequest { entry, user, operation: operation(change, version, lease_ttl_min_s)? }))
}

fn changes_data(mut request: &[u8]) -> Result<bool> {
    let mut changes = false;
    while !request.is_empty() {
        let (field, wire_type) = decode_key(&mut request)?;
        let is_old = |method: &&[u8]| {
            request.split_first().is_some_and(|(length, rest)| {
                usize::from(*length) == method.len() && rest.starts_with(method)
            })
        };
        if field == 2 && OLD_METHODS.iter().any(is_old) {
            return Ok(false);
        }
        if !CHANGES.contains(&field) && !HARMLESS.contains(&field) {
            bail!("it is a request that this release does not know: field {field}");
        }
        changes |= CHANGES.contains(&field);
        skip_field(wire_type, field, &mut request, DecodeContext::default())?;
    }
    Ok(changes)
}

fn operation(change: Change, version: EtcdVersion, lease_ttl_min_s: i64) -> Result<Operation> {
    Ok(match change {
        Change::Put(put) => Operation::Put(valid(validate::put(put))?),
        Change::DeleteRange(delete) => {
            Operation::DeleteRange(valid(validate::delete_range(delete))?)
        }
        // etcd has applied its own limit before it logged the transaction.
        Change::Txn(mut txn) => {
            remove_sorting(&mut txn);
            Operation::Txn(valid(validate::txn(txn, usize::MAX))?)
        }
        Change::Compact(compact) => Operation::Compact(Compact { revision: compact.revision }),
        Change::LeaseGrant(grant) => {
            let (id, ttl_s, ttl_min_s) = (grant.id, grant.ttl, lease_ttl_min_s);
            Operation::LeaseGrant(LeaseGrant { id, ttl_s, ttl_min_s })
        }
        Change::LeaseRevoke(revoke) => Operation::LeaseRevoke(LeaseRevoke { id: revoke.id }),
        Change::Alarm(alarm) => Operation::Alarm(Alarm {
            action: alarm.action,
            member: alarm.member_id,
            alarm: alarm.alarm,
            is_member_full: false,
        }),
        change => Operation::Auth(Auth { operation: Some(auth_operation(change, version)?) }),
    })
}

/// Versions before 3.6 accept unknown sort options. They change only the response.
fn remove_sorting(txn: &mut pb::TxnRequest) {
    use pb::request_op::Request::{RequestRange, RequestTxn};
    for step in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut step.request {
            Some(RequestRange(range)) => (range.sort_order, range.sort_target) = (0, 0),
            Some(RequestTxn(nested)) => remove_sorting(nested),
            _ => {}
        }
    }
}

/// etcd has checked the request before it logged it.
fn valid<T>(checked: Result<T, EtcdError>) -> Result<T> {
    checked.map_err(|error| anyhow!("{}", error.text()))
}

fn auth_operation(change: Change, version: EtcdVersion) -> Result<AuthOperation> {
    Ok(match change {
        Change::AuthEnable(_) => AuthOperation::Enable(true),
        Change::AuthDisable(_) => AuthOperation::Enable(false),
        Change::UserAdd(user) => {
            let has_no_password = user.options.is_some_and(|options| options.no_password);
            let password_hash = match has_no_password {
                true => String::new(),
                false => password_hash(&user.password, &user.hashed_password, version)?,
            };
            AuthOperation::AddUser(AddUser { name: user.name, password_hash, has_no_password })
        }
        Change::UserDelete(user) => AuthOperation::DeleteUser(user.name),
        Change::UserChangePassword(user) => {
            let password_hash = password_hash(&user.password, &user.hashed_password, version)?;
            AuthOperation::ChangePassword(ChangePassword { user: user.name, password_hash })
        }
        Change::UserGrantRole(grant) => {
            AuthOperation::GrantRole(UserRole { user: grant.user, role: grant.role })
        }
        Change::UserRevokeRole(revoke) => {
            AuthOperation::RevokeRole(UserRole { user: revoke.name, role: revoke.role })
        }
        Change::RoleAdd(role) => AuthOperation::AddRole(role.name),
        Change::RoleDelete(role) => AuthOperation::DeleteRole(role.role),
        Change::RoleGrantPermission(grant) => {
            let permission = grant.perm.map(|given| Permission {
                kind: given.perm_type,
                key: given.key,
                range_end: given.range_end,
            });
            AuthOperation::GrantPermission(GrantPermission { role: grant.name, permission })
        }
        Change::RoleRevokePermission(revoke) => {
            let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = revoke;
            AuthOperation::RevokePermission(RevokePermission { role, key, range_end })
        }
        other => unreachable!("{other:?} changes no users or roles"),
    })
}

/// etcd 3.4 logs the password, and hashes it when it applies the entry. In later versions, an empty one disables the login.
fn password_hash(password: &str, hashed: &str, version: EtcdVersion) -> Result<String> {
    if hashed.is_empty() && (!password.is_empty() || version == EtcdVersion::V3_4) {
        return bcrypt::hash(password, ETCD_BCRYPT_COST).context("hash a password");
    }
    let hash = BASE64_STANDARD.decode(hashed).context("read the hash of a password")?;
    String::from_utf8(hash).context("read the hash of a password")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(request: &[u8]) -> LogEntry {
        let request = Bytes::copy_from_slice(request);
        LogEntry { index: 1, term: 1, request, change: Bytes::new() }
    }

    fn command(request: &Bytes) -> Result<Option<EtcdRequest>> {
        read(&entry(request), EtcdVersion::V3_4, 8)
    }

    fn logged(change: Change) -> Bytes {
        let header = Header { username: "ada".to_owned(), auth_revision: 4 };
        Request { header: Some(header), change: Some(change) }.encode_to_vec().into()
    }

    #[test]
    fn a_change_keeps_its_user() {
        let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
        let command = command(&logged(Change::DeleteRange(delete))).expect("known");
        let command = command.expect("it changes data");
        assert_eq!(command.user, Some(User { name: "ada".to_owned(), auth_revision: 4 }));
        assert!(matches!(command.operation, Operation::DeleteRange(_)));
    }

    #[test]
    fn a_lease_has_the_shortest_ttl_of_its_etcd() {
        let grant = Change::LeaseGrant(pb::LeaseGrantRequest { id: 7, ttl: 1 });
        let request = command(&logged(grant)).expect("known").expect("it changes data");
        let expected = LeaseGrant { id: 7, ttl_s: 1, ttl_min_s: 8 };
        assert_eq!(request.operation, Operation::LeaseGrant(expected));
    }

    #[test]
    fn the_version_of_the_cluster_is_found_in_both_forms() {
        let version = |request: &[u8]| cluster_version(&entry(request));
        assert_eq!(version(b"\xa2\x51\x07\x0a\x053.6.0"), Some(EtcdVersion::V3_6));
        assert_eq!(version(b"\x12\x03PUT\x1a\x0a/0/version\x22\x053.5.0"), Some(EtcdVersion::V3_5));
        assert_eq!(version(b"\x12\x03PUT\x1a\x0a/1/version\x22\x053.5.0"), None);
    }

    #[test]
    fn what_changes_no_data_is_left_out_and_what_is_unknown_refused() {
        const LOGIN: &[u8] = &[0x08, 5, 0xa2, 0x3f, 1, 0];
        const OLD_PUT: &[u8] = b"\x08\x05\x12\x03PUT\x1a\x02/0\x22\x01x";
        for request in [b"", LOGIN, OLD_PUT] {
            assert_eq!(command(&Bytes::from_static(request)).expect("known"), None);
        }
        let unknown = command(&Bytes::from_static(&[0x62, 0])).expect_err("field 12");
        assert!(unknown.to_string().ends_with("field 12"), "{unknown}");
        command(&Bytes::from_static(&[0x22, 9])).expect_err("cut off");
    }

    #[test]
    fn a_password_of_an_old_version_is_hashed() {
        let add = pb::AuthUserAddRequest {
            name: "ada".to_owned(),
            password: "secret".to_owned(),
            ..Default::default()
        };
        let command = command(&logged(Change::UserAdd(add))).expect("known").expect("a change");
        let Operation::Auth(Auth { operation: Some(AuthOperation::AddUser(user)) }) =
            command.operation
        else {
            panic!("not a new user");
        };
        assert!(bcrypt::verify("secret", &user.password_hash).expect("a hash"));
    }
}
