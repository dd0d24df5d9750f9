//! Requests for every method, and what they need.

use bytes::Bytes;
use metastore_proto::authpb::Permission;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::metastore::v1::{BatchDeleteRequest, BatchGetRequest, BatchPutRequest};
use metastore_proto::{v3electionpb, v3lockpb};
use prost::Message;
use state::KeyRange;

use super::callers::{Access, LEASES, Need};

#[derive(Clone, Debug)]
pub(super) struct Case {
    /// Encoded.
    pub(super) request: Bytes,
    pub(super) needs: Vec<Need>,
    /// Whether it may be executed: it does not change what other requests need, and it does not wait.
    pub(super) is_harmless: bool,
}

/// A request that may be executed.
fn harmless(request: impl Message, needs: impl Into<Vec<Need>>) -> Case {
    Case { request: request.encode_to_vec().into(), needs: needs.into(), is_harmless: true }
}

/// A request that is only sent by those who may not make it.
fn forbidden(request: impl Message, needs: impl Into<Vec<Need>>) -> Case {
    Case { is_harmless: false, ..harmless(request, needs) }
}

fn read(key: &str, end: &str) -> Need {
    Need::Keys(Access::Read, KeyRange::from_request(key.to_owned(), end.to_owned()))
}

fn write(key: &str, end: &str) -> Need {
    Need::Keys(Access::Write, KeyRange::from_request(key.to_owned(), end.to_owned()))
}

/// Keys, ranges, and ranges without an end.
fn ranges() -> Vec<(&'static str, &'static str)> {
    let keys = ["a", "a1", "b", "b1", "b5", "c", "c1", "c5", "d", "d1"];
    let mut ranges = vec![("\0", "\0")];
    for (number, key) in keys.iter().enumerate() {
        ranges.extend([(*key, ""), (*key, "\0")]);
        ranges.extend(keys[number + 1..].iter().map(|end| (*key, *end)));
    }
    ranges
}

/// The operations on keys, alone and as parts of transactions.
fn operations() -> Vec<(Request, Vec<Need>, bool)> {
    let mut operations = Vec::new();
    for (key, end) in ranges() {
        let (from, to) = (Bytes::from(key), Bytes::from(end));
        let range = pb::RangeRequest {
            key: from.clone(),
            range_end: to.clone(),
            ..pb::RangeRequest::default()
        };
        operations.push((Request::RequestRange(range), vec![read(key, end)], true));
        for prev_kv in [false, true] {
            let (key_bytes, range_end) = (from.clone(), to.clone());
            let delete = pb::DeleteRangeRequest { key: key_bytes, range_end, prev_kv };
            let mut needs = vec![write(key, end)];
            needs.extend(prev_kv.then(|| read(key, end)));
            operations.push((Request::RequestDeleteRange(delete), needs, false));
        }
    }
    for key in ["a1", "b1", "c1", "d", "d1"] {
        for prev_kv in [false, true] {
            for lease in [0, 1, 2] {
                let put =
                    pb::PutRequest { key: key.into(), lease, prev_kv, ..pb::PutRequest::default() };
                let mut needs = vec![write(key, "")];
                needs.extend(prev_kv.then(|| read(key, "")));
                let leased = LEASES.iter().filter(|(id, _)| *id == lease);
                needs.extend(leased.map(|(_, key)| write(key, "")));
                operations.push((Request::RequestPut(put), needs, lease == 0));
            }
        }
    }
    operations
}

/// Each operation in the branch that is executed, in the other one, and in a transaction inside; and conditions.
fn transactions() -> Vec<Case> {
    let mut cases = Vec::new();
    for (operation, needs, is_harmless) in operations() {
        let step = vec![pb::RequestOp { request: Some(operation) }];
        let then = pb::TxnRequest { success: step.clone(), ..pb::TxnRequest::default() };
        let otherwise = pb::TxnRequest { failure: step, ..pb::TxnRequest::default() };
        let inner = Request::RequestTxn(otherwise.clone());
        let nested = pb::TxnRequest {
            success: vec![pb::RequestOp { request: Some(inner) }],
            ..pb::TxnRequest::default()
        };
        cases.push(Case { is_harmless, ..harmless(then, needs.clone()) });
        cases.push(harmless(otherwise, needs.clone()));
        cases.push(harmless(nested, needs));
    }
    for (key, end) in ranges() {
        let compare = pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Version.into(),
            key: key.into(),
            range_end: end.into(),
            target_union: Some(TargetUnion::Version(0)),
        };
        let txn = pb::TxnRequest { compare: vec![compare], ..pb::TxnRequest::default() };
        cases.push(harmless(txn, [read(key, end)]));
    }
    cases
}

