//! One row for each gRPC method. The server, its metrics, the clients and the diagnosis read it.
//!
//! ```text
//! Name(request) -> response: shape, retry, [properties], paths of the JSON gateway below /v3/;
//! ```
//!
//! `calls/row.rs` explains the columns. A request type names one method. A row has no types if an earlier
//! method has its request.
//!
//! This module is not part of the stable API.

mod row;

use crate::grpc::health::v1 as health;
use crate::metastore::v1 as own;
use crate::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
pub use row::{Property, Request, Retry, Shape};

row::methods! {
    "etcdserverpb.KV" {
        Range(pb::RangeRequest) -> pb::RangeResponse:
            Unary, Repeatable, [Data, LargeRead, OnLearner], "kv/range";
        RangeStream: ServerStream, Repeatable, [LargeRead];
        Put(pb::PutRequest) -> pb::PutResponse: Unary, Once, [Data], "kv/put";
        DeleteRange(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse:
            Unary, Once, [Data], "kv/deleterange";
        Txn(pb::TxnRequest) -> pb::TxnResponse: Unary, Once, [Data], "kv/txn";
        Compact(pb::CompactionRequest) -> pb::CompactionResponse: Unary, Once, [], "kv/compaction";
    }
    "etcdserverpb.Watch" {
        Watch(pb::WatchRequest) -> pb::WatchResponse: Bidirectional, Repeatable, [LargeRead], "watch";
    }
    "etcdserverpb.Lease" {
        LeaseGrant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse:
            Unary, Once, [Data], "lease/grant";
        LeaseRevoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse:
            Unary, Once, [Data], "lease/revoke", "kv/lease/revoke";
        LeaseKeepAlive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse:
            Bidirectional, Repeatable, [Liveness], "lease/keepalive";
        LeaseTimeToLive(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse:
            Unary, Repeatable, [], "lease/timetolive", "kv/lease/timetolive";
        LeaseLeases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse:
            Unary, Repeatable, [], "lease/leases", "kv/lease/leases";
    }
    "etcdserverpb.Cluster" {
        MemberAdd(pb::MemberAddRequest) -> pb::MemberAddResponse:
            Unary, Once, [], "cluster/member/add";
        MemberRemove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse:
            Unary, Once, [], "cluster/member/remove";
        MemberUpdate(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse:
            Unary, Once, [], "cluster/member/update";
        MemberList(pb::MemberListRequest) -> pb::MemberListResponse:
            Unary, Repeatable, [], "cluster/member/list";
        MemberPromote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse:
            Unary, Once, [], "cluster/member/promote";
    }
    "etcdserverpb.Maintenance" {
        Alarm(pb::AlarmRequest) -> pb::AlarmResponse: Unary, Repeatable, [], "maintenance/alarm";
        Status(pb::StatusRequest) -> pb::StatusResponse:
            Unary, Local, [OnLearner], "maintenance/status";
        Defragment(pb::DefragmentRequest) -> pb::DefragmentResponse:
            Unary, Local, [], "maintenance/defragment";
        Hash(pb::HashRequest) -> pb::HashResponse: Unary, Local, [], "maintenance/hash";
        HashKV(pb::HashKvRequest) -> pb::HashKvResponse: Unary, Local, [], "maintenance/hashkv";
        Snapshot(pb::SnapshotRequest) -> pb::SnapshotResponse:
            ServerStream, Local, [LargeRead, OnLearner], "maintenance/snapshot";
        MoveLeader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse:
            Unary, Once, [], "maintenance/transfer-leadership";
        Downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse:
            Unary, Once, [], "maintenance/downgrade";
    }
    "etcdserverpb.Auth" {
        AuthEnable(pb::AuthEnableRequest) -> pb::AuthEnableResponse: Unary, Once, [], "auth/enable";
        AuthDisable(pb::AuthDisableRequest) -> pb::AuthDisableResponse:
            Unary, Once, [], "auth/disable";
        AuthStatus(pb::AuthStatusRequest) -> pb::AuthStatusResponse:
            Unary, Repeatable, [], "auth/status";
        Authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse:
            Unary, Repeatable, [], "auth/authenticate";
        UserAdd(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse:
            Unary, Once, [], "auth/user/add";
        UserGet(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse:
            Unary, Repeatable, [], "auth/user/get";
        UserList(pb::AuthUserListRequest) -> pb::AuthUserListResponse:
            Unary, Repeatable, [], "auth/user/list";
        UserDelete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse:
            Unary, Once, [], "auth/user/delete";
        UserChangePassword(pb::AuthUserChangePasswordRequest) -> pb::AuthUserChangePasswordResponse:
            Unary, Once, [], "auth/user/changepw";
        UserGrantRole(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse:
            Unary, Once, [], "auth/user/grant";
        UserRevokeRole(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse:
            Unary, Once, [], "auth/user/revoke";
        RoleAdd(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse:
            Unary, Once, [], "auth/role/add";
        RoleGet(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse:
            Unary, Repeatable, [], "auth/role/get";
        RoleList(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse:
            Unary, Repeatable, [], "auth/role/list";
        RoleDelete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse:
            Unary, Once, [], "auth/role/delete";
        RoleGrantPermission(pb::AuthRoleGrantPermissionRequest) -> pb::AuthRoleGrantPermissionResponse:
            Unary, Once, [], "auth/role/grant";
        RoleRevokePermission(pb::AuthRoleRevokePermissionRequest) -> pb::AuthRoleRevokePermissionResponse:
            Unary, Once, [], "auth/role/revoke";
    }
    "v3lockpb.Lock" {
        Lock(lock::LockRequest) -> lock::LockResponse: Unary, Once, [Waits], "lock/lock";
        Unlock(lock::UnlockRequest) -> lock::UnlockResponse: Unary, Once, [], "lock/unlock";
    }
    "v3electionpb.Election" {
        Campaign(election::CampaignRequest) -> election::CampaignResponse:
            Unary, Once, [Waits], "election/campaign";
        Proclaim(election::ProclaimRequest) -> election::ProclaimResponse:
            Unary, Once, [], "election/proclaim";
        Leader(election::LeaderRequest) -> election::LeaderResponse:
            Unary, Repeatable, [], "election/leader";
        Observe: ServerStream, Repeatable, [], "election/observe";
        Resign(election::ResignRequest) -> election::ResignResponse:
            Unary, Once, [], "election/resign";
    }
    "grpc.health.v1.Health" {
        HealthCheck as "Check"(health::HealthCheckRequest) -> health::HealthCheckResponse:
            Unary, Local, [Liveness];
        HealthList as "List"(health::HealthListRequest) -> health::HealthListResponse:
            Unary, Local, [];
        HealthWatch as "Watch": ServerStream, Local, [];
    }
    "metastore.v1.Batch" {
        BatchPut(own::BatchPutRequest) -> own::BatchResponse: Unary, Once, [Data];
        BatchGet(own::BatchGetRequest) -> pb::RangeResponse: Unary, Repeatable, [Data, LargeRead];
        BatchDelete(own::BatchDeleteRequest) -> own::BatchResponse: Unary, Once, [Data];
    }
    "metastore.v1.Clients" {
        ClientList(own::ClientListRequest) -> own::ClientListResponse: Unary, Local, [Waits];
    }
    "metastore.v1.Keyspaces" {
        KeyspaceCreate(own::KeyspaceCreateRequest) -> own::KeyspaceResponse: Unary, Once, [];
        KeyspaceList(own::KeyspaceListRequest) -> own::KeyspaceListResponse: Unary, Repeatable, [];
        KeyspaceGet(own::KeyspaceGetRequest) -> own::KeyspaceResponse: Unary, Repeatable, [];
        KeyspaceUpdate(own::KeyspaceUpdateRequest) -> own::KeyspaceResponse: Unary, Once, [];
        KeyspaceDelete(own::KeyspaceDeleteRequest) -> own::KeyspaceResponse: Unary, Once, [];
        KeyspaceRestoreBegin(own::KeyspaceRestoreBeginRequest) -> own::KeyspaceResponse:
            Unary, Repeatable, [];
        KeyspaceRestorePart(own::KeyspaceRestorePartRequest) -> own::KeyspaceResponse:
            Unary, Repeatable, [];
        KeyspaceRestoreFinish(own::KeyspaceRestoreFinishRequest) -> own::KeyspaceResponse:
            Unary, Repeatable, [];
    }
    "metastore.v1.Regions" {
        RegionStatus(own::RegionStatusRequest) -> own::RegionStatusResponse:
            Unary, Local, [Waits, WithoutQuorum];
        MemberSetups(own::MemberSetupsRequest) -> own::MemberSetupsResponse:
            Unary, Local, [Waits, WithoutQuorum];
        RegionPrefer(own::RegionPreferRequest) -> own::RegionPreferResponse: Unary, Repeatable, [];
        StandbyAdd: Unary, Once, [];
        PlaceAdd: Unary, Once, [];
        MemberDemote(own::MemberDemoteRequest) -> pb::MemberListResponse: Unary, Repeatable, [];
        Recover(own::RecoverRequest) -> own::RecoverResponse: Unary, Local, [Waits, WithoutQuorum];
    }
    "metastore.v1.Repairs" {
        RepairAllow(own::RepairAllowRequest) -> own::RepairAllowResponse: Unary, Once, [];
    }
    "metastore.v1.Upgrade" {
        UpgradeStatus(own::UpgradeStatusRequest) -> own::UpgradeResponse: Unary, Repeatable, [Waits];
        UpgradeFinalize(own::UpgradeFinalizeRequest) -> own::UpgradeResponse: Unary, Repeatable, [Waits];
    }
}