/// The requests for this method.
#[expect(clippy::too_many_lines, reason = "it is a table of cases")]
pub(super) fn requests(method: Method) -> Vec<Case> {
    const ABSENT_MEMBER: u64 = 5;
    let absent = || "absent".to_owned();
    let urls = || vec!["http://127.0.0.1:1".to_owned()];

    match method {
        Method::Range | Method::RangeStream => each_operation(|operation| match operation {
            Request::RequestRange(range) => Some(range.encode_to_vec().into()),
            _ => None,
        }),
        Method::Put => each_operation(|operation| match operation {
            Request::RequestPut(put) => Some(put.encode_to_vec().into()),
            _ => None,
        }),
        Method::DeleteRange => each_operation(|operation| match operation {
            Request::RequestDeleteRange(delete) => Some(delete.encode_to_vec().into()),
            _ => None,
        }),
        Method::Txn => transactions(),
        Method::Compact => {
            vec![harmless(pb::CompactionRequest { revision: 1, physical: false }, [Need::Root])]
        }

        Method::Watch => watches(),

        Method::LeaseGrant => {
            vec![harmless(pb::LeaseGrantRequest { ttl: 100, id: 0 }, [Need::User])]
        }
        Method::LeaseRevoke => each_lease(|id, key| {
            forbidden(pb::LeaseRevokeRequest { id }, [Need::User, write(key, "")])
        }),
        Method::LeaseKeepAlive => each_lease(|id, key| {
            harmless(pb::LeaseKeepAliveRequest { id }, [Need::User, write(key, "")])
        }),
        Method::LeaseTimeToLive => {
            let mut cases = each_lease(|id, key| {
                let request = pb::LeaseTimeToLiveRequest { id, keys: true };
                harmless(request, [Need::User, read(key, "")])
            });
            let without_keys = pb::LeaseTimeToLiveRequest { id: 1, keys: false };
            cases.push(harmless(without_keys, [Need::User]));
            cases
        }
        Method::LeaseLeases => {
            let needs: Vec<Need> = LEASES.iter().map(|(_, key)| read(key, "")).collect();
            vec![harmless(pb::LeaseLeasesRequest {}, needs)]
        }

        Method::MemberAdd | Method::StandbyAdd | Method::PlaceAdd => {
            vec![forbidden(
                pb::MemberAddRequest { peer_ur_ls: urls(), is_learner: false },
                [Need::Root],
            )]
        }
        Method::MemberRemove => {
            vec![harmless(pb::MemberRemoveRequest { id: ABSENT_MEMBER }, [Need::Root])]
        }
        Method::MemberUpdate => {
            vec![harmless(
                pb::MemberUpdateRequest { id: ABSENT_MEMBER, peer_ur_ls: urls() },
                [Need::Root],
            )]
        }
        Method::MemberPromote => {
            vec![harmless(pb::MemberPromoteRequest { id: ABSENT_MEMBER }, [Need::Root])]
        }
        Method::MemberList => {
            vec![harmless(pb::MemberListRequest { linearizable: true }, [Need::User])]
        }

        Method::Alarm => vec![
            harmless(alarm(pb::alarm_request::AlarmAction::Get), [Need::User]),
            harmless(alarm(pb::alarm_request::AlarmAction::Deactivate), [Need::Root]),
            forbidden(alarm(pb::alarm_request::AlarmAction::Activate), [Need::Root]),
        ],
        Method::Status => vec![harmless(pb::StatusRequest {}, [Need::User])],
        Method::Defragment => vec![harmless(pb::DefragmentRequest {}, [Need::Root])],
        Method::Hash => vec![harmless(pb::HashRequest {}, [Need::Root])],
        Method::HashKV => vec![harmless(pb::HashKvRequest { revision: 0 }, [Need::Root])],
        Method::Snapshot => vec![harmless(pb::SnapshotRequest {}, [Need::Root])],
        Method::MoveLeader => vec![forbidden(pb::MoveLeaderRequest { target_id: 5 }, [Need::Root])],
        Method::Downgrade => {
            let version = "3.6.0".to_owned();
            vec![harmless(pb::DowngradeRequest { action: 0, version }, [Need::Root])]
        }

        Method::AuthEnable => vec![harmless(pb::AuthEnableRequest {}, [Need::Root])],
        Method::AuthDisable => vec![forbidden(pb::AuthDisableRequest {}, [Need::Root])],
        Method::AuthStatus => vec![harmless(pb::AuthStatusRequest {}, [Need::ValidToken])],
        // Whoever logs in has no token yet, or an old one.
        Method::Authenticate => {
            let request =
                pb::AuthenticateRequest { name: "root".to_owned(), password: "secret".to_owned() };
            vec![harmless(request, [])]
        }
        Method::UserAdd => {
            let request =
                pb::AuthUserAddRequest { name: absent(), ..pb::AuthUserAddRequest::default() };
            vec![forbidden(request, [Need::Root])]
        }
        Method::UserGet => ["reader", "owner"]
            .map(|name| {
                let request = pb::AuthUserGetRequest { name: name.to_owned() };
                harmless(request, [Need::UserNamed(name)])
            })
            .into(),
        Method::UserList => vec![harmless(pb::AuthUserListRequest {}, [Need::Root])],
        Method::UserDelete => {
            vec![harmless(pb::AuthUserDeleteRequest { name: absent() }, [Need::Root])]
        }
        Method::UserChangePassword => {
            let request = pb::AuthUserChangePasswordRequest {
                name: absent(),
                password: "new".to_owned(),
                ..pb::AuthUserChangePasswordRequest::default()
            };
            vec![harmless(request, [Need::Root])]
        }
        Method::UserGrantRole => {
            let request = pb::AuthUserGrantRoleRequest { user: absent(), role: absent() };
            vec![harmless(request, [Need::Root])]
        }
        Method::UserRevokeRole => {
            let request = pb::AuthUserRevokeRoleRequest { name: absent(), role: absent() };
            vec![harmless(request, [Need::Root])]
        }
        Method::RoleAdd => vec![forbidden(pb::AuthRoleAddRequest { name: absent() }, [Need::Root])],
        Method::RoleGet => ["reader", "owner"]
            .map(|role| {
                let request = pb::AuthRoleGetRequest { role: role.to_owned() };
                harmless(request, [Need::RoleNamed(role)])
            })
            .into(),
        Method::RoleList => vec![harmless(pb::AuthRoleListRequest {}, [Need::Root])],
        Method::RoleDelete => {
            vec![harmless(pb::AuthRoleDeleteRequest { role: absent() }, [Need::Root])]
        }
        Method::RoleGrantPermission => {
            let perm = Permission { key: "k".into(), ..Permission::default() };
            let request = pb::AuthRoleGrantPermissionRequest { name: absent(), perm: Some(perm) };
            vec![harmless(request, [Need::Root])]
        }
        Method::RoleRevokePermission => {
            let request = pb::AuthRoleRevokePermissionRequest {
                role: absent(),
                key: "k".into(),
                ..pb::AuthRoleRevokePermissionRequest::default()
            };
            vec![harmless(request, [Need::Root])]
        }

        Method::Lock => each_name(|name| {
            let request = v3lockpb::LockRequest { name: name.into(), lease: 2 };
            forbidden(request, [write(name, ""), read(name, ""), write("c5", "")])
        }),
        Method::Unlock => each_name(|name| {
            forbidden(v3lockpb::UnlockRequest { key: name.into() }, [write(name, "")])
        }),

        Method::Campaign => each_name(|name| {
            let request = v3electionpb::CampaignRequest {
                name: name.into(),
                lease: 2,
                ..v3electionpb::CampaignRequest::default()
            };
            forbidden(request, [write(name, ""), read(name, ""), write("c5", "")])
        }),
        Method::Proclaim => each_name(|name| {
            let request =
                v3electionpb::ProclaimRequest { leader: leader(name), value: Bytes::new() };
            forbidden(request, [read(name, ""), write(name, ""), write("c5", "")])
        }),
        Method::Resign => each_name(|name| {
            let request = v3electionpb::ResignRequest { leader: leader(name) };
            forbidden(request, [read(name, ""), write(name, "")])
        }),
        Method::Leader => each_name(|name| {
            forbidden(v3electionpb::LeaderRequest { name: name.into() }, [read(name, "")])
        }),
        Method::Observe => each_name(|name| {
            forbidden(v3electionpb::LeaderRequest { name: name.into() }, [read(name, "")])
        }),

        // Probes have no token.
        Method::HealthCheck | Method::HealthList | Method::HealthWatch => Vec::new(),

        Method::BatchPut => each_pair(|one, other| {
            let put = |key: &'static str| pb::PutRequest { key: key.into(), ..Default::default() };
            let request = BatchPutRequest { puts: vec![put(one), put(other)], atomic: true };
            harmless(request, [write(one, ""), write(other, "")])
        }),
        Method::BatchGet => each_pair(|one, other| {
            let keys = vec![one.into(), other.into()];
            let request = BatchGetRequest { keys, ..BatchGetRequest::default() };
            harmless(request, [read(one, ""), read(other, "")])
        }),
        Method::BatchDelete => each_pair(|one, other| {
            let request = BatchDeleteRequest { keys: vec![one.into(), other.into()], atomic: true };
            forbidden(request, [write(one, ""), write(other, "")])
        }),

        // An empty request names no keyspace, so it changes nothing.
        Method::KeyspaceCreate
        | Method::KeyspaceList
        | Method::KeyspaceGet
        | Method::KeyspaceUpdate
        | Method::KeyspaceDelete
        | Method::KeyspaceRestoreBegin
        | Method::KeyspaceRestorePart
        | Method::KeyspaceRestoreFinish => vec![harmless((), [Need::Root])],

        Method::RegionStatus | Method::MemberSetups | Method::UpgradeStatus => {
            vec![harmless((), [Need::User])]
        }
        Method::ClientList | Method::UpgradeFinalize => vec![harmless((), [Need::Root])],
        // No region is preferred, the member 0 does not exist, and the cluster has a leader.
        Method::RegionPrefer | Method::MemberDemote | Method::Recover | Method::RepairAllow => {
            vec![harmless((), [Need::Root])]
        }
    }
}

fn each_operation(select: fn(Request) -> Option<Bytes>) -> Vec<Case> {
    let case = |(operation, needs, is_harmless)| {
        select(operation).map(|request| Case { request, needs, is_harmless })
    };
    operations().into_iter().filter_map(case).collect()
}

fn watches() -> Vec<Case> {
    let watch = |(key, end): (&'static str, &'static str)| {
        let (from, range_end) = (Bytes::from(key), Bytes::from(end));
        let create =
            pb::WatchCreateRequest { key: from, range_end, ..pb::WatchCreateRequest::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        harmless(request, [read(key, end)])
    };
    ranges().into_iter().map(watch).collect()
}

fn each_lease(case: fn(i64, &'static str) -> Case) -> Vec<Case> {
    LEASES.iter().map(|(id, key)| case(*id, key)).collect()
}

/// Each with one key that many callers may read or write, and another one.
fn each_pair(case: fn(&'static str, &'static str) -> Case) -> Vec<Case> {
    let pairs = [("a1", "b1"), ("b1", "c1"), ("c1", "d"), ("d", "d1")];
    pairs.map(|(one, other)| case(one, other)).into()
}

/// A lock or an election is a key under its name, attached to the lease.
fn each_name(case: fn(&'static str) -> Case) -> Vec<Case> {
    ["a1", "b1", "d1"].map(case).into()
}

fn alarm(action: pb::alarm_request::AlarmAction) -> pb::AlarmRequest {
    pb::AlarmRequest { action: action.into(), member_id: 0, alarm: pb::AlarmType::Nospace.into() }
}

fn leader(name: &'static str) -> Option<v3electionpb::LeaderKey> {
    let (key, name) = (Bytes::from(name), Bytes::from(name));
    Some(v3electionpb::LeaderKey { name, key, rev: 1, lease: 2 })
}
